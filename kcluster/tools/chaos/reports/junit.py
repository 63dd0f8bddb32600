"""The verdict as JUnit XML, which CI systems show: one test case for each guarantee.

An anomaly that may happen with these settings fails its case only if it decides the exit code. So
a guarantee has a failure if and only if the exit code is 11, and there is an error if not
everything could be checked. The first case says how many faults were triggered: it fails with fewer
than `--min-faults`, and is otherwise skipped if there was none. The program of `kcluster chaos run`
has a further case, which fails unless it exited with 0, and one that always passes and has the
warnings about it.

A case that would pass is skipped if records could not be checked at all.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, Literal, NamedTuple, TypeAlias

from kcluster.observe.impact_texts import ImpactLine, describe_losses, describe_outages
from kcluster.tools.chaos.load_checks.anomaly_causes import OF_SHARE_GROUPS
from kcluster.tools.chaos.reports.escaping import escape_text
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.wording import (
    anomaly_details,
    anomaly_heading,
    counts_scope_note,
    describe_exit,
    fault_count_sentence,
    few_faults_warning,
    unchecked_records_note,
    verdict_sentence,
)

CASES: Final = {
    "no acknowledged record is lost": ("lost-write", "unseen", "partial-commit"),
    "no record is written twice": ("duplicate",),
    "records stay in order": ("reordering",),
    "replicas do not differ": ("diverged-logs", "corrupt-log", "damaged-topic"),
    "an offset belongs to one record": ("inconsistent-offsets",),
    "readers get each record, in order": ("poll-skip", "nonmonotonic-poll"),
    "only sent and committed records can be read": (
        "foreign-write",
        "phantom-write",
        "aborted-read",
    ),
}
"""The name of each test case, and the anomalies that it is about."""

SHARE: Final = "each record is accepted once, or archived at the delivery limit"
"""A further case of a load with a share group."""

GROUPS: Final = "consumer groups keep their promises"
"""The case for all other anomalies."""

FAULTS: Final = "faults are triggered during the run"

LOSSES: Final = "no other topic loses an acknowledged record"

OUTAGES: Final = "no outage is longer than --max-outage"

COMPLETE: Final = "everything could be checked"

PROGRAM: Final = "the program exits with code 0"

SCOPE: Final = "the cases about records check kcluster's own load, not the program"


JUnitOutcome: TypeAlias = Literal["", "failure", "error", "skipped", "system-out"]


class JUnitCase(NamedTuple):
    title: str
    outcome: JUnitOutcome
    """The XML element that holds `lines`."""
    lines: list[str]
    """The text of that element. A case without lines has passed."""


def render_junit(report: LoadReport) -> str:
    return render_suite(report.load.topic, report.load.seconds, list(_test_cases(report)))


def render_suite(name: str, seconds: float, cases: list[JUnitCase]) -> str:
    """Return a JUnit XML document with one test suite."""
    outcomes = Counter(case.outcome for case in cases if case.lines)
    failures = outcomes["failure"]
    errors = outcomes["error"]
    skipped = outcomes["skipped"]
    attributes = (
        f'tests="{len(cases)}" failures="{failures}" errors="{errors}" time="{seconds:.3f}"'
    )
    lines = [
        '<?xml version="1.0" encoding="UTF-8"?>',
        f'<testsuites name="kcluster" {attributes}>',
        f'<testsuite name="{escape_text(name)}" {attributes} skipped="{skipped}">',
        *(_render_case(name, case) for case in cases),
        "</testsuite>",
        "</testsuites>",
    ]
    return "\n".join(lines)


def _test_cases(report: LoadReport) -> Iterator[JUnitCase]:
    if faults := fault_count_sentence(report):
        outcome: JUnitOutcome = "skipped" if few_faults_warning(report) else "system-out"
        yield JUnitCase(FAULTS, "failure" if report.has_too_few_faults else outcome, [faults])
    cases = CASES if report.share is None else {**CASES, SHARE: OF_SHARE_GROUPS}
    case_names = {name for names in cases.values() for name in names}
    others = tuple(name for name in report.anomalies if name not in case_names)
    unchecked = unchecked_records_note(report)
    for title, names in {**cases, GROUPS: others}.items():
        lines = []
        for name in names:
            anomaly = report.anomalies.get(name)
            decides_verdict = name == "lost-write" and report.of_load.verdict == "lost"
            if anomaly is not None and (anomaly.is_promised or decides_verdict):
                lines.append(anomaly_heading(name, anomaly, report))
                lines += anomaly_details(name, anomaly, report)
        if unchecked and not lines:
            yield JUnitCase(title, "skipped", [unchecked])
        else:
            yield JUnitCase(title, "failure", lines)
    if report.other_topics is not None:
        yield _impact_case(LOSSES, describe_losses(report.other_topics, is_wide=True))
        yield _impact_case(OUTAGES, describe_outages(report.other_topics, is_wide=True))
    has_doubts = report.other_topics is not None and report.other_topics.has_doubts
    if "incomplete" in (report.verdict, report.load_verdict) or has_doubts:
        yield JUnitCase(COMPLETE, "error", [verdict_sentence(report), *report.notes])
    else:
        yield JUnitCase(COMPLETE, "skipped", [unchecked, *report.notes] if unchecked else [])
    if about := counts_scope_note(report):
        warnings = [f"warning: {hazard.text}" for hazard in report.program_warnings]
        yield JUnitCase(SCOPE, "system-out", [about, *warnings])
    if (code := report.program_exit_code) is not None:
        yield JUnitCase(PROGRAM, "failure", [describe_exit(code)] if code else [])
    elif report.has_program:
        yield JUnitCase(PROGRAM, "skipped", [describe_exit(None)])


def _impact_case(title: str, impact_lines: Iterable[ImpactLine]) -> JUnitCase:
    lines = sorted(impact_lines, key=lambda line: line.mark != "wrong")
    has_failed = any(line.mark == "wrong" for line in lines)
    return JUnitCase(title, "failure" if has_failed else "system-out", [it.text for it in lines])


def _render_case(name: str, case: JUnitCase) -> str:
    title, outcome, lines = case
    begin = f'<testcase classname="kcluster.{escape_text(name)}" name="{escape_text(title)}"'
    if not lines:
        return f"{begin}/>"
    content = "\n".join(escape_text(line) for line in lines)
    message = "" if outcome == "system-out" else f' message="{escape_text(lines[0])}"'
    return f"{begin}><{outcome}{message}>{content}</{outcome}></testcase>"
