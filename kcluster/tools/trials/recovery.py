"""Lets the program finish its work after a fault, as an operator would, and reads its results.

A program that exits is started again, and so is one that is stuck. A result is missing for good
only when its input is committed, it has not come late, and a restart has not brought it.
"""

from __future__ import annotations

import time
from typing import Final

import msgspec

from kcluster.tools.trials.catalog import TrialSpec
from kcluster.tools.trials.causes import ClientProfile
from kcluster.tools.trials.report import TrialReport
from kcluster.tools.trials.result_comparison import (
    ExpectedOutput,
    FindingKind,
    ResultDifference,
    ResultRecord,
    compare_results,
)
from kcluster.tools.trials.run import QUIET_S
from kcluster.tools.trials.trial_context import TrialContext

EXITS_MAX: Final = 3
"""A program that exits this often in one trial is in a crash loop."""

LATE_S: Final = 30
"""For how long missing results may still come after their input is committed. The brokers cannot
see whether a program has an outbox, or a queue of retries."""


class RawTrialResult(msgspec.Struct):
    """The results of one trial, before they are compared with those without faults."""

    trial: TrialSpec
    report: TrialReport
    results: dict[str, list[ResultRecord]] = {}
    expected: dict[str, list[ResultRecord]] | None = None
    """The results without faults, if the program has been given only a part of the input."""
    before: dict[str, list[ResultRecord]] | None = None
    """If a single record came under the fault: the results without faults before that record."""
    demanded: dict[str, list[ResultRecord]] | None = None
    """The results without faults of the input that `--feed` had acknowledged and that went to no
    dead-letter topic, if that is not all input."""
    diverted: list[ResultRecord] = []
    """The records in topics that are empty without faults."""
    stall: ResultDifference | None = None
    """Set if the program was stuck until it was restarted."""
    unfinished: ResultDifference | None = None
    """Set if the program stayed stuck, or is in a crash loop. Its results are not compared."""
    had_confirmed_all: bool = False
    """Whether the program was restarted, but had no input to read again."""
    usages: set[ClientProfile] = set()
    results_under_fault: dict[str, list[ResultRecord]] | None = None
    """The results at the end of a dependency's failure, if the program had confirmed its input."""

    @property
    def title(self) -> str:
        """The name of this trial run in progress messages."""
        return self.report.title + " with one record" * self.trial.is_single

    def expected_output(self, output: ExpectedOutput) -> ExpectedOutput:
        """Return the output with the results that this trial must have in it."""
        if self.expected is not None:
            output = output.with_results(self.expected.get(output.name, []))
        if self.before is not None:
            output = output.for_single_record_trial(self.before.get(output.name, []))
        return output


class ProgramRecovery(msgspec.Struct):
    stage: TrialContext
    tried: RawTrialResult

    def finish_and_collect(self) -> None:
        """Let the program finish, and record its results and whether it was stuck or could not
        finish."""
        run, settle = self.stage.run, self.stage.run.plan.settle
        # Only the commit of later input would prove that the program has passed over the earlier.
        needs_last_commit = run.feeder.expects_commits and not self.stage.portions.after
        if self.stage.portions.is_single:
            run.feeder.expects_commits = False  # Some programs never commit their last record.
        if not self._await_done_with_restarts(2 * QUIET_S) or self._read_and_compare() <= {
            FindingKind.DUPLICATES
        }:
            return
        if not (self._await_done_with_restarts(2 * settle) and self._await_late_results()):
            return
        printed = run.instance.output_tail()
        for instance in run.instances:
            instance.terminate()
        run.expire_client_sessions()
        run.refresh_progress()
        if FindingKind.LOST not in self._read_and_compare():
            return
        run.restart()
        run.wait(lambda: run.is_done(2 * settle))
        stuck = ResultDifference(FindingKind.STUCK, "", 0, printed)
        if FindingKind.LOST not in self._read_and_compare():
            self.tried.stall = stuck
        elif needs_last_commit and not run.feeder.is_all_consumed:
            self.tried.unfinished = stuck

    def _await_done_with_restarts(self, quiet_s: float) -> bool:
        """Wait for the program to finish, and restart it if it exits or is stuck. Return whether it
        finished."""
        run, tried = self.stage.run, self.tried
        while not run.wait(lambda: run.is_done(quiet_s)):
            is_stuck = run.instance.exit_code is None
            kind = FindingKind.STUCK if is_stuck else FindingKind.CRASH_LOOP
            finding = ResultDifference(kind, "", 0, run.instance.output_tail())
            if tried.stall is not None if is_stuck else run.exits + 1 >= EXITS_MAX:
                run.exits += not is_stuck
                tried.unfinished = finding
                return False
            if is_stuck:
                tried.stall = finding
                run.log_step(f"the program has made no progress for {run.stall_limit_s:.0f} s")
            run.restart()
        return True

    def _await_late_results(self) -> bool:
        """Wait a while for results that are missing. Return False if the program cannot finish."""
        run = self.stage.run
        if FindingKind.LOST not in self._read_and_compare():
            return True
        late_s = max(LATE_S, run.plan.settle)
        run.log_step(f"results are missing; waiting {late_s:g} s for them (--settle extends that)")
        run.report_wait("results that are missing", late_s)
        deadline_s = time.monotonic() + late_s
        while time.monotonic() < deadline_s and FindingKind.LOST in self._read_and_compare():
            run.wait(bool, min(run.plan.settle, LATE_S), "results that are missing")
            if not self._await_done_with_restarts(run.plan.settle):
                return False
        return True

    def _read_and_compare(self) -> set[FindingKind]:
        """Read the results, and return the ways in which they differ from the references."""
        tried, differences = self.tried, []
        for output in self.stage.reference.outputs:
            results = tried.results[output.name] = self.stage.run.read_results(output.name)
            differences += compare_results(tried.expected_output(output), results)
        return {difference.kind for difference in differences}
