"""Computes how fast the log of a partition of a local cluster grows, from the last snapshots."""

from __future__ import annotations

import bisect
from collections.abc import Iterable

from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus


def write_rate(
    partition: PartitionStatus, now_ms: int, past: Iterable[ClusterSnapshot]
) -> float | None:
    """Return the records per second since the oldest snapshot of `past` in which the partition had
    a running leader. Return None if there is no such snapshot, or if no leader runs now."""
    log_end = _leader_log_end(partition)
    if log_end is None:
        return None
    for snapshot in past:
        earlier = _find_same_partition(snapshot, partition)
        earlier_end = None if earlier is None else _leader_log_end(earlier)
        if earlier_end is not None and snapshot.at_ms < now_ms:
            return 1000 * max(0, log_end - earlier_end) / (now_ms - snapshot.at_ms)
    return None


def _leader_log_end(partition: PartitionStatus) -> int | None:
    leader = partition.leader_replica
    return leader.log_end if leader.role == "leader" else None


def _find_same_partition(
    snapshot: ClusterSnapshot, partition: PartitionStatus
) -> PartitionStatus | None:
    """Find a partition in another snapshot. A snapshot may have thousands, ordered by topic and
    number, and each frame looks for all that it shows."""
    index = bisect.bisect_left(snapshot.partitions, partition.tp, key=lambda other: other.tp)
    if index == len(snapshot.partitions):
        return None
    found = snapshot.partitions[index]
    return found if (found.tp, found.topic_id) == (partition.tp, partition.topic_id) else None
