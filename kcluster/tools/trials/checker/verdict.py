"""Turns the histories of all runs into the report, with its verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from kcluster.tools.trials.checker import refusals
from kcluster.tools.trials.checker.check import check
from kcluster.tools.trials.checker.fault_points import PointFault
from kcluster.tools.trials.checker.history import (
    STOPPED,
    CommitExtent,
    FaultEnded,
    Histories,
    History,
    InputGiven,
)
from kcluster.tools.trials.checker.libraries import describe_clients, identify_clients
from kcluster.tools.trials.checker.profile import (
    Profile,
    is_library_topic,
    learn_profile,
    result_topics,
)
from kcluster.tools.trials.checker.results import FindingKind
from kcluster.tools.trials.checker.run_comparison import NO_EFFECT, RunComparison
from kcluster.tools.trials.checker.scenarios import NAMES, Trial
from kcluster.tools.trials.report import (
    DependencyReport,
    OutputReport,
    PointReport,
    Report,
    TrialReport,
    UncomparedTopic,
)


def needs_third_reference(histories: Histories, profile: Profile) -> bool:
    """Whether a trial has values that the first two references lack."""
    return any(
        RunComparison(history, profile, histories.references).has_unexpected_values()
        for history in histories.trials
        if not history.abandoned
    )


def judge(histories: Histories) -> Report:
    """Return the report of all runs. Raises Unhealthy if the references give nothing to compare."""
    profile = learn_profile(histories.options, histories.references[:2])
    profile = profile.with_outputs_of(histories.references)
    runs = [
        (history, check(history, profile, histories.references)) for history in histories.trials
    ]
    runs_by_title: dict[str, list[tuple[History, TrialReport]]] = {}
    for history, run in runs:
        # The single record may be one that needs no request.
        trial = _trial_of(history)
        may_need_no_request = trial.point_fault or (trial.target.is_dependency and trial.is_single)
        is_needless = may_need_no_request and run.outcome == "not-provoked"
        if run.findings or run.reason == STOPPED or not is_needless:
            runs_by_title.setdefault(run.title, []).append((history, run))
    worst_runs = [_combine(of_trial) for of_trial in runs_by_title.values()]
    findings = [finding for _, run in worst_runs for finding in run.findings]
    found_kinds = {finding.kind for finding in findings}
    trials = [
        replace(run, is_needed=_blocks_verdict(history, run, profile, found_kinds))
        for history, run in worst_runs
    ]
    passed = [
        _trial_of(history) for history, run in worst_runs if run.is_compared and not run.reason
    ]
    report = describe_program(histories, profile, passed)
    report = replace(
        report,
        trials=trials,
        points=_point_reports(runs),
        point_gaps=histories.point_gaps,
        omitted_trials=[name for name in NAMES if all(trial.name != name for trial in trials)],
    )
    if any(finding.fails for finding in findings):
        return replace(report, verdict="broken")
    is_triggered = any(not trial.reason for trial in trials)
    is_complete = is_triggered and not any(trial.is_needed for trial in trials)
    return replace(report, verdict="ok" if is_complete else "incomplete")


def _trial_of(history: History) -> Trial:
    assert history.trial is not None
    return history.trial


def _combine(runs: Sequence[tuple[History, TrialReport]]) -> tuple[History, TrialReport]:
    """Return the worst run of a trial. Its findings name the first fault point that has shown them,
    and the other kinds of findings at fault points are added."""
    history, worst = min(runs, key=lambda run: _rank(*run))
    if _trial_of(history).point_fault and worst.outcome == "not-provoked" and worst.findings:
        # The run counts only for its findings.
        worst = replace(worst, outcome="differs", reason="")
    findings = {(finding.kind, finding.output): finding for finding in worst.findings}
    for _, run in runs:
        for finding in run.findings:
            key = finding.kind, finding.output
            if finding.point and not findings.setdefault(key, finding).point:
                findings[key] = replace(findings[key], point=finding.point)
    outlasted_s = max(run.outlasted_s for _, run in runs)
    return history, replace(worst, findings=list(findings.values()), outlasted_s=outlasted_s)


def _point_reports(runs: Sequence[tuple[History, TrialReport]]) -> list[PointReport]:
    """Return for each fault point which failures were compared there, and which were not."""
    by_point: dict[object, list[tuple[PointFault, History, TrialReport]]] = {}
    for history, run in runs:
        if fault := _trial_of(history).point_fault:
            by_point.setdefault(fault.point.identity, []).append((fault, history, run))
    reports = []
    for of_point in by_point.values():
        faults = of_point
        # If the record does not need the request, no failure of it could have shown a loss.
        if any(run.reason == NO_EFFECT for _, _, run in of_point):
            faults = [
                (fault, history, replace(run, reason=NO_EFFECT)) for fault, history, run in faults
            ]
        compared_faults = [
            (fault, history) for fault, history, run in faults if run.is_compared and not run.reason
        ]
        ends = [event for _, history in compared_faults for event in history.events_of(FaultEnded)]
        lasting = [event.refusal for event in ends if event.refusal]
        first, _, _ = faults[0]
        report = PointReport(
            request=first.point.description.removesuffix(","),
            tried=[fault.failure.value for fault, _ in compared_faults],
            not_tried={fault.failure.value: run.reason for fault, _, run in faults if run.reason},
            attempts=max((refusal.attempt_count for refusal in lasting), default=0),
            seconds=max((refusal.seconds for refusal in lasting), default=0),
        )
        reports.append(report)
    return reports


def _rank(history: History, report: TrialReport) -> list[bool]:
    """Return the key that sorts the runs of one trial so that the worst run comes first.

    A trial may have a run with many records and a run with a single record, for example. With this
    order, the trial has passed only if all runs that apply have passed.
    """
    problems = (
        report.outcome != "not-applicable",
        any(finding.kind is FindingKind.LOST for finding in report.findings),
        any(finding.fails for finding in report.findings),
        bool(refusals.refusals_that_hide_losses(history)),
        not report.is_compared,
        bool(report.reason)
        and not (_trial_of(history).point_fault and report.outcome == "not-provoked"),
        bool(report.findings),
        report.reason == STOPPED,
    )
    return [not has_problem for has_problem in problems]


def _blocks_verdict(
    history: History, report: TrialReport, profile: Profile, found_kinds: set[FindingKind]
) -> bool:
    """Whether there is no verdict, because this trial has neither passed nor failed."""
    trial = _trial_of(history)
    if not report.is_compared:  # A malformed record is never repaired.
        return not any(event.has_malformed for event in history.events_of(InputGiven))
    if report.outcome not in ("not-provoked", "inconclusive"):
        return False
    if refusals.refusals_that_hide_losses(history):
        return True
    clients = profile.first.clients
    if trial.is_optional or (clients and all(map(trial.scenario.is_safe, clients))):
        return False
    if report.outcome == "not-provoked" and report.topic in profile.output_topics[1:]:
        return False  # A topic with few results may get none while the fault lasts.
    return trial.scenario.finds not in found_kinds


def describe_program(
    histories: Histories, profile: Profile | None, passed: Sequence[Trial] = ()
) -> Report:
    """Return a report without a verdict, with what the runs have shown of the program.

    `passed` are the trials whose results were compared.
    """
    all_runs = [*histories.references, *histories.trials, *histories.discarded]
    report = Report(
        verdict="incomplete",
        expect=histories.options.expect,
        program=[],
        refused_requests=refusals.describe_refusals(refusals.refused_requests(all_runs)),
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
        )
        for output in profile.outputs
    ]
    first = profile.first
    uncompared = list(_uncompared_topics(all_runs, profile))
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


def _uncompared_topics(runs: Sequence[History], profile: Profile) -> Iterator[UncomparedTopic]:
    """Yield each topic that the program has written to in any run, and that is not compared."""
    written = {topic for history in runs for topic in history.written}
    first = profile.first
    for topic in sorted(written - {output.name for output in profile.outputs}):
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
