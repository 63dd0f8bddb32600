"""The scenarios that work with any target: a topic, a relay, or the command of `--break`."""

from __future__ import annotations

import contextlib
import signal
from typing import Final

from kcluster.basics.clock import wall_ms
from kcluster.errors import ApiError
from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.program_checks.history import Killed, Rebalanced
from kcluster.tools.trials.runs.run import ProgramRun, never
from kcluster.tools.trials.scenario_steps.context import Patience, TrialContext
from kcluster.tools.trials.scenario_steps.targets import FaultTarget, open_target

REBALANCE_S: Final = 6
"""A member learns of a rebalance with its next heartbeat, within 3 s, or 5 s with KIP-848. A right
program then delays the rebalance until its write is stored, so no more time is given."""
STILL_HELD_S: Final = 3
"""For how long the write still waits after SIGTERM."""
GRACE_S: Final = 30
"""The time from SIGTERM to SIGKILL: the default of terminationGracePeriodSeconds in Kubernetes."""


def kill_during_write(context: TrialContext) -> None:
    """Kill the program while one of its writes hangs, to see whether it commits input whose results
    are not stored yet."""
    target = open_target(context)
    with target.fail(Failure.DROP):
        target.await_early_commit()
        context.run.kill()
    context.run.restart()


def refuse_writes(context: TrialContext, failure: Failure) -> None:
    """Make the program's writes fail until it gives up, to see whether it notices."""
    target = open_target(context)
    with target.fail(failure):
        context.await_giving_up(target.count_attempts, Patience.fixed(context.run.plan.refuse_for))
        context.read_results_under_fault(context.trial.target)
    if failure is Failure.DROP:
        context.refusal = None  # Many programs have no timeout.
    context.run.note(context.run.with_offsets("the refusal ends"))


def lose_response(context: TrialContext) -> None:
    """Drop the response to a write that has taken effect, to see whether the program's retry takes
    effect again."""
    with open_target(context).fail(Failure.LOSE_RESPONSE):
        pass


def deploy_during_write(context: TrialContext, *, overlaps: bool, held_s: float) -> None:
    """Replace the program's instance while its write hangs, to see whether it commits unfinished
    work at a rebalance or at SIGTERM. With `overlaps`, the second instance starts beside the first,
    if two can run together. After SIGTERM, the write waits for `held_s`, or until the exit."""
    target = open_target(context)
    with target.fail(Failure.HOLD):
        _replace_instance(context, target, overlaps=overlaps, held_s=held_s)


def _replace_instance(
    context: TrialContext, target: FaultTarget, *, overlaps: bool, held_s: float
) -> None:
    run = context.run
    old = run.instance
    old_members = _group_members(run)
    was_running = old.exit_code is None
    begun_ms = wall_ms()
    run.add_instance(shares_directory=True)
    has_joined = False
    if overlaps:
        target.let_new_instance_pass()
        run.launch("second-instance")
        what = "a second instance to join"
        if has_joined := run.wait(lambda: _group_members(run) - old_members, what=what):
            run.record(Rebalanced)
            run.wait(lambda: _is_rebalanced(run), REBALANCE_S)
            run.note(run.with_offsets("a second instance has joined"))
    # The request that waits may be a health check, and a rebalance makes the program read again.
    run.sleep_until(never, run.plan.settle / 2, "the program to read its input")
    if has_joined and was_running and old.exit_code is not None:
        text = f"the first instance exits with code {old.exit_code}"
        run.record(Rebalanced, text, exit_printed=old.output_tail())
    old.signal(signal.SIGTERM)
    run.note("the first instance gets SIGTERM")
    run.sleep_until(lambda: old.has_ended, held_s, "the first instance to exit")
    is_released = not old.has_ended and held_s < GRACE_S
    if is_released:
        if has_joined:
            context.read_state_before_resuming()
        target.release(drops_requests=False)
        run.note("the write is released")
        run.sleep_until(lambda: old.has_ended, GRACE_S - held_s, "the first instance to exit")
    fate = "has exited" if old.has_ended else f"is killed after {GRACE_S} s"
    old.kill()
    if not is_released:
        target.release(drops_requests=True)
    run.observe()
    run.note(run.with_offsets(f"the first instance {fate}"))
    if run.instance.is_started and run.instance.exit_code is None:
        _expire_sessions(run, old_members, begun_ms)
    else:
        run.record(Killed)  # A second instance that cannot run beside the first has not crashed.
        run.restart()


def _expire_sessions(run: ProgramRun, members: set[tuple[str, str]], begun_ms: int) -> None:
    """Do at once what the timeouts of the cluster would do to the first instance."""
    admin = run.cluster._own_admin
    for group, member in members:
        with contextlib.suppress(ApiError):  # the member has left
            admin.remove_members(group, [member])
    for transaction in admin.describe_transactions():
        if transaction.state == "Ongoing" and (transaction.started_ms or 0) <= begun_ms:
            admin.fence_producer(transaction.transactional_id)


def _group_members(run: ProgramRun) -> set[tuple[str, str]]:
    """Return the group and the id of each member."""
    return {(group.group, member.member) for group in run.feeder.groups for member in group.members}


def _is_rebalanced(run: ProgramRun) -> bool:
    return all(group.state == "Stable" for group in run.feeder.groups)
