"""The sentences about the outcome of `kcluster test-app`, and that outcome as JUnit XML and as an
HTML page. These documents have everything, while `report_text.py` chooses for a terminal."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from typing import Final

from kcluster.basics.wording import join_truncated, join_with_and, pluralize
from kcluster.tools.chaos.reports import html_page, junit
from kcluster.tools.chaos.reports.escaping import escape_text
from kcluster.tools.trials.program_checks.expected_output import FIELDS_NAMED
from kcluster.tools.trials.program_checks.fault_points import BREAK, REGISTRY
from kcluster.tools.trials.program_checks.history import STOPPED
from kcluster.tools.trials.program_checks.results import FindingKind
from kcluster.tools.trials.program_checks.scenarios import Requirement
from kcluster.tools.trials.report import (
    OutputReport,
    PointReport,
    Report,
    TrialFinding,
    TrialReport,
)

WORDS: Final = {
    FindingKind.LOST: "lost",
    FindingKind.ABORTED: "aborted records processed",
    FindingKind.WRONG_TOTALS: "wrong totals",
    FindingKind.DUPLICATES: "duplicates",
    FindingKind.REORDERED: "reordered",
    FindingKind.STALE: "stale last values",
    FindingKind.DEAD_LETTERS: "replaced by dead letters",
    FindingKind.STUCK: "stuck",
    FindingKind.CRASH_LOOP: "crash loop",
    FindingKind.REBALANCE_EXIT: "exits at a rebalance",
}

UNDECIDED: Final = {
    "not-provoked": "not triggered",
    "inconclusive": "inconclusive",
    "not-applicable": "does not apply",
}
"""The words for the outcomes that have a reason."""

UNCOMPARED: Final = {
    "left-out": "--results leaves out {}",
    "library": "the library's own {} was not compared",
    "lookup": "the program's writes to the lookup {} were not compared",
    "missing": "the program asks for {}, which does not exist",
    "no-reference": "the program writes to {} only under faults, so that was not compared",
    "ignored": "--ignore leaves out {}",
    "no-input": "no input changes {}, so that was not compared",
}
"""The words for each reason why a topic is not compared."""

POINTS_NAMED: Final = 3

MARKS: Final = {"failure": "✗", "error": "?", "system-out": "!", "skipped": "-", "": "✓"}
STYLES: Final = {"ok": "ok", "broken": "violated", "incomplete": "incomplete"}
"""The classes of `html_page.STYLE` for each verdict."""


def summarize_finding(finding: TrialFinding) -> str:
    words = WORDS[finding.kind]
    return f"{words}: {finding.count:,} in {finding.output}" if finding.count else words


def describe_outcome(trial: TrialReport) -> str:
    if trial.reason == STOPPED.text:
        return f"not finished: {trial.reason}"
    if trial.reason:
        return f"{UNDECIDED[trial.outcome]}: {trial.reason}"
    restarts = f" (the program exited {pluralize(trial.exits, 'time')})" if trial.exits else ""
    uncompared = "" if trial.is_compared else "; not compared"
    return ("; ".join(map(summarize_finding, trial.findings)) or "same") + restarts + uncompared


def junit_status(trial: TrialReport) -> junit.JUnitOutcome:
    """Return the JUnit XML element for a trial's outcome, or "" if it has passed without a
    warning."""
    if any(finding.fails for finding in trial.findings):
        return "failure"
    if trial.reason or trial.is_needed:
        return "error" if trial.is_needed else "skipped"
    return "system-out" if trial.findings else ""


def verdict_sentence(report: Report) -> str:
    if report.problem and report.verdict != "broken":
        return f"no verdict: {report.problem.splitlines()[0]}"
    names: dict[str, list[str]] = {status: [] for status in MARKS}
    for trial in report.trials:
        names[junit_status(trial)].append(trial.title)
    if names["failure"]:
        findings = (finding for trial in report.trials for finding in trial.findings)
        kinds = {finding.kind for finding in findings if finding.fails}
        what = ", ".join(words for kind, words in WORDS.items() if kind in kinds)
        return f"{report.expect} failed in {join_with_and(names['failure'])}: {what}"
    if names["error"]:
        return f"no verdict: {'; '.join(_no_verdict_reasons(report))}"
    if report.verdict != "ok":
        return "no verdict: no trial has triggered a failure"
    compared_trials = [trial for trial in report.trials if not trial.reason]
    unfinished = [trial.title for trial in compared_trials if not trial.is_compared]
    parts = []
    if compared := len(compared_trials) - len(unfinished):
        warned = len(names["system-out"]) - len(unfinished)
        warnings = f", with warnings in {warned}" if warned else ""
        parts.append(f"{report.expect} held in {pluralize(compared, 'trial')}{warnings}")
    if unfinished:
        parts.append(f"in {join_with_and(unfinished)}, the program did not finish its work")
    if points := [point for point in report.points if point.tried]:
        parts.append(_describe_withstood(points))
    return "; ".join(parts)


def _describe_withstood(points: list[PointReport]) -> str:
    faults = pluralize(sum(len(point.tried) for point in points), "fault")
    text = f"withstood {faults} at {pluralize(len(points), 'point')}"
    if attempts := max(point.attempts for point in points):
        seconds = max(point.seconds for point in points)
        text += f", and failures of up to {pluralize(attempts, 'attempt')} and {seconds:.0f} s"
    return text


def _point_gaps(report: Report) -> Iterator[str]:
    """Yield the requests at which some failure was not triggered or not compared, grouped by the
    reason."""
    yield from report.point_gaps
    by_reason: dict[str, dict[str, None]] = {}
    for point in report.points:
        for reason in point.not_tried.values():
            by_reason.setdefault(reason.splitlines()[0], {})[point.request] = None
    for reason, requests in by_reason.items():
        names = join_truncated([f'"{request}"' for request in requests], POINTS_NAMED)
        yield f"some faults at {names} showed nothing ({reason})"


def _no_verdict_reasons(report: Report) -> Iterator[str]:
    """Yield the reasons why there is no verdict: the required trials that have neither passed nor
    failed."""
    texts = {
        "not-provoked": "{} could not be triggered",
        "inconclusive": "{} cannot tell whether records are lost",
        "differs": "in {}, the program did not finish its work after the repair",
    }
    required = [trial for trial in report.trials if trial.is_needed]
    for kind, sentence in texts.items():
        if titles := [trial.title for trial in required if trial.outcome == kind]:
            yield sentence.format(join_with_and(titles))


def describe_coverage(report: Report) -> Iterator[str]:
    """Yield one line about what the verdict covers, and one about what it does not."""
    if report.trials:
        yield f"covered: {'; '.join(list_covered(report))}"
        yield f"NOT covered: {'; '.join(list_gaps(report))}"


def describe_source_changes(report: Report, prefix: str = "warning, NOT covered: ") -> list[str]:
    """Return the line with which each form of the report ends if the real database has changed."""
    text = "the program or somebody else may have changed your real database during the test"
    names = ", ".join(report.changed_source_tables)
    return [f"{prefix}{text} ({names})"] if names else []


def describe_unfinished(report: Report) -> list[str]:
    """Return the line that names the trials that a loss has ended, if there are any."""
    titles = report.unfinished_trials
    return [f"not finished, because a record was lost: {join_with_and(titles)}"] if titles else []


def _output_topics(report: Report) -> list[OutputReport]:
    sinks = {dependency.name for dependency in report.dependencies}
    return [
        output
        for output in report.outputs
        if output.name not in sinks and not output.is_in_database
    ]


def list_covered(report: Report) -> list[str]:
    failed = [dependency.name for dependency in report.dependencies if dependency.failed_in]
    topics = _output_topics(report)
    covered = [f"compared {join_with_and(output.name for output in report.outputs)}"]
    if names := [output.name for output in topics if output.failed_in]:
        covered.append(f"made the writes to {join_with_and(names)} fail")
    if names := [name for name in failed if name != BREAK]:
        covered.append(f"made {join_with_and(names)} fail")
    if BREAK in failed:
        covered.append("ran the command of --break")
    return covered


def list_gaps(report: Report) -> list[str]:
    """Return what the verdict does not cover. The limits of the fault points come last."""
    failed = [dependency.name for dependency in report.dependencies if dependency.failed_in]
    topics = _output_topics(report)
    gaps = [f"writes to {output.name} never failed" for output in topics if not output.failed_in]
    spared = [dependency.name for dependency in report.dependencies if not dependency.failed_in]
    gaps += [f"no failure of {name} was tested" for name in spared]
    outputs = {output.name for output in report.outputs}
    has_database = any(output.is_in_database for output in report.outputs)
    if has_database and not set(failed) - {*outputs, REGISTRY}:
        gaps.append("the database never failed")
    else:
        other = "other database or" if failed else "database or other"
        gaps.append(f"no {other} service was compared or made to fail")
    if varying := sorted({field for output in report.outputs for field in output.varying}):
        names_text = join_truncated(varying, FIELDS_NAMED)
        gaps.append(f"fields that vary or are ignored were not compared: {names_text}")
    undecided = ("not-provoked", "inconclusive")
    ended = [trial for trial in report.trials if trial.reason != STOPPED.text]
    if titles := [trial.title for trial in ended if trial.outcome in undecided]:
        gaps.append(f"{join_with_and(titles)} could not be tried")
    gaps += describe_unfinished(report)
    unseen = Requirement.VISIBLE_WRITES.value
    gaps += [f"{trial.title}: {unseen}" for trial in report.trials if trial.reason == unseen]
    if seconds := max(trial.outlasted_s for trial in report.trials):
        seconds = round(seconds) or seconds
        gaps.append(f"the program outlasted --refuse-for {seconds:g}s, and may give up later")
    for reason, sentence in UNCOMPARED.items():
        if names := [topic.name for topic in report.uncompared if topic.reason == reason]:
            gaps.append(sentence.format(join_truncated(names, FIELDS_NAMED)))
    if report.problem:
        gaps.append("the runs were ended before all had their outcome")
    elif report.omitted_trials:
        gaps.append(f"--trial leaves out {pluralize(len(report.omitted_trials), 'trial')}")
    gaps += report.trial_gaps
    return [*describe_source_changes(report, prefix=""), *gaps, *_point_gaps(report)]


def _describe_output(output: OutputReport) -> str:
    what = pluralize(output.results, "result")
    if output.by_last_value:
        what = f"the last values of {pluralize(output.results, 'key')}"
    elif output.has_order:
        what += " and their order"
    if output.varying:
        what += f", without the fields that vary: {join_truncated(output.varying, FIELDS_NAMED)}"
    hidden = "" if output.is_distinct else "; many are equal, so a duplicate can hide a loss"
    return f"compared in {output.name}: {what}{hidden}"


def describe_program(report: Report) -> Iterator[str]:
    if not report.commits:
        yield "the program commits no offsets, so only its results show when it is done"
    elif report.groups:
        groups = join_truncated(report.groups, FIELDS_NAMED)
        yield f"group {groups} commits within {report.commit_s:g} s"
    yield from report.clients
    for request in report.refused_requests:
        if request not in report.problem:
            yield f"without a fault, the brokers have refused {request}"
    yield from (f"without a fault, {error}" for error in report.dependency_errors)
    yield from map(_describe_output, report.outputs)


def describe_problem(report: Report) -> Iterator[str]:
    # Without a verdict, the conclusion has the first line.
    yield from report.problem.splitlines()[report.verdict != "broken" :]
    if report.hint:
        yield f"try: {report.hint}"


def finding_details(trial: TrialReport, finding: TrialFinding) -> Iterator[tuple[str, list[str]]]:
    at_point = [f"{WORDS[finding.kind]} when {finding.point}"]
    if finding.steps:
        yield "point", at_point
    yield "example" if finding.count else "it printed", finding.examples
    yield "timeline", [f"{step.at_s:5.1f} s  {step.text}" for step in finding.steps or trial.steps]
    if finding.point and not finding.steps:
        yield "also", at_point
    yield from advice(finding)


def advice(finding: TrialFinding) -> list[tuple[str, list[str]]]:
    """kcluster infers a cause from the fault and the results, and does not see the source."""
    return [("cause", [f"likely: {finding.cause}"]), ("fix", [finding.cure])]


def labelled_lines(details: Iterable[tuple[str, list[str]]]) -> Iterator[str]:
    for label, texts in details:
        yield from (f"  {'' if index else label:<10} {text}" for index, text in enumerate(texts))


def sorted_findings(report: Report) -> list[tuple[TrialReport, TrialFinding]]:
    """Return all findings with their trials, first those that fail the test."""
    pairs = [(trial, finding) for trial in report.trials for finding in trial.findings]
    return sorted(
        pairs, key=lambda pair: (not pair[1].fails, list(FindingKind).index(pair[1].kind))
    )


def junit_document(report: Report) -> str:
    """Return JUnit XML with one test case for each trial, and one that has an error if there is no
    verdict."""
    cases = []
    for trial in report.trials:
        details = [
            line
            for finding in trial.findings
            for line in labelled_lines(finding_details(trial, finding))
        ]
        status = junit_status(trial)
        lines = [describe_outcome(trial), *details] if status else []
        cases.append(junit.JUnitCase(f"{trial.title}: {trial.about}", status, lines))
    status = "system-out"
    lines = [verdict_sentence(report), *describe_coverage(report)]
    if report.verdict == "incomplete":
        status = "error"
        lines = [*lines, *describe_program(report), *describe_problem(report)]
    lines += describe_source_changes(report)
    cases.append(junit.JUnitCase("there is a verdict", status, lines))
    return junit.render_suite("test-app", report.seconds, cases)


def html_document(report: Report) -> str:
    title = verdict_sentence(report)
    summary = [*describe_coverage(report), *describe_program(report), *describe_problem(report)]
    trial_rows = [
        (MARKS[junit_status(trial)], trial.title, trial.about, describe_outcome(trial))
        for trial in report.trials
    ]
    body = [
        f'<header class="{STYLES[report.verdict]}"><h1>{escape_text(title)}</h1>',
        f'<p class="soft"><code>{escape_text(shlex.join(report.program))}</code></p>',
        *(f"<p>{escape_text(line)}</p>" for line in summary),
        "</header><h2>Trials</h2>",
        *html_page.html_table(("", "trial", "what happens", "outcome"), trial_rows),
    ]
    for trial, finding in sorted_findings(report):
        heading = f"{escape_text(trial.title)}: {escape_text(summarize_finding(finding))}"
        body.append(f"<h2>{heading}</h2>")
        details = finding_details(trial, finding)
        rows = [(label, texts[0] if len(texts) == 1 else texts) for label, texts in details]
        body += html_page.html_table(("", ""), rows)
    body += (f"<p>{escape_text(line)}</p>" for line in describe_source_changes(report))
    return html_page.wrap_page(title, body)
