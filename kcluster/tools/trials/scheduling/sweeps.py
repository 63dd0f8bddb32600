"""A *sweep* has one kind of failure at each fault point of a dependency, or of Kafka.

Each point gets a traced record and a history of its own, and is judged before the next. The program
and the cluster keep running in between. A new run begins when the traced records are used up, or
when a point has left something that could hide a loss at the next.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.check import pace_of
from kcluster.tools.trials.program_checks.decision import Obstacle
from kcluster.tools.trials.program_checks.fault_points import (
    FaultPoint,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import (
    Abandoned,
    CommitExtent,
    History,
    InputGiven,
)
from kcluster.tools.trials.program_checks.ledger import build_ledger
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.report import TrialReport
from kcluster.tools.trials.runs.finishing import finish_run
from kcluster.tools.trials.runs.run import ProgramRun, open_run
from kcluster.tools.trials.runs.shared_setup import SharedSetup
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered, Patience, TrialContext
from kcluster.tools.trials.scenario_steps.point_faults import fail_point
from kcluster.tools.trials.scheduling.tracing import Trace, TracedRecord, affordable_count
from kcluster.tools.trials.scheduling.trial_planning import InputPhases

TRIES_PER_POINT: Final = 2

_FAILURES_IN_BATCHES: Final = (PointFailure.ONCE, PointFailure.SQL_ERROR_ONCE)


class Sweep(msgspec.Struct, frozen=True):
    failure: PointFailure
    dependency: Target | None
    """None for the requests to Kafka."""
    trials: Sequence[Trial]
    """The trials of the scenario that apply to the program. These trials report the fault
    points."""

    def covers(self, target: Target) -> bool:
        if self.dependency:
            return target == self.dependency
        return not target.is_dependency

    def replaces(self, trial: Trial) -> bool:
        """Whether `trial` is a run with a single record that the fault points make needless."""
        if self.failure.is_sql_error:  # Only the trace shows whether this sweep has any point.
            return False
        is_own = trial.scenario_id == self.trials[0].scenario_id
        return is_own and trial.is_single and self.covers(trial.target)

    def path_of(self, record: TracedRecord) -> Sequence[FaultPoint]:
        """Return the points of a record that can have this kind of failure."""
        return record.statements if self.failure.is_sql_error else record.path

    def points(self, trace: Trace) -> list[FaultPoint]:
        """Return the different requests of the traced records."""
        points: dict[object, FaultPoint] = {}
        for record in trace.records:
            for point in self.path_of(record):
                if self._is_due_at(point) and self.covers(point.target):
                    points.setdefault(point.identity, point)
        return list(points.values())

    def _is_due_at(self, point: FaultPoint) -> bool:
        if self.failure is PointFailure.SQL_ERROR_ALWAYS:
            return _gets_lasting_sql_error(point)
        return self.failure in _FAILURES_IN_BATCHES or not point.is_in_batch

    def trial_at(self, point: FaultPoint) -> Trial:
        """Return a trial with the point's fault.

        It is based on the trial that has the point's target, or else on the first trial.
        """
        target_trials = [trial for trial in self.trials if trial.target == point.target]
        trial = (target_trials or self.trials)[0]
        fault = PointFault(point, self.failure)
        # Many programs retry only deadlocks. So a statement that gets a deadlock error in the other
        # sweep gets a timeout in this one.
        has_deadlock = _gets_lasting_sql_error(point) and not point.is_commit
        if self.failure is PointFailure.SQL_ERROR_ONCE and has_deadlock:
            fault = PointFault(point, PointFailure.SQL_TIMEOUT_ONCE)
        return replace(trial, is_single=not point.is_in_batch, point_fault=fault)


def _gets_lasting_sql_error(point: FaultPoint) -> bool:
    return point.is_rare or not point.is_in_batch


def sweeps_of(trials: Sequence[Trial], profile: Profile) -> list[Sweep]:
    """Return the sweeps of one scenario, given its trials that apply to the program."""
    if not trials:
        return []
    relayed = profile.dependencies_with_points
    http = [target for target in relayed if target.kind is TargetKind.HTTP]
    tcp = [target for target in relayed if target.kind is TargetKind.TCP]
    sweeps: list[Sweep] = []
    for failure in trials[0].scenario.point_failures:
        dependencies: Sequence[Target | None] = [*relayed, None]
        if failure is PointFailure.UNAVAILABLE:
            dependencies = http
        elif failure.is_sql_error:
            dependencies = tcp
        sweeps += [Sweep(failure, dependency, trials) for dependency in dependencies]
    return sweeps


class SweepRunner:
    def __init__(
        self,
        sweep: Sweep,
        *,
        setup: SharedSetup,
        profile: Profile,
        trace: Trace,
        is_ready_for_check: Callable[[History], bool],
        judge: Callable[[History], TrialReport],
        on_missing: Callable[[History], None],
    ) -> None:
        """Prepare a sweep.

        `judge` takes the finished history of a point, and returns its report. Unless the history
        `is_ready_for_check`, that needs a further reference, which has to wait until the sweep's
        run has ended. `on_missing` is passed to `finish_run`.
        """
        self._is_ready_for_check = is_ready_for_check
        self._unjudged: History | None = None
        self._sweep = sweep
        self._setup = setup
        self._profile = profile
        self._trace = trace
        self._judge = judge
        self._on_missing = on_missing
        self._open = {point.identity: point for point in sweep.points(trace)}
        self._tries: Counter[object] = Counter()
        self._outlasted: set[Target] = set()
        """The targets for which the program has outlasted a failure: it has retried for
        `--refuse-for` at one of the target's points."""

    def run(self) -> None:
        for point in list(self._open.values()):
            if self._sweep.failure.effect.is_of_response and point.sends_data_later:
                text = "its data follows its first response, so nothing had taken effect"
                self._leave_out_point(point, Abandoned(Obstacle.NOT_TRIGGERED, text))
        too_many = Abandoned(
            Obstacle.NOT_TRIGGERED, "the program commits too rarely for so many points"
        )
        self.leave_out(too_many, keep_count=affordable_count(self._trace.commit_s))
        while self._open:
            self._try_points_in_one_run()
            if self._unjudged is not None:
                self._judge_point(self._unjudged)
                self._unjudged = None

    def _try_points_in_one_run(self) -> None:
        trial = self._sweep.trial_at(next(iter(self._open.values())))
        with open_run(self._setup, History(trial=trial), self._profile.pace) as run:
            run.start_first_time()
            for record in self._trace.records:
                path = self._sweep.path_of(record)
                point = next((point for point in path if point.identity in self._open), None)
                is_ahead = record.index >= len(run.history.lines_given())
                if point and is_ahead and not self._try_point(run, record, point):
                    break

    def leave_out(self, why: Abandoned, keep_count: int = 0) -> None:
        """Keep the first `keep_count` open points, and record the other points as not tried."""
        for point in list(self._open.values())[keep_count:]:
            self._leave_out_point(point, why)

    def _leave_out_point(self, point: FaultPoint, why: Abandoned) -> None:
        del self._open[point.identity]
        self._judge(History(trial=self._sweep.trial_at(point), abandoned=why))

    def _judge_point(self, history: History) -> TrialReport:
        report = self._judge(history)
        if not report.is_compared or any(finding.fails for finding in report.findings):
            text = "the trial has not passed at an earlier point"
            self.leave_out(Abandoned(Obstacle.NOT_TRIGGERED, text))
        return report

    def _try_point(self, run: ProgramRun, record: TracedRecord, point: FaultPoint) -> bool:
        """Fail the point with this record, and return whether the run can go on with another."""
        lines = self._trace.lines
        trial = self._sweep.trial_at(point)
        end = len(lines) if record.is_batch else record.index + 1
        phases = InputPhases(lines[: record.index], lines[record.index : end], lines[end:])
        history = History(
            trial=trial, earlier_results=run.history.results or run.history.earlier_results
        )
        self._catch_up(run, trial, phases.before)
        run.begin_history(history)
        run.pace = pace_of(trial, self._profile)
        context = TrialContext(
            run=run,
            profile=self._profile,
            trial=trial,
            phases=phases,
            is_second_try=False,
            is_last_point=len(self._open) == 1,
        )
        self._tries[point.identity] += 1
        try:
            fail_point(context, self._patience_at(point))
        except FaultNotTriggered as error:
            history.abandoned = Abandoned(Obstacle.NOT_TRIGGERED, str(error))
            if self._tries[point.identity] >= TRIES_PER_POINT:
                del self._open[point.identity]
                self._judge(history)
            return run.is_all_committed and not run.progress.has_crashed
        if context.refusal and context.refusal.is_outlasted:
            self._outlasted.add(point.target)
        try:
            finish_run(run, self._profile, self._setup.histories.references, self._on_missing)
        except Unhealthy as error:
            self._leave_out_point(point, Abandoned(Obstacle.ENDED_EARLY, error.what))
            raise
        del self._open[point.identity]
        if not self._is_ready_for_check(history):
            self._unjudged = history
            return False
        return self._can_go_on(run, self._judge_point(history))

    def _catch_up(self, run: ProgramRun, trial: Trial, lines: Sequence[Line]) -> None:
        """Let the program process, without a fault, the records that it has not been given yet."""
        if skipped := lines[len(run.history.lines_given()) :]:
            run.begin_history(History(trial=trial))
            run.pace = self._profile.pace
            run.send_input(skipped)
            if not run.await_processed(run.plan.settle):
                raise run.unfinished_input_error()

    def _patience_at(self, point: FaultPoint) -> Patience:
        """Return how long the failure at `point` lasts.

        The points of a target get the long failure until the program has outlasted it once.
        OffsetCommit always gets the short failure, because a program loses nothing when it gives up
        a commit of offsets.
        """
        if point.target in self._outlasted or point.name == "OffsetCommit":
            return Patience.short()
        return Patience.long(self._setup.plan.refuse_for)

    def _can_go_on(self, run: ProgramRun, report: TrialReport) -> bool:
        """Whether the program and its results are as they would be without the fault, apart from
        repeated results that can hide no loss."""
        if report.outcome == "inconclusive":  # Its remainder would be blamed on the next point.
            return False
        history = run.history
        is_behind = self._profile.pace.commits is CommitExtent.ALL and not run.is_all_committed
        has_later_input = len(history.events_of(InputGiven)) > 2
        ledger = build_ledger(history, self._profile)
        has_excuses = ledger.optional or ledger.unclear_letters
        has_only_repetitions = all(
            finding.kind is FindingKind.DUPLICATES and finding.output not in self._profile.covering
            for finding in report.findings
        )
        is_stopped = run.progress.is_stopped
        return has_only_repetitions and not (
            is_behind or has_later_input or has_excuses or is_stopped
        )
