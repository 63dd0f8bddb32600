"""Compares the results of the trials with the references, and comes to a verdict."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from kcluster.basics.model import pluralize
from kcluster.tools.trials import causes, dead_letters
from kcluster.tools.trials.catalog import NAMES, TrialSpec
from kcluster.tools.trials.recovery import RawTrialResult
from kcluster.tools.trials.reference_runs import Baseline
from kcluster.tools.trials.report import (
    DependencyReport,
    OutputReport,
    Report,
    TrialFinding,
    TrialReport,
)
from kcluster.tools.trials.result_comparison import (
    ExpectedOutput,
    FindingKind,
    ResultDifference,
    ResultRecord,
    compare_results,
    has_unexpected_values,
)
from kcluster.tools.trials.run import STATE, SharedSetup


def needs_third_reference(reference: Baseline, tried: RawTrialResult) -> bool:
    """Whether a third run without faults is needed, because a trial has values that the first two
    lack. Such values may also vary without a fault."""
    outputs = map(tried.expected_output, reference.outputs)
    return any(
        has_unexpected_values(output, _results_without_malformed(output, tried))
        for output in outputs
    )


def _results_without_malformed(output: ExpectedOutput, tried: RawTrialResult) -> list[ResultRecord]:
    """Return a trial's results in an output, without the one that a malformed record may have: the
    first that is new."""
    results = tried.results.get(output.name, [])
    if not tried.trial.has_malformed_record or output.by_last_value:
        return results
    known = output.count_by_fields(output.results)
    rows = {*map(output.row_identity, output.results)}

    def is_unexpected_result(result: ResultRecord) -> bool:
        if output.trends:
            return output.row_identity(result) not in rows
        return output.compared_fields(result) not in known

    new = next(filter(is_unexpected_result, results), None)
    return [result for result in results if result is not new]


def _output_differences(
    output: ExpectedOutput, tried: RawTrialResult
) -> Iterator[ResultDifference]:
    trial, output = tried.trial, tried.expected_output(output)
    if not (trial.can_skip_input or trial.is_single):
        output = replace(output, trends={}, earlier=frozenset())
    results = _results_without_malformed(output, tried)
    demanded = None if tried.demanded is None else tried.demanded.get(output.name, [])
    differences = {diff.kind: diff for diff in compare_results(output, results, demanded)}
    if tried.diverted:
        # A dead letter may also be a result that could not be written.
        known = output.count_by_fields(output.results)
        unwritten = [letter for letter in tried.diverted if output.compared_fields(letter) in known]
        if lost := _find_loss(output, results + unwritten, demanded):
            differences[FindingKind.LOST] = lost
        else:
            differences.pop(FindingKind.LOST, None)
            if missing := _find_loss(output, results, None):
                yield replace(missing, kind=FindingKind.DEAD_LETTERS)
    for kind, difference in differences.items():
        # A program that counts records also counts the malformed one.
        if not (trial.has_malformed_record and kind is FindingKind.WRONG_TOTALS):
            is_surplus = kind in (FindingKind.DUPLICATES, FindingKind.WRONG_TOTALS)
            yield replace(difference, kind=trial.surplus or kind) if is_surplus else difference


def _find_loss(
    output: ExpectedOutput, results: list[ResultRecord], demanded: list[ResultRecord] | None
) -> ResultDifference | None:
    differences = compare_results(output, results, demanded)
    return next((diff for diff in differences if diff.kind is FindingKind.LOST), None)


def make_trial_report(
    setup: SharedSetup, reference: Baseline, tried: RawTrialResult
) -> TrialReport:
    """Compare one run of a trial with the runs without faults, and return its report with the
    findings."""
    report, trial = tried.report, tried.trial
    if report.reason:
        return report
    if tried.unfinished is not None:
        report, differences = replace(report, is_compared=False), [tried.unfinished]
    else:
        differences = [
            diff for out in reference.outputs for diff in _output_differences(out, tried)
        ]
        differences += filter(None, [tried.stall])
    findings, has_feed = [], bool(setup.plan.feed)
    for difference in differences:
        kind, output = difference.kind, difference.output
        is_topic = output in reference.output_topics
        cause = diagnose_difference(trial, difference, tried.usages, is_topic, has_feed=has_feed)
        if cause in (causes.REPLAY, causes.OUTSIDE) and tried.had_confirmed_all:
            cause = causes.WRITTEN_AGAIN
        # Input that is processed again gives a result of its own no other values.
        if trial.routes and kind is FindingKind.WRONG_TOTALS and output not in reference.covering:
            cause = causes.FALLBACK
        why, fix = causes.explain_cause(cause, tried.usages, reference.first.is_share_group)
        fails = setup.plan.is_failing_kind(kind)
        finding = TrialFinding(kind, fails, output, difference.count, difference.examples, why, fix)
        findings.append(finding)
    report = replace(report, outcome="differs" if findings else "same", findings=findings)
    return _inconclusive_if_dead_letters(setup, reference, tried, report)


def _inconclusive_if_dead_letters(
    setup: SharedSetup, reference: Baseline, tried: RawTrialResult, report: TrialReport
) -> TrialReport:
    """Make the report inconclusive if dead letters may explain its losses. Records that went to an
    otherwise empty topic may refer to their input in a way that kcluster does not know. If there
    are enough of them for the missing results, these may be lost or not."""
    lost = (finding for finding in report.findings if finding.kind is FindingKind.LOST)
    losses = {finding.output: finding.count for finding in lost}
    if not (losses and tried.diverted):
        return report
    unknown = len(dead_letters.match_dead_letters(tried.diverted, setup.inputs).others)
    unknown -= tried.trial.has_malformed_record
    for output in reference.outputs:
        results_per_input = -(-len(output.results) // setup.input_record_count)  # rounded up
        if losses.get(output.name, 0) > max(unknown, 0) * results_per_input:
            return report
    reason = (
        f"results are missing, and the {pluralize(unknown, 'record')} that went to a topic that is"
        " empty without faults have neither them nor their input"
    )
    findings = [finding for finding in report.findings if finding.kind is not FindingKind.LOST]
    return replace(report, outcome="inconclusive", reason=reason, findings=findings)


def diagnose_difference(
    trial: TrialSpec, difference: ResultDifference, usages: Collection[causes.ClientProfile],
    is_topic: bool, *, has_feed: bool,
) -> causes.FindingCause:  # fmt: skip
    """Return the likely cause of a difference that a trial has found. `is_topic` says whether the
    difference is in a topic."""
    kind = difference.kind
    writers = [usage for usage in usages if usage.acks is not None]
    if kind in (FindingKind.STUCK, FindingKind.CRASH_LOOP):
        return trial.cause_of_stall if kind is FindingKind.STUCK else trial.cause_of_crash_loop
    if kind is FindingKind.DEAD_LETTERS:
        return causes.DEAD_LETTERS
    if kind is FindingKind.ABORTED:
        return causes.UNCOMMITTED
    if kind is FindingKind.LOST:
        if is_topic and any(usage.acks in trial.losing_acks for usage in writers):
            return causes.WEAK_ACKS
        if has_feed:
            return causes.ANSWER_BEFORE_RESPONSE if trial.routes else causes.EARLY_ANSWER
        return trial.cause_of_loss
    if not is_topic:
        replay = causes.REPLAY_TO_STATE if difference.output == STATE else causes.REPLAY_TO_SINK
        return trial.cause_of_repetition or replay
    is_resent = kind in trial.findings_of_resending
    if is_resent and not all(usage.is_idempotent for usage in writers):
        return causes.NO_IDEMPOTENCE
    if kind is FindingKind.REORDERED:
        return causes.OUT_OF_TURN
    return causes.OUTSIDE if any(usage.is_transactional for usage in writers) else causes.REPLAY


def _worst_run_report(runs: Sequence[TrialReport]) -> TrialReport:
    """Return the worst of the reports of one trial's runs, such as the run with many records during
    the fault and that with a single one. So the trial has passed only if all runs that apply have
    passed."""
    runs = [run for run in runs if run.outcome != "not-applicable"] or runs
    has_failed = [run for run in runs if any(finding.fails for finding in run.findings)]
    has_lost = [run for run in runs if FindingKind.LOST in (f.kind for f in run.findings)]
    unfinished = [run for run in runs if not run.is_compared]
    unclear = [run for run in runs if run.reason]
    passed = sorted(runs, key=lambda run: not run.findings)
    return (has_lost or has_failed or unfinished or unclear or passed)[0]


def with_baseline(report: Report, setup: SharedSetup, reference: Baseline) -> Report:
    """Return the report with what the runs without faults have shown about the program."""
    outputs = [
        OutputReport(
            output.name, len(output.results), output.varying, output.by_last_value,
            output.has_order, output.has_distinct_results,
        )
        for output in reference.outputs
    ]  # fmt: skip
    first = reference.first
    return replace(
        report, groups=first.groups, commit_s=round(setup.commit_s, 1), outputs=outputs,
        clients=causes.describe_clients(first.usages), commits=setup.commits,
        uncompared_topics=[name for name in first.written if name not in reference.output_topics],
    )  # fmt: skip


def with_verdict(
    report: Report, setup: SharedSetup, reference: Baseline, tried: list[RawTrialResult]
) -> Report:
    """Return the report with the outcome of each trial and the overall verdict."""
    runs: dict[str, list[TrialReport]] = {}
    for result in tried:
        # The single record may be one that needs no request.
        may_need_no_request = result.trial.routes and result.trial.is_single
        if not (may_need_no_request and result.report.outcome == "not-provoked"):
            run = make_trial_report(setup, reference, result)
            runs.setdefault(run.title, []).append(run)
    rows = {result.report.title: result.trial for result in tried}
    trials = [*map(_worst_run_report, runs.values())]
    findings = [finding for trial in trials for finding in trial.findings]

    def blocks_verdict(trial: TrialReport) -> bool:
        row = rows[trial.title]
        if not trial.is_compared:
            return not row.has_malformed_record  # That record is never repaired.
        if row.is_optional or trial.outcome not in ("not-provoked", "inconclusive"):
            return False
        if all(map(row.is_safe, reference.first.usages)) and reference.first.usages:
            return False
        if trial.outcome == "not-provoked" and trial.topic in reference.output_topics[1:]:
            return False  # A topic with few results may get none while the fault lasts.
        return row.finds not in {finding.kind for finding in findings}

    def trials_with_fault_in(target: str) -> list[str]:
        passed = [rows[trial.title] for trial in trials if trial.is_compared and not trial.reason]
        names = [row.name for row in passed if row.fault_target(reference) == target]
        return [*dict.fromkeys(names)]

    trials = [replace(trial, is_needed=blocks_verdict(trial)) for trial in trials]
    outputs = [
        replace(output, failed_in=trials_with_fault_in(output.name)) for output in report.outputs
    ]
    used = [
        DependencyReport(name, trials_with_fault_in(name)) for name in reference.first.dependencies
    ]
    omitted = [name for name in NAMES if all(trial.name != name for trial in trials)]
    report = replace(
        report, trials=trials, outputs=outputs, dependencies=used, omitted_trials=omitted
    )
    if any(finding.fails for finding in findings):
        return replace(report, verdict="broken")
    is_triggered = any(not trial.reason for trial in trials)
    is_complete = is_triggered and not any(trial.is_needed for trial in trials)
    return replace(report, verdict="ok" if is_complete else "incomplete")
