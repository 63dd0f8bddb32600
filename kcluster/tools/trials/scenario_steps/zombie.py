"""Pauses one instance while a second one does its work, and then lets the first one resume."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Iterator

from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.program_checks.history import SuccessorUnfinished
from kcluster.tools.trials.program_checks.verdict import SUCCESSOR_EXITS
from kcluster.tools.trials.proxies.relay import TcpRelay
from kcluster.tools.trials.runs.finishing import await_results
from kcluster.tools.trials.runs.run import QUIET_S, ProgramRun, never
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered, TrialContext
from kcluster.tools.trials.scenario_steps.targets import RelayTarget
from kcluster.tools.trials.scheduling.trial_planning import TrialInconclusive, TrialNotApplicable


def resume_zombie(context: TrialContext) -> None:
    """Replace an instance while it is paused, to see what it writes when it resumes."""
    run = context.run
    old = run.instance
    old_relays = list(run.dependencies.relays.values())
    has_relay = context.trial.target.has_relay
    pause = _pause_at_relay if has_relay else _pause_at_brokers
    if has_relay and not context.is_second_try:
        # Whichever of these records the program holds, only its successor gets the newest value.
        # The program may skip them all, so a second try keeps the whole portion.
        context.phases = context.phases.narrowed_to(context.profile.options.outdated_lines)
    context.run_until_fault_point()
    with pause(context):
        _start_successor(run)
        context.end_fault()
        has_finished = run.await_processed(QUIET_S)
        if has_finished and has_relay:
            has_finished = await_results(run, context.profile)
        if has_finished:
            run.note(
                run.with_offsets("a second instance has taken over, and the first one resumes")
            )
        else:
            text = "a second instance has not finished the work, and the first one resumes"
            run.record(SuccessorUnfinished, run.with_offsets(text))
        context.read_state_before_resuming()
    old.signal(signal.SIGCONT)
    if has_relay and not has_finished:
        # The results were never complete, so a late write could not be told from a loss.
        raise TrialInconclusive(
            "a second instance could not finish the work, as when the paused one holds a lock"
        )
    run.wait(lambda: old.exit_code is not None, run.plan.settle / 2)
    if has_relay:
        _await_late_requests(run, old_relays)


@contextlib.contextmanager
def _pause_at_brokers(context: TrialContext) -> Iterator[None]:
    """Pause the program at a write to a topic, or at its commit if it writes no topic."""
    run = context.run
    if context.profile.target_topics:
        with context.fail_all_writes(error="NOT_ENOUGH_REPLICAS") as faults:
            context.feed_until_write_fault(faults)
            run.instance.signal(signal.SIGSTOP)
    else:
        with context.fail_commits(error="COORDINATOR_LOAD_IN_PROGRESS") as faults:
            context.feed_until_commit_fault(faults)
            run.instance.signal(signal.SIGSTOP)
    run.note("it is paused while it waits to retry a request, and loses its partitions")
    run.add_instance()
    yield


@contextlib.contextmanager
def _pause_at_relay(context: TrialContext) -> Iterator[None]:
    """Pause the program at its first request for new input, which waits until the block ends. The
    program was idle before, so the transaction of that request has taken no locks yet."""
    run = context.run
    target = RelayTarget(context, context.trial.target.name)
    with target.fail(Failure.HOLD):
        # The request that waits may be the health check of another thread.
        run.sleep_until(never, run.plan.settle / 2, "the program to read its input")
        run.instance.signal(signal.SIGSTOP)
        run.note("it is paused, and loses its partitions")
        run.add_instance()
        target.let_new_instance_pass()
        yield


def _start_successor(run: ProgramRun) -> None:
    """Take the partitions from the paused instance, and wait until the added instance reads."""
    run.expire_client_sessions()
    run.abort_open_transactions()
    run.launch("second-instance")
    if why_not := run.await_reading():
        if run.instance.exit_code is not None:
            raise TrialNotApplicable(SUCCESSOR_EXITS)
        raise FaultNotTriggered(f"a second instance did not take over: {why_not}")


def _await_late_requests(run: ProgramRun, relays: list[TcpRelay]) -> None:
    """Wait until the resumed instance has sent no new request for `--settle`, because no commit
    shows when it is done. A health check may look new each time, so the wait has a limit."""
    deadline_s = time.monotonic() + run.pace.work_s
    seen_count = None
    while (count := sum(relay.new_requests for relay in relays)) != seen_count:
        seen_count = count
        run.sleep_until(never, run.plan.settle, "the late writes of the first instance")
        if time.monotonic() > deadline_s:
            return
