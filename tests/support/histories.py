"""Builds histories for the checker of `test-app`, without any process and in simulated time.

A `Program` is a function from input records to results. `run_trial` lets it go through a trial with
the behaviour that a test describes, and the product's own `finish_run` waits for it.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace

from msgspec.structs import replace

from kcluster.tools.trials.printing.progress_log import ProgressLog
from kcluster.tools.trials.program_checks import history as events
from kcluster.tools.trials.program_checks.check import check
from kcluster.tools.trials.program_checks.fault_points import PointFault, Target
from kcluster.tools.trials.program_checks.history import CommitExtent, History
from kcluster.tools.trials.program_checks.libraries import ClientProfile
from kcluster.tools.trials.program_checks.options import CheckOptions, InputText, Line
from kcluster.tools.trials.program_checks.profile import Profile, learn_profile
from kcluster.tools.trials.program_checks.results import STATE, FindingKind, ResultRecord, Results
from kcluster.tools.trials.program_checks.run_comparison import (
    RunComparison,
    find_reference,
    needed_references,
)
from kcluster.tools.trials.program_checks.scenarios import SCENARIOS, Trial
from kcluster.tools.trials.program_checks.tables import Table
from kcluster.tools.trials.program_checks.waiting import Pace, Progress, can_be_probed
from kcluster.tools.trials.report import TrialReport
from kcluster.tools.trials.runs.finishing import finish_run
from kcluster.tools.trials.runs.reference_runs import portions_for
from kcluster.tools.trials.scheduling.trial_planning import InputPhases

COUNT = 20
TIMEOUT_S = 75
SETTLE_S = 2
COMMIT_S = 1
TICK_S = 0.5
RUN_S_MAX = 2_000
"""A simulated run that takes longer than this would never end."""

LIBRDKAFKA = ClientProfile(
    library="librdkafka",
    software="librdkafka 2.0",
    acks=-1,
    is_idempotent=False,
    is_transactional=False,
    isolation_level="read_committed",
)


def is_table(output: str) -> bool:
    return output.startswith("table ")


def is_in_database(output: str) -> bool:
    return output == STATE or is_table(output)


def order(number: int, key: str | None = None, **fields: object) -> InputText:
    """Return the input record in line `number`, from 0."""
    return InputText(("in", number), key, json.dumps(fields or {"id": number}))


ORDERS = [order(number, f"k{number % 4}") for number in range(COUNT)]


def copy_of(record: InputText) -> ResultRecord:
    return ResultRecord.parse(0, record.key, record.value, dict(record.headers))


def copies(records: Iterable[InputText]) -> Results:
    return {"out": [copy_of(record) for record in records]}


@dataclass(frozen=True)
class At:
    """What the program does so many seconds after the fault has ended, or after a restart."""

    seconds: float
    commits: CommitExtent | None = None
    results: Results | None = None
    """All results that it has from then on."""
    dead_letters: list[ResultRecord] | None = None
    exits: int | None = None
    prints: str = ""
    ends_transactions: bool = False
    opens_transaction: bool = False


def finishes(results: Results, seconds: float = 1) -> list[At]:
    """Return the life of a program that commits all input, and has these results."""
    return [At(seconds, commits=CommitExtent.ALL, results=results)]


def reference_history(
    lines: Sequence[Line],
    results_of: Callable[[Sequence[Line]], Results],
    *,
    commits: CommitExtent = CommitExtent.ALL,
    first_portion: int = 0,
) -> History:
    """Return a run without faults, with two portions if `first_portion` is not 0."""
    history = History(results=results_of(lines), groups=["app"], has_group=True)
    history.clients = {LIBRDKAFKA}
    history.events = [events.Started(at_s=0, cause="first"), events.Reading(at_s=0)]
    portions = [lines[:first_portion], lines[first_portion:]] if first_portion else [lines]
    for number, portion in enumerate(portions):
        if number:
            early = results_of(portions[0])
            history.events.append(events.ResultsRead(at_s=COMMIT_S, results=early))
        history.events.append(events.InputGiven(at_s=number * COMMIT_S, lines=list(portion)))
        if commits is not CommitExtent.NONE:
            history.events.append(events.Committed(at_s=(number + 1) * COMMIT_S, extent=commits))
    history.events.append(events.Ended(at_s=10))
    topics = [name for name in history.results if not is_in_database(name)]
    history.written = {name: len(history.results[name]) for name in topics}
    history.partition_counts = dict.fromkeys(["in", *topics], 1)
    return history


def answer_history(
    question: events.Question, profile: Profile, results_of: Callable[[Sequence[Line]], Results]
) -> History:
    """Return the reference that answers a question. `results_of` gets some lines twice."""
    history = History(question=question)
    for lines in portions_for(question, profile):
        history.events.append(events.InputGiven(at_s=0, lines=lines))
        history.results = results_of(history.lines_given())
        history.events.append(events.ResultsRead(at_s=0, results=history.results))
    return history


class SimulatedRun:
    """Stands in for the `ProgramRun` of a trial. Each start of the program has the next life."""

    def __init__(
        self, history: History, pace: Pace, lifetimes: Iterable[Sequence[At]] = ()
    ) -> None:
        self.history = history
        self.pace = pace
        self.progress = Progress()
        self.now_s = 0.0
        self.recorder = self.instance = self.feeder = self
        self.dependencies = SimpleNamespace(relays={})
        self.instances = [self]
        self.plan = SimpleNamespace(inputs=["in"], settle=SETTLE_S)
        self.setup = SimpleNamespace(
            cluster_spec=SimpleNamespace(seed_records={}), progress=ProgressLog(lambda text: None)
        )
        self.lifetimes = iter(lifetimes)
        self._steps: list[tuple[float, At]] = []
        self._outputs: Results = {}
        self._printed: list[str] = []
        self._has_open_transaction = False

    def record(self, kind, text="", **fields) -> None:
        event = kind(at_s=self.now_s, text=text, **fields)
        self.history.events.append(event)
        self.progress.apply(event)

    def begin_history(self, history: History) -> None:
        lines = self.history.lines_given()
        self.history = history
        self.progress = Progress()
        if lines:
            self.send_input(lines)
            self.await_processed(0)

    def send_input(self, lines: Sequence[Line]) -> None:
        self.record(events.InputGiven, lines=list(lines))

    def await_processed(self, settle_s: float) -> bool:
        self.record(events.Committed, extent=CommitExtent.ALL)
        return True

    @property
    def is_all_committed(self) -> bool:
        return self.progress.extent is CommitExtent.ALL

    def begin_life(self) -> None:
        self._steps = [(self.now_s + step.seconds, step) for step in next(self.lifetimes, ())]

    def restart(self) -> None:
        self.record(events.Started, cause="restart")
        self.record(events.Reading)
        self.begin_life()

    def probe(self) -> None:
        self.record(events.Probed)

    def kill(self) -> None:
        self._steps = []

    terminate = kill

    def poll_ticks(self, what: str) -> Iterator[None]:
        while self.now_s < RUN_S_MAX:
            yield
            self.now_s += TICK_S
        raise AssertionError("the run never ends")

    def observe(self) -> None:
        while self._steps and self._steps[0][0] <= self.now_s:
            _, step = self._steps.pop(0)
            written = step.results or {}
            if step.dead_letters is not None:
                written = written | {"dead": step.dead_letters}
            self._outputs |= written
            if topics := [name for name in written if not is_in_database(name)]:
                self.history.written |= {name: len(written[name]) for name in topics}
                self.record(events.Written)
            if step.commits is not None:
                self.record(events.Committed, extent=step.commits)
            if step.ends_transactions:
                self._has_open_transaction = False
                if self.progress.has_open_transactions:
                    self.record(events.TransactionsEnded)
            if step.opens_transaction:
                self._has_open_transaction = True
            if step.prints:
                self._printed = [step.prints]
            if step.exits is not None:
                is_orderly = step.exits == 0
                self.record(
                    events.Exited, code=step.exits, is_orderly=is_orderly, printed=self._printed
                )

    def watch_open_transactions(self) -> None:
        if self._has_open_transaction:
            self.record(events.TransactionsLeftOpen)

    @property
    def results(self) -> SimulatedRun:
        return self

    @property
    def tables(self) -> set[str]:
        return set(filter(is_table, self._outputs))

    def read(self, outputs: Iterable[str]) -> Results:
        tables = filter(is_table, self._outputs)
        return {output: self.read_unconsumed(output) for output in (*outputs, *tables)}

    read_so_far = read

    def read_unconsumed(self, topic: str) -> list[ResultRecord]:
        return self._outputs.get(topic, [])

    def uncommitted_lines(self) -> list[Line]:
        committed = []
        for event in self.history.events:
            if isinstance(event, events.Committed) and event.extent is CommitExtent.ALL:
                committed = self.history.lines_given(before=event)
        return self.history.lines_given()[len(committed) :]

    def output_tail(self) -> list[str]:
        return self._printed

    def _do_nothing(self, *arguments) -> str:
        return ""

    note = with_offsets = expire_client_sessions = observe_clients = _do_nothing
    start_first_time = _do_nothing


def run_trial(
    history: History,
    profile: Profile,
    references: list[History],
    phases: InputPhases,
    lifetimes: Iterable[Sequence[At]],
    *,
    rejected: Iterable[Line] = (),
    results_under_fault: Results | None = None,
    is_killed_after_commit: bool = False,
    further_events: Iterable[tuple[type, dict]] = (),
    may_probe: bool = False,
    on_missing: Callable[[History], None] = lambda history: None,
) -> None:
    """Fill in the history of a trial. The first lifetime begins when the fault has ended."""
    scenario_id = history.trial.scenario_id
    run = SimulatedRun(history, profile.pace, lifetimes)
    run.record(events.Started, cause="first")
    run.record(events.Reading)
    run.record(events.InputGiven, lines=phases.before)
    if profile.pace.commits is not CommitExtent.NONE and scenario_id != "first-commit":
        run.record(events.Committed, extent=profile.pace.commits)
    run.now_s += 1
    run.record(events.FaultBegan)
    if scenario_id == "aborted":
        run.record(events.InputAborted, lines=phases.under)
    else:
        has_malformed = scenario_id in ("garbage", "tombstone")
        run.record(events.InputGiven, lines=phases.under, has_malformed=has_malformed)
    for line in rejected:
        run.record(events.InputRejected, line=line)
    if results_under_fault is not None:
        run.record(events.ResultsRead, results=results_under_fault)
    if is_killed_after_commit:
        run.record(events.Committed, extent=CommitExtent.ALL)
    run.record(events.Killed, "it is killed")
    run.restart()
    for kind, fields in further_events:
        run.record(kind, **fields)
    run.record(events.FaultEnded)
    if phases.after:
        run.record(events.InputGiven, lines=phases.after)
    run.pace = replace(run.pace, may_be_probed=may_probe and can_be_probed(history, run.pace))
    finish_run(run, profile, references, on_missing)


def fail_point(
    run: SimulatedRun,
    phases: InputPhases,
    lifetimes: Iterable[Sequence[At]],
    *,
    refusal: events.Refusal | None = None,
    results_under_fault: Results | None = None,
    has_later_input: bool = False,
) -> None:
    """Record the fault at a point. The first of the `lifetimes` begins when it has ended."""
    run.send_input(phases.under)
    if results_under_fault is not None:
        run.record(events.ResultsRead, results=results_under_fault)
    run.record(events.FaultEnded, "the fault ends", refusal=refusal)
    if has_later_input:
        run.send_input(phases.after)
    run.lifetimes = iter(lifetimes)
    run.begin_life()


@dataclass
class Program:
    """A program with its input, and with the references that the checker asks for."""

    process: Callable[[list[InputText]], Results] = copies
    inputs: Sequence[InputText] = tuple(ORDERS)
    commits: CommitExtent = CommitExtent.ALL
    options: dict[str, object] = field(default_factory=dict)
    """Fields of `CheckOptions`."""
    tables: Sequence[Table] = ()

    def __post_init__(self) -> None:
        self.lines = [record.line for record in self.inputs]
        self.references = [
            reference_history(self.lines, self.results_of, commits=self.commits, first_portion=size)
            for size in (len(self.lines) // 5, len(self.lines) // 2)
        ]
        for reference in self.references:
            reference.tables = {
                table.output: table for table in self.tables if table.output in reference.results
            }

    @property
    def options_for_checker(self) -> CheckOptions:
        fields = {"timeout_s": TIMEOUT_S, "settle_s": SETTLE_S, **self.options}
        return CheckOptions(inputs=list(self.inputs), **fields)

    @property
    def profile(self) -> Profile:
        return learn_profile(self.options_for_checker, self.references[:2])

    def results_of(self, lines: Iterable[Line]) -> Results:
        by_line = {record.line: record for record in self.inputs}
        return self.process([by_line[line] for line in lines])

    @property
    def all_results(self) -> Results:
        return self.results_of(self.lines)

    def without(self, *numbers: int) -> Results:
        """Return the results of all input but the records in these lines."""
        return self.results_of(line for line in self.lines if line[1] not in numbers)

    def _add_references(self, inputs: Iterable[Sequence[Line]]) -> None:
        for lines in inputs:
            if find_reference(self.references, lines) is None:
                self.references.append(reference_history(lines, self.results_of))

    def history(
        self,
        *lifetimes: Sequence[At],
        scenario: str = "hold-one",
        is_single: bool = False,
        has_later_input: bool = True,
        **more,
    ) -> History:
        """Return the history of a trial. `more` are arguments of `run_trial`."""
        profile = self.profile
        fifth = len(self.lines) // 5
        if is_single:
            phases = InputPhases(self.lines[:-1], self.lines[-1:], [])
        elif scenario == "aborted":
            phases = InputPhases(self.lines[:fifth], self.lines[-fifth:], self.lines[fifth:-fifth])
        else:
            end = -fifth if has_later_input else len(self.lines)
            phases = InputPhases(self.lines[:fifth], self.lines[fifth:end], self.lines[end:])
        self._add_references([phases.before, phases.before + phases.after])
        history = History(trial=Trial(scenario, profile.main_target, is_single=is_single))
        run_trial(history, profile, self.references, phases, lifetimes, **more)
        return history

    def finished(
        self,
        results: Results,
        *,
        scenario: str = "hold-one",
        is_single: bool = False,
        point_fault: PointFault | None = None,
        under_fault: Results | None = None,
    ) -> History:
        """Return the history of a trial in which the program has committed its input, and has had
        these results before and after a restart. Unlike `history`, this simulates no waiting."""
        fifth = len(self.lines) // 5
        begin = -1 if is_single else fifth
        end = len(self.lines) if is_single else -fifth
        has_malformed = scenario in ("garbage", "tombstone")
        steps: list[events.Event] = [
            events.Started(at_s=1, cause="first"),
            events.InputGiven(at_s=1, lines=self.lines[:begin]),
            events.InputGiven(at_s=1, lines=self.lines[begin:end], has_malformed=has_malformed),
        ]
        if under_fault is not None:
            steps.append(events.ResultsRead(at_s=1, results=under_fault))
        steps.append(events.FaultEnded(at_s=1))
        if later_lines := self.lines[end:]:
            steps.append(events.InputGiven(at_s=1, lines=later_lines))
        steps += [
            events.Committed(at_s=2, extent=CommitExtent.ALL),
            events.Stopped(at_s=100, is_stalled=False, results=results),
            events.Started(at_s=100, cause="restart"),
            events.Ended(at_s=200),
        ]
        target = Target(next(iter(SCENARIOS[scenario].targets)), "out")
        trial = Trial(scenario, target, is_single=is_single, point_fault=point_fault)
        return History(trial=trial, events=steps, results=results)

    def add_references_for(self, history: History) -> None:
        """Add the references that the engine would run for this history."""
        profile = self.profile
        self._add_references(needed_references(history, profile))
        while not history.abandoned and (
            question := RunComparison(history, profile, self.references).open_question()
        ):
            self.references.append(answer_history(question, profile, self.results_of))

    def check(self, history: History) -> TrialReport:
        self.add_references_for(history)
        return check(history, self.profile, self.references).report

    def outcome(self, *lifetimes: Sequence[At], **more) -> set[str]:
        return summary(self.check(self.history(*lifetimes, **more)))


def summary(report: TrialReport) -> set[str]:
    """Return the kinds of the findings, and whether the trial was inconclusive or not compared."""
    words: set[FindingKind | str] = {finding.kind for finding in report.findings}
    if report.reason:
        words.add(report.outcome)
    if not report.is_compared:
        words.add("not compared")
    return words


def duration_s(history: History) -> float:
    """Return for how long the run has gone on after its fault."""
    return history.events[-1].at_s - history.events_of(events.FaultEnded)[-1].at_s


def forever(lifetime: Sequence[At]) -> list[Sequence[At]]:
    """Return more lifetimes than any run needs."""
    return list(itertools.repeat(lifetime, 10))
