"""Finds the lost records of one partition, from its rows in the ledger.

A record is *lost* if a leader has acknowledged it, the newest leader lacks it at that offset, and
no leader has deleted it. A record is identified by its offset and the leader epoch that wrote it.

A new leader continues the log of the epoch that wrote its last record, its *parent*. So the
leaderships of a partition form a tree. In this example, epoch 1 began at offset 80 although epoch 0
had acknowledged 100 records. Then epoch 2 began with a replica that had only 60 of them:

    offset     0         20                  60        80        100       120
    epoch 0    dddddddddd====================xxxxxxxxxxxxxxxxxxxx
    epoch 1                                  |         `xxxxxxxxxxxxxxxxxxx
    epoch 2                                  `==============                  the newest leader

    = kept    d deleted by retention    x lost

The newest leader *shares* the records of each ancestor, up to where the next leader on the path
began: those of epoch 0 up to offset 60. It shares none of a side branch, such as epoch 1. So:

    epoch   acknowledged   deleted    kept       lost
    0       0 to 99        0 to 19    20 to 59   60 to 99
    1       80 to 119                            80 to 119
    2       60 to 74                  60 to 74

Had the log of epoch 2 begun at offset 30, because a segment was missing, offsets 20 to 29 would be
lost too. If a later leader continues epoch 1 instead, the loss moves to epoch 2.

An empty log has no last record. Its parent is the leader that has deleted up to its start, or else
the previous leader. It keeps none of that parent's records, but its leader may still acknowledge
some of them in response to a repeated batch.

What the first leader finds in its log counts as acknowledged, and is the root of the tree. The
leader's epoch cache could not replace the parents, because a deletion removes its entries.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kcluster.basics.partitions import NO_EPOCH
from kcluster.core.ledger.ranges import intersect, merge, subtract
from kcluster.core.ledger.rows import NO_OFFSET, RowValues


class LostRange(NamedTuple):
    leader_epoch: int
    """The epoch that wrote the records; NO_EPOCH for those that the first leader has found."""
    offsets: range
    committed_end: int
    """The offsets below this one were committed, so no ordinary election can have lost them."""
    is_upper_bound: bool
    """Whether some of the offsets may not be lost records: markers of transactions, records that
    were never acknowledged, or records that compaction had removed."""


@dataclass(slots=True, eq=False, kw_only=True)
class _Node:
    """The records that one leader has written, from `begin` on."""

    leader_epoch: int
    parent: _Node | None
    begin: int
    acknowledged: range
    committed_end: int
    has_gaps: bool
    deleted: list[range]
    kept: range = range(0)
    """The offsets at which the newest leader has the records of this one."""


class LeadershipTree:
    def __init__(self, rows: Sequence[RowValues]) -> None:
        """`rows` are all rows of a partition, at least one, sorted by their leader epochs."""
        self._rows = rows
        self._nodes = {NO_EPOCH: _root_node(rows[0])}
        self._deleters: dict[int, _Node] = {}
        """The last leader that has moved the log start to an offset, by that offset."""
        for row in rows:
            node = self._nodes[row.leader_epoch] = _leader_node(row, self._find_parent(row))
            if node.deleted:
                self._deleters[row.deleted_end] = node
        for node in reversed(self._nodes.values()):
            _hand_over_to_parent(node)
        self._mark_kept_records()

    def _find_parent(self, row: RowValues) -> _Node | None:
        if row.parent_epoch == NO_EPOCH:
            previous = next(reversed(self._nodes.values()))
            return self._deleters.get(row.log_start_offset, previous)
        if row.parent_epoch in self._nodes:
            return self._nodes[row.parent_epoch]
        # The last record is older than the ledger. If its epoch is also older than the last one of
        # the first leader, the two logs may differ anywhere, so nothing is known to be shared.
        return self._nodes[NO_EPOCH] if row.parent_epoch >= self._rows[0].parent_epoch else None

    def _mark_kept_records(self) -> None:
        newest = self._rows[-1]
        shared_end = NO_OFFSET
        node: _Node | None = self._nodes[newest.leader_epoch]
        while node is not None:
            node.kept = range(newest.log_start_offset, shared_end)
            shared_end = min(shared_end, node.begin)
            node = node.parent

    def find_losses(self) -> list[LostRange]:
        """Return the lost records, in the order of their epochs and offsets."""
        compacted_end = max(row.compacted_end for row in self._rows)
        return [
            LostRange(
                leader_epoch=node.leader_epoch,
                offsets=offsets,
                committed_end=node.committed_end,
                is_upper_bound=node.has_gaps or offsets.start < compacted_end,
            )
            for node in self._nodes.values()
            if node.acknowledged
            for offsets in subtract(node.acknowledged, [*node.deleted, node.kept])
        ]

    @property
    def acknowledged_count(self) -> int:
        """How many records the leaders have acknowledged. Each of the two sums can be too high:
        two rows count a batch that was sent again after a failover, and the ranges include the
        markers of transactions."""
        of_rows = sum(row.acknowledged_count for row in self._rows)
        leaders = (self._nodes[row.leader_epoch] for row in self._rows)
        return min(of_rows, sum(len(node.acknowledged) for node in leaders))

    @property
    def has_records(self) -> bool:
        """Whether the newest leader has acknowledged records, which the next one could lack."""
        return any(
            subtract(intersect(node.acknowledged, node.kept), node.deleted)
            for node in self._nodes.values()
        )

    @property
    def may_have_earlier_loss(self) -> bool:
        """Whether records may have been lost before the ledger began, as in a real power failure.
        Nothing says how many."""
        return bool(self._rows[0].is_unsafe)

    def last_leader_with(self, leader_epoch: int, offset: int) -> int:
        """Return the index of the last row whose leader had a lost record. The next leader has
        lacked it, and so have all later ones."""
        shared_ends = {self._nodes[leader_epoch]: NO_OFFSET}
        last = 0
        for index, row in enumerate(self._rows):
            node = self._nodes[row.leader_epoch]
            if node.parent in shared_ends:
                shared_ends[node] = min(shared_ends[node.parent], node.begin)
            if row.log_start_offset <= offset < shared_ends.get(node, 0):
                last = index
        return last


def _root_node(first: RowValues) -> _Node:
    return _Node(
        leader_epoch=NO_EPOCH,
        parent=None,
        begin=0,
        acknowledged=range(first.log_start_offset, first.log_end_offset),
        committed_end=first.log_end_offset,
        has_gaps=True,
        # A leader acknowledges a repeated batch even if the log no longer has it.
        deleted=[range(first.log_start_offset)],
    )


def _leader_node(row: RowValues, parent: _Node | None) -> _Node:
    acknowledged = range(row.first_acknowledged, row.acknowledged_end)
    deleted = range(row.log_start_offset, row.deleted_end)
    return _Node(
        leader_epoch=row.leader_epoch,
        parent=parent,
        begin=row.log_end_offset,
        acknowledged=acknowledged,
        committed_end=row.committed_end,
        has_gaps=row.acknowledged_count != len(acknowledged),
        deleted=[deleted] if deleted else [],
    )


def _hand_over_to_parent(node: _Node) -> None:
    """Move what a leader has done to inherited records to its parent. It may have deleted them, or
    have acknowledged them in response to a repeated batch."""
    inherited = range(node.begin)
    repeated = intersect(node.acknowledged, inherited)
    if repeated:
        node.acknowledged = range(node.begin, node.acknowledged.stop)
    parent = node.parent
    if parent is None:
        return
    if node.deleted:
        deleted = [intersect(offsets, inherited) for offsets in node.deleted]
        parent.deleted = merge([*parent.deleted, *deleted])
    if repeated:
        parts = merge([parent.acknowledged, repeated])
        span = range(parts[0].start, parts[-1].stop)
        parent.has_gaps |= span != parent.acknowledged and (node.has_gaps or len(parts) > 1)
        parent.acknowledged = span
        parent.committed_end = max(parent.committed_end, min(node.committed_end, repeated.stop))
