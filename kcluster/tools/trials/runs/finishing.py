"""Lets the program finish its work after a fault, as an operator would, and reads its results.

This file decides nothing. It does what the rule in `program_checks/waiting.py` says, until that
says to end the run.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kcluster.basics.wording import pluralize
from kcluster.tools.trials.program_checks.decision import Obstacle
from kcluster.tools.trials.program_checks.history import (
    Abandoned,
    Ended,
    History,
    NewResults,
    Stopped,
    Written,
)
from kcluster.tools.trials.program_checks.profile import Profile, result_topics
from kcluster.tools.trials.program_checks.results import Results
from kcluster.tools.trials.program_checks.run_comparison import RunComparison, Shortfall
from kcluster.tools.trials.program_checks.waiting import Completeness, Status, assess
from kcluster.tools.trials.runs.run import ProgramRun, RunsCancelled, run_title

READ_S: Final = 2
QUIET_READ_S: Final = 6
"""How often the results are read while the run waits; less often when the program is quiet."""
READ_SHARE: Final = 0.2
"""Large results are read less often, so that this takes at most this share of the time."""


def finish_run(
    run: ProgramRun,
    profile: Profile,
    references: list[History],
    on_missing: Callable[[History], None],
) -> None:
    """Wait for the program, restart it when the rule says so, and complete the history.
    `on_missing` gets the history when a wait begins for results that nothing excuses."""
    reader = _ResultReader(run, profile, references)
    try:
        _wait_for_end(run, reader, on_missing)
    except RunsCancelled:
        if reader.shortfall.missing_count and reader.was_all_committed:
            results = pluralize(reader.shortfall.missing_count, "result")
            text = f"the run was ended while it still lacked {results} of committed records"
            why = Abandoned(Obstacle.RESULTS_MISSING, text)
            run.setup.histories.cut_off.append(replace(run.history, abandoned=why))
        raise


def await_results(run: ProgramRun, profile: Profile) -> bool:
    """Wait until no result is missing, without a restart. Returns False if the program exits or
    uses up its time."""
    reader = _ResultReader(run, profile, run.setup.histories.references)
    for _ in run.poll_ticks("the remaining results"):
        run.observe()
        if reader.is_due:
            reader.read(run.results.read_so_far)
            if not (reader.shortfall.missing_count and reader.assess().is_waiting):
                break
    return not reader.shortfall.missing_count


def _wait_for_end(
    run: ProgramRun, reader: _ResultReader, on_missing: Callable[[History], None]
) -> None:
    was_late = False
    was_overdue = False
    status = Status.PENDING
    for _ in run.poll_ticks("the remaining commits and results"):
        run.observe()
        # Only results that were just read can end a wait.
        if reader.is_due or reader.assess() is not status or not status.is_waiting:
            reader.read(run.results.read_so_far)
        status = reader.assess()
        if status is Status.DONE:
            reader.read(run.results.read)  # Now a database that cannot be read is an error.
            status = reader.assess()
        if status in (Status.DONE, Status.STUCK, Status.CRASH_LOOP):
            break
        is_quiet = run.progress.quiet_s(run.recorder.now_s) > 2 * READ_S
        is_missing = reader.shortfall.completeness is Completeness.MISSING
        results = pluralize(reader.shortfall.missing_count, "result")
        if status is Status.DOWN:
            run.restart()
        elif status is Status.IDLE:
            run.probe()
        elif status is Status.OVERDUE and not was_overdue:
            # An open transaction may hide the results. The run looks for one only once, because a
            # program that keeps opening transactions would otherwise never get its verdict.
            was_overdue = True
            run.watch_open_transactions()
        elif status in (Status.STALLED, Status.OVERDUE):
            if status is Status.OVERDUE:
                text = f"kcluster timed out waiting for {results}, and restarts the program"
                run.setup.progress.say(f"{run_title(run.history)}: {text}")
            _stop_program(run, reader, is_stalled=status is Status.STALLED)
            if status is Status.OVERDUE and is_missing:
                on_missing(run.history)
        elif status is Status.LATE and not was_late and is_quiet:
            was_late = True
            late_s = run.pace.late_s
            run.note(f"results are missing; waiting {late_s:g} s for them (--settle extends that)")
            if is_missing:
                text = f"{results} missing so far; waiting {late_s:g} s for late results"
                run.setup.progress.say(f"{run_title(run.history)}: {text}")
                on_missing(run.history)
    run.record(
        Ended,
        run.with_offsets("the trial ends"),
        printed=run.instance.output_tail(),
        uncommitted=[] if status is Status.DONE else run.feeder.uncommitted_lines(),
    )
    run.recorder.observe_clients()


def _stop_program(run: ProgramRun, reader: _ResultReader, *, is_stalled: bool) -> None:
    """Stop a program that has used up its time. One that has committed its input gets SIGTERM, so
    that it can write what it has buffered."""
    printed = run.instance.output_tail()
    idle_s = run.recorder.now_s - run.progress.advanced_s
    if is_stalled:
        run.instance.kill()
    else:
        for instance in run.instances:
            instance.terminate()
    run.expire_client_sessions()
    run.observe()
    reader.read(run.results.read_so_far)
    text = f"the program has made no progress for {idle_s:.0f} s, and is stopped"
    run.record(Stopped, text, is_stalled=is_stalled, printed=printed, results=run.history.results)


def read_dead_letters(run: ProgramRun, profile: Profile) -> Results:
    """Return what is in the topics and tables that have nothing but dead letters without faults.

    Nobody will read a record again that the program has consumed itself, as from a retry topic.
    """
    used = (profile.first.results.keys() | profile.database_outputs) - profile.usual_letters.keys()
    letters = {
        output: [row for row in rows if not row.is_removed]
        for output, rows in run.history.results.items()
        if output in run.results.tables and output not in used
    }
    return letters | {
        topic: run.results.read_unconsumed(topic) for topic in dead_letter_topics(run, profile)
    }


def dead_letter_topics(run: ProgramRun, profile: Profile) -> list[str]:
    seeded = [topic for topic, records in run.setup.cluster_spec.seed_records.items() if records]
    used = {*profile.first.written, *run.plan.inputs, *seeded} - profile.usual_letters.keys()
    return [topic for topic in result_topics(profile.options, run.history) if topic not in used]


class _ResultReader:
    """Reads the results into the history, and records when they have changed."""

    def __init__(self, run: ProgramRun, profile: Profile, references: list[History]) -> None:
        self._run = run
        self._profile = profile
        self._references = references
        self.shortfall = Shortfall(0, Completeness.COMPLETE)
        self._fewest_missing = math.inf
        self._due_s = 0.0
        self.was_all_committed = False
        """Whether the program had committed all its input before the last read."""

    @property
    def is_due(self) -> bool:
        return self._run.recorder.now_s >= self._due_s

    def assess(self) -> Status:
        run = self._run
        return assess(run.progress, run.pace, self.shortfall.completeness, run.recorder.now_s)

    def _state_in(self, results: Results) -> object:
        names = self._profile.database_outputs
        states = [output for output in self._profile.outputs if output.name in names]
        return [output.count_run_by_fields(results) for output in states]

    def read(self, read_outputs: Callable[[list[str]], Results]) -> None:
        run = self._run
        if run.progress.is_probed:  # New results would be those of the probe.
            return
        history = run.history
        begun_s = run.recorder.now_s
        earlier = history.results
        history.results = read_outputs([output.name for output in self._profile.outputs])
        history.dead_letters = read_dead_letters(run, self._profile)
        if earlier and self._state_in(earlier) != self._state_in(history.results):
            run.record(Written)  # The brokers do not see the writes to a database.
        self.shortfall = RunComparison(history, self._profile, self._references).shortfall()
        self.was_all_committed = run.is_all_committed
        if self.shortfall.missing_count < self._fewest_missing < math.inf:
            run.record(NewResults)
        self._fewest_missing = min(self._fewest_missing, self.shortfall.missing_count)
        now_s = run.recorder.now_s
        backoff_s = max(READ_S, run.progress.quiet_s(now_s) / 2)
        pause_s = min(backoff_s, QUIET_READ_S)
        self._due_s = now_s + max(pause_s, (now_s - begun_s) / READ_SHARE)
