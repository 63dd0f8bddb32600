"""Lays out plain-text tables without Rich, which needs 50 ms for its import and 2 ms of CPU time
for each row. Rich is imported only for tables that need it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rich.console import Console, ConsoleOptions, RenderableType
    from rich.segment import Segment
    from rich.table import Table as RichTable

GAP: Final = 2
"""Spaces between two columns."""

CODES: Final = {"bold": "1", "dim": "2", "red": "31", "green": "32", "yellow": "33"}
"""The ANSI code for each word of a style."""


@dataclass(frozen=True, slots=True)
class TextTable:
    """Rows of (text, style) under bold headings. Columns in `numbers` are aligned to the right."""

    columns: Sequence[str]
    rows: Sequence[Sequence[tuple[str, str]]]
    numbers: Sequence[str]

    def layout_cells(self, width: int) -> list[tuple[str, str]] | None:
        """Return all cells with the gaps and the ends of lines between them, as (text, style). None
        when the table is wider than `width`, or has characters of unknown width."""
        lines = [[(column, "bold") for column in self.columns], *self.rows]
        widths = [max(len(text) for text, _ in cells) for cells in zip(*lines, strict=True)]
        is_plain = all(text.isascii() and text.isprintable() for line in lines for text, _ in line)
        if not is_plain or sum(widths) + GAP * (len(widths) - 1) > width:
            return None
        aligned = [str.rjust if name in self.numbers else str.ljust for name in self.columns]
        gaps = [" " * GAP] * (len(widths) - 1) + ["\n"]
        return [
            cell
            for line in lines
            for (text, style), size, align, gap in zip(line, widths, aligned, gaps, strict=True)
            for cell in ((align(text, size), style), (gap, ""))
        ]

    def render(self, width: int, *, has_styles: bool) -> str | None:
        """Return the table as a string, with ANSI codes if `has_styles`. Return None if it is wider
        than `width`, or has characters of unknown width."""
        cells = self.layout_cells(width)
        if cells is None:
            return None
        return "".join(
            f"\x1b[{';'.join(CODES[word] for word in style.split())}m{text}\x1b[0m"
            if has_styles and style
            else text
            for text, style in cells
        )

    def __rich_console__(
        self, console: Console, options: ConsoleOptions
    ) -> Iterator[Segment | RenderableType]:
        from rich.segment import Segment

        cells = self.layout_cells(options.max_width)
        if cells is None:
            yield self.to_rich_table()  # Rich cuts cells off, and knows all characters' widths.
            return
        styles = {style: console.get_style(style) for _, style in cells if style}
        for text, style in cells:
            yield Segment(text, styles.get(style))

    def to_rich_table(self) -> RichTable:
        from rich.table import Table as RichTable
        from rich.text import Text

        table = RichTable(box=None, pad_edge=False, header_style="bold", padding=(0, GAP, 0, 0))
        for column in self.columns:
            justify = "right" if column in self.numbers else "left"
            table.add_column(column, justify=justify, no_wrap=True)  # type: ignore[arg-type]
        for row in self.rows:
            table.add_row(*(Text(text, style=style) for text, style in row))
        return table
