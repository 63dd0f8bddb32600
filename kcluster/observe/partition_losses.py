"""Keeps the losses of one partition, and gives each its cause. No I/O.

The ledger says which records are lost (`core/ledger/tree.py`). Its rows also say between which two
leaders that happened. The cause is what the supervisor has seen between these two.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.core.ledger.ranges import intersect, subtract
from kcluster.core.ledger.rows import RowValues
from kcluster.core.ledger.tree import LeadershipTree, LostRange
from kcluster.wire.bus.losses import Loss, LossCause


class Leader(NamedTuple):
    broker: int
    row: RowValues


@dataclass(slots=True)
class KnownFaults:
    """The facts that explain losses."""

    power_losses: set[int] = field(default_factory=set)
    """The incarnations of the processes that have lost their power."""
    unsafe_elections: dict[str, dict[int, dict[int, str]]] = field(default_factory=dict)
    """`Elected.source` of each unclean or lossy election, by topic, partition and leader epoch."""

    def note_unsafe_election(self, tp: TopicPartition, leader_epoch: int, source: str) -> None:
        of_topic = self.unsafe_elections.setdefault(tp.topic, {})
        of_topic.setdefault(tp.partition, {})[leader_epoch] = source

    def find_causes(
        self, tp: TopicPartition, before: Leader, after: Leader, *, was_committed: bool
    ) -> list[LossCause]:
        """Say why the leader `after` lacked records that the leader `before` had."""
        elections = self.unsafe_elections.get(tp.topic, {}).get(tp.partition, {})
        epochs = range(before.row.leader_epoch + 1, after.row.leader_epoch + 1)
        sources = {source for epoch, source in elections.items() if epoch in epochs}
        if not sources and not was_committed and after.broker != before.broker:
            return ["acks_1"]
        causes: list[LossCause] = []
        if before.row.incarnation in self.power_losses:
            causes.append("power_loss")
        if "unclean" in sources:
            causes.append("unclean_election")
        return causes or ["files"]


@dataclass(slots=True, eq=False)
class PartitionLosses:
    tp: TopicPartition
    topic_id: str
    losses: list[Loss] = field(default_factory=list)
    has_records: bool = False
    """Whether the newest leader has acknowledged records."""
    acknowledged_count: int = 0

    def update(self, leaders: Sequence[Leader], faults: KnownFaults, now_ms: int) -> None:
        """Find the losses again. `leaders` are all leaders of the partition, the oldest first."""
        tree = LeadershipTree([leader.row for leader in leaders])
        self.has_records = tree.has_records
        self.acknowledged_count = tree.acknowledged_count
        known = _by_epoch(loss for loss in self.losses if loss.is_certain)
        losses = [loss for loss in self.losses if not loss.is_certain]
        if tree.may_have_earlier_loss and not losses:
            losses.append(self._new_loss(["before_start"], now_ms))
        for lost in tree.find_losses():
            earlier = known[lost.leader_epoch]
            times_ms = {intersect(loss.offsets, lost.offsets): loss.at_ms for loss in earlier}
            new_parts = subtract(lost.offsets, (loss.offsets for loss in earlier))
            times_ms |= dict.fromkeys(new_parts, now_ms)
            parts = []
            # Earlier parts are explained again, because an election's event may follow its row.
            for offsets in filter(None, times_ms):
                last = tree.last_leader_with(lost.leader_epoch, offsets.start)
                before, after = leaders[last : last + 2]
                was_committed = offsets.start < max(lost.committed_end, before.row.committed_end)
                causes = faults.find_causes(self.tp, before, after, was_committed=was_committed)
                parts.append(self._new_loss(causes, times_ms[offsets]).with_offsets(offsets))
            losses += _join_parts(parts, lost)
        self.losses = losses

    def _new_loss(self, causes: list[LossCause], now_ms: int) -> Loss:
        topic, partition = self.tp
        return Loss(
            topic=topic, topic_id=self.topic_id, partition=partition, at_ms=now_ms, causes=causes
        )


def _by_epoch(losses: Iterable[Loss]) -> dict[int, list[Loss]]:
    by_epoch = defaultdict(list)
    for loss in losses:
        by_epoch[loss.leader_epoch].append(loss)
    return by_epoch


def _join_parts(parts: list[Loss], lost: LostRange) -> list[Loss]:
    """Join the adjacent parts of a lost range that have the same causes. The loss of an isolated
    leader grows with each record that it acknowledges."""
    joined: list[Loss] = []
    for part in sorted(parts, key=lambda part: part.first_offset):
        if joined and joined[-1].causes == part.causes:
            at_ms = max(joined[-1].at_ms, part.at_ms)
            joined[-1] = replace(joined[-1], last_offset=part.last_offset, at_ms=at_ms)
        else:
            joined.append(
                replace(part, leader_epoch=lost.leader_epoch, is_upper_bound=lost.is_upper_bound)
            )
    return joined
