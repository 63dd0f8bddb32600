"""Reads the results that a program has written to its copies of the databases of `--postgres`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcluster.errors import Unhealthy
from kcluster.tools.trials.checker.results import Results
from kcluster.tools.trials.checker.tables import Table
from kcluster.tools.trials.runs.result_pool import ResultPool

if TYPE_CHECKING:
    from kcluster.tools.trials.postgres.copies import DatabaseCopy
    from kcluster.tools.trials.postgres.table_reader import TableReader


class TableResults:
    def __init__(self, copies: Sequence[DatabaseCopy], pool: ResultPool) -> None:
        self._pool = pool
        self._readers = [_open_reader(copy, names_database=len(copies) > 1) for copy in copies]
        self._last: Results = {}

    @property
    def tables(self) -> dict[str, Table]:
        """The tables of the last results, by their output."""
        return {name: table for reader in self._readers for name, table in reader.tables.items()}

    def read(self, timeout_s: float) -> Results:
        """Return the changed rows of each table that the program has written to. Raises
        Unhealthy."""
        self._last = {
            output: [self._pool.share(output, row) for row in rows]
            for reader in self._readers
            for output, rows in reader.read(timeout_s).items()
        }
        return self._last

    def read_so_far(self, timeout_s: float) -> Results:
        """Return the changed rows, or those of the last read if the tables cannot be read now, as
        when the program has locked one. A run ends with `read`, which reports the error."""
        try:
            return self.read(timeout_s)
        except Unhealthy:
            return self._last

    def skip_ids(self, count: int) -> None:
        if not count:
            return
        for reader in self._readers:
            reader.skip_ids(count)

    def close(self) -> None:
        for reader in self._readers:
            reader.close()


def _open_reader(copy: DatabaseCopy, *, names_database: bool) -> TableReader:
    from kcluster.tools.trials.postgres.table_reader import TableReader  # noqa: PLC0415 - an extra

    prefix = f"{copy.database}." if names_database else ""
    return TableReader(connect=copy.connect, initial=copy.initial, prefix=prefix)
