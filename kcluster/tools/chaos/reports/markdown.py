"""The report of a run as GitHub Flavored Markdown, for a pull request or the summary of a job.

GitHub limits a comment to 65,536 characters, so the numbers of rows and lines have a bound.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from kcluster.basics.wording import pluralize
from kcluster.observe.impact_texts import ImpactLine
from kcluster.tools.chaos.reports.escaping import escape_markdown, markdown_code_block
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.run_texts import compose_report
from kcluster.tools.chaos.reports.topic_rows import COLUMNS, NUMBER_COLUMNS, TopicRow
from kcluster.tools.chaos.reports.wording import describe_load

TABLE_SIZE_MAX: Final = 30_000
"""The most characters that the rows of the table take."""
LIST_SIZE_MAX: Final = 8_000
"""The most characters that one list or one block of lines takes."""

MARKS: Final = {"ok": "✅ ", "wrong": "❌ ", "warning": "⚠️ ", "": ""}


def render_markdown(report: RunReport) -> str:
    parts = compose_report(report)
    blocks = [
        f"### {_render_line(parts.headline)}",
        _render_list(parts.summary),
        _render_table(parts.rows),
        _render_list(parts.details),
    ]
    if parts.detailed_load is not None:
        lines = describe_load(parts.detailed_load) + parts.detailed_load.notes
        text = "\n".join(_limit_size(lines, LIST_SIZE_MAX, "{} left out"))
        blocks += ["kcluster's load:", markdown_code_block(text)]
    if command := report.command_to_share:
        hidden = "" if command == report.command else ", with your arguments in place of `...`"
        blocks += [
            f"To repeat the run{hidden}:",
            markdown_code_block(command[:LIST_SIZE_MAX], "sh"),
        ]
    return "\n\n".join(filter(None, blocks))


def _render_line(line: ImpactLine) -> str:
    return MARKS[line.mark] + escape_markdown(line.text)


def _render_list(lines: Iterable[ImpactLine]) -> str:
    items = [f"- {_render_line(line)}" for line in lines]
    return "\n".join(_limit_size(items, LIST_SIZE_MAX, "- {} left out"))


def _render_table(rows: Sequence[TopicRow]) -> str:
    if not rows:
        return ""
    alignments = ("--:" if column in NUMBER_COLUMNS else "---" for column in COLUMNS)
    body = [_render_row(map(escape_markdown, row.cells())) for row in rows]
    shown = _limit_size(body, TABLE_SIZE_MAX, "| {} left out |")
    return "\n".join([_render_row(COLUMNS), _render_row(alignments), *shown])


def _render_row(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _limit_size(lines: Sequence[str], size_max: int, rest_template: str) -> Iterator[str]:
    """Yield the first lines that fit into `size_max` characters, and one that counts the others."""
    size = 0
    for number, line in enumerate(lines):
        size += len(line) + 1
        if size > size_max:
            yield rest_template.format(pluralize(len(lines) - number, "further line"))
            return
        yield line
