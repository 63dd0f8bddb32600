"""Prints the result of a command in the format that -o selects.

A command passes its result in both forms: a view, which prints it as text, and the JSON fields.

    display(output_format, Table(["TOPIC", "PARTITIONS"], rows, if_empty="no topics"), topics=rows)
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from kcluster.cli.framework import output

SCHEMA_FIELD: Final = {"schema": 1}
"""The first field of a result in JSON: the version of its format."""


class Table(NamedTuple):
    """The view that prints a result with `output.table`."""

    columns: Sequence[str]
    rows: Sequence[Sequence[Any] | Mapping[str, Any]]
    """A row may be the object that JSON has for it. Its values are then the cells."""
    numbers: Sequence[str] = ()
    is_whole: bool = False
    if_empty: str = ""
    """The note that is printed in place of a table without rows."""

    def __call__(self) -> None:
        if self.if_empty and not self.rows:
            output.note(self.if_empty)
            return
        cells = [list(row.values()) if isinstance(row, Mapping) else row for row in self.rows]
        output.table(self.columns, cells, numbers=self.numbers, is_whole=self.is_whole)


View = Table | Callable[[], None] | None
"""Prints a result as text. It is None if the command has no text left to print."""


def display(output_format: str, view: View, /, **fields: object) -> None:
    """With `-o json`, print `fields` as one object. With any other format, call `view`."""
    print_json_or_text(output_format, view, {**SCHEMA_FIELD, **fields})


def print_json_or_text(output_format: str, view: View, result: object) -> None:
    """Like `display`, for a result that has its own field `schema`."""
    if output_format == "json":
        output.print_json(result)
    elif view is not None:
        view()
