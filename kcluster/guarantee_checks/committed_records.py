"""The committed records of one partition, and how far each replica has been compared with them."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, field

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.metadata.records import PartitionChanged
from kcluster.guarantee_checks.compacted import CommittedRecords
from kcluster.guarantee_checks.observations import ObservedBatch, ObservedReplica
from kcluster.guarantee_checks.producers import LastSequences, check_sequence
from kcluster.guarantee_checks.transaction_rules import PartitionTransactions


@dataclass(slots=True)
class TrackedReplica:
    """A replica as it was last reported."""

    last_observed: ObservedReplica
    matched_end: int = 0
    """The exclusive end of what has been compared with the committed records."""


@dataclass(slots=True, kw_only=True)
class TrackedPartition:
    """A partition's committed batches, leaders and replicas, as the invariant checks track them."""

    tp: TopicPartition
    committed: list[ObservedBatch] = field(default_factory=list)
    bases: list[int] = field(default_factory=list)
    """The base offsets of `committed`."""
    epoch: int = -1
    """The highest leader epoch that has had a leader."""
    writers: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The leader of each leader epoch: (broker, incarnation)."""
    replicas: dict[int, TrackedReplica] = field(default_factory=dict)
    producers: LastSequences = field(default_factory=dict)
    """The producers of the committed batches."""
    state: PartitionChanged | None = None
    """The newest state of the partition on the controller."""
    transactions: PartitionTransactions = field(default_factory=PartitionTransactions)
    compacted: CommittedRecords | None = None
    """The committed records one by one, when the partition is compacted."""

    @property
    def committed_end(self) -> int:
        return self.committed[-1].last_offset + 1 if self.committed else 0

    def batch_at(self, offset: int) -> ObservedBatch | None:
        """The committed batch that holds `offset`."""
        index = bisect_right(self.bases, offset) - 1
        if index < 0 or self.committed[index].last_offset < offset:
            return None
        return self.committed[index]

    def add_committed(self, batch: ObservedBatch, where: str) -> None:
        """Add a batch that has just been committed."""
        if self.tp.topic != OFFSETS_TOPIC:
            # Group coordinators write there for producers, without sequence numbers.
            check_sequence(self.producers, batch, where)
        self.committed.append(batch)
        self.bases.append(batch.base_offset)
        ended = (
            self.transactions.add_replicated_batch(batch, where) if batch.is_transactional else ()
        )
        if self.compacted is not None:
            self.compacted.add_committed(batch, ended)
