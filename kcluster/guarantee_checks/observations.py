"""The data that the checks get about logs and replicas, and `require`, which makes each check."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.wire.records.batches import CONTROL, TRANSACTIONAL
from kcluster.wire.records.markers import Marker


class InvariantViolated(AssertionError):
    """Raised when a check fails. `rule` is the id of an invariant or a replication rule in
    docs/internals/invariants.md in kcluster's repository, or the name of an anomaly."""

    def __init__(self, rule: str, name: str, detail: str) -> None:
        super().__init__(f"{rule} ({name}): {detail}")
        self.rule = rule


def require(claim: bool, rule: str, name: str, detail: str | Callable[[], str]) -> None:
    """Raise InvariantViolated unless `claim` holds. A `detail` that is expensive to build is given
    as a function, which is called only on a violation."""
    if not claim:
        raise InvariantViolated(rule, name, detail if isinstance(detail, str) else detail())


class ObservedRecord(msgspec.Struct, frozen=True, gc=False):
    """A record of a compacted log. `digest` is a hash of its timestamp, value and headers."""

    offset: int
    key: bytes | None
    digest: int
    is_tombstone: bool
    value: bytes | None = None
    headers: tuple[tuple[str, bytes | None], ...] = ()


class ObservedBatch(msgspec.Struct, frozen=True, kw_only=True):
    """A record batch in a log. `digest` is a hash of all its bytes."""

    base_offset: int
    last_offset: int
    leader_epoch: int
    digest: int
    size_bytes: int = 0
    producer_id: int = -1
    producer_epoch: int = -1
    base_sequence: int = -1
    max_timestamp: int = -1
    """Milliseconds since the epoch, by the producer's clock."""
    records: tuple[ObservedRecord, ...] = ()
    """The records, for a compacted log only."""
    attributes: int = 0
    marker: Marker | None = None
    """What a control batch says about a transaction."""

    @property
    def summary(self) -> str:
        """A short text that tells this batch from another one at the same offsets."""
        offsets = f"{self.base_offset} to {self.last_offset}"
        return f"offsets {offsets} of leader epoch {self.leader_epoch} (digest {self.digest:08x})"

    @property
    def is_transactional(self) -> bool:
        return bool(self.attributes & TRANSACTIONAL)

    @property
    def is_control(self) -> bool:
        return bool(self.attributes & CONTROL)


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedReplica:
    """The state of a replica after its broker has handled one round of events (a turn)."""

    broker: int
    incarnation: int
    tp: TopicPartition
    topic_id: bytes
    is_leader: bool
    leader_epoch: int
    log_start_offset: int
    log_end_offset: int
    """The exclusive end of what is written."""
    high_watermark: int
    isr: frozenset[int] = frozenset()
    """On a leader: the committed ISR that it knows."""
    maximal_isr: frozenset[int] = frozenset()
    """On a leader: the committed ISR and the replicas that it has proposed to add."""
    min_isr: int = 1
    """min(min.insync.replicas, replication factor)."""
    is_compacted: bool = False
    compactions: int = 0
    """How often the log has replaced segments with compacted ones."""
    size_bytes: int = 0
    flushed_end: int = field(default=0, compare=False)
    """The exclusive end of what a completed fsync covers."""
    partition_epoch: int = -1
    """On a leader: the partition epoch of the ISR that it knows."""
    positions: tuple[ObservedReplicaPosition, ...] = field(default=(), compare=False)
    """On a leader: its own position, and the positions of its followers as it knows them."""
    producers_end: int = field(default=0, compare=False)
    """The offset after the last record that the producer state knows of."""
    producers: Mapping[int, ObservedProducer] | None = field(default=None, compare=False)
    """The producer state, by producer id. Set only in the first report after the log was opened."""
    producers_in_log: Mapping[int, ObservedProducer] = field(default_factory=dict, compare=False)
    """What `producers` should be, according to the batches in the log. Set in the same report."""
    last_stable_offset: int = field(default=0, compare=False)
    open_transactions: Mapping[int, int] = field(default_factory=dict, compare=False)
    """{producer id: first offset} of the transactions that the replica knows to be open."""
    is_settled: bool = field(default=True, compare=False)
    """Whether the broker finished handling its last events. False if its process was killed
    meanwhile."""
    damaged_files: int = field(default=0, compare=False)
    """How many files with a log start offset may have been damaged before this start."""

    def __str__(self) -> str:
        return f"{self.tp} on broker {self.broker}"


class ObservedProducer(NamedTuple):
    """What a log knows about a producer."""

    epoch: int
    last_offsets: tuple[int, ...]
    """The last offsets of its newest batches in this epoch, oldest first."""


class ObservedReplicaPosition(msgspec.Struct, frozen=True, gc=False):
    """The position of a replica, as its leader knows it."""

    broker: int
    incarnation: int
    log_end_offset: int
    has_stream: bool
