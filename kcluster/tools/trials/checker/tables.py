"""The tables of a database as outputs."""

from __future__ import annotations

from typing import Final

import msgspec

TABLE: Final = "table "
"""The name of a table's output begins with this text, which the name of no topic does."""


class ForeignKey(msgspec.Struct, frozen=True):
    columns: list[str]
    table: str
    """The name of the table to which the key points."""
    target_columns: list[str]


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """What a database says about one of its tables."""

    name: str
    keys: list[list[str]] = []
    """The columns of the primary key, and then those of each other unique key."""
    foreign_keys: list[ForeignKey] = []
    generated: list[str] = []
    """The columns to which the database has given the next number of a sequence in each new row."""

    @property
    def output(self) -> str:
        return TABLE + self.name
