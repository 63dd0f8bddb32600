"""Runs the references and the trials of a program, and comes to a verdict.

    two references --> all trials, side by side --> a third reference, if a trial has new values

Each run has a thread, a cluster and a directory of its own. A trial that gives the program only a
part of the input, or that demands only a part, gets a further reference for that part.
"""

from __future__ import annotations

import bisect
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec
import psutil
from msgspec.structs import replace

from kcluster.basics.model import printable, similar_names, with_and
from kcluster.cluster.project.file import project_of
from kcluster.errors import CheckFailed, InvalidInput, KclusterError, TimedOut, Unhealthy
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.supervisor.waiting import wall_ms
from kcluster.tools.trials import dead_letters, documents, verdict
from kcluster.tools.trials.feeders import CommandFeeder
from kcluster.tools.trials.plan import Line, Plan, read_input
from kcluster.tools.trials.recovery import Recovery, Tried
from kcluster.tools.trials.reference import (
    FAULT_BEGINS,
    FAULT_ENDS,
    Observed,
    Portions,
    Reference,
    observe,
    reference_of,
)
from kcluster.tools.trials.report import Report, TrialReport
from kcluster.tools.trials.results import Result
from kcluster.tools.trials.run import ProgramEnded, Setup, running
from kcluster.tools.trials.stage import NotApplicable, NotProvoked, Stage
from kcluster.tools.trials.trials import TRIALS, Trial
from kcluster.world import platform

T = TypeVar("T")

CLUSTER_BYTES: Final = 150 << 20
RUNS_PER_PROCESSOR: Final = 5
"""A run mostly waits."""
STARTS_PER_TIMEOUT: Final = 4
"""All programs that run at once have to be able to start this many times within the timeout."""

ABORTED_FROM: Final = 0.6
"""From this share on, the input is left to a transaction that is never committed."""


class Inconclusive(KclusterError):
    """A loss would not change what is compared. The message says why."""


class Experiment(msgspec.Struct):
    """Runs the trials of one program, in several threads."""

    setup: Setup
    reference: Reference
    on_progress: Callable[[str], object]
    _partial_results: dict[tuple[Line, ...], dict[str, list[Result]]] = {}
    _locks: dict[tuple[Line, ...], threading.Lock] = {}

    def results_of(self, lines: Sequence[Line]) -> dict[str, list[Result]]:
        """The results that a part of the input has without faults. Trials share these runs."""
        key = (*lines,)
        with self._locks.setdefault(key, threading.Lock()):
            if key not in self._partial_results:
                self._partial_results[key] = observe(self.setup, 0, lines).results
        return self._partial_results[key]

    def attempt(self, trial: Trial) -> Tried:
        report = TrialReport(trial.name, trial.about, "same", topic=trial.output)
        try:
            trial.check_applies(self.setup, self.reference)
            portions = self._portions(trial)
            try:
                tried = self._try(trial, report, portions, is_second_try=False)
            except (NotProvoked, ProgramEnded):
                tried = self._try(trial, report, portions, is_second_try=True)
        except NotApplicable as error:
            tried = Tried(replace(report, outcome="not-applicable", reason=str(error)))
        except Inconclusive as error:
            tried = Tried(replace(report, outcome="inconclusive", reason=str(error)))
        except (NotProvoked, ProgramEnded) as error:
            tried = Tried(replace(report, outcome="not-provoked", reason=str(error)))
        outcome = documents.outcome(verdict.compared(self.setup, self.reference, tried))
        self.on_progress(f"{report.title}{' with one record' * trial.is_single}: {outcome}")
        return tried

    def _portions(self, trial: Trial) -> Portions:
        """Divide the input so that a loss of the records under the fault changes the results.
        Raises Inconclusive if this input cannot be divided like that."""
        portion, reference = self.setup.portion, self.reference
        watched, before = trial.watched(reference), portion(0, FAULT_BEGINS)
        blind = f"would not change {with_and(sorted(watched))}, so give it more varied input"
        if trial.surplus:
            portions = Portions(
                before, portion(ABORTED_FROM, 1), portion(FAULT_BEGINS, ABORTED_FROM)
            )
            if not reference.differs(self.results_of(before + portions.after), watched):
                raise Inconclusive(f"the aborted records {blind}")
            return portions
        if not reference.differs(reference.first.early_results, watched):
            raise Inconclusive(f"a loss of all but the first fifth of the records {blind}")
        if not trial.is_single:
            # Input after the repair would cover a loss, but --feed needs it to see a recovery.
            needs_later_input = trial.needs_later_input or self.setup.plan.feed
            end = 1 if reference.covering and not needs_later_input else FAULT_ENDS
            return Portions(before, portion(FAULT_BEGINS, end), portion(end, 1))
        # Find the last record that changes the results: look back in growing steps, and bisect.
        lines = before + portion(FAULT_BEGINS, 1)

        def is_complete(count: int) -> bool:
            return not reference.differs(self.results_of(lines[:count]), watched)

        low, high, step = len(lines) - 1, len(lines), 1
        while is_complete(low):
            if low == len(before):
                raise Inconclusive(f"a loss of all but the first fifth of the records {blind}")
            low, high, step = max(low - step, len(before)), low, 2 * step
        last = bisect.bisect_left(range(high), True, low + 1, key=is_complete) - 1
        return Portions(lines[:last], [lines[last]], [], is_single=True)

    def _try(
        self, trial: Trial, report: TrialReport, portions: Portions, *, is_second_try: bool
    ) -> Tried:
        tried, given = Tried(report), portions.before + portions.under + portions.after
        if trial.surplus:
            given = portions.before + portions.after
        if len(given) < self.setup.records:
            tried.expected = self.results_of(given)
        if portions.is_single:
            tried.before = self.results_of(portions.before)
        excused = _run_trial(self, trial, portions, tried, is_second_try=is_second_try)
        excused |= dead_letters.sources(tried.diverted, self.setup.inputs).inputs
        if excused:
            tried.demanded = self.results_of([line for line in given if line not in excused])
        return tried


def _run_trial(
    experiment: Experiment, trial: Trial, portions: Portions, tried: Tried, *, is_second_try: bool
) -> set[Line]:
    """Fill in `tried`. Returns the inputs of `--feed` that the program has not acknowledged."""
    setup, reference = experiment.setup, experiment.reference
    is_kept = setup.plan.keep
    with running(setup, trial.name, is_kept=is_kept) as run:
        output = trial.output or reference.main_output
        stage = Stage(run, reference, portions, output, is_second_try or portions.is_single)
        trial.provoke(stage)
        if stage.rest and not stage.is_rest_sent:
            run.send(stage.rest, is_last=True)
        Recovery(stage, tried).carry_out()
        run.note(f"the trial ends; confirmed: {run.feeder.position_text}")
        kept = run.cluster.name if is_kept else ""
        tried.report = replace(tried.report, steps=run.steps, exits=run.exits, cluster=kept)
        tried.usages = run.usages | reference.first.usages
        tried.had_confirmed_all = {*run.confirmed_at_restarts} == {True} and len(run.instances) == 1
        tried.diverted = stage.diverted()
    return run.feeder.refused if isinstance(run.feeder, CommandFeeder) else set()


def run_trials(program: Sequence[str], inputs: Mapping[str, str | Path], **options: Any) -> Report:
    """Do what `kcluster test-app` does. `inputs` has a file for each topic that the program reads,
    and `options` are the fields of `Plan`, such as `expect="exactly-once"`. The others are
    `strict`, `fail_on`, `trials`, `lookups`, `outputs` (for `--results`), `last_value`, `ignore`,
    `feed`, `state`, `reset`, `topics`, `env`, `timeout`, `settle`, `refuse_for`, `jobs`, `keep`,
    and `cluster` with arguments of `Cluster`.

    Returns the report if the expectation holds. Raises CheckFailed with the text of the verdict if
    it is broken, and Unhealthy if there is no verdict."""
    report = try_program(Plan(program=program, inputs=inputs, **options))
    if report.verdict == "ok":
        return report
    kind = CheckFailed if report.verdict == "broken" else Unhealthy
    why = "\n".join(map(printable, documents.lines(report)))
    raise kind(printable(documents.conclusion(report)), why)


def try_program(plan: Plan, on_progress: Callable[[str], object] = bool) -> Report:
    """Raises UsageError for a wrong plan. KeyboardInterrupt ends all runs first."""
    begun_s = time.monotonic()
    plan.check()
    chosen = {trial.name: trial for trial in map(_trial, plan.trials or TRIALS)}.values()
    project = project_of(plan.cluster.get("file", True), plan.topics)
    project.records |= {topic: [] for topic in (*plan.inputs, *plan.lookups)}
    setup = Setup(
        plan,
        [read_input("" if plan.feed else topic, file) for topic, file in plan.inputs.items()],
        [read_input(topic, file, 1) for topic, file in plan.lookups.items()],
        project,
        threading.Event(),
        threading.Semaphore(platform.processors() + 1),
        wall_ms(),
    )
    report = Report(verdict="incomplete", expect=plan.expect, program=[*plan.program])
    try:
        on_progress("running the program twice without faults")
        runs, is_alone = _references(setup)
        reference = reference_of(setup, runs)
        report = verdict.described(report, setup, reference)
        jobs = 1 if is_alone else _jobs(plan, reference.first)
        trials = [run for trial in chosen for run in trial.runs(reference)]
        on_progress(f"running the trials, {min(jobs, len(trials))} at a time")
        experiment = Experiment(setup, reference, on_progress)
        tried = _side_by_side(setup, [partial(experiment.attempt, one) for one in trials], jobs)
        if any(verdict.needs_third_reference(reference, one) for one in tried):
            on_progress("some values are new; running the program once more without faults")
            reference = reference_of(setup, [*runs, observe(setup, 2)])
        report = verdict.judged(
            verdict.described(report, setup, reference), setup, reference, tried
        )
        # Of two runs of a trial, only the one that is reported keeps its cluster.
        kept = {trial.cluster for trial in report.trials}
        for name in {one.report.cluster for one in tried} - kept - {""}:
            Workdir.claim(name).purge()
    except (Unhealthy, TimedOut) as error:
        problem = "\n".join(filter(None, (error.what, error.why)))
        report = replace(report, problem=problem, hint=error.hint)
    return replace(report, seconds=round(time.monotonic() - begun_s, 1))


def _trial(name: str) -> Trial:
    if (trial := TRIALS.get(name.strip().lower().replace("_", "-"))) is None:
        near = next(iter(similar_names(name, TRIALS)), "hold-one")
        why = f"there are {', '.join(TRIALS)}"
        raise InvalidInput(f"there is no trial {name!r}", why, f"--trial {near}").about(name)
    return trial


def _jobs(plan: Plan, observed: Observed | None = None) -> int:
    """How many runs there can be at once, for the memory and the processor time that a reference
    has needed."""
    if plan.reset or plan.cluster.get("port"):
        return 1
    rss_bytes, processor_s = (observed.rss_bytes, observed.processor_s) if observed else (0, 0)
    fitting = psutil.virtual_memory().available * 2 // 3 // (rss_bytes + CLUSTER_BYTES)
    starts = plan.timeout / STARTS_PER_TIMEOUT / max(processor_s, 0.1)
    per_processor = min(max(starts, 1), RUNS_PER_PROCESSOR)
    return plan.jobs or max(min(fitting, int(per_processor * platform.processors())), 1)


def _side_by_side(setup: Setup, calls: Iterable[Callable[[], T]], jobs: int) -> list[T]:
    """The results of the calls. The first error, also Ctrl-C, ends the others and is raised."""
    with ThreadPoolExecutor(jobs, "run") as threads:
        try:
            futures = [threads.submit(call) for call in calls]
            done, _ = wait(futures, return_when=FIRST_EXCEPTION)
            for future in done:
                future.result()
        except BaseException:
            setup.stops.set()
            raise
    return [future.result() for future in futures]


def _references(setup: Setup) -> tuple[list[Observed], bool]:
    """Returns two references, and whether they could only run one after the other, for example
    because the program listens on a fixed port."""
    is_alone = _jobs(setup.plan) == 1
    while True:
        try:
            calls = [partial(observe, setup, number) for number in (0, 1)]
            return _side_by_side(setup, calls, 1 if is_alone else 2), is_alone
        except ProgramEnded as error:
            if error.is_success and not (setup.is_job or setup.plan.feed):
                setup.is_job = True
            elif is_alone:
                raise
            else:
                is_alone = True
            setup.stops.clear()
