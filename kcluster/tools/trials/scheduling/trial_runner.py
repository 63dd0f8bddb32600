"""Runs the trials of one program and their sweeps in parallel, and collects their histories.

Each run has a thread, a cluster and a directory of its own. A trial that gives the program only a
part of the input, or that requires only a part, gets a further reference for that part.

A loss is *confirmed* by one more reference. Unless the user has named the trials, that ends all
other runs. No reference follows then, so nothing can withdraw the loss.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from functools import partial

from msgspec.structs import replace

from kcluster.errors import Unhealthy
from kcluster.tools.trials.printing import report_formats
from kcluster.tools.trials.printing.progress_log import total_s
from kcluster.tools.trials.program_checks.check import CheckedRun, check
from kcluster.tools.trials.program_checks.decision import Obstacle
from kcluster.tools.trials.program_checks.empty_references import is_empty, raise_if_contradicted
from kcluster.tools.trials.program_checks.fault_points import PointFailure, TargetKind
from kcluster.tools.trials.program_checks.history import (
    STOPPED,
    Abandoned,
    FaultEnded,
    History,
    Question,
    Stopped,
)
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.results import FindingKind, Results
from kcluster.tools.trials.program_checks.run_comparison import (
    RunComparison,
    find_answer,
    find_reference,
    has_references,
    needed_references,
)
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.report import TrialReport
from kcluster.tools.trials.runs.reference_runs import REPEATING_EMPTY, ask_program, run_reference
from kcluster.tools.trials.runs.run import POLL_S, ProgramExited, RunsCancelled, run_title
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from kcluster.tools.trials.scenario_steps import run_scenario
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from kcluster.tools.trials.scheduling.confirmation import Confirmation, EarlyConfirmation
from kcluster.tools.trials.scheduling.schedule import (
    Task,
    estimate_points_s,
    estimate_trial_s,
    next_task,
)
from kcluster.tools.trials.scheduling.sweeps import Sweep, SweepRunner, sweeps_of
from kcluster.tools.trials.scheduling.tracing import Trace, describe_gaps, trace_requests
from kcluster.tools.trials.scheduling.trial_planning import (
    InputPhases,
    TrialInconclusive,
    TrialNotApplicable,
    split_input,
    trials_of,
    why_not_applicable,
)


class TrialRunner:
    def __init__(self, setup: SharedSetup, profile: Profile, scenario_ids: Sequence[str]) -> None:
        """Plan the trials of these scenarios."""
        self._setup = setup
        self._profile = profile
        self._has_loss = False
        self._references = setup.histories.references
        self._reference_locks: dict[frozenset[Line] | Question, threading.Lock] = {}
        self._early = EarlyConfirmation(self._run_confirming_reference)
        self._ended_tasks = threading.Semaphore(0)
        self._first_loss_lock = threading.Lock()
        self._choice_lock = threading.Lock()
        self._trace_lock = threading.Lock()
        self._trace: Trace | None = None
        self._trials = [trial for key in scenario_ids for trial in trials_of(key, profile)]
        self._tasks = self._plan_tasks(scenario_ids)

    def _plan_tasks(self, scenario_ids: Sequence[str]) -> list[Task]:
        """Return a task for each sweep, and for each trial that no sweep replaces."""
        profile = self._profile
        plan = self._setup.plan
        applicable = [
            trial for trial in self._trials if not why_not_applicable(trial, profile, self._setup)
        ]
        tasks = []
        remaining = list(self._trials)
        for key in scenario_ids:
            whole = [
                trial for trial in applicable if trial.scenario_id == key and not trial.is_single
            ]
            for sweep in sweeps_of(whole, profile):
                singles = [
                    trial for trial in remaining if trial in applicable and sweep.replaces(trial)
                ]
                remaining = [trial for trial in remaining if trial not in singles]
                run = partial(self._run_sweep, sweep, singles)
                estimates_s = estimate_points_s(sweep, None, profile, plan)
                tasks.append(Task(run=run, subject=sweep, estimates_s=estimates_s))
        for trial in remaining:
            run = partial(self._run_trial, trial)
            estimates_s = [estimate_trial_s(trial, profile, plan)] if trial in applicable else []
            tasks.append(Task(run=run, subject=trial, estimates_s=estimates_s))
        return tasks

    def estimate_s(self, jobs: int) -> float:
        return total_s((sum(task.estimates_s) for task in self._tasks), jobs)

    def run_all(self, jobs: int) -> None:
        """Run the trials, up to `jobs` in parallel, and then a reference if one has new values.

        Trials of `--break` run one at a time, because that command may break something for all
        runs.
        """
        setup = self._setup
        setup.progress.begin(jobs)
        serial: list[Task] = []
        parallel: list[Task] = []
        for task in self._tasks:
            setup.progress.expect(task.subject, task.estimates_s)
            if isinstance(task.subject, Trial) and task.subject.target.kind is TargetKind.COMMANDS:
                serial.append(task)
            else:
                parallel.append(task)
        if jobs > 1 and any(isinstance(task.subject, Sweep) for task in parallel):
            parallel.append(Task(run=self._traced, subject=None, estimates_s=[]))
        serial_calls = [partial(self._run_next, serial, jobs)] * len(serial)
        parallel_calls = [self._ask_in_advance] if self._profile.database_outputs else []
        parallel_calls += [partial(self._run_next, parallel, jobs)] * len(parallel)
        parallel_calls.append(partial(self._stand_by, len(serial) + len(parallel)))
        try:
            run_in_parallel(setup, serial_calls, 1)
            run_in_parallel(setup, parallel_calls, jobs)
        finally:
            self._arrange_histories()
        unconfirmed = list(filter(self._has_unconfirmed_values, setup.histories.trials))
        if self._is_stopped:
            for history in unconfirmed:
                outcome = check(history, self._profile, self._references).outcome
                if outcome.finding_kinds or outcome.has_remainder:  # The values may vary anyway.
                    history.abandoned = STOPPED
        elif unconfirmed:
            self._add_confirming(self._run_confirming_reference(None), setup.histories.trials)

    def _run_next(self, waiting: list[Task], jobs: int) -> None:
        """Take one of the waiting tasks, and run it. Their order changes with the trace."""
        self._early.run_offered()
        with self._choice_lock:
            task = next_task(waiting, jobs, is_traced=self._trace is not None)
            waiting.remove(task)
        with self._setup.progress.running(task.subject):
            task.run()
        self._ended_tasks.release()

    def _stand_by(self, task_count: int) -> None:
        """Keep a thread for early confirmations, until so many tasks have ended."""
        while task_count and not self._setup.stops.is_set():
            self._early.run_offered()
            if self._ended_tasks.acquire(timeout=POLL_S):
                task_count -= 1

    def _arrange_histories(self) -> None:
        """Sort the histories for the report. An unfinished trial loses its runs that do not apply,
        because they alone would say that the whole trial does not."""
        histories = self._setup.histories.trials
        unfinished = {task.subject for task in self._tasks if isinstance(task.subject, Trial)}
        unfinished -= {history.trial for history in histories}
        names = {trial.scenario.name for trial in unfinished}
        for history in list(histories):
            obstacle = history.abandoned and history.abandoned.obstacle
            is_unfinished = history.trial and history.trial.scenario.name in names
            if is_unfinished and obstacle is Obstacle.NOT_APPLICABLE:
                histories.remove(history)
        histories.sort(key=partial(_position_in_report, trials=self._trials))

    @property
    def _is_stopped(self) -> bool:
        return self._has_loss and not self._setup.plan.trials

    def _results_without_faults(self, lines: Sequence[Line]) -> Results:
        """Return the results of a part of the input. Trials share the reference that has them."""
        with self._reference_locks.setdefault(frozenset(lines), threading.Lock()):
            reference = find_reference(self._references, lines)
            if reference is None:
                reference = self._run_reference(lines=lines)
                self._references.append(reference)
        return reference.results

    def _run_reference(self, *, number: int = 0, lines: Sequence[Line] | None = None) -> History:
        """Run the program without faults, and once more if it leaves no result. Raises Unhealthy if
        it still leaves none, although another reference has results for that input."""
        setup = self._setup
        reference = run_reference(setup, self._profile.pace, number, lines)
        if is_empty(reference):
            setup.progress.say(REPEATING_EMPTY)
            # The input may be too small to fill a buffer that the program also flushes by a timer.
            reference = run_reference(setup, self._profile.pace, number, lines, may_be_late=True)
        if is_empty(reference):
            raise_if_contradicted(reference, self._references, self._profile.outputs)
        return reference

    def _ask(self, question: Question) -> None:
        """Make the reference that answers this question. Trials share it."""
        with self._reference_locks.setdefault(question, threading.Lock()):
            if find_answer(self._references, question) is None:
                self._references.append(ask_program(self._setup, self._profile, question))

    def _ask_in_advance(self) -> None:
        """Learn what a repetition changes in the rows of a database. Otherwise, a run would wait in
        vain for each row that a repetition has changed. If this fails, a run that needs the answer
        asks again."""
        with contextlib.suppress(Unhealthy, RunsCancelled):
            self._ask("repetition")

    def _open_question(self, history: History) -> Question | None:
        if history.abandoned:
            return None
        return RunComparison(history, self._profile, self._references).open_question()

    def _is_ready_for_check(self, history: History) -> bool:
        is_comparable = has_references(history, self._profile, self._references)
        if not is_comparable or self._open_question(history):
            return False
        return not self._may_have_first_loss(history)

    def _has_unconfirmed_values(self, history: History) -> bool:
        """Whether a run has values that the references lack, and that may vary without faults."""
        if history.abandoned or history.is_confirmed:
            return False
        if not has_references(history, self._profile, self._references):
            return False
        return RunComparison(history, self._profile, self._references).has_unexpected_values()

    def _may_have_first_loss(self, history: History) -> bool:
        """Whether a further reference may turn this run into the loss that ends the others."""
        if self._has_loss:
            return False
        # A run that misses results has stopped the program once. Most others need no check.
        is_open = bool(history.events_of(Stopped)) or self._has_unconfirmed_values(history)
        return is_open and self._shows_loss(history)

    def _shows_loss(self, history: History) -> bool:
        checked = check(history, self._profile, self._references)
        return FindingKind.LOST in checked.outcome.finding_kinds

    def _plan_confirmation(self, history: History) -> Confirmation:
        comparison = RunComparison(history, self._profile, self._references)
        lines = None if comparison.has_unexpected_values() else comparison.ledger.required
        finished = [*self._setup.histories.trials, history] if lines is None else []
        return Confirmation(
            history=history, results=history.results, lines=lines, finished=finished
        )

    def _on_missing(self, history: History) -> None:
        if not self._has_loss:
            self._early.offer(self._plan_confirmation(history))

    def _run_confirming_reference(self, lines: list[Line] | None) -> History | None:
        """Run the reference for `Confirmation.lines`. Returns None if that has no input."""
        say = self._setup.progress.say
        if lines is None:
            say("some values are new; running the program again without faults")
            return self._run_reference(number=2)
        if not lines:
            return None
        say("results are missing; running the program without faults")
        return self._run_reference(lines=lines)

    def _add_confirming(self, reference: History | None, finished: Sequence[History]) -> None:
        """Add a reference that checks the new values of the `finished` runs. Without such runs, the
        profile stays, so that a result which is merely missing cannot come to pass."""
        if reference:
            self._references.append(reference)
        if finished:
            self._profile = self._profile.with_outputs_of(self._references)
        for history in finished:
            history.is_confirmed = True

    def _add_needed_references(self, history: History) -> None:
        """Run the references that the checker needs for a finished run. They do not run beside it,
        because the program may be unable to run twice at once."""
        try:
            for lines in needed_references(history, self._profile):
                self._results_without_faults(lines)
            while question := self._open_question(history):
                self._ask(question)
            with self._first_loss_lock:
                if self._may_have_first_loss(history):
                    if self._profile.database_outputs:  # The answer may explain missing rows.
                        self._ask_in_advance()
                    self._add_confirming(*self._early.complete(self._plan_confirmation(history)))
                    if self._shows_loss(history):
                        self._has_loss |= not self._has_unconfirmed_values(history)
        except Unhealthy as error:  # The checker sees that the reference is missing.
            self._setup.warn(error.what)
        except RunsCancelled as error:
            if not self._is_stopped:  # The report after an error or Ctrl-C has this run too.
                self._setup.histories.trials.append(history)
            history.abandoned = self._abandoned_by(error)
        self._early.withdraw(history)

    def _abandoned_by(self, error: Exception) -> Abandoned:
        """Return why a run has ended early. Raises RunsCancelled unless a loss has stopped it."""
        if isinstance(error, TrialNotApplicable):
            return Abandoned(Obstacle.NOT_APPLICABLE, str(error))
        if isinstance(error, TrialInconclusive):
            return Abandoned(Obstacle.TOO_LITTLE_INPUT, str(error))
        if not isinstance(error, RunsCancelled):
            return Abandoned(Obstacle.NOT_TRIGGERED, str(error))
        if not self._is_stopped:
            raise error
        return STOPPED

    def _report(self, history: History, task: Trial | Sweep) -> CheckedRun:
        """Keep the history of a run, and show its outcome as progress."""
        setup = self._setup
        setup.histories.trials.append(history)
        checked = check(history, self._profile, self._references)
        if FindingKind.LOST in checked.outcome.finding_kinds:
            self._has_loss |= not self._has_unconfirmed_values(history)
        if history.events and history.abandoned != STOPPED:
            outcome = report_formats.describe_outcome(checked.report)
            setup.progress.say_done(task, f"{run_title(history)}: {outcome}")
        if self._is_stopped:
            setup.stops.set()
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
            if _may_be_too_short(history) and not self._shows_loss(history):
                self._report(history, trial)
                history = self._try(trial, phases, is_second_try=True)
        except (TrialNotApplicable, TrialInconclusive, ProgramExited, RunsCancelled) as error:
            history = History(trial=trial, abandoned=self._abandoned_by(error))
        self._report(history, trial)
        setup.progress.expect(trial, ())

    def _try(
        self, trial: Trial, phases: InputPhases, *, is_second_try: bool, may_probe: bool = True
    ) -> History:
        """Run a trial. If the program fails its probe, a further run without a probe shows what it
        does after a restart."""
        history = History(trial=trial)
        under = [] if trial.scenario.aborts_input else phases.under
        try:
            self._results_without_faults(phases.before + under + phases.after)
            if trial.is_single:
                self._results_without_faults(phases.before)
            run_scenario(
                self._setup,
                self._profile,
                history,
                phases,
                is_second_try=is_second_try,
                may_probe=may_probe,
                on_missing=self._on_missing,
            )
        except (FaultNotTriggered, ProgramExited) as error:
            history.abandoned = self._abandoned_by(error)
        self._add_needed_references(history)
        if history.has_failed_probe and not history.abandoned:
            self._report(history, trial)
            has_exited = not history.events_of(Stopped)
            history = self._try(trial, phases, is_second_try=is_second_try, may_probe=False)
            history.may_be_idle = has_exited
        return history

    # --- sweeps ---------------------------------------------------------------------------

    def _traced(self) -> Trace:
        """Return the fault points. The first call learns them, and the others wait for that."""
        gaps = self._setup.histories.point_gaps
        with self._trace_lock:
            if self._trace is not None:
                return self._trace
            if not self._is_stopped:
                self._setup.progress.say("learning the requests that one record causes")
            try:
                self._trace = trace_requests(self._setup, self._profile)
            except (Unhealthy, RunsCancelled) as error:
                abandoned = self._abandoned_by(error)
                self._trace = Trace(is_stopped=abandoned == STOPPED)
                reason = abandoned.text.splitlines()[0]
                gaps.append(f"the requests of single records are unknown ({reason})")
            else:
                if not self._trace.records:
                    gaps.append(
                        "no request failed alone, because no single record changed a result"
                    )
            gaps += describe_gaps(self._trace)
            for task in self._tasks:
                if isinstance(sweep := task.subject, Sweep):
                    points_s = estimate_points_s(
                        sweep, self._trace, self._profile, self._setup.plan
                    )
                    self._setup.progress.expect(sweep, points_s)
                    # A sweep without points keeps its place, because it may run trials instead.
                    task.estimates_s = points_s or task.estimates_s
            return self._trace

    def _run_sweep(self, sweep: Sweep, singles: Sequence[Trial]) -> None:
        """Run a sweep. Then run each trial in `singles` if the sweep has compared nothing at that
        trial's target."""
        compared = set()

        def judge(history: History) -> TrialReport:
            self._add_needed_references(history)
            checked = self._report(history, sweep)
            if not checked.report.reason:
                compared.add(checked.outcome.trial.fault_target)
            return checked.report

        trace = self._traced()
        if trace.is_stopped:
            for trial in sweep.trials:
                if sweep.covers(trial.target):
                    self._report(History(trial=trial, abandoned=STOPPED), sweep)
        runner = SweepRunner(
            sweep,
            setup=self._setup,
            profile=self._profile,
            trace=trace,
            is_ready_for_check=self._is_ready_for_check,
            judge=judge,
            on_missing=self._on_missing,
        )
        try:
            runner.run()
        except (Unhealthy, RunsCancelled) as error:
            runner.leave_out(self._abandoned_by(error))
        self._setup.progress.expect(sweep, ())
        for trial in singles:
            if trial.target not in compared:
                self._run_trial(trial)


def _may_be_too_short(history: History) -> bool:
    refusals = (event.refusal for event in history.events_of(FaultEnded))
    return any(refusal and refusal.may_be_too_short for refusal in refusals)


def _position_in_report(history: History, trials: Sequence[Trial]) -> tuple[int, int]:
    """Return a sort key that follows `trials`, and puts a trial's fault points right after it."""
    trial = history.trial
    assert trial is not None
    if trial.point_fault is None:
        return trials.index(trial), -1
    owner = replace(trial, is_single=False, point_fault=None)
    return trials.index(owner), list(PointFailure).index(trial.point_fault.failure)


def run_in_parallel[T](setup: SharedSetup, calls: Iterable[Callable[[], T]], jobs: int) -> list[T]:
    """Run the calls in up to `jobs` threads, and return their results. The first error, also
    Ctrl-C, ends the others and is raised."""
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
        except BaseException:
            setup.stops.set()
            raise
    return [future.result() for future in futures]
