"""The partitions of the Overview: which ones are shown, in which order, and which one is chosen."""

from __future__ import annotations

from collections.abc import Callable

from kcluster.observe.snapshot import Key, PartitionStatus
from kcluster.tui.overview.segment_bar import largest_replica_bytes
from kcluster.tui.overview.traffic_history import STEP_MS
from kcluster.tui.view import View, next_in_cycle

NOISE = 100
"""A replica in the ISR is always behind by a few records. Up to this number they do not change the
order of the rows."""


class PartitionRows:
    def __init__(self, view: View) -> None:
        self.filter = ""
        self.order = "lag"
        self.cursor: Key | None = None
        self._view = view
        self._order: list[int] = []
        """The place of each row in the snapshot's partitions."""
        self._order_of: tuple[object, ...] = ()
        self._rows: list[PartitionStatus] = []
        self._rows_of: list[PartitionStatus] = []
        """The snapshot's list of partitions from which `_rows` was built."""

    def sorted_rows(self) -> list[PartitionStatus]:
        """The partitions that match the filter, in order. They are sorted at most once a second, so
        that rows can be read."""
        snapshot = self._view.snapshot
        if snapshot is None:
            return []
        partitions = snapshot.partitions
        order_of = (self.filter, self.order, len(partitions), snapshot.at_ms // STEP_MS)
        is_new = order_of != self._order_of
        if is_new:
            order = _ORDERS[self.order]
            chosen = [at for at, status in enumerate(partitions) if self._matches_filter(status)]
            self._order = sorted(chosen, key=lambda at: order(partitions[at]))
            self._order_of = order_of
        if is_new or partitions is not self._rows_of:
            self._rows = [partitions[at] for at in self._order]
            self._rows_of = partitions
        return self._rows

    def _matches_filter(self, partition: PartitionStatus) -> bool:
        if not self.filter:
            return True
        name = f"{partition.topic}-{partition.partition}".lower()
        return all(word in name for word in self.filter.lower().split())

    def selected_row(self) -> PartitionStatus | None:
        """The partition under the cursor."""
        rows = self.sorted_rows()
        return rows[self.cursor_index()] if rows else None

    def cursor_index(self) -> int:
        """Return the index of the cursor in `sorted_rows`, or 0 if its partition is not there."""
        keys = ((p.topic, p.partition) for p in self.sorted_rows())
        places = (at for at, key in enumerate(keys) if key == self.cursor)
        return 0 if self.cursor is None else next(places, 0)

    def move(self, by: int) -> None:
        if rows := self.sorted_rows():
            self.cursor = rows[max(0, min(len(rows) - 1, self.cursor_index() + by))].tp

    def cycle_sort_order(self) -> None:
        self.order = next_in_cycle(list(_ORDERS), self.order)


def max_replica_lag(partition: PartitionStatus) -> int:
    """The largest lag of a replica. Up to NOISE records do not count for a replica in sync."""
    lags = (r.lag for r in partition.replicas if r.lag and (r.role != "in-sync" or r.lag >= NOISE))
    return max(lags, default=0)


_ORDERS: dict[str, Callable[[PartitionStatus], tuple[object, ...]]] = {
    "lag": lambda p: (
        not p.is_offline, -max_replica_lag(p), not p.is_under_replicated,
        -largest_replica_bytes(p).bit_length(),
        p.topic, p.partition
    ),
    "name": lambda p: (p.topic, p.partition),
    "size": lambda p: (-largest_replica_bytes(p), p.topic, p.partition),
}  # fmt: skip
"""The sort key of each order, by its name."""
