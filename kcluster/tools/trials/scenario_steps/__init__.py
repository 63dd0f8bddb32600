"""The steps of each scenario: which fault it triggers, and at which moment.

context           the steps of which scenarios consist: portions of the input, faults and waits
targets           how a topic, a relay and --break hold a request, refuse it or lose its response
target_faults     the scenarios that work with each of these targets
kafka_faults      the scenarios that are about Kafka itself: commits, leaders, and unusual input
zombie            replaces an instance while it is paused, and lets it resume
point_faults      fails one request of one record
operations        outages of brokers, and an eviction from the group
break_and_repair  runs the commands of --break and --repair
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec.structs import replace

from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.program_checks.history import History
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.waiting import can_be_probed
from kcluster.tools.trials.runs.finishing import finish_run
from kcluster.tools.trials.runs.run import open_run
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from kcluster.tools.trials.scenario_steps import kafka_faults, operations, target_faults, zombie
from kcluster.tools.trials.scenario_steps.context import TrialContext
from kcluster.tools.trials.scenario_steps.target_faults import GRACE_S, STILL_HELD_S
from kcluster.tools.trials.scheduling.trial_planning import InputPhases

STEPS: Final[dict[str, Callable[[TrialContext], None]]] = {
    "hold-one": target_faults.kill_during_write,
    "no-commit": kafka_faults.kill_before_commit,
    "refuse": partial(target_faults.refuse_writes, failure=Failure.REFUSE),
    "refuse-503": partial(target_faults.refuse_writes, failure=Failure.UNAVAILABLE),
    "refuse-timeout": partial(target_faults.refuse_writes, failure=Failure.DROP),
    "garbage": kafka_faults.send_malformed_record,
    "tombstone": kafka_faults.send_tombstone,
    "aborted": kafka_faults.send_aborted_records,
    "leader": kafka_faults.kill_leader,
    "overtake": kafka_faults.delay_and_fail_write,
    "lost-answer": target_faults.lose_response,
    "zombie": zombie.resume_zombie,
    "first-commit": kafka_faults.kill_before_first_commit,
    "deploy": partial(target_faults.deploy_during_write, overlaps=True, held_s=STILL_HELD_S),
    "deploy-sigterm": partial(
        target_faults.deploy_during_write, overlaps=False, held_s=STILL_HELD_S
    ),
    "deploy-sigkill": partial(target_faults.deploy_during_write, overlaps=False, held_s=GRACE_S),
    "outage": operations.kill_all_brokers,
    "leader-down": partial(operations.keep_broker_down, choose=operations.leader_of_output),
    "group-coordinator-down": partial(
        operations.keep_broker_down, choose=operations.group_coordinator
    ),
    "transaction-coordinator-down": partial(
        operations.keep_broker_down, choose=operations.transaction_coordinator
    ),
    "evict": operations.evict_from_group,
}
"""The function of each row of `SCENARIOS`. It returns when its fault is over."""


def run_scenario(
    setup: SharedSetup,
    profile: Profile,
    history: History,
    phases: InputPhases,
    *,
    is_second_try: bool,
    may_probe: bool,
    on_missing: Callable[[History], None],
) -> None:
    """Run the trial of `history` on a new cluster, and record there what happens. `may_probe`
    allows a probe of a program that may be idle (see `waiting.py`)."""
    trial = history.trial
    assert trial is not None
    with open_run(setup, history, profile.pace) as run:
        context = TrialContext(
            run=run, profile=profile, trial=trial, phases=phases, is_second_try=is_second_try
        )
        STEPS[trial.scenario_id](context)
        context.end_fault()
        run.pace = replace(run.pace, may_be_probed=may_probe and can_be_probed(history, run.pace))
        finish_run(run, profile, setup.histories.references, on_missing)
