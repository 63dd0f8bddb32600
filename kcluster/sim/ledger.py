"""The ledger of a simulated cluster. It is kept in memory, and outlives all brokers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from operator import attrgetter

from kcluster.core.ledger.rows import Note, Row, RowValues, topic_id_of

PartitionKey = tuple[bytes, int]
"""The topic id and the index of a partition."""


class SimLedger:
    """Implements `Ledger` for all brokers of a cluster together."""

    def __init__(self) -> None:
        self._rows: list[Row] = []
        self.new_row_hooks: list[Callable[[], None]] = []
        """Called within the turn in which a broker begins to lead, before it changes its log."""

    def new_row(self) -> Row:
        for hook in self.new_row_hooks:
            hook()
        self._rows.append(Row.in_memory())
        return self._rows[-1]

    def add_notes(self, notes: Iterable[Note]) -> None:
        """Drop the notes, because only the reports of a real cluster use them."""

    def rows_by_partition(self) -> dict[PartitionKey, list[RowValues]]:
        """Return the rows of each partition, sorted by their leader epochs."""
        partitions: dict[PartitionKey, list[RowValues]] = {}
        for row in sorted(map(Row.read, self._rows), key=attrgetter("leader_epoch")):
            partitions.setdefault((topic_id_of(row), row.partition), []).append(row)
        return partitions
