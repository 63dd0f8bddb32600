"""Adds up the figures of each topic over its partitions, and computes rates from snapshots."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus

RETENTION = ("retention.ms", "retention.bytes", "cleanup.policy")
"""The settings that say how long a topic keeps its records."""


@dataclass(slots=True)
class TopicFigures:
    name: str
    partitions: list[PartitionStatus] = field(default_factory=list)
    """Sorted by number."""
    records: int | None = None
    """The number of offsets from the log starts to the high watermarks. Compaction and transactions
    leave offsets without a record. None if no log is known, like `size`."""
    size: int | None = None
    """Bytes of the leaders' logs."""
    records_per_s: float | None = None
    """The write rate, or None until there are two snapshots."""
    bytes_per_s: float | None = None
    settings: Mapping[str, str] = field(default_factory=dict)
    """The configs that are set on the topic itself, without the broker defaults."""

    @property
    def is_internal(self) -> bool:
        return self.name in INTERNAL_TOPICS

    @property
    def replication_factor(self) -> int:
        return max((partition.replication_factor for partition in self.partitions), default=0)


def leader_or_longest_replica(partition: PartitionStatus) -> ReplicaStatus | None:
    """Return the leading replica, or the replica with the longest log if there is no leader.

    Return None if the state of no replica is known.
    """
    for replica in partition.replicas:
        if replica.broker == partition.leader and replica.log_end is not None:
            return replica
    reported_replicas = [replica for replica in partition.replicas if replica.log_end is not None]
    return max(reported_replicas, key=lambda replica: replica.log_end or 0, default=None)


def topic_figures(snapshot: ClusterSnapshot, past: Sequence[ClusterSnapshot]) -> list[TopicFigures]:
    """Compute the statistics of all topics, sorted by name. Rates are averages since the oldest
    snapshot of `past`. The offsets of an external cluster have different ages, so its source
    measures the rates."""
    before = next((earlier for earlier in past if earlier.at_ms < snapshot.at_ms), None)
    measured = {}
    if snapshot.external is not None:
        before = None
        measured = snapshot.external.records_per_s
    passed_s = (snapshot.at_ms - before.at_ms) / 1000 if before is not None else 0.0
    then = {(p.topic, p.partition): p for p in before.partitions} if before is not None else {}
    topics: dict[str, TopicFigures] = {}
    for partition in snapshot.partitions:
        topic = topics.get(partition.topic)
        if topic is None:
            name = partition.topic
            settings = snapshot.topic_settings.get(partition.topic, {})
            topic = topics[name] = TopicFigures(name, settings=settings)
            if passed_s:
                topic.records_per_s = topic.bytes_per_s = 0.0
            elif rates := measured.get(name):
                topic.records_per_s = sum(rates.values())
        topic.partitions.append(partition)
        now = leader_or_longest_replica(partition)
        if now is None:
            continue
        record_count = max(0, (now.high_watermark or 0) - (now.log_start or 0))
        topic.records = (topic.records or 0) + record_count
        if now.size is not None:
            topic.size = (topic.size or 0) + now.size
        if topic.records_per_s is None or topic.bytes_per_s is None:
            continue
        old = then.get((partition.topic, partition.partition))
        if old is None or old is partition:
            continue
        previous_replica = leader_or_longest_replica(old)
        if previous_replica is None:
            continue
        records = (now.log_end or 0) - (previous_replica.log_end or 0)
        if records > 0:
            topic.records_per_s += records / passed_s
            topic.bytes_per_s += appended_bytes(previous_replica, now) / passed_s
    return [topics[name] for name in sorted(topics)]


def appended_bytes(earlier: ReplicaStatus, now: ReplicaStatus) -> int:
    """How many bytes were appended to a log. Deleted and compacted segments do not count."""
    if not earlier.segments:
        return sum(size for _, size in now.segments)
    active, before = earlier.segments[-1]
    return max(0, sum(size for base, size in now.segments if base >= active) - before)
