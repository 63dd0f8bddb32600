"""Deletes old segments and compacts logs when a client requests it, before the periodic tasks do.

    CleanUp --> delete old segments, look for logs to compact --> CleanedUp

The broker remembers nothing between two requests. A client repeats its request until all logs are
done, because followers learn of deletions from their leader, and compactions take a while.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicPartition
from kcluster.core.log import write_times
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.core.turn import Turn
from kcluster.wire.bus.log_cleanup import CleanedLog, CleanedUp, CleanUp, KeepReason

if TYPE_CHECKING:
    from kcluster.core.broker.compactions import Compactions
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.log.partition_log import PartitionLog
    from kcluster.core.replication.replica import Replica

ApplyRetention = Callable[[list[TopicPartition], Turn], list[TopicPartition]]
"""Deletes old segments of some of the given logs, and returns the logs that are left."""


def clean_up(
    message: CleanUp,
    state: BrokerState,
    compactions: Compactions,
    apply_retention: ApplyRetention,
    turn: Turn,
) -> CleanedUp:
    if message.topics:
        topics = set(message.topics)
        replicas = [replica for tp, replica in state.replicas.items() if tp.topic in topics]
    else:
        replicas = [
            replica for tp, replica in state.replicas.items() if tp.topic not in INTERNAL_TOPICS
        ]
    before = {
        replica.tp: [(segment.base_offset, segment.size) for segment in replica.log.chain]
        for replica in replicas
    }
    rest = set(apply_retention([replica.tp for replica in replicas], turn))
    healthy = [replica for replica in replicas if not replica.offline]
    rest |= compactions.compact_soon(healthy, turn)
    logs = [
        _describe_cleaned_log(replica, before[replica.tp], turn, is_done=replica.tp not in rest)
        for replica in healthy
        if not replica.offline
    ]
    return CleanedUp(message.request, logs)


def _describe_cleaned_log(
    replica: Replica, segments_before: Iterable[tuple[int, int]], turn: Turn, *, is_done: bool
) -> CleanedLog:
    log = replica.log
    leader = replica.leader
    deleted = [size for base, size in segments_before if base < log.chain.bases[0]]
    keep_reason = ""
    value = 0
    limit = 0
    if leader is not None and is_done:
        keep_reason, value, limit = _why_records_are_kept(log, turn)
    return CleanedLog(
        topic=log.tp.topic,
        partition=log.tp.partition,
        log_start_offset=log.log_start_offset,
        is_done=is_done,
        isr=sorted(leader.isr) if leader is not None else [],
        segments=len(deleted),
        size_bytes=sum(deleted),
        compactions=log.compactions,
        compacted=log.compacted,
        kept=keep_reason,
        value=value,
        limit=limit,
    )


def _why_records_are_kept(log: PartitionLog, turn: Turn) -> tuple[str, int, int]:
    """Return why the oldest records of a log were not deleted or compacted: one of `KeepReason`,
    with `value` and `limit` as in `CleanedLog`."""
    config = log.config
    oldest = log.chain.items[0]
    if not log.size_bytes:
        return KeepReason.NO_RECORDS, 0, 0
    if not config.applies_retention:
        has_sealed = log.chain.active.base_offset > log.first_dirty_offset
        return (KeepReason.CLEAN if has_sealed else KeepReason.NOT_FULL), 0, 0
    if config.retention_ms >= 0:
        age_ms = turn.wall_ms - write_times.last_write_ms(log, turn, oldest)
        if age_ms > config.retention_ms:
            return KeepReason.NOT_REPLICATED, 0, 0
        reason = KeepReason.ACTIVE if oldest is log.chain.active else KeepReason.YOUNG
        return reason, max(age_ms, 0), config.retention_ms
    if config.retention_bytes < 0:
        return KeepReason.NO_LIMIT, 0, 0
    if log.size_bytes - config.retention_bytes >= oldest.size:
        return KeepReason.NOT_REPLICATED, 0, 0
    return KeepReason.SMALL, log.size_bytes, config.retention_bytes
