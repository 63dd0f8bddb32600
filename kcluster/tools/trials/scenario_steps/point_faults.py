"""Fails one request of one record, while all other requests work."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from kcluster.tools.trials.program_checks.fault_points import COORDINATORS, PointFailure, PointFault
from kcluster.tools.trials.program_checks.history import FaultBegan, FaultEnded
from kcluster.tools.trials.program_checks.run_comparison import RunComparison
from kcluster.tools.trials.proxies.request_selector import RequestSelector
from kcluster.tools.trials.runs.finishing import read_dead_letters
from kcluster.tools.trials.scenario_steps.context import (
    Faults,
    Patience,
    TrialContext,
    count_hits,
    inject_faults,
)
from kcluster.tools.trials.scenario_steps.targets import broker_fault_options

KAFKA_ERRORS: Final = {
    "AddPartitionsToTxn": "TOPIC_AUTHORIZATION_FAILED",
    "Produce": "TOPIC_AUTHORIZATION_FAILED",
    "AddOffsetsToTxn": "GROUP_AUTHORIZATION_FAILED",
    "TxnOffsetCommit": "GROUP_AUTHORIZATION_FAILED",
    "EndTxn": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
    "OffsetCommit": "GROUP_AUTHORIZATION_FAILED",
}
"""The APIs that are fault points, each with an error that clients hand to the program and do not
retry. Brokers send these when an ACL is missing (KIP-98, "Authorization")."""

HitCounter = Callable[[], int]


def fail_point(context: TrialContext, patience: Patience) -> None:
    """Send the one record of the trial, and make its request fail. A lasting failure ends with the
    `patience`. Raises FaultNotTriggered."""
    run = context.run
    fault = context.trial.point_fault
    assert fault is not None
    inject = _fail_in_relay if fault.point.target.has_relay else _fail_in_brokers
    run.record(FaultBegan, f"{run.commit_verb}: {run.feeder.progress_text}")
    with inject(context, fault) as count_attempts:
        run.send_input(context.phases.under)
        context.await_fault(count_attempts, "the record has not caused that request")
        run.note(f"the fault hits {fault.point.description.removesuffix(',')}")
        if fault.failure.is_lasting:
            context.await_giving_up(count_attempts, patience)
            context.read_results_under_fault(fault.point.target)
        elif fault.failure.kills:
            context.await_early_commit()
            run.kill()
    # Many repeated records may fill whole batches, but a single one shares its batch with new ones.
    is_stored = fault.failure is PointFailure.KILL_AFTER and fault.point.target.is_dependency
    if is_stored and context.is_last_point and not context.profile.covering:
        context.restart_with_later_input()
        return
    if fault.failure.kills:
        run.restart()
    run.record(FaultEnded, run.with_offsets("the fault ends"), refusal=context.refusal)
    if context.phases.after and _may_have_skipped_record(context):
        run.send_input(context.phases.after)


def _may_have_skipped_record(context: TrialContext) -> bool:
    """Whether the program has neither the results of the record nor its commit. Only later input
    then shows whether it will come back to the record, or commit past it."""
    run = context.run
    run.wait(lambda: run.is_all_committed, context.commit_limit_s, "a commit")
    if run.is_all_committed or run.progress.has_crashed:
        return False
    run.history.results = run.results.read_so_far(out.name for out in context.profile.outputs)
    run.history.dead_letters = read_dead_letters(run, context.profile)
    comparison = RunComparison(run.history, context.profile, run.setup.histories.references)
    return comparison.shortfall().missing_count > 0


@contextlib.contextmanager
def _fail_in_relay(context: TrialContext, fault: PointFault) -> Iterator[HitCounter]:
    relay = context.run.dependencies.relays[fault.point.target.name]
    is_repeated = fault.failure.is_lasting or fault.failure.kills
    selector = RequestSelector(fault.point, is_repeated=is_repeated)
    with relay.inject_failure(fault.failure.effect, selector=selector):
        yield lambda: relay.hit_count
        context.run.count_failed_requests(relay.hit_count)


@contextlib.contextmanager
def _fail_in_brokers(context: TrialContext, fault: PointFault) -> Iterator[HitCounter]:
    point = fault.point
    options = broker_fault_options(fault.failure.effect, KAFKA_ERRORS[point.name])
    options |= {"api": point.name, "first": point.occurrence}
    if fault.failure is PointFailure.ONCE:
        options["times"] = 1
    if point.target == COORDINATORS:
        injection: Faults = inject_faults(context.run, [options])
    else:
        injection = context.fail_writes([point.target.name], **options)
    with injection as faults:
        yield lambda: count_hits(faults)
