"""Runs the trials of one program and their sweeps in parallel, and collects their histories.

Each run has a thread, a cluster and a directory of its own. A trial that gives the program only a
part of the input, or that requires only a part, gets a further reference for that part.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from kcluster.errors import Unhealthy
from kcluster.tools.trials import report_formats
from kcluster.tools.trials.checker.check import CheckedRun, check
from kcluster.tools.trials.checker.decision import Obstacle
from kcluster.tools.trials.checker.fault_points import PointFailure, TargetKind
from kcluster.tools.trials.checker.history import STOPPED, Abandoned, History, Question
from kcluster.tools.trials.checker.options import Line
from kcluster.tools.trials.checker.profile import Profile
from kcluster.tools.trials.checker.results import FindingKind, Results
from kcluster.tools.trials.checker.run_comparison import (
    RunComparison,
    find_answer,
    find_reference,
    has_references,
    needed_references,
)
from kcluster.tools.trials.checker.scenarios import Trial
from kcluster.tools.trials.reference_runs import ask_program, run_reference
from kcluster.tools.trials.report import TrialReport
from kcluster.tools.trials.run import POLL_S, ProgramExited, RunsCancelled, never, run_title
from kcluster.tools.trials.scenario_steps import run_scenario
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from kcluster.tools.trials.shared_setup import SharedSetup
from kcluster.tools.trials.sweeps import Sweep, SweepRunner, sweeps_of
from kcluster.tools.trials.tracing import Trace, describe_gaps, trace_requests
from kcluster.tools.trials.trial_planning import (
    InputPhases,
    TrialInconclusive,
    TrialNotApplicable,
    split_input,
    trials_of,
    why_not_applicable,
)

T = TypeVar("T")

Call = Callable[[], None]
SweepRun = tuple[Sweep, list[Trial]]
"""A sweep, and the trials with a single record that it replaces."""


class TrialRunner:
    def __init__(self, setup: SharedSetup, profile: Profile, stop_s: float) -> None:
        """From the monotonic time `stop_s` on, a lost record ends all runs."""
        self._setup = setup
        self._profile = profile
        self._stop_s = stop_s
        self._has_loss = False
        self._references = setup.histories.references
        self._locks: dict[object, threading.Lock] = {}
        self._trace: Trace | None = None
        self._sweeps: list[Sweep] = []
        self._finished_points: list[History] = []

    def run_all(self, scenario_ids: Sequence[str], jobs: int) -> None:
        """Run the trials of these scenarios, up to `jobs` in parallel.

        Trials of `--break` run one at a time, because that command may break something for all
        runs.
        """
        trials = [trial for key in scenario_ids for trial in trials_of(key, self._profile)]
        sweep_runs, remaining = self._plan_sweeps(scenario_ids, trials)
        serial_calls: list[Call] = []
        trial_calls: list[Call] = []
        for trial in remaining:
            if trial.target.kind is TargetKind.COMMANDS:
                serial_calls.append(partial(self._run_trial, trial))
            else:
                trial_calls.append(partial(self._run_trial, trial))
        sweep_calls: list[Call] = [
            partial(self._run_sweep, sweep, singles) for sweep, singles in sweep_runs
        ]
        # The longest sweep begins first, and learns the fault points while the trials run.
        parallel_calls = [*sweep_calls[:1], *trial_calls, *sweep_calls[1:]]
        try:
            self._run_calls("trials of --break", serial_calls, jobs=1)
            self._run_calls("trials", parallel_calls, jobs=jobs)
        finally:
            self._setup.histories.trials.sort(key=partial(_position_in_report, trials=trials))
        self._setup.stops.clear()

    def _plan_sweeps(
        self, scenario_ids: Sequence[str], trials: Sequence[Trial]
    ) -> tuple[list[SweepRun], list[Trial]]:
        """Return the runs of the sweeps, the longest first, and the trials that none replaces."""
        applicable = [
            trial for trial in trials if not why_not_applicable(trial, self._profile, self._setup)
        ]
        for key in scenario_ids:
            scenario_trials = [
                trial for trial in applicable if trial.scenario_id == key and not trial.is_single
            ]
            self._sweeps += sweeps_of(scenario_trials, self._profile)
        sweep_runs = []
        remaining = list(trials)
        for sweep in self._sweeps:
            singles = [
                trial for trial in remaining if trial in applicable and sweep.replaces(trial)
            ]
            remaining = [trial for trial in remaining if trial not in singles]
            sweep_runs.append((sweep, singles))
        return _with_longest_first(sweep_runs), remaining

    def _run_calls(self, title: str, calls: Sequence[Call], *, jobs: int) -> None:
        if not calls:
            return
        jobs = min(jobs, len(calls))
        self._setup.on_progress(f"running the {title}, {jobs} at a time")
        run_in_parallel(self._setup, calls, jobs, lambda: self._is_stopped)

    @property
    def _is_stopped(self) -> bool:
        return self._has_loss and time.monotonic() >= self._stop_s

    def _results_without_faults(self, lines: Sequence[Line]) -> Results:
        """Return the results of a part of the input. Trials share the reference that has them."""
        with self._locks.setdefault(frozenset(lines), threading.Lock()):
            reference = find_reference(self._references, lines)
            if reference is None:
                reference = run_reference(self._setup, self._profile.pace, lines=lines)
                self._references.append(reference)
        return reference.results

    def _ask(self, question: Question) -> None:
        """Make the reference that answers this question. Trials share it."""
        with self._locks.setdefault(question, threading.Lock()):
            if find_answer(self._references, question) is None:
                self._references.append(ask_program(self._setup, self._profile, question))

    def _open_question(self, history: History) -> Question | None:
        if history.abandoned:
            return None
        return RunComparison(history, self._profile, self._references).open_question()

    def _is_ready_for_check(self, history: History) -> bool:
        is_comparable = has_references(history, self._profile, self._references)
        return is_comparable and self._open_question(history) is None

    def _add_needed_references(self, history: History) -> None:
        """Run the references that the checker needs for a finished run. They do not run beside it,
        because the program may be unable to run twice at once."""
        try:
            for lines in needed_references(history, self._profile):
                self._results_without_faults(lines)
            while question := self._open_question(history):
                self._ask(question)
        except Unhealthy as error:  # The checker sees that the reference is missing.
            self._setup.warn(error.what)
        except RunsCancelled as error:
            history.abandoned = self._abandoned_by(error)

    def _abandoned_by(self, error: Exception) -> Abandoned:
        """Return why a run has ended early. Raises RunsCancelled unless a loss has stopped it."""
        if not isinstance(error, RunsCancelled):
            return Abandoned(Obstacle.NOT_TRIGGERED, str(error))
        if not self._is_stopped:
            raise error
        return STOPPED

    def _report(self, history: History) -> CheckedRun:
        """Keep the history of a run, and show its outcome as progress."""
        setup = self._setup
        setup.histories.trials.append(history)
        checked = check(history, self._profile, self._references)
        if FindingKind.LOST in checked.outcome.finding_kinds:
            comparison = RunComparison(history, self._profile, self._references)
            # A finding with unexpected values may be withdrawn.
            self._has_loss |= not comparison.has_unexpected_values()
        text = f"{run_title(history)}: {report_formats.describe_outcome(checked.report)}"
        if self._trace and history.trial and history.trial.point_fault:
            self._finished_points.append(history)
            done_count = len(self._finished_points)
            total = sum(len(sweep.points(self._trace)) for sweep in self._sweeps)
            text += f" (faults at points: {done_count} done, {total - done_count} left)"
        if history.abandoned != STOPPED:
            setup.on_progress(text)
        return checked

    # --- trials ---------------------------------------------------------------------------

    def _run_trial(self, trial: Trial) -> None:
        setup = self._setup
        try:
            if why := why_not_applicable(trial, self._profile, setup):
                raise TrialNotApplicable(why)
            phases = split_input(trial, self._profile, setup, self._results_without_faults)
            history = self._try(trial, phases, is_second_try=False)
            if history.abandoned:
                setup.histories.discarded.append(history)
                history = self._try(trial, phases, is_second_try=True)
        except TrialNotApplicable as error:
            history = History(trial=trial, abandoned=Abandoned(Obstacle.NOT_APPLICABLE, str(error)))
        except TrialInconclusive as error:
            history = History(
                trial=trial, abandoned=Abandoned(Obstacle.TOO_LITTLE_INPUT, str(error))
            )
        except (ProgramExited, RunsCancelled) as error:
            history = History(trial=trial, abandoned=self._abandoned_by(error))
        self._report(history)

    def _try(self, trial: Trial, phases: InputPhases, *, is_second_try: bool) -> History:
        history = History(trial=trial)
        under = [] if trial.scenario.aborts_input else phases.under
        try:
            self._results_without_faults(phases.before + under + phases.after)
            if trial.is_single:
                self._results_without_faults(phases.before)
            run_scenario(self._setup, self._profile, history, phases, is_second_try=is_second_try)
        except (FaultNotTriggered, ProgramExited) as error:
            history.abandoned = self._abandoned_by(error)
        self._add_needed_references(history)
        return history

    # --- sweeps ---------------------------------------------------------------------------

    def _traced(self) -> Trace:
        """Return the fault points. The first sweep learns them, and the others wait for that."""
        gaps = self._setup.histories.point_gaps
        with self._locks.setdefault(Trace, threading.Lock()):
            if self._trace is not None:
                return self._trace
            self._setup.on_progress("learning the requests that one record causes")
            try:
                self._trace = trace_requests(self._setup, self._profile)
            except (Unhealthy, RunsCancelled) as error:
                self._trace = Trace()
                reason = self._abandoned_by(error).text.splitlines()[0]
                gaps.append(f"the requests of single records are unknown ({reason})")
            else:
                if not self._trace.records:
                    gaps.append(
                        "no request failed alone, because no single record changed a result"
                    )
            gaps += describe_gaps(self._trace)
            return self._trace

    def _run_sweep(self, sweep: Sweep, singles: Sequence[Trial]) -> None:
        """Run a sweep. Then run each trial in `singles` if the sweep has compared nothing at that
        trial's target."""
        compared = set()

        def judge(history: History) -> TrialReport:
            self._add_needed_references(history)
            checked = self._report(history)
            if not checked.report.reason:
                compared.add(checked.outcome.trial.fault_target)
            return checked.report

        runner = SweepRunner(
            sweep,
            setup=self._setup,
            profile=self._profile,
            trace=self._traced(),
            is_ready_for_check=self._is_ready_for_check,
            judge=judge,
        )
        try:
            runner.run()
        except (Unhealthy, RunsCancelled) as error:
            runner.leave_out(self._abandoned_by(error))
        for trial in singles:
            if trial.target not in compared:
                self._run_trial(trial)


def _with_longest_first(sweep_runs: list[SweepRun]) -> list[SweepRun]:
    """Move the first sweep whose requests always fail to the front, because it takes longest."""
    for index, (sweep, _) in enumerate(sweep_runs):
        if sweep.failure is PointFailure.ALWAYS:
            return [sweep_runs[index], *sweep_runs[:index], *sweep_runs[index + 1 :]]
    return sweep_runs


def _position_in_report(history: History, trials: Sequence[Trial]) -> tuple[int, int]:
    """Return a sort key that follows `trials`, and puts a trial's fault points right after it."""
    trial = history.trial
    assert trial is not None
    if trial.point_fault is None:
        return trials.index(trial), -1
    owner = replace(trial, is_single=False, point_fault=None)
    return trials.index(owner), list(PointFailure).index(trial.point_fault.failure)


def run_in_parallel(
    setup: SharedSetup,
    calls: Iterable[Callable[[], T]],
    jobs: int,
    should_stop: Callable[[], bool] = never,
) -> list[T]:
    """Run the calls in up to `jobs` threads, and return their results. The first error, also
    Ctrl-C, ends the others and is raised. The calls are also ended once `should_stop` is true."""
    with ThreadPoolExecutor(jobs, "run") as threads:
        try:
            futures = [threads.submit(call) for call in calls]
            pending = set(futures)
            while pending:
                # The kernel may deliver a signal to any thread. Python runs its handler only when
                # the main thread wakes up, so this wait needs a timeout.
                done, pending = wait(pending, POLL_S, FIRST_EXCEPTION)
                for future in done:
                    future.result()
                if should_stop():
                    setup.stops.set()
        except BaseException:
            setup.stops.set()
            raise
    return [future.result() for future in futures]
