"""A line whose parts can be clicked."""

from __future__ import annotations

from kcluster.tui.widgets.lines import Line, Row


class ClickableRow[T](Row):
    """A line with clickable cells. Each cell has a value, which a click on it selects."""

    __slots__ = ("_places",)

    def __init__(self) -> None:
        super().__init__()
        self._places: list[tuple[int, int, T]] = []

    def add_cell(self, value: T, spans: Line) -> None:
        begin = self.width
        self.extend(spans)
        self._places.append((begin, self.width, value))

    def value_at(self, x: int) -> T | None:
        return next((value for begin, end, value in self._places if begin <= x < end), None)
