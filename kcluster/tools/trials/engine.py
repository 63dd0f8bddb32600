"""Runs a program without faults (the references) and with faults (the trials), and lets the checker
judge the histories of these runs.

    two references --> the profile --> all trials --> a third reference, if a trial has new values

Each run has a thread, a cluster and a directory of its own. A trial that gives the program only a
part of the input, or that requires only a part, gets a further reference for that part.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

import psutil
from msgspec.structs import replace

from kcluster.basics.model import printable, similar_names
from kcluster.client.argument_checks import ArgumentChecker
from kcluster.cluster import Cluster
from kcluster.cluster.spec import ClusterSpec, parse_topic_option
from kcluster.errors import CheckFailed, InvalidInput, TimedOut, Unhealthy, UsageError
from kcluster.observe.files.record_file import file_format_warning
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.supervisor.waiting import wall_ms
from kcluster.tools.trials import dependencies, report_formats
from kcluster.tools.trials.checker import refusals, verdict
from kcluster.tools.trials.checker.check import check, find_reference, needed_references
from kcluster.tools.trials.checker.history import Abandoned, Histories, History
from kcluster.tools.trials.checker.options import Line
from kcluster.tools.trials.checker.profile import Profile, initial_pace, learn_profile
from kcluster.tools.trials.checker.results import Results
from kcluster.tools.trials.checker.scenarios import NAMES, SCENARIOS, TargetKind, Trial
from kcluster.tools.trials.dependency_addresses import without_passwords
from kcluster.tools.trials.history_file import save_histories
from kcluster.tools.trials.plan import TrialPlan, read_input_file
from kcluster.tools.trials.reference_runs import run_reference
from kcluster.tools.trials.report import Report
from kcluster.tools.trials.run import POLL_S, ProgramExited, run_title
from kcluster.tools.trials.scenario_steps import run_scenario
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered
from kcluster.tools.trials.shared_setup import SharedSetup
from kcluster.tools.trials.trial_planning import (
    InputPhases,
    TrialInconclusive,
    TrialNotApplicable,
    check_applies,
    split_input,
    trials_of,
)
from kcluster.world import platform

T = TypeVar("T")

CLUSTER_BYTES: Final = 150 << 20
RUNS_PER_PROCESSOR: Final = 5
"""A run mostly waits."""
STARTS_PER_TIMEOUT: Final = 4
"""All programs that run at once have to be able to start this many times within the timeout."""
DATABASES_MAX: Final = 15
"""The most runs with a database of their own. Redis has the databases 0 to 15 by default."""

CONFIG: Final = {
    "num.partitions": 2,  # One partition would hide the bugs that need two.
    "log.retention.ms": -1,  # The input may have old timestamps.
    "replica.lag.time.max.ms": 600_000,  # The trial `leader` needs its follower in the ISR.
}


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


def run_test_plan(
    plan: TrialPlan, on_progress: Callable[[str], object] = lambda message: None
) -> Report:
    """Run the program without faults and in all chosen trials, and return the report. Raises
    UsageError for an invalid plan. KeyboardInterrupt ends all runs first."""
    begun_s = time.monotonic()
    plan.check()
    names = dict.fromkeys(map(_parse_trial_name, plan.trials or NAMES))
    scenario_ids = [key for name in names for key in SCENARIOS if SCENARIOS[key].name == name]
    setup = _prepare(plan, on_progress)
    histories = setup.histories
    profile = None
    try:
        on_progress("running the program twice without faults")
        is_alone = _run_first_references(setup)
        profile = learn_profile(histories.options, histories.references)
        jobs = 1 if is_alone else _max_parallel_runs(setup, profile.first)
        trials = [trial for key in scenario_ids for trial in trials_of(key, profile)]
        TrialRunner(setup, profile).run_all(trials, jobs)
        if verdict.needs_third_reference(histories, profile):
            on_progress("some values are new; running the program once more without faults")
            histories.references.append(run_reference(setup, profile.pace, number=2))
        report = verdict.judge(histories)
    except (Unhealthy, TimedOut) as error:
        report = _report_without_verdict(histories, profile, error)
    # Of two runs of a trial, only the one that is reported keeps its cluster.
    reported = {trial.cluster for trial in report.trials}
    for name in {history.kept_cluster for history in histories.trials} - reported - {""}:
        Workdir.lock_and_load(name).purge()
    return replace(
        report,
        program=[without_passwords(word, setup.passwords) for word in plan.program],
        histories_file=_keep_histories(setup) if plan.keep or report.verdict != "ok" else "",
        seconds=round(time.monotonic() - begun_s, 1),
    )


def _prepare(plan: TrialPlan, on_progress: Callable[[str], object]) -> SharedSetup:
    """Read the files and the addresses that the plan names. Raises UsageError."""
    cluster_spec = _make_cluster_spec(plan, on_progress)
    inputs = [
        read_input_file("" if plan.feed else topic, file) for topic, file in plan.inputs.items()
    ]
    lookups = [read_input_file(topic, file, 1) for topic, file in plan.lookups.items()]
    setup = SharedSetup(
        plan=plan,
        inputs=inputs,
        lookups=lookups,
        cluster_spec=cluster_spec,
        dependencies=dependencies.parse_dependencies(plan),
        histories=Histories(options=plan.check_options(inputs)),
        begun_ms=wall_ms(),
        on_progress=on_progress,
        starts=threading.Semaphore(platform.usable_cpu_count() + 1),
    )
    for file in (*inputs, *lookups):
        if warning := file_format_warning(file.path, file.records):
            on_progress(f"warning: {warning}")
    return setup


def _make_cluster_spec(plan: TrialPlan, warn: Callable[[str], object]) -> ClusterSpec:
    """Describe the cluster of each run. The inputs replace the file's records of their topics."""
    checker = ArgumentChecker(Cluster.__init__, "Cluster", has_self=True)
    _, options = checker.convert_all((), {**plan.cluster})
    options |= {"topics": [*map(parse_topic_option, options.get("topics", ())), *plan.topics]}
    options |= {"name": f"test-app-{os.getpid()}", "directory": None, "warn": warn}
    options.pop("metrics", None)
    spec = ClusterSpec(reader="run", **options).with_min_isr_and_defaults(**CONFIG)
    spec.seed_records.update({topic: [] for topic in (*plan.inputs, *plan.lookups)})
    return spec


def _parse_trial_name(name: str) -> str:
    if (normalized := name.strip().lower().replace("_", "-")) not in NAMES:
        near = next(iter(similar_names(name, NAMES)), "hold-one")
        why = f"there are {', '.join(NAMES)}"
        raise InvalidInput(f"there is no trial {name!r}", why, f"--trial {near}").about(name)
    return normalized


def _report_without_verdict(
    histories: Histories, profile: Profile | None, error: UsageError | TimedOut
) -> Report:
    """Return the report for an error that has ended all runs. If the brokers have refused a request
    that a run without faults needs, that is the problem, and the error only follows from it."""
    lines = [error.what, error.why]
    hint = error.hint
    failed = [history for history in histories.discarded if history.trial is None]
    if needed := [one for history in failed for one in refusals.refusals_that_hide_losses(history)]:
        lines.insert(0, refusals.refusal_text(needed))
        hint = refusals.refusal_hint(needed)
    problem = "\n".join(dict.fromkeys(filter(None, lines)))
    return replace(verdict.describe_program(histories, profile), problem=problem, hint=hint)


def _keep_histories(setup: SharedSetup) -> str:
    """Save the histories, and return the path of their file; empty if it cannot be written."""
    try:
        return str(save_histories(setup.histories, setup.passwords))
    except OSError as error:
        setup.on_progress(f"warning: the histories cannot be kept: {error}")
        return ""


def _run_first_references(setup: SharedSetup) -> bool:
    """Run the program twice without faults. Return whether the runs could only go one after the
    other, for example because the program listens on a fixed port."""
    references = setup.histories.references
    is_alone = _max_parallel_runs(setup) == 1
    is_job = False
    while True:
        pace = initial_pace(setup.histories.options, is_job=is_job)
        calls = [partial(run_reference, setup, pace, number) for number in (0, 1)]
        try:
            for batch in ([calls[0]], [calls[1]]) if is_alone else (calls,):
                references += _run_in_parallel(setup, batch, len(batch))
        except ProgramExited as error:
            if error.is_success and not (is_job or setup.plan.feed):
                is_job = True
            elif is_alone:
                raise
            else:
                is_alone = True
            references.clear()
            setup.stops.clear()
        else:
            return is_alone


class TrialRunner:
    """Runs the trials of one program in several threads, and adds their histories to the setup."""

    def __init__(self, setup: SharedSetup, profile: Profile) -> None:
        self._setup = setup
        self._profile = profile
        self._references = setup.histories.references
        self._locks: dict[frozenset[Line], threading.Lock] = {}

    def run_all(self, trials: Sequence[Trial], jobs: int) -> None:
        """Run the trials, up to `jobs` in parallel. Trials of `--break` run one at a time, because
        that command may break something for all runs."""
        alone = [trial for trial in trials if trial.target.kind is TargetKind.COMMANDS]
        others = [trial for trial in trials if trial not in alone]
        for part, what, at_once in (
            (others, "trials", min(jobs, len(others))),
            (alone, "trials of --break", 1),
        ):
            if part:
                self._setup.on_progress(f"running the {what}, {at_once} at a time")
                calls = [partial(self._run_trial, trial) for trial in part]
                _run_in_parallel(self._setup, calls, at_once)
        positions: dict[Trial | None, int] = {trial: index for index, trial in enumerate(trials)}
        self._setup.histories.trials.sort(key=lambda history: positions[history.trial])

    def _results_without_faults(self, lines: Sequence[Line]) -> Results:
        """Return the results of a part of the input. Trials share the reference that has them."""
        with self._locks.setdefault(frozenset(lines), threading.Lock()):
            reference = find_reference(self._references, lines)
            if reference is None:
                reference = run_reference(self._setup, self._profile.pace, lines=lines)
                self._references.append(reference)
        return reference.results

    def _run_trial(self, trial: Trial) -> None:
        setup = self._setup
        try:
            check_applies(trial, self._profile, setup)
            phases = split_input(trial, self._profile, setup, self._results_without_faults)
            history = self._try(trial, phases, is_second_try=False)
            if history.abandoned:
                setup.histories.discarded.append(history)
                history = self._try(trial, phases, is_second_try=True)
        except TrialNotApplicable as error:
            history = History(trial=trial, abandoned=Abandoned("not-applicable", str(error)))
        except TrialInconclusive as error:
            history = History(trial=trial, abandoned=Abandoned("inconclusive", str(error)))
        except ProgramExited as error:  # in a reference that `split_input` needed
            history = History(trial=trial, abandoned=Abandoned("not-provoked", str(error)))
        setup.histories.trials.append(history)
        report = check(history, self._profile, self._references)
        setup.on_progress(f"{run_title(history)}: {report_formats.describe_outcome(report)}")

    def _try(self, trial: Trial, phases: InputPhases, *, is_second_try: bool) -> History:
        """Run a trial once, with the references that the checker needs for it. They run before and
        after the trial, because the program may be unable to run twice at once."""
        history = History(trial=trial)
        under = [] if trial.scenario.aborts_input else phases.under
        try:
            self._results_without_faults(phases.before + under + phases.after)
            if trial.is_single:
                self._results_without_faults(phases.before)
            run_scenario(self._setup, self._profile, history, phases, is_second_try=is_second_try)
            for lines in needed_references(history, self._profile):
                self._results_without_faults(lines)
        except (FaultNotTriggered, ProgramExited) as error:
            history.abandoned = Abandoned("not-provoked", str(error))
        return history


def _max_parallel_runs(setup: SharedSetup, reference: History | None = None) -> int:
    """Return how many runs of the program can go on in parallel, given the memory and processor
    time that a run without faults has needed. With `--jobs`, the user says that dependencies
    without the placeholder {run} keep nothing that `--reset` deletes."""
    plan = setup.plan
    services = setup.dependencies
    is_shared = any(service.address and not service.is_per_run for service in services)
    are_apart = setup.has_database_per_run and (plan.jobs or not is_shared)
    has_fixed_port = plan.cluster.get("port") or any(service.port for service in services)
    if (plan.reset and not are_apart) or has_fixed_port:
        return 1
    reference = reference or History()
    fitting = psutil.virtual_memory().available * 2 // 3 // (reference.rss_bytes + CLUSTER_BYTES)
    if setup.has_database_per_run:
        fitting = min(fitting, DATABASES_MAX)
    starts = plan.timeout / STARTS_PER_TIMEOUT / max(reference.processor_s, 0.1)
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
