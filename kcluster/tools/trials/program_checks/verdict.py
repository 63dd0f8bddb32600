"""Turns the histories of all runs into the report. `decision.py` gives it its verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from kcluster.basics.wording import join_truncated, join_with_and, pluralize
from kcluster.errors import TimedOut, Unhealthy, UsageError
from kcluster.tools.trials.program_checks import refusals
from kcluster.tools.trials.program_checks.check import NO_EFFECT, CheckedRun, check
from kcluster.tools.trials.program_checks.decision import (
    Circumstances,
    Obstacle,
    allows_pass,
    decide,
)
from kcluster.tools.trials.program_checks.diagnosis import has_manual_commits
from kcluster.tools.trials.program_checks.fault_points import PointFault
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    FaultEnded,
    Histories,
    History,
    InputGiven,
    Problem,
    SuccessorUnfinished,
)
from kcluster.tools.trials.program_checks.libraries import describe_clients, identify_clients
from kcluster.tools.trials.program_checks.profile import (
    Profile,
    is_library_topic,
    learn_profile,
    result_topics,
    why_table_is_left_out,
)
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.scenarios import NAMES, Trial
from kcluster.tools.trials.report import (
    DependencyReport,
    OutputReport,
    PointReport,
    Report,
    UncomparedTopic,
)

SUCCESSOR_EXITS: Final = "a second instance exits when it is started while the first runs"
"""Two instances may still run together in production, where they share no port or file."""

_NEED_A_PROXY: Final[tuple[str, ...]] = ("lost-answer", "zombie")
_ONLY_AT_BROKERS: Final[tuple[str, ...]] = ("overtake", "outage", "evict")


def judge(histories: Histories) -> Report:
    """Return the report of all runs that are over, also if a problem has ended the others."""
    references = histories.references
    problem = histories.problem
    profile = None
    try:
        if len(references) >= 2:
            profile = learn_profile(histories.options, references[:2])
            profile = profile.with_outputs_of(references)
            profile = replace(profile, has_manual_commits=has_manual_commits(histories, profile))
    except Unhealthy as error:
        problem = problem or describe_problem(error, histories)
    runs = []
    if profile is not None:
        runs = [
            check(run, profile, references, may_vary=problem is not None and not run.is_confirmed)
            for run in histories.trials + (histories.cut_off if problem else [])
        ]
    circumstances = Circumstances(
        has_run_to_end=problem is None,
        finding_kinds={kind for run in runs for kind in run.outcome.finding_kinds},
        clients=profile.first.clients if profile else (),
        smaller_topics=profile.output_topics[1:] if profile else (),
    )
    trials = _combine_by_trial(runs, circumstances)
    passed = [run.outcome.trial for run in trials if run.outcome.obstacle is None]
    names = {run.report.name for run in trials}
    stopped = {run.report.title for run in runs if run.outcome.obstacle is Obstacle.STOPPED}
    stopped -= {run.report.title for run in runs if run.outcome.has_failed}
    verdict = decide([run.outcome for run in runs], circumstances)
    if verdict == "ok" and histories.written_source_tables:
        verdict = "incomplete"
        problem = _describe_source_writes(histories.written_source_tables)
    return replace(
        _describe_program(histories, profile, passed),
        verdict=verdict,
        problem=problem.text if problem else "",
        hint=problem.hint if problem else "",
        trials=[run.report for run in trials],
        points=_point_reports(runs),
        trial_gaps=list(find_trial_gaps(histories.trials, profile)) if profile else [],
        point_gaps=histories.point_gaps,
        changed_source_tables=histories.changed_source_tables,
        omitted_trials=[name for name in NAMES if trials and name not in names],
        unfinished_trials=[run.report.title for run in trials if run.report.title in stopped],
    )


def _describe_source_writes(tables: Sequence[str]) -> Problem:
    return Problem(
        f"your real database was written to during the test ({join_truncated(tables, 3)})\n"
        "if the program made these writes, they were neither compared nor made to fail; check that"
        " database before you try again",
        "let each connection of the program take its address from the variable of --postgres;"
        " if somebody else has written, use a database that only this test uses",
    )


def describe_problem(error: UsageError | TimedOut, histories: Histories) -> Problem:
    """Describe an error that has ended all runs.

    If the brokers have refused a request that a run without faults needs, the refusal comes first,
    because the error only follows from it.
    """
    lines = [error.what, error.why]
    hint = error.hint
    failed = [history for history in histories.discarded if history.trial is None]
    if needed := [
        refusal for history in failed for refusal in refusals.refusals_that_hide_losses(history)
    ]:
        lines.insert(0, refusals.refusal_text(needed))
        hint = refusals.refusal_hint(needed)
    return Problem("\n".join(dict.fromkeys(filter(None, lines))), hint)


def _combine_by_trial(runs: Sequence[CheckedRun], circumstances: Circumstances) -> list[CheckedRun]:
    """Return the worst run of each trial, with the findings at the trial's fault points."""
    runs_by_title: dict[str, list[CheckedRun]] = {}
    for run in runs:
        is_needed = not run.outcome.has_failed and not allows_pass(run.outcome, circumstances)
        if run.report.findings or is_needed or not run.outcome.is_needless:
            marked = run._replace(report=replace(run.report, is_needed=is_needed))
            runs_by_title.setdefault(run.report.title, []).append(marked)
    return list(map(_combine, runs_by_title.values()))


def _combine(runs: Sequence[CheckedRun]) -> CheckedRun:
    """Return the worst run of a trial. Its findings name the first fault point that has shown them,
    and the other kinds of findings at fault points are added."""
    worst = max(runs, key=_rank)
    report = worst.report
    if worst.outcome.is_needless and report.findings:  # The run counts only for its findings.
        report = replace(report, outcome="differs", reason="")
    findings = {(finding.kind, finding.output): finding for finding in report.findings}
    for run in runs:
        for finding in run.report.findings:
            key = finding.kind, finding.output
            if finding.point and not findings.setdefault(key, finding).point:
                findings[key] = replace(findings[key], point=finding.point)
    outlasted_s = max(run.report.outlasted_s for run in runs)
    report = replace(report, findings=list(findings.values()), outlasted_s=outlasted_s)
    return worst._replace(report=report)


def _point_reports(runs: Sequence[CheckedRun]) -> list[PointReport]:
    """Return for each fault point which failures were compared there, and which were not."""
    by_point: dict[object, list[tuple[PointFault, CheckedRun]]] = {}
    for run in runs:
        if fault := run.outcome.trial.point_fault:
            by_point.setdefault(fault.point.identity, []).append((fault, run))
    reports = []
    for faults in by_point.values():
        not_tried = {fault.failure.value: run.report.reason for fault, run in faults}
        compared = [(fault, run) for fault, run in faults if run.outcome.obstacle is None]
        # If the record does not need the request, no failure of it could have shown a loss.
        if any(run.outcome.obstacle is Obstacle.NO_EFFECT for _, run in faults):
            not_tried = dict.fromkeys(not_tried, NO_EFFECT)
            compared = []
        ends = [event for _, run in compared for event in run.history.events_of(FaultEnded)]
        lasting = [event.refusal for event in ends if event.refusal]
        first, _ = faults[0]
        report = PointReport(
            request=first.point.description.removesuffix(","),
            tried=[fault.failure.value for fault, _ in compared],
            not_tried={failure: reason for failure, reason in not_tried.items() if reason},
            attempts=max((refusal.attempt_count for refusal in lasting), default=0),
            seconds=max((refusal.seconds for refusal in lasting), default=0),
        )
        reports.append(report)
    return reports


def _rank(run: CheckedRun) -> tuple[bool, ...]:
    """Return the key that sorts the runs of one trial so that the worst run comes last.

    A trial may have a run with many records and a run with a single record, for example.
    """
    outcome = run.outcome
    is_stopped = outcome.obstacle is Obstacle.STOPPED
    return (
        outcome.obstacle is not Obstacle.NOT_APPLICABLE,
        FindingKind.LOST in outcome.finding_kinds,
        outcome.has_failed,
        run.report.is_needed,
        not run.report.is_compared,
        outcome.obstacle is not None
        and not (outcome.is_needless or (is_stopped and outcome.trial.point_fault)),
        bool(outcome.finding_kinds),
        is_stopped,
    )


def _describe_program(
    histories: Histories, profile: Profile | None, passed: Sequence[Trial]
) -> Report:
    """Return a report without a verdict, with what the runs have shown of the program.

    `passed` are the trials whose results were compared.
    """
    report = Report(
        verdict="incomplete",
        expect=histories.options.expect,
        program=[],
        refused_requests=refusals.describe_refusals(refusals.refused_requests(histories.all_runs)),
        dependency_errors=_describe_dependency_errors(histories),
    )
    if profile is None:
        return report

    def failed_in(name: str) -> list[str]:
        trials = [trial for trial in passed if trial.fails_target and trial.target.name == name]
        return list(dict.fromkeys(trial.scenario.name for trial in trials))

    outputs = [
        OutputReport(
            name=output.name,
            results=len(output.results),
            varying=output.varying,
            by_last_value=output.by_last_value,
            has_order=output.has_order,
            is_distinct=output.has_distinct_results,
            failed_in=failed_in(output.name),
            is_in_database=output.is_in_database,
        )
        for output in profile.outputs
    ]
    first = profile.first
    uncompared = list(_uncompared_outputs(histories, profile))
    return replace(
        report,
        groups=first.groups,
        commit_s=round(profile.pace.commit_s, 1),
        commits=profile.pace.commits is not CommitExtent.NONE,
        clients=describe_clients(identify_clients(first.clients, first.signs)),
        outputs=outputs,
        dependencies=[
            DependencyReport(dependency.name, failed_in(dependency.name))
            for dependency in first.dependencies
        ],
        uncompared=uncompared,
        uncompared_topics=[topic.name for topic in uncompared if topic.reason == "left-out"],
    )


def _describe_dependency_errors(histories: Histories) -> list[str]:
    """Describe the errors of the first run without faults that had any. A reference with unusual
    input does not count, because a repeated record may rightly violate a constraint."""
    runs = (run for run in histories.all_runs if run.question is None)
    errors = next((run.dependency_errors for run in runs if run.dependency_errors), [])
    return [
        f"{error.dependency} has returned {pluralize(error.count, 'error')}: {error.text}"
        for error in errors
    ]


def _uncompared_outputs(histories: Histories, profile: Profile) -> Iterator[UncomparedTopic]:
    """Yield each topic and then each table that any run has changed, and that is not compared."""
    runs = histories.all_runs
    compared = {output.name for output in profile.outputs}
    written = {topic for history in runs for topic in history.written}
    first = profile.first
    for topic in sorted(written - compared):
        if topic in profile.options.lookups:
            yield UncomparedTopic(topic, "lookup")
        elif any(is_library_topic(topic, history) for history in runs):
            yield UncomparedTopic(topic, "library")
        elif profile.options.outputs and topic in result_topics(profile.options, first):
            yield UncomparedTopic(topic, "left-out")
        else:
            yield UncomparedTopic(topic, "no-reference")
    for topic in sorted(first.unknown_topics - first.partition_counts.keys()):
        yield UncomparedTopic(topic, "missing")
    judged = [*histories.references, *histories.trials]
    changed = {name for run in judged for name, rows in run.results.items() if rows}
    for name in sorted(changed - written - compared):  # Sinks and the state are always compared.
        reason = why_table_is_left_out(name, profile.options, histories.references[:2])
        yield UncomparedTopic(name, reason or "no-reference")


def find_trial_gaps(runs: Sequence[History], profile: Profile) -> Iterator[str]:
    """Yield a sentence for each kind of bug that the trials cannot find in this program, the most
    important first. No gap changes the outcome of a trial, or the verdict."""
    chosen = {run.trial.scenario.name for run in runs if run.trial}
    finished = [run.trial for run in runs if run.trial and not run.abandoned]
    outputs = {output.name for output in profile.outputs}
    proxies = [dependency.name for dependency in profile.dependencies_with_points]
    # The proxy of an HTTP sink has the name of its output, and leads to no database.
    lacks_proxy = bool(profile.database_outputs) and outputs.issuperset(proxies)

    if any(run.events_of(SuccessorUnfinished) for run in runs):
        yield "in zombie, a second instance could not finish the work while the first was paused"
    if any(run.abandoned and run.abandoned.text == SUCCESSOR_EXITS for run in runs):
        yield f"zombie could not be tried, because {SUCCESSOR_EXITS}"
    if lacks_proxy and (names := [name for name in _NEED_A_PROXY if name in chosen]):
        yield f"{join_with_and(names)} could not reach the database's writes, which have no proxy"
    if names := [trial.target.name for trial in finished if trial.causes_late_write]:
        yield (
            f"zombie paused the program only at its first request to {join_with_and(names)}, and"
            " not between a read and a write that relies on it"
        )
        if profile.database_outputs and profile.pace.commits is CommitExtent.NONE:
            yield (
                "zombie compared only the final rows, so it misses a late write that also rewinds"
                " the stored offsets, if the program then reads the input again and fixes the rows"
            )
    if any(_has_held_newest_value(run, profile) for run in runs):
        yield (
            "zombie can miss a late write, because it held records that no newer value of their key"
            " follows; give the input keys, and several different values for each key"
        )
    has_repeated_input = any(trial.scenario_id == "no-commit" for trial in finished)
    if has_repeated_input and (lacks_proxy or profile.covering):
        yield "no-commit can miss a batch that the program drops for one repeated record"
    has_other_outputs = bool(outputs.difference(profile.output_topics))
    if has_other_outputs and (names := [name for name in _ONLY_AT_BROKERS if name in chosen]):
        yield f"{join_with_and(names)} delayed no write to a database or an HTTP service"


def _has_held_newest_value(run: History, profile: Profile) -> bool:
    """Whether the paused instance was given a record whose late write may change nothing."""
    if run.abandoned or not (run.trial and run.trial.causes_late_write):
        return False
    held = {line for portion in run.events_of(InputGiven)[1:2] for line in portion.lines}
    return not held <= profile.options.outdated_lines
