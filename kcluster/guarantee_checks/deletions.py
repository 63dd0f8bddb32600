"""Checks INV-20: a log start offset moves only past records that may be deleted, and the segments
below it are then deleted.

    allow_*, record_*             record a DeleteRecords request, or a retention setting
    check_log_start               checks a log start offset that is higher than any before
    check_old_segments_deleted    checks that no replica keeps a segment below its log start

Kafka's rules: no record at or above the high watermark is deleted. A segment may be deleted when
its largest timestamp is older than `retention.ms`, and the oldest segment when the rest has at
least `retention.bytes`. The settings change during a simulation, so the lowest value that each has
ever had counts.

Source: KIP-107 (DeleteRecords).
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass, field

from kcluster.basics.partitions import TopicPartition
from kcluster.core.cluster_clock import REAL_TIME, ClusterClock
from kcluster.guarantee_checks.observations import ObservedBatch, ObservedReplica, require

NEVER = 1 << 62
ANY_SIZE = NEVER - 1
"""The size that is assumed for a log in which a write failed. It allows any deletion by size,
because retention had counted bytes that were then removed."""
DELETED_RECORDS = "INV-20"

SegmentFile = tuple[TopicPartition, bytes, int]
"""A segment of a partition: (partition, topic id, base offset)."""


def segments_below_start(
    log_start_offset: int, log_end_offset: int, bases: Sequence[int]
) -> list[int]:
    """The base offsets of the segments that lie wholly below the log start offset. `bases` are the
    base offsets of all segments, in order."""
    ends = [*bases[1:], log_end_offset]
    return [base for base, end in zip(bases, ends, strict=True) if base < end <= log_start_offset]


@dataclass(slots=True)
class DeletionChecker:
    """The highest justified log start offset of each partition, and the reasons for deletions."""

    starts: dict[tuple[bytes, int], int] = field(default_factory=dict)
    """The highest log start offset that deletions justify, by topic id and partition."""
    _late: set[tuple[int, bytes, int]] = field(default_factory=set)
    """Replicas that may have lost their first segments: (broker, topic id, partition)."""
    _asked: dict[TopicPartition, int] = field(default_factory=dict)
    """The highest offset of a DeleteRecords request (exclusive)."""
    _kept: dict[int, Set[SegmentFile]] = field(default_factory=dict)
    """By broker, the segments that the broker still had below a log start offset at its last
    retention check."""
    _retention_ms: dict[str, int] = field(default_factory=dict)
    """The lowest `retention.ms` of each topic."""
    _retention_bytes: dict[str, int] = field(default_factory=dict)
    """The lowest `retention.bytes` of each topic."""

    # --- reasons for deletions ------------------------------------------------------------

    def record_retention_ms(self, topic: str, retention_ms: int) -> None:
        self._retention_ms[topic] = min(self._retention_ms.get(topic, NEVER), retention_ms)

    def record_retention_bytes(self, topic: str, retention_bytes: int) -> None:
        lowest = min(self._retention_bytes.get(topic, NEVER), retention_bytes)
        self._retention_bytes[topic] = lowest

    def allow_delete_records(self, tp: TopicPartition, offset: int) -> None:
        """Record that a client is about to delete the records below `offset`, so that the checks
        accept this deletion. -1 means the high watermark."""
        self._asked[tp] = max(self._asked.get(tp, 0), offset if offset >= 0 else NEVER)

    # --- checks ---------------------------------------------------------------------------

    def check_old_segments_deleted(self, broker: int, kept_files: Set[SegmentFile]) -> None:
        """Check, when a broker begins a retention check, that it has deleted its old segments.

        `kept_files` are the segments that the broker still has below a log start offset. The
        segments that it already had at its last check must be deleted by now.
        """
        stayed = kept_files & self._kept.get(broker, frozenset())
        require(
            not stayed,
            DELETED_RECORDS,
            "no replica keeps a segment below its log start offset",
            lambda: f"broker {broker} has not deleted {sorted(stayed)} since its last check",
        )
        self._kept[broker] = kept_files

    def on_broker_exit(self, broker: int) -> None:
        """Forget the broker's segments, so that the first check after its restart compares
        nothing."""
        self._kept.pop(broker, None)

    def log_start_offset(self, topic_id: bytes, partition: int) -> int:
        return self.starts.get((topic_id, partition), 0)

    def check_log_start(
        self,
        observed: ObservedReplica,
        committed: Sequence[ObservedBatch],
        wall_ms: int,
        *,
        is_in_isr_or_elr: bool = True,
        has_lost_data: bool = False,
        clock: ClusterClock = REAL_TIME,
    ) -> None:
        """Check the log start offset of a replica, if it is higher than any before.

        `committed` are all batches of the partition that were ever committed. `wall_ms` is the real
        time according to the replica's process, and `clock` is the cluster's clock.
        `is_in_isr_or_elr` says that the replica is in the ISR or ELR. `has_lost_data` says that a
        power failure or damage may have removed its first segments. Such a loss is no deletion: the
        log starts again at its leader's log start before the replica joins the ISR."""
        key = observed.topic_id, observed.tp.partition
        replica = observed.broker, *key
        if is_in_isr_or_elr or observed.is_leader:
            self._late.discard(replica)
        elif has_lost_data:
            self._late.add(replica)
        if replica in self._late:
            return
        start = observed.log_start_offset
        before = self.starts.get(key, 0)
        if start <= before:
            return
        end = committed[-1].last_offset + 1 if committed else 0
        where = f"{observed.tp} on broker {observed.broker} from {before} to {start}"
        require(
            start <= end,
            DELETED_RECORDS,
            "only committed records are deleted",
            f"{where}, committed records end at {end}",
        )
        self.starts[key] = start
        topic = observed.tp.topic
        if start <= self._asked.get(observed.tp, 0) or observed.is_compacted:
            # Compaction may have removed the newest records of a segment, so that it counts as old.
            return
        retention_bytes = self._retention_bytes.get(topic, NEVER)
        oldest_ms = wall_ms + clock.ahead_ms - self._retention_ms.get(topic, NEVER)
        # One retention check may delete a segment by size, and then later segments by age.
        later_bytes = observed.size_bytes
        for batch in reversed(committed):
            if before <= batch.last_offset < start:
                is_small = later_bytes < retention_bytes
                later_bytes += batch.size_bytes
                require(
                    clock.to_cluster_ms(batch.max_timestamp) < oldest_ms or not is_small,
                    DELETED_RECORDS,
                    "only retention or a request deletes records",
                    lambda batch=batch: f"{where}: {batch}, the clock is {wall_ms}",  # type: ignore[misc]
                )
