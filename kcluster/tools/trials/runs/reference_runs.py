"""Runs the program without faults. Such a run is a *reference*.

The references differ in what must not matter: in their offsets, in the ids that a database
generates, and in the portions in which the input comes. What differs in their results then is left
out of the comparison.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from kcluster.basics import clock
from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks import refusals
from kcluster.tools.trials.program_checks.fault_points import BREAK, Target, TargetKind
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Ended,
    Exited,
    History,
    InputGiven,
    InputRejected,
    Question,
    ResultsRead,
)
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.profile import (
    COMMIT_PROBE_S,
    Profile,
    commit_interval_s,
    may_have_dead_letters,
    result_topics,
)
from kcluster.tools.trials.program_checks.waiting import Pace
from kcluster.tools.trials.runs.feeders import SKIPPED, CommandFeeder, TopicFeeder
from kcluster.tools.trials.runs.run import QUIET_S, ProgramRun, never, open_run
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from kcluster.tools.trials.scheduling.record_kinds import portions_by_kind

BORDERS: Final = (0.2, 0.55, 0.35)
"""The share of the input in the first portion of each reference that has the whole input."""

KINDS_MAX: Final = 5
"""The reference "repetition" gets the records of at most this many kinds again."""

_PROGRESS: Final[dict[Question, str]] = {
    "repetition": "running the program with records that come twice, to see what that changes",
    "later part": "running the program without its first records, to see which numbers are totals",
}

REPEATING_EMPTY: Final = "a run without faults has left no results; repeating it"

OFFSET_ZERO_WARNING: Final = (
    f"the program asks for offset 0, and fails in the run whose log begins at {SKIPPED},"
    " as it would after retention; all logs begin at 0 now, so give --ignore each field of the"
    " results that copies an offset"
)


def run_reference(
    setup: SharedSetup,
    pace: Pace,
    number: int = 0,
    lines: Sequence[Line] | None = None,
    *,
    may_be_late: bool = False,
) -> History:
    """Run the program without faults, as the reference with this number (from 0). `lines` has the
    input to use, if not all. With `may_be_late`, the results get as much time as missing results in
    a trial. Raises Unhealthy when the program does not do its work."""
    history = History()
    is_shifted = bool(number) and not _needs_offset_zero(setup)
    try:
        with open_run(setup, history, pace) as run:
            if is_shifted and isinstance(run.feeder, TopicFeeder):
                run.feeder.shift_start_offsets()
            run.start_first_time()
            if lines is None:
                _send_in_two_portions(run, BORDERS[number], skipped_id_count=number * SKIPPED)
            else:
                run.send_input(lines)
            if may_be_late:
                _await_late_results(run)
            finish_reference(run)
            if lines is None:
                history.broker_count = len(run.cluster._own_admin.cluster().brokers)
                history.dependencies = list(run.dependencies.used_dependencies())
                if run.plan.break_command:
                    history.dependencies.append(Target(TargetKind.COMMANDS, BREAK))
    except BaseException as error:
        setup.histories.discarded.append(history)
        if not (isinstance(error, Unhealthy) and is_shifted and _needs_offset_zero(setup)):
            raise
        setup.warn(OFFSET_ZERO_WARNING)
        return run_reference(setup, pace, number, lines, may_be_late=may_be_late)
    return history


def is_batch_job(setup: SharedSetup, pace: Pace, references: Sequence[History]) -> bool:
    """Whether a program that has run as a service in the references is a batch job after all.

    A job gets through them by luck if each portion arrives before it has noticed the end of its
    input. So if it has exited at the end, it runs once more, without input. A service that exits
    after a number of records keeps running then."""
    if pace.is_job or not any(history.events_of(Exited) for history in references):
        return False
    with open_run(setup, History(), pace) as run:
        run.launch("first")
        run.await_reading()
        run.wait(lambda: run.progress.exit is not None, 2 * run.plan.settle)
        return run.instance.exit_code == 0


def ask_program(setup: SharedSetup, profile: Profile, question: Question) -> History:
    """Make the reference that answers a question of `program_checks/repetition.py`. A program that
    fails on this input has answered too, with what it has shown until then. Raises Unhealthy if the
    program does not start."""
    setup.progress.say(_PROGRESS[question])
    history = History(question=question)
    with open_run(setup, history, profile.pace) as run:
        run.start_first_time()
        with contextlib.suppress(Unhealthy):
            for lines in portions_for(question, profile):
                run.send_input(lines)
                finish_reference(run)
                run.record(ResultsRead, results=history.results)
    return history


def portions_for(question: Question, profile: Profile) -> list[list[Line]]:
    first_fifth, later_part = (event.lines for event in profile.first.events_of(InputGiven))
    if question == "later part":
        return [later_part]
    kinds = portions_by_kind(profile.options.inputs)[:KINDS_MAX]
    return [first_fifth + later_part, later_part, *kinds]


def _needs_offset_zero(setup: SharedSetup) -> bool:
    """Whether the program has failed after it had asked for an offset before the start of its
    input. The references then all begin at offset 0."""
    failed = [history for history in setup.histories.discarded if history.trial is None]
    return any(history.out_of_range_topics & setup.plan.inputs.keys() for history in failed)


def _send_in_two_portions(run: ProgramRun, border: float, *, skipped_id_count: int) -> None:
    """Send the second portion just after a commit, so that the next commit shows the interval.

    Ids are skipped before each portion, because the program may create a table with its first row.
    """
    run.results.skip_ids(skipped_id_count)
    run.send_input(run.setup.input_slice(0, border))
    if run.pace.commits is CommitExtent.NONE:
        run.await_processed(QUIET_S)
    else:
        _await_first_commit(run)
    run.record(ResultsRead, results=run.results.read_so_far(_outputs(run)))
    run.results.skip_ids(skipped_id_count)
    position = run.feeder.position
    run.send_input(run.setup.input_slice(border, 1))
    if run.progress.has_committed and not run.wait(lambda: run.feeder.position != position):
        raise run.unfinished_input_error()
    commit_s = commit_interval_s(run.setup.histories.options, run.history)
    run.pace = replace(run.pace, commit_s=max(run.pace.commit_s, commit_s))


def _await_first_commit(run: ProgramRun) -> None:
    """Wait until the program has committed the first portion, or has shown that it never commits. A
    member of a group gets the whole timeout, because Kafka Streams commits every 30 s."""
    progress = run.progress
    probe_s = max(COMMIT_PROBE_S, run.plan.settle)

    def has_committed_or_never_will() -> bool:
        if run.pace.is_job:
            return run.has_exited_orderly
        is_quiet = progress.quiet_s(run.recorder.now_s) >= probe_s
        may_commit = run.feeder.has_group or progress.has_committed or run.pace.is_fed
        will_not_commit = is_quiet and not may_commit and _has_results(run)
        return progress.extent is not CommitExtent.NONE or will_not_commit

    sent_s = run.recorder.now_s
    is_over = run.wait(has_committed_or_never_will)
    if progress.extent is CommitExtent.PART:
        # A program that reads in batches has to end one here, or the references would be alike.
        limit_s = max(run.recorder.now_s - sent_s, run.plan.settle)
        run.wait(lambda: run.is_all_committed, limit_s)
    run.recorder.observe_clients()
    is_running = progress.exit is None
    is_working = run.has_exited_orderly if run.pace.is_job else is_running
    if is_working and is_over and progress.has_committed:
        return
    may_not_commit = not (progress.has_committed or run.pace.is_fed)
    if not (is_working and _has_results(run) and may_not_commit):
        raise run.unfinished_input_error()
    refusals.raise_if_losses_are_hidden(run.history)
    run.pace = replace(run.pace, commits=CommitExtent.NONE)


def _has_results(run: ProgramRun) -> bool:
    """Whether the program has written to a topic, or has its results somewhere else."""
    return bool(run.results.has_database or run.plan.http_sinks or _written_topics(run))


def finish_reference(run: ProgramRun) -> None:
    """Wait until the program has processed its input, and read the results."""
    history = run.history
    if not run.await_processed(run.plan.settle):
        raise run.unfinished_input_error()
    if run.results.has_database:
        _await_stable_database(run)
    if isinstance(run.feeder, CommandFeeder) and history.events_of(InputRejected):
        what = "the program does not acknowledge each input without a fault"
        raise Unhealthy(what, run.feeder.refusal)
    run.recorder.observe_clients()
    history.results = run.results.read(_outputs(run))
    history.tables = run.results.tables
    history.dead_letters = {
        topic: run.results.read_unconsumed(topic)
        for topic in _written_topics(run)
        if may_have_dead_letters(topic, history, run.setup.histories.options)
    }
    history.rss_bytes = run.programs.rss_bytes()
    history.processor_s = run.programs.cpu_time_s()
    run.record(Ended)


def _await_late_results(run: ProgramRun) -> None:
    """Wait for the whole time, because nobody knows how many results are to come. A program that
    keeps writing, such as heartbeats to another topic, does not extend it."""
    if not run.await_processed(QUIET_S):
        raise run.unfinished_input_error()
    run.wait(lambda: run.progress.exit is not None, run.pace.late_s, "late results")


def _await_stable_database(run: ProgramRun) -> None:
    """Wait until the program has stopped changing its database, in case it stores results after it
    has committed their input. Its requests alone do not show that, because they may be health
    checks."""
    for _ in clock.attempts_within(run.plan.timeout):
        if run.dependencies.quiet_s >= run.plan.settle:
            return
        state = run.results.read(run.results.state_outputs)
        run.sleep_until(never, run.plan.settle / 2, "the last results")
        if run.results.read(run.results.state_outputs) == state:
            return


def _written_topics(run: ProgramRun) -> list[str]:
    return result_topics(run.setup.histories.options, run.history)


def _outputs(run: ProgramRun) -> list[str]:
    """Return the names of the topics that are compared, of the HTTP sinks, and of the state."""
    topics = sorted(run.plan.outputs or _written_topics(run))
    return [*topics, *run.dependencies.sinks, *run.results.state_outputs]
