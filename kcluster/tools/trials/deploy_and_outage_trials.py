"""The trials of an ordinary day in production: a deployment, an outage, and an eviction."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable
from typing import Final

from kcluster.errors import ApiError
from kcluster.processes.supervisor.waiting import wall_ms
from kcluster.tools.trials.run import ProgramRun
from kcluster.tools.trials.trial_context import UNTIL_HEALED_S, FaultNotTriggered, TrialContext

REBALANCE_S: Final = 6
"""A member learns of a rebalance with its next heartbeat, within 3 s, or 5 s with KIP-848. A right
program then delays the rebalance until its write is stored, so no more time is given."""
STILL_HELD_S: Final = 3
"""For how long the write still waits after SIGTERM."""
GRACE_S: Final = 30
"""The time from SIGTERM to SIGKILL: the default of terminationGracePeriodSeconds in Kubernetes."""
OUTAGE_S: Final = 10


def deploy_during_write(trial: TrialContext, *, overlaps: bool = True) -> None:
    """Replace the program's instance while its write hangs, to see whether it commits unfinished
    work at a rebalance or at SIGTERM."""
    trial.run_until_fault_point()
    with trial.fail_output_writes(delay=UNTIL_HEALED_S) as faults:
        trial.feed_until_write_fault(faults)
        trial.run.log_step(f"its write to {trial.fault_target} waits")

        def release_held_write(has_exited: bool) -> None:
            # A request that is released meets the faults that remain.
            with trial.fail_output_writes(close=True) if has_exited else contextlib.nullcontext():
                for fault in faults:
                    fault.heal()

        replace_instance(trial, release_held_write, bool if overlaps else None)


def replace_instance(
    trial: TrialContext,
    end_hold: Callable[[bool], object],
    before_overlap: Callable[[], object] | None,
) -> None:
    """Start a second instance beside the first, whose write waits, and end the first with SIGTERM.
    Without `before_overlap`, or if two instances cannot run together, the second starts afterwards.

    `end_hold` is told whether the first instance has ended, and then has to drop its write.
    `before_overlap` is called when the second instance has its relays."""
    run, old = trial.run, trial.run.instance
    old_members, begun_ms = _group_members(run), wall_ms()
    run.add_instance(shares_directory=True)
    if before_overlap:
        before_overlap()
        run.instance.start(run.plan.program)
        if run.wait(lambda: _group_members(run) - old_members, what="a second instance to join"):
            run.wait(lambda: _is_rebalanced(run), REBALANCE_S)
            run.log_step_with_offsets("a second instance has joined")
    # The request that waits may be a health check, and a rebalance makes the program read again.
    run.sleep_until(bool, run.plan.settle / 2, "the program to read its input")
    old.signal(signal.SIGTERM)
    run.log_step("the first instance gets SIGTERM")
    run.sleep_until(lambda: old.has_ended, STILL_HELD_S, "the first instance to exit")
    end_hold(has_ended := old.has_ended)
    if not has_ended:
        run.log_step("the write is released")
        run.sleep_until(lambda: old.has_ended, GRACE_S, "the first instance to exit")
    run.refresh_progress()
    fate = "has exited" if old.has_ended else f"is killed after {GRACE_S} s"
    run.log_step_with_offsets(f"the first instance {fate}")
    old.kill()
    if not run.instance.is_started or run.instance.exit_code is not None:
        run.instance.kill()
        run.restart()
        return
    # Do at once what the timeouts of the cluster would do, and leave the second instance alone.
    admin = run.cluster.own_admin
    for group, member in old_members:
        with contextlib.suppress(ApiError):  # the member has left
            admin.remove_members(group, [member])
    for transaction in admin.describe_transactions():
        if transaction.state == "Ongoing" and (transaction.started_ms or 0) <= begun_ms:
            admin.fence_producer(transaction.transactional_id)


def _group_members(run: ProgramRun) -> set[tuple[str, str]]:
    """The group and the id of each member."""
    return {(group.group, member.member) for group in run.feeder.groups for member in group.members}


def _is_rebalanced(run: ProgramRun) -> bool:
    return all(group.state == "Stable" for group in run.feeder.groups)


def kill_all_brokers(trial: TrialContext) -> None:
    """Kill all brokers for a while, to see whether the program goes on afterwards, or at least
    exits."""
    run, cluster = trial.run, trial.run.cluster
    trial.run_until_fault_point()
    with trial.hold_writes_or_commits():
        for broker in cluster.own_admin.cluster().brokers:
            cluster.kill(broker.id)
    run.log_step(f"all brokers are killed, and stay down for {OUTAGE_S} s")
    run.sleep_until(bool, OUTAGE_S, "the end of the outage")
    cluster.start()
    for partition in run.ends:
        cluster.wait_for_leader(partition)
    run.log_step("the brokers are back")


def evict_from_group(trial: TrialContext) -> None:
    """Remove the program from its group, as after a long pause, to see whether it joins again."""
    run = trial.run
    trial.run_until_fault_point()
    with trial.hold_writes_or_commits():
        try:
            admin = run.cluster.own_admin
            removed = [admin.remove_members(group.group) for group in run.feeder.groups]
        except ApiError as error:
            raise FaultNotTriggered(f"its member could not be removed: {error}") from None
        if not any(removed):
            raise FaultNotTriggered("the program has left its group")
        run.log_step("the program is removed from its group")
