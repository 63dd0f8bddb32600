"""The report of a run as JUnit XML, which CI systems show.

Each row of the table is a test case. A further case has the problems of the whole run, such as a
program that has failed. A case has a failure if something is known to be wrong, and otherwise an
error if the result is open. So a run has neither if and only if its exit code is 0.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple, TypeAlias

from kcluster.observe.impact_texts import describe_losses, describe_outages
from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.reports.escaping import escape_text
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.run_texts import ReportParts, compose_report, problem_line
from kcluster.tools.chaos.reports.topic_rows import COLUMNS
from kcluster.tools.chaos.reports.verdict import Problem
from kcluster.tools.chaos.reports.wording import describe_load

SUITE: Final = "chaos"

RUN: Final = "the run"
"""The case for all that belongs to no topic. No topic can have this name."""

JUnitOutcome: TypeAlias = Literal["", "failure", "error", "skipped", "system-out"]


class JUnitCase(NamedTuple):
    title: str
    outcome: JUnitOutcome
    """The XML element that holds `lines`."""
    lines: list[str]
    """The text of that element. A case without lines has passed."""


def render_junit(report: RunReport) -> str:
    parts = compose_report(report)
    seconds = 0.0 if report.of_load is None else report.of_load.load.seconds
    lines = [parts.headline.text, *(line.text for line in parts.summary)]
    lines += (f"warning: {hazard.text}" for hazard in report.program_warnings)
    cases = list(_topic_cases(report, parts))
    problems = [problem for problem in parts.verdict.problems if not problem.topics]
    if problems or not cases:  # Some CI systems refuse a file without a case.
        texts = (problem_line(problem).text for problem in problems)
        cases.append(_make_case(RUN, problems, [*texts, *lines]))
    return render_suite(SUITE, seconds, cases, lines)


def render_suite(
    name: str, seconds: float, cases: list[JUnitCase], output: Sequence[str] = ()
) -> str:
    """Return a JUnit XML document with one test suite. `output` has lines about all its cases."""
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
    ]
    if output:
        lines.append(f"<system-out>{'\n'.join(map(escape_text, output))}</system-out>")
    return "\n".join([*lines, "</testsuite>", "</testsuites>"])


def _topic_cases(report: RunReport, parts: ReportParts) -> Iterator[JUnitCase]:
    details = _details_by_topic(report)
    for row in parts.rows:
        cells = list(zip(COLUMNS, row.cells(), strict=True))
        figures = ", ".join(f"{column}: {cell}" for column, cell in cells[1:])
        problems = [problem for problem in parts.verdict.problems if row.topic in problem.topics]
        # The first line is the message of a failure, so it must not be about other topics too.
        shared = [problem_line(problem).text for problem in problems if len(problem.topics) > 1]
        own = [problem_line(problem).text for problem in problems if len(problem.topics) == 1]
        yield _make_case(row.title, problems, [*own, figures, *shared, *details[row.topic]])


def _details_by_topic(report: RunReport) -> dict[str, list[str]]:
    impacts: dict[str, TopicImpact] = defaultdict(TopicImpact)
    if report.other_topics is not None:
        for loss in report.other_topics.losses:
            impacts[loss.topic].losses.append(loss)
        for outage in report.other_topics.outages:
            impacts[outage.topic].outages.append(outage)
    details: dict[str, list[str]] = defaultdict(list)
    for topic, places in report.damaged_topics.items():
        details[topic] += places
    for topic, impact in impacts.items():
        lines = *describe_losses(impact, is_wide=True), *describe_outages(impact, is_wide=True)
        details[topic] += (line.text for line in lines)
    if (load := report.of_load) is not None and load.has_begun:
        details[load.load.topic] += [*describe_load(load), *load.notes]
    return details


def _make_case(title: str, problems: Sequence[Problem], lines: Sequence[str]) -> JUnitCase:
    """`problems` are sorted, the worst first."""
    outcome: JUnitOutcome = "system-out"
    if problems:
        outcome = "failure" if problems[0].is_failure else "error"
    return JUnitCase(title, outcome, list(dict.fromkeys(lines)))


def _render_case(name: str, case: JUnitCase) -> str:
    title, outcome, lines = case
    begin = f'<testcase classname="kcluster.{escape_text(name)}" name="{escape_text(title)}"'
    if not lines:
        return f"{begin}/>"
    content = "\n".join(escape_text(line) for line in lines)
    message = "" if outcome == "system-out" else f' message="{escape_text(lines[0])}"'
    return f"{begin}><{outcome}{message}>{content}</{outcome}></testcase>"
