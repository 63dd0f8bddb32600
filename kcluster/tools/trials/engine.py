"""Runs a program without faults (the references) and with faults (the trials), and comes to a
verdict.

    two references --> all trials, in parallel --> a third reference, if a trial has new values

Each run has a thread, a cluster and a directory of its own. A trial that gives the program only a
part of the input, or that demands only a part, gets a further reference for that part.
"""

from __future__ import annotations

import bisect
import os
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

from kcluster.basics.model import join_with_and, printable, similar_names
from kcluster.client.argument_checks import ArgumentChecker
from kcluster.cluster import Cluster
from kcluster.cluster.spec import ClusterSpec, parse_topic_option
from kcluster.errors import CheckFailed, InvalidInput, KclusterError, TimedOut, Unhealthy
from kcluster.observe.files.record_file import file_format_warning
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.supervisor.waiting import wall_ms
from kcluster.tools.trials import dead_letters, dependencies, report_formats, verdict
from kcluster.tools.trials.catalog import NAMES, ROWS, TrialSpec
from kcluster.tools.trials.dependency_addresses import without_passwords
from kcluster.tools.trials.feeders import CommandFeeder
from kcluster.tools.trials.plan import Line, TrialPlan, read_input_file
from kcluster.tools.trials.recovery import ProgramRecovery, RawTrialResult
from kcluster.tools.trials.reference_runs import (
    FAULT_BEGINS,
    FAULT_ENDS,
    Baseline,
    InputPhases,
    ReferenceRun,
    build_baseline,
    run_reference,
)
from kcluster.tools.trials.report import Report, TrialReport
from kcluster.tools.trials.result_comparison import ResultRecord
from kcluster.tools.trials.run import CONFIG, POLL_S, ProgramExited, SharedSetup, open_run
from kcluster.tools.trials.trial_context import FaultNotTriggered, TrialContext, TrialNotApplicable
from kcluster.world import platform

T = TypeVar("T")

CLUSTER_BYTES: Final = 150 << 20
RUNS_PER_PROCESSOR: Final = 5
"""A run mostly waits."""
STARTS_PER_TIMEOUT: Final = 4
"""All programs that run at once have to be able to start this many times within the timeout."""
DATABASES_MAX: Final = 15
"""The most runs with a database of their own. Redis has the databases 0 to 15 by default."""

ABORTED_FROM: Final = 0.6
"""From this share on, the input is left to a transaction that is never committed."""


class TrialInconclusive(KclusterError):
    """A trial cannot decide, because a lost record would not change the compared results. The
    message says why."""


class TrialRunner(msgspec.Struct):
    """Runs the trials of one program, in several threads."""

    setup: SharedSetup
    reference: Baseline
    _partial_results: dict[tuple[Line, ...], dict[str, list[ResultRecord]]] = {}
    _locks: dict[tuple[Line, ...], threading.Lock] = {}

    def fault_free_results(self, lines: Sequence[Line]) -> dict[str, list[ResultRecord]]:
        """Return the results that a part of the input has without faults. Trials share these
        runs."""
        key = (*lines,)
        with self._locks.setdefault(key, threading.Lock()):
            if key not in self._partial_results:
                self._partial_results[key] = run_reference(self.setup, 0, lines).results
        return self._partial_results[key]

    def run_all(self, trials: Sequence[TrialSpec], jobs: int) -> list[RawTrialResult]:
        """Run the trials, up to `jobs` in parallel. Trials of `--break` run one at a time, because
        that command may break something for all runs."""
        alone = [trial for trial in trials if trial.output == dependencies.BREAK]
        others = [trial for trial in trials if trial not in alone]
        tried = []
        for part, at_once in ((others, min(jobs, len(others))), (alone, 1)):
            if part:
                what = "trials of --break" if part is alone else "trials"
                self.setup.on_progress(f"running the {what}, {at_once} at a time")
                calls = [partial(self.run_trial, trial) for trial in part]
                tried += _run_in_parallel(self.setup, calls, at_once)
        return sorted(tried, key=lambda one: trials.index(one.trial))

    def run_trial(self, trial: TrialSpec) -> RawTrialResult:
        report = TrialReport(
            trial.name, trial.about, "same", topic=trial.output, variant=trial.variant
        )
        try:
            trial.check_applies(self.setup, self.reference)
            portions = self._split_input_around_fault(trial)
            try:
                tried = self._run_attempt(trial, report, portions, is_second_try=False)
            except (FaultNotTriggered, ProgramExited):
                tried = self._run_attempt(trial, report, portions, is_second_try=True)
        except TrialNotApplicable as error:
            return RawTrialResult(
                trial, replace(report, outcome="not-applicable", reason=str(error))
            )
        except TrialInconclusive as error:
            tried = RawTrialResult(
                trial, replace(report, outcome="inconclusive", reason=str(error))
            )
        except (FaultNotTriggered, ProgramExited) as error:
            tried = RawTrialResult(
                trial, replace(report, outcome="not-provoked", reason=str(error))
            )
        report = verdict.make_trial_report(self.setup, self.reference, tried)
        self.setup.on_progress(f"{tried.title}: {report_formats.describe_outcome(report)}")
        return tried

    def _split_input_around_fault(self, trial: TrialSpec) -> InputPhases:
        """Divide the input into the records before, during and after the fault, so that losing
        those during the fault would change the results. Raises TrialInconclusive if this input
        cannot be divided like that."""
        portion, reference = self.setup.input_slice, self.reference
        watched, before = trial.watched_outputs(reference), portion(0, FAULT_BEGINS)
        blind = f"would not change {join_with_and(sorted(watched))}, so give it more varied input"
        if trial.surplus:
            aborted, after = portion(ABORTED_FROM, 1), portion(FAULT_BEGINS, ABORTED_FROM)
            if not reference.differs(self.fault_free_results(before + after), watched):
                raise TrialInconclusive(f"the aborted records {blind}")
            return InputPhases(before, aborted, after)
        if not reference.differs(reference.first.early_results, watched):
            raise TrialInconclusive(f"a loss of all but the first fifth of the records {blind}")
        if not trial.is_single:
            # Input after the repair would cover a loss, but --feed needs it to see a recovery.
            needs_later_input = trial.needs_later_input or self.setup.plan.feed
            can_cover = reference.covering or trial.routes
            end = 1 if can_cover and not needs_later_input else FAULT_ENDS
            return InputPhases(before, portion(FAULT_BEGINS, end), portion(end, 1))
        # Find the last record that changes the results: look back in growing steps, and bisect.
        lines = before + portion(FAULT_BEGINS, 1)

        def prefix_gives_all_results(count: int) -> bool:
            return not reference.differs(self.fault_free_results(lines[:count]), watched)

        low, high, step = len(lines) - 1, len(lines), 1
        while prefix_gives_all_results(low):
            if low == len(before):
                raise TrialInconclusive(f"a loss of all but the first fifth of the records {blind}")
            low, high, step = max(low - step, len(before)), low, 2 * step
        last = bisect.bisect_left(range(high), True, low + 1, key=prefix_gives_all_results) - 1
        return InputPhases(lines[:last], [lines[last]], [], is_single=True)

    def _run_attempt(
        self, trial: TrialSpec, report: TrialReport, portions: InputPhases, *, is_second_try: bool
    ) -> RawTrialResult:
        tried, given = (
            RawTrialResult(trial, report),
            portions.before + portions.under + portions.after,
        )
        if trial.surplus:
            given = portions.before + portions.after
        if len(given) < self.setup.input_record_count:
            tried.expected = self.fault_free_results(given)
        if portions.is_single:
            tried.before = self.fault_free_results(portions.before)
        excused = _run_on_cluster(self, portions, tried, is_second_try=is_second_try)
        excused |= dead_letters.match_dead_letters(tried.diverted, self.setup.inputs).inputs
        if excused:
            required = [line for line in given if line not in excused]
            tried.demanded = self.fault_free_results(required)
        elif tried.results_under_fault is not None:
            so_far = portions.before + portions.under
            is_all = len(so_far) == self.setup.input_record_count
            expected = self.reference.first.results if is_all else self.fault_free_results(so_far)
            if self.reference.has_expected_results(tried.results_under_fault, expected):
                raise TrialInconclusive(
                    "all results came in spite of the failure, so nothing that is compared depends"
                    " on it; --state has to print what the program stores there"
                )
        return tried


def _run_on_cluster(
    runner: TrialRunner, portions: InputPhases, tried: RawTrialResult, *, is_second_try: bool
) -> set[Line]:
    """Run a trial on a new cluster, and fill in `tried`. Returns the inputs of `--feed` that the
    program has not acknowledged."""
    setup, reference, trial = runner.setup, runner.reference, tried.trial
    is_kept = setup.plan.keep
    with open_run(setup, trial.name, tried.title, is_kept=is_kept) as run:
        output = trial.output or reference.main_output
        stage = TrialContext(run, reference, portions, output, is_second_try)
        trial.trigger(stage)
        if stage.input_after_fault and not stage.is_rest_sent:
            run.send_input(stage.input_after_fault, is_last=True)
        ProgramRecovery(stage, tried).finish_and_collect()
        run.log_step_with_offsets("the trial ends")
        kept = run.cluster.name if is_kept else ""
        tried.report = replace(
            tried.report,
            steps=run.steps,
            exits=run.exits,
            cluster=kept,
            outlasted_s=stage.outlasted_s,
        )
        tried.usages = run.usages | reference.first.usages
        tried.had_confirmed_all = {*run.confirmed_at_restarts} == {True} and len(run.instances) == 1
        tried.diverted = stage.dead_letter_records()
        tried.results_under_fault = stage.results_under_fault
    return run.feeder.refused if isinstance(run.feeder, CommandFeeder) else set()


def run_trials(program: Sequence[str], inputs: Mapping[str, str | Path], **options: Any) -> Report:
    """Do what `kcluster test-app` does. `inputs` has a file for each topic that the program reads,
    and `options` are the fields of `TrialPlan`, such as `expect="exactly-once"`. The others are
    `strict`, `fail_on`, `trials`, `lookups`, `outputs` (for `--results`), `last_value`, `ignore`,
    `feed`, `state`, `reset`, `dependencies`, `http_sinks`, `break_command`, `repair_command`,
    `topics`, `env`, `timeout`, `settle`, `refuse_for`, `jobs`, `keep`, and `cluster` with arguments
    of `Cluster`.

    Returns the report if the expectation holds. Raises CheckFailed with the text of the verdict if
    it is broken, and Unhealthy if there is no verdict."""
    report = run_test_plan(TrialPlan(program=program, inputs=inputs, **options))
    if report.verdict == "ok":
        return report
    kind = CheckFailed if report.verdict == "broken" else Unhealthy
    why = "\n".join(map(printable, report_formats.report_lines(report)))
    raise kind(printable(report_formats.verdict_sentence(report)), why)


def _make_cluster_spec(plan: TrialPlan, warn: Callable[[str], object]) -> ClusterSpec:
    """Describe the cluster of each run. The inputs replace the file's records of their topics."""
    checker = ArgumentChecker(Cluster.__init__, "Cluster", has_self=True)
    _, options = checker.convert_all((), {**plan.cluster})
    options |= {"topics": [*map(parse_topic_option, options.get("topics", ())), *plan.topics]}
    options |= {"name": f"test-app-{os.getpid()}", "directory": None, "warn": warn}
    options.pop("metrics", None)
    description = ClusterSpec(reader="run", **options).with_min_isr_and_defaults(**CONFIG)
    description.seed_records.update({topic: [] for topic in (*plan.inputs, *plan.lookups)})
    return description


def run_test_plan(plan: TrialPlan, on_progress: Callable[[str], object] = bool) -> Report:
    """Run the program without faults and in all chosen trials, and return the report. Raises
    UsageError for an invalid plan. KeyboardInterrupt ends all runs first."""
    begun_s = time.monotonic()
    plan.check()
    names = dict.fromkeys(map(_parse_trial_name, plan.trials or NAMES))
    chosen = [row for name in names for row in ROWS if row.name == name]
    description = _make_cluster_spec(plan, on_progress)
    setup = SharedSetup(
        plan,
        [read_input_file("" if plan.feed else topic, file) for topic, file in plan.inputs.items()],
        [read_input_file(topic, file, 1) for topic, file in plan.lookups.items()],
        description,
        threading.Event(),
        threading.Semaphore(platform.usable_cpu_count() + 1),
        wall_ms(),
        dependencies.parse_dependencies(plan),
        on_progress,
    )
    for file in (*setup.inputs, *setup.lookups):
        if warning := file_format_warning(file.path, file.records):
            on_progress(f"warning: {warning}")
    program = [without_passwords(word, setup.passwords) for word in plan.program]
    report = Report(verdict="incomplete", expect=plan.expect, program=program)
    try:
        on_progress("running the program twice without faults")
        runs, is_alone = _run_without_faults(setup)
        reference = build_baseline(setup, runs)
        report = verdict.with_baseline(report, setup, reference)
        jobs = 1 if is_alone else _max_parallel_runs(setup, reference.first)
        trials = [run for trial in chosen for run in trial.expand_per_target(reference)]
        tried = TrialRunner(setup, reference).run_all(trials, jobs)
        if any(verdict.needs_third_reference(reference, result) for result in tried):
            on_progress("some values are new; running the program once more without faults")
            reference = build_baseline(setup, [*runs, run_reference(setup, 2)])
        report = verdict.with_baseline(report, setup, reference)
        report = verdict.with_verdict(report, setup, reference, tried)
        # Of two runs of a trial, only the one that is reported keeps its cluster.
        kept = {trial.cluster for trial in report.trials}
        for name in {result.report.cluster for result in tried} - kept - {""}:
            Workdir.lock_and_load(name).purge()
    except (Unhealthy, TimedOut) as error:
        problem = "\n".join(filter(None, (error.what, error.why)))
        report = replace(report, problem=problem, hint=error.hint)
    return replace(report, seconds=round(time.monotonic() - begun_s, 1))


def _parse_trial_name(name: str) -> str:
    if (normalized := name.strip().lower().replace("_", "-")) not in NAMES:
        near = next(iter(similar_names(name, NAMES)), "hold-one")
        why = f"there are {', '.join(NAMES)}"
        raise InvalidInput(f"there is no trial {name!r}", why, f"--trial {near}").about(name)
    return normalized


def _max_parallel_runs(setup: SharedSetup, observed: ReferenceRun | None = None) -> int:
    """Return how many runs of the program can go on in parallel, given the memory and processor
    time that a run without faults has needed. With `--jobs`, the user says that dependencies
    without the placeholder {run} keep nothing that `--reset` deletes."""
    plan, services = setup.plan, setup.dependencies
    is_shared = any(service.address and not service.is_per_run for service in services)
    are_apart = setup.has_database_per_run and (plan.jobs or not is_shared)
    has_fixed_port = plan.cluster.get("port") or any(service.port for service in services)
    if (plan.reset and not are_apart) or has_fixed_port:
        return 1
    rss_bytes, processor_s = (observed.rss_bytes, observed.processor_s) if observed else (0, 0)
    fitting = psutil.virtual_memory().available * 2 // 3 // (rss_bytes + CLUSTER_BYTES)
    if setup.has_database_per_run:
        fitting = min(fitting, DATABASES_MAX)
    starts = plan.timeout / STARTS_PER_TIMEOUT / max(processor_s, 0.1)
    per_processor = min(max(starts, 1), RUNS_PER_PROCESSOR)
    return plan.jobs or max(min(fitting, int(per_processor * platform.usable_cpu_count())), 1)


def _run_in_parallel(setup: SharedSetup, calls: Iterable[Callable[[], T]], jobs: int) -> list[T]:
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


def _run_without_faults(setup: SharedSetup) -> tuple[list[ReferenceRun], bool]:
    """Run the program twice without faults. Return both runs, and whether they could only run one
    after the other, for example because the program listens on a fixed port."""
    is_alone = _max_parallel_runs(setup) == 1
    while True:
        try:
            calls = [partial(run_reference, setup, number) for number in (0, 1)]
            return _run_in_parallel(setup, calls, 1 if is_alone else 2), is_alone
        except ProgramExited as error:
            if error.is_success and not (setup.is_job or setup.plan.feed):
                setup.is_job = True
            elif is_alone:
                raise
            else:
                is_alone = True
            setup.stops.clear()
