"""A page with a list: arrows move the cursor, Enter goes into a row, and `/` filters the rows."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import ClassVar

from kcluster.tui.page import Page, PageHost
from kcluster.tui.widgets.dialog import filter_prompt
from kcluster.tui.widgets.lines import Line, clean, draw_box, fit_line


class ListPage[R](Page):
    """The base class of pages with a list. The cursor stays on its row when rows are added, removed
    or reordered."""

    hint: ClassVar[str] = "/ filter   enter: open   esc back"
    hint_to_change: ClassVar[str] = ""
    """The keys that follow `hint` while the TUI can change the cluster."""
    nothing: str = "nothing yet"
    """The text that is shown when the list is empty."""
    how_to_fill: str = ""
    """The advice that follows `nothing` while the TUI can change the cluster."""
    is_tail: ClassVar[bool] = False
    """Whether new rows come at the end, and the cursor follows them until it is moved up."""

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self.filter = ""
        self.cursor: Hashable = None
        self._first = 0
        """The index of the first row that is shown."""
        self._top = 1
        """The number of lines above the first row."""
        self._is_at_end = self.is_tail

    # --- what a page defines --------------------------------------------------------------

    def rows(self) -> Sequence[R]:
        """Return all rows in display order, before filtering."""
        raise NotImplementedError

    def key_of(self, row: R) -> Hashable:
        """Return the key that identifies a row while its values change."""
        raise NotImplementedError

    def filter_text_of(self, row: R) -> str:
        """Return the text of a row that the filter searches."""
        raise NotImplementedError

    def row_line(self, row: R, width: int) -> Line:
        raise NotImplementedError

    def header_line(self, width: int) -> Line | None:
        """Return the line with the column names, or None if the list has none."""
        return None

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        """Return the lines below the list, for example details of the row under the cursor."""
        return []

    # --- rows -----------------------------------------------------------------------------

    def filtered_rows(self) -> list[R]:
        """Return the rows that contain all words of the filter."""
        words = self.filter.lower().split()
        if not words:
            return list(self.rows())
        return [
            row for row in self.rows() if all(w in self.filter_text_of(row).lower() for w in words)
        ]

    def selected_row(self) -> R | None:
        """Return the row under the cursor, or None if the list is empty."""
        rows = self.filtered_rows()
        return rows[self._cursor_index(rows)] if rows else None

    def visible_rows(self) -> list[R]:
        """The rows that were drawn last, beginning with the one under the cursor."""
        rows = self.filtered_rows()
        at = self._cursor_index(rows)
        return rows[at : self._first + self.room] + rows[self._first : at]

    def _cursor_index(self, rows: Sequence[R]) -> int:
        if self._is_at_end:
            return len(rows) - 1
        return next((place for place, row in enumerate(rows) if self.key_of(row) == self.cursor), 0)

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        rows = self.filtered_rows()
        if rows:
            last_index = len(rows) - 1
            wanted_index = self._cursor_index(rows) + by
            at = max(0, min(wanted_index, last_index))
            self.cursor = self.key_of(rows[at])
            self._is_at_end = self.is_tail and at == last_index

    def click(self, x: int, y: int) -> None:
        """Select the clicked row, or open it if it is selected already."""
        rows = self.filtered_rows()
        at = self._first + y - self._top
        if not self._top <= y < self._top + self.room or at >= len(rows):
            return
        if at == self._cursor_index(rows):
            self.open_selected()
        else:
            self.move(at - self._cursor_index(rows))

    def on_filter(self) -> None:
        def set_filter(text: str) -> None:
            self.filter = text

        self.host.show_dialog(filter_prompt(self.filter, set_filter))

    def handle_escape(self) -> bool:
        had_filter = bool(self.filter)
        self.filter = ""
        return had_filter

    # --- lines ----------------------------------------------------------------------------

    def draw(self, width: int, height: int) -> list[Line]:
        inner = width - 2
        symbols = self.view.symbols
        below = self.lines_below_list(width, height)
        height -= len(below)
        head = self.header_line(inner - 2)
        lines: list[Line] = [] if head is None else [((("  "), ""), *head)]
        self._top = 1 + len(lines)
        self.room = max(1, height - 2 - len(lines))
        rows = self.filtered_rows()
        at = self._cursor_index(rows) if rows else 0
        last_page_start = len(rows) - self.room
        self._first = max(0, min(self._first, at, last_page_start))
        self._first = max(self._first, at - self.room + 1)
        for place, row in enumerate(rows[self._first : self._first + self.room], self._first):
            is_chosen = place == at
            mark = symbols.cursor if is_chosen else " "
            line = fit_line(self.row_line(row, inner - 2), inner - 2)
            if is_chosen:
                line = tuple((text, style or "cursor") for text, style in line)
            lines.append(((f"{mark} ", "focus"), *line))
        can_change = self.view.can_change_cluster
        if not rows:
            nothing = self.nothing
            if self.filter:
                nothing = "nothing matches the filter"
            elif self.how_to_fill and can_change:
                nothing += f"; {self.how_to_fill}"
            lines.append(fit_line(((f"  {nothing}", "dim"),), inner))
        title = f"{self.title()}  {self._title_suffix(len(rows))}"
        if self.filter:
            title += f"  / {clean(self.filter)}"
        hint = self.hint
        if self.hint_to_change and can_change:
            hint += f"   {self.hint_to_change}"
        framed = draw_box(title, lines, width, height, symbols, hint=hint, is_active=True)
        return framed + below

    def _title_suffix(self, count: int) -> str:
        """Return the end of the title, which says how many rows there are and which of them are
        shown."""
        if count <= self.room:
            return str(count)
        return f"{self._first + 1}-{min(count, self._first + self.room)} of {count}"
