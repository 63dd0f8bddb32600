"""Finds the tables of the source to which anybody has written during the test.

A session adds its writes to the server's counters when it ends, and otherwise some seconds later.
So the last count follows the end of the program. Reads and autovacuum change none of these numbers.

Source: "The Cumulative Statistics System" in the manual of PostgreSQL.
"""

from __future__ import annotations

from typing import Final

import psycopg

from kcluster.tools.trials.postgres.connections import connect, describe_error
from kcluster.tools.trials.postgres.source import SourceDatabase

_COUNTERS: Final = """
    SELECT schemaname || '.' || relname, n_tup_ins + n_tup_upd + n_tup_del,
        pg_catalog.pg_relation_filenode(relid)
    FROM pg_catalog.pg_stat_user_tables WHERE schemaname !~ '^pg_temp_'
"""
"""TRUNCATE counts no rows, but it gives the table a new file."""


class SourceWrites:
    def __init__(self, source: SourceDatabase) -> None:
        """Count the writes so far."""
        self._source = source
        self.changed_tables = self._unknown("the command was interrupted")
        """The names for the report. The list is empty only if `compare` has found no change."""
        self.written_tables: list[str] = []
        """Those of `changed_tables` for which the counters prove a write."""
        self._before = self._count()

    def compare(self) -> None:
        if self._before is not None and (after := self._count()) is not None:
            tables = {table for table, _, _ in self._before ^ after}
            counts = {(table, file): count for table, count, file in self._before}
            # A counter falls when the statistics are reset, which is no write.
            reset = {table for table, count, file in after if count < counts.get((table, file), 0)}
            self.changed_tables = self._names(tables)
            self.written_tables = self._names(tables - reset)

    def _names(self, tables: set[str]) -> list[str]:
        return [f"{self._source.name}: {table}" for table in sorted(tables)]

    def _count(self) -> set[tuple[str, int, int | None]] | None:
        """The session is short, because it keeps other commands from copying the source."""
        try:
            with connect(self._source, self._source.name) as connection:
                connection.execute("SET lock_timeout = '5s'")
                if connection.execute("SHOW track_counts").fetchone() == ("on",):
                    return set(connection.execute(_COUNTERS))
            self.changed_tables = self._unknown("track_counts is off")
        except psycopg.Error as error:
            self.changed_tables = self._unknown(describe_error(error))
        return None

    def _unknown(self, why: str) -> list[str]:
        return [f"{self._source.name}: perhaps any table (its writes were not counted: {why})"]
