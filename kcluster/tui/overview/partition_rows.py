"""The rows of the Overview's partitions: which are shown, in which order, and which is selected."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import Key, PartitionStatus
from kcluster.tui.overview.broker_lag_history import NOISE
from kcluster.tui.overview.traffic_history import STEP_MS
from kcluster.tui.view import View, next_in_cycle

FEW_PARTITIONS = 30
"""So many partitions fit on one or two screens."""


class PartitionProblems(NamedTuple):
    """How many partitions have each problem."""

    offline: int = 0
    below_min_isr: int = 0
    under_replicated: int = 0


def count_problems(partitions: Iterable[PartitionStatus]) -> PartitionProblems:
    suspects = [
        partition
        for partition in partitions
        if len(partition.isr) < len(partition.replicas) or partition.leader < 0
    ]
    return PartitionProblems(
        offline=sum(partition.is_offline for partition in suspects),
        below_min_isr=sum(partition.is_below_min_isr for partition in suspects),
        under_replicated=sum(partition.is_under_replicated for partition in suspects),
    )


class InternalTopicsRow(NamedTuple):
    """The row that stands for all partitions of Kafka's internal topics."""

    partitions: list[PartitionStatus]
    is_open: bool
    """Whether a row for each of these partitions follows."""
    tp: Key = ("", -1)
    """The place of the cursor while it is in this row."""


MatrixRow = PartitionStatus | InternalTopicsRow


class PartitionRows:
    def __init__(self, view: View) -> None:
        self.filter = ""
        self._chosen_order: str | None = None
        self.cursor: Key | None = None
        self.shows_internal = False
        self.longest_name = 0
        """The length of the longest name among the rows."""
        self.most_replicas = 1
        """The highest number of replicas among the rows."""
        self.internal_index: int | None = None
        """The index of the `InternalTopicsRow`, if there is one."""
        self._view = view
        self._places: list[int] = []
        """For each partition that has a row, its index in the snapshot's list of partitions."""
        self._internal_places: list[int] = []
        self._sorted_for: tuple[object, ...] = ()
        self._rows: list[MatrixRow] = []
        self._rows_of: list[PartitionStatus] = []
        """The snapshot's list of partitions from which `_rows` was built."""

    @property
    def order(self) -> str:
        """The order that the user has chosen. Without a choice, few partitions keep their places
        during a failover. Of many, those with the largest lag come first."""
        count = sum(partition.topic not in INTERNAL_TOPICS for partition in self._view.partitions)
        return self._chosen_order or ("problem" if count <= FEW_PARTITIONS else "lag")

    def sorted_rows(self) -> list[MatrixRow]:
        """Return the partitions that match the filter, in order. They are sorted at most once a
        second, so that rows can be read. Without a filter, internal topics come last."""
        snapshot = self._view.snapshot
        if snapshot is None:
            return []
        partitions = snapshot.partitions
        second = snapshot.at_ms // STEP_MS
        sorted_for = (self.filter, self._chosen_order, self.shows_internal, len(partitions), second)
        is_due = sorted_for != self._sorted_for
        if is_due:
            self._sort(partitions)
            self._sorted_for = sorted_for
        if is_due or partitions is not self._rows_of:
            self._rows = [partitions[at] for at in self._places]
            self._rows_of = partitions
            if self.internal_index is not None:
                internal = [partitions[at] for at in self._internal_places]
                row = InternalTopicsRow(internal, is_open=self.shows_internal)
                self._rows.insert(self.internal_index, row)
        return self._rows

    def _sort(self, partitions: list[PartitionStatus]) -> None:
        order = _ORDERS[self.order]
        places = []
        self._internal_places = []
        for index, partition in enumerate(partitions):
            if not self.filter and partition.topic in INTERNAL_TOPICS:
                self._internal_places.append(index)
            elif not self.filter or self._matches_filter(partition):
                places.append(index)
        places.sort(key=lambda at: order(partitions[at]))
        self.internal_index = len(places) if self._internal_places else None
        if self.shows_internal:
            places += sorted(self._internal_places, key=lambda at: order(partitions[at]))
        self._places = places
        shown_partitions = [partitions[at] for at in places]
        lengths = (
            len(partition.topic) + 1 + len(str(partition.partition))
            for partition in shown_partitions
        )
        self.longest_name = max(lengths, default=0)
        self.most_replicas = max(
            (len(partition.replicas) for partition in shown_partitions), default=1
        )

    def _matches_filter(self, partition: PartitionStatus) -> bool:
        name = f"{partition.topic}-{partition.partition}".lower()
        return all(word in name for word in self.filter.lower().split())

    def selected_row(self) -> MatrixRow | None:
        """Return the row under the cursor."""
        rows = self.sorted_rows()
        return rows[self.cursor_index()] if rows else None

    def cursor_index(self) -> int:
        """Return the index of the cursor in `sorted_rows`, or 0 if its partition is not there."""
        if self.cursor is None:
            return 0
        return next(
            (index for index, row in enumerate(self.sorted_rows()) if row.tp == self.cursor), 0
        )

    def move(self, by: int) -> None:
        if rows := self.sorted_rows():
            last_index = len(rows) - 1
            wanted_index = self.cursor_index() + by
            self.cursor = rows[max(0, min(wanted_index, last_index))].tp

    def cycle_sort_order(self) -> None:
        self._chosen_order = next_in_cycle(list(_ORDERS), self.order)

    def toggle_internal(self) -> None:
        """Show or hide the partitions of internal topics, and put the cursor on their row."""
        self.shows_internal = not self.shows_internal
        rows = self.sorted_rows()
        if self.internal_index is not None:
            self.cursor = rows[self.internal_index].tp


def largest_replica_bytes(partition: PartitionStatus) -> int:
    return max([replica.size or 0 for replica in partition.replicas], default=0)


def max_replica_lag(partition: PartitionStatus) -> int:
    """Return the largest lag of a replica. Up to NOISE records do not count for a replica in sync,
    so that they do not change the order of the rows."""
    largest = 0
    for replica in partition.replicas:
        lag = replica.lag
        if lag and lag > largest and (replica.role != "in-sync" or lag >= NOISE):
            largest = lag
    return largest


_ORDERS: dict[str, Callable[[PartitionStatus], tuple[object, ...]]] = {
    "problem": lambda partition: (
        not partition.is_offline,
        not partition.is_below_min_isr,
        partition.topic,
        partition.partition,
    ),
    "lag": lambda partition: (
        not partition.is_offline,
        len(partition.isr) >= partition.min_isr,
        -max_replica_lag(partition),
        not partition.is_under_replicated,
        -largest_replica_bytes(partition).bit_length(),
        partition.topic,
        partition.partition,
    ),
    "name": lambda partition: (partition.topic, partition.partition),
    "size": lambda partition: (
        -largest_replica_bytes(partition),
        partition.topic,
        partition.partition,
    ),
}
"""The sort key of each order, by its name."""
