"""Prints the report of a run in each format, for all commands that have one."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Final

from kcluster.basics.wording import pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.parameters import shared_option

if TYPE_CHECKING:
    from kcluster.observe.impact_texts import ImpactLine
    from kcluster.tools.chaos.reports.report import LoadReport
    from kcluster.tools.chaos.reports.run_report import RunReport
    from kcluster.tools.chaos.reports.topic_rows import TopicRow

ROWS_MAX: Final = 20
"""How many rows the table has without `-o wide`."""


class VerdictFormat(enum.StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    MARKDOWN = "markdown"
    JUNIT = "junit"
    HTML = "html"

    @property
    def is_text(self) -> bool:
        """Whether other lines may share standard output with the report."""
        return self in (VerdictFormat.TABLE, VerdictFormat.WIDE)


VerdictOutput = Annotated[
    VerdictFormat,
    shared_option(
        "-o, --output", "Output format: text, JSON, Markdown, JUnit XML, or a page with a timeline."
    ),
]

MaxOutage = Annotated[
    str | None,
    shared_option(
        "--max-outage TIME",
        "Exit with code 11 if a partition takes no writes for longer than this, even during an"
        " ordinary failover.",
    ),
]


def exit_code(report: RunReport) -> int:
    from kcluster.tools.chaos.reports.verdict import judge

    return judge(report).exit_code


def print_verdict(report: RunReport, output_format: VerdictFormat) -> None:
    match output_format:
        case VerdictFormat.JSON:
            from kcluster.tools.chaos.reports import json_fields

            output.print_json(json_fields.as_json(report))
        case VerdictFormat.MARKDOWN:
            from kcluster.tools.chaos.reports import markdown

            output.print_document(markdown.render_markdown(report))
        case VerdictFormat.JUNIT:
            from kcluster.tools.chaos.reports import junit

            output.print_document(junit.render_junit(report))
        case VerdictFormat.HTML:
            from kcluster.tools.chaos.reports import html_page

            output.print_document(html_page.render_html(report))
        case _ if report.other_topics is None and report.of_load is not None:
            print_load_report(report.of_load)
        case _:
            _print_run_report(report, is_wide=output_format is VerdictFormat.WIDE)


def print_load_report(load: LoadReport) -> None:
    """Print the result of a load that has run by itself, and so has examined no other topic."""
    from kcluster.tools.chaos.reports import wording
    from kcluster.tools.chaos.reports.run_report import RunReport

    if load.faults_struck is not None:
        faults = wording.fault_count_sentence(RunReport.from_load(load))
        output.print_line(faults if load.faults_struck else f"warning: {faults}")
    *lines, conclusion = wording.describe_load(load)
    for line in lines:
        output.print_line(line)
    for note in load.notes:
        output.note(note)
    output.print_line(conclusion)


def _print_run_report(report: RunReport, *, is_wide: bool) -> None:
    from kcluster.tools.chaos.reports.run_texts import compose_report
    from kcluster.tools.chaos.reports.wording import describe_load

    parts = compose_report(report, is_wide=is_wide)
    _print_lines([parts.headline, *parts.summary])
    if parts.rows:
        _print_table(parts.rows, len(parts.rows) if is_wide else ROWS_MAX)
    _print_lines(parts.details)
    if (load := parts.detailed_load) is not None:
        output.print_line("kcluster's load:")
        for line in (*describe_load(load), *load.notes):
            output.print_line(f"  {line}")


def _print_table(rows: list[TopicRow], rows_max: int) -> None:
    from kcluster.tools.chaos.reports.topic_rows import COLUMNS, NUMBER_COLUMNS

    output.table(
        [column.upper() for column in COLUMNS],
        [row.cells() for row in rows[:rows_max]],
        numbers=[column.upper() for column in NUMBER_COLUMNS],
        is_whole=True,
    )
    if hidden := rows[rows_max:]:
        output.print_line(f"and {pluralize(len(hidden), 'further topic')} with -o wide")


def _print_lines(lines: Iterable[ImpactLine]) -> None:
    for line in lines:
        if line.mark:
            output.print_marked_line(line.mark, line.text)
        else:
            output.print_line(line.text)
