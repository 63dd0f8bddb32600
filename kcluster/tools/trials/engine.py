"""Runs the references and the trials of a program, and comes to a verdict.

    two references --> all trials, side by side --> a third reference, if a trial has new values

Each run has a thread, a cluster and a directory of its own.
"""

from __future__ import annotations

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

from kcluster.basics.model import printable, similar_names
from kcluster.cluster.project.file import project_of
from kcluster.errors import CheckFailed, InvalidInput, TimedOut, Unhealthy
from kcluster.processes.supervisor.waiting import wall_ms
from kcluster.tools.trials import causes, documents
from kcluster.tools.trials.feeders import CommandFeeder
from kcluster.tools.trials.plan import Plan, read_input
from kcluster.tools.trials.reference import Observed, Reference, observe, reference_of
from kcluster.tools.trials.report import BREAKS, Finding, OutputReport, Report, TrialReport
from kcluster.tools.trials.results import Difference, Kind, Output, Result, compare, has_new_values
from kcluster.tools.trials.run import STATE, ProgramEnded, Run, Setup, running
from kcluster.tools.trials.trials import QUIET_S, TRIALS, NotApplicable, NotProvoked, Stage, Trial
from kcluster.world import platform

T = TypeVar("T")

EXITS_MAX: Final = 3
"""A program that ends this often in one trial is in a crash loop."""

CLUSTER_BYTES: Final = 150 << 20
RUNS_PER_PROCESSOR: Final = 5
"""A run mostly waits."""


class Tried(msgspec.Struct):
    """What a trial has left, before it is compared."""

    report: TrialReport
    results: dict[str, list[Result]] = {}
    demanded: dict[str, list[Result]] | None = None
    """The results of the acknowledged inputs, if `--feed` has had others, too."""
    unfinished: Difference | None = None
    """Says that the program is stuck or in a crash loop. Its results are not compared then."""
    diverted: int = 0
    """The number of records in topics that are empty without faults."""
    usages: set[causes.Usage] = set()


def run_trials(program: Sequence[str], inputs: Mapping[str, str | Path], **options: Any) -> Report:
    """Do what `kcluster test-app` does. `inputs` has a file for each topic that the program reads,
    and `options` are the fields of `Plan`, such as `expect="exactly-once"`. The others are
    `strict`, `trials`, `lookups`, `outputs` (for `--results`), `last_value`, `ignore`, `feed`,
    `state`, `reset`, `topics`, `env`, `timeout`, `settle`, `jobs`, `keep`, and `cluster` with
    arguments of `Cluster`.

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
    chosen = [*dict.fromkeys(map(_trial, plan.trials or TRIALS))]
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
        report = _described(report, setup, reference)
        jobs = 1 if is_alone else _jobs(plan, reference.first.rss_bytes)
        chosen = [each for trial in chosen for each in trial.for_each_topic(reference)]
        on_progress(f"running the trials, {min(jobs, len(chosen))} at a time")
        tries = [partial(_try, setup, reference, trial, on_progress) for trial in chosen]
        tried = _side_by_side(setup, tries, jobs)
        if any(_has_new_values(reference, each) for each in tried):
            on_progress("some values are new; running the program once more without faults")
            reference = reference_of(setup, [*runs, observe(setup, 2)])
        report = _judged(_described(report, setup, reference), setup, reference, tried)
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


def _jobs(plan: Plan, rss_bytes: int) -> int:
    """How many runs there can be at once."""
    if plan.reset or plan.cluster.get("port"):
        return 1
    fitting = psutil.virtual_memory().available * 2 // 3 // (rss_bytes + CLUSTER_BYTES)
    return plan.jobs or max(min(fitting, RUNS_PER_PROCESSOR * platform.processors()), 1)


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
    jobs = _jobs(setup.plan, 0)
    try:
        return _side_by_side(setup, [partial(observe, setup, n) for n in (0, 1)], jobs), False
    except ProgramEnded:
        if jobs == 1:
            raise
    setup.stops.clear()
    return [observe(setup, number) for number in (0, 1)], True


# --- one trial ------------------------------------------------------------------------------


def _try(
    setup: Setup, reference: Reference, trial: Trial, on_progress: Callable[[str], object]
) -> Tried:
    try:
        trial.check_applies(setup, reference)
        try:
            tried = _run_trial(setup, reference, trial, is_second_try=False)
        except (NotProvoked, ProgramEnded):
            tried = _run_trial(setup, reference, trial, is_second_try=True)
    except NotApplicable as error:
        tried = Tried(TrialReport(trial.name, trial.about, "not-applicable", str(error)))
    except (NotProvoked, ProgramEnded) as error:
        tried = Tried(TrialReport(trial.name, trial.about, "not-provoked", str(error)))
    tried.report = replace(tried.report, topic=trial.topic)
    on_progress(f"{tried.report.title}: {documents.outcome(_compared(setup, reference, tried))}")
    return tried


def _run_trial(setup: Setup, reference: Reference, trial: Trial, *, is_second_try: bool) -> Tried:
    is_kept = setup.plan.keep
    with running(setup, trial.name, is_kept=is_kept) as run:
        stage = Stage(run, reference, trial.topic, is_second_try)
        trial.provoke(stage)
        if rest := run.portion(stage.rest, 1):
            run.send(rest, is_last=True)
        tried = Tried(TrialReport(trial.name, trial.about, "same"))
        _finish(run, reference, tried)
        kept = run.cluster.name if is_kept else ""
        tried.report = replace(tried.report, steps=run.steps, exits=run.exits, cluster=kept)
        tried.usages = run.usages | reference.first.usages
        used = {tp.topic for tp, end in reference.first.ends.items() if end}
        tried.diverted = sum(end for tp, end in run.ends.items() if tp.topic not in used)
    feeder = run.feeder
    if isinstance(feeder, CommandFeeder) and len(feeder.acknowledged) < feeder.position:
        lines = {record.number for _, record in feeder.acknowledged}
        tried.demanded = observe(setup, 0, lines).results
    return tried


def _finish(run: Run, reference: Reference, tried: Tried) -> None:
    """Let the program do the rest of its work, and read its results."""

    def await_end(quiet_s: float) -> bool:
        while not run.wait(lambda: run.is_done(quiet_s)):
            if run.instance.exit_code is None or run.exits + 1 >= EXITS_MAX:
                kind = Kind.STUCK if run.instance.exit_code is None else Kind.CRASH_LOOP
                run.exits += kind is Kind.CRASH_LOOP
                tried.unfinished = Difference(kind, "", 0, run.instance.output())
                return False
            run.restart()
        return True

    def read() -> set[Kind]:
        tried.results = {each.name: run.results(each.name) for each in reference.outputs}
        return {
            one.kind
            for each in reference.outputs
            for one in compare(each, tried.results[each.name])
        }

    # A result is missing for good when its input is confirmed, and the program has ended.
    if await_end(2 * QUIET_S) and read() - {Kind.DUPLICATES} and await_end(2 * run.plan.settle):
        for instance in run.instances:
            instance.terminate()
        run.release()
        run.refresh()
        read()
    run.note(f"the trial ends; confirmed: {run.feeder.position_text}")


# --- the verdict ----------------------------------------------------------------------------


def _has_new_values(reference: Reference, tried: Tried) -> bool:
    return any(has_new_values(output, _results(output, tried)) for output in reference.outputs)


def _differences(reference: Reference, tried: Tried) -> Iterable[Difference]:
    if tried.unfinished is not None:
        return [tried.unfinished]
    found = []
    for output in reference.outputs:
        demanded = None if tried.demanded is None else tried.demanded.get(output.name, [])
        found += compare(output, _results(output, tried), demanded)
    return found


def _results(output: Output, tried: Tried) -> list[Result]:
    """Leaves out the result that the malformed record may have: the first one that is new."""
    results = tried.results.get(output.name, [])
    if tried.report.name != "garbage" or output.by_last_value:
        return results
    known = output.marks(output.results)
    new = next((each for each in results if output.mark(each) not in known), None)
    return [each for each in results if each is not new]


def _compared(setup: Setup, reference: Reference, tried: Tried) -> TrialReport:
    report, plan = tried.report, setup.plan
    if report.reason:
        return report
    findings = []
    for each in _differences(reference, tried):
        kind = each.kind
        if report.name == "garbage" and kind is Kind.WRONG_TOTALS:
            continue  # A program that counts records also counts the malformed one.
        if report.name == "aborted" and kind in (Kind.DUPLICATES, Kind.WRONG_TOTALS):
            kind = Kind.ABORTED
        elif kind is Kind.LOST and each.count <= tried.diverted - (report.name == "garbage"):
            kind = Kind.DEAD_LETTERS
        is_share_group, is_state = reference.first.is_share_group, each.output == STATE
        facts = causes.Facts(tried.usages, bool(plan.feed), is_share_group, is_state)
        fails = plan.strict or kind in BREAKS[plan.expect]
        cause, cure = causes.explain(report.name, kind, facts)
        findings.append(Finding(kind, fails, each.output, each.count, each.examples, cause, cure))
    return replace(report, outcome="differs" if findings else "same", findings=findings)


def _described(report: Report, setup: Setup, reference: Reference) -> Report:
    outputs = [
        OutputReport(
            each.name, len(each.results), each.varying, each.by_last_value, each.has_order,
            each.is_distinct,
        )
        for each in reference.outputs
    ]  # fmt: skip
    first = reference.first
    return replace(
        report, groups=first.groups, commit_s=round(setup.commit_s, 1), outputs=outputs,
        clients=causes.seen(first.usages),
    )  # fmt: skip


def _judged(report: Report, setup: Setup, reference: Reference, tried: list[Tried]) -> Report:
    trials = [_compared(setup, reference, each) for each in tried]
    findings = [finding for trial in trials for finding in trial.findings]
    has_acks_all = all(each.acks in (None, -1) for each in reference.first.usages)

    def is_needed(trial: TrialReport) -> bool:
        if trial.outcome != "not-provoked" or (trial.name == "leader" and has_acks_all):
            return False
        if trial.topic and trial.topic != reference.topics[0]:
            return False  # A topic with few results may get none while the fault lasts.
        return TRIALS[trial.name].finds not in {finding.kind for finding in findings}

    trials = [replace(trial, is_needed=is_needed(trial)) for trial in trials]
    if any(finding.fails for finding in findings):
        return replace(report, verdict="broken", trials=trials)
    is_provoked = any(not trial.reason for trial in trials)
    is_complete = is_provoked and not any(trial.is_needed for trial in trials)
    return replace(report, verdict="ok" if is_complete else "incomplete", trials=trials)
