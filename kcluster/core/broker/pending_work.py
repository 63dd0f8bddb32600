"""Collects the replicas and waiting requests that the current event has affected, so that
`BrokerCore.after_writes` processes them after the disk writes."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from kcluster.errors import ApiError, CorruptLogError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.broker.traffic import TrafficCounts
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Buffer, Turn


class PendingWork:
    def __init__(self, traffic: TrafficCounts) -> None:
        self._traffic = traffic
        self.replicas: list[Replica] = []
        self.with_tail: list[Replica] = []
        """Replicas whose leader has batches in `LeaderState.tail`."""
        self.woken: dict[Callable[[Turn], None], None] = {}

    def mark_dirty(self, replica: Replica) -> None:
        """Have `after_writes` process this replica, because its log or its role changed."""
        if not replica.is_dirty:
            replica.is_dirty = True
            self.replicas.append(replica)

    def on_leader_append(
        self, replica: Replica, base_offset: int, end_offset: int, batch: Buffer
    ) -> None:
        """Record that `batch` was appended to a partition that this broker leads, so that it is
        counted and replicated in this turn. `base_offset` is inclusive, and `end_offset` is
        exclusive."""
        leader = replica.leader
        assert leader is not None
        if not leader.tail:
            self.with_tail.append(replica)
        leader.cache_batch(base_offset, end_offset, batch)
        traffic = self._traffic.by_topic[replica.tp.topic]
        traffic.bytes_in += len(batch)
        traffic.records_in += end_offset - base_offset
        self.mark_dirty(replica)

    def fail_corrupt_log(self, replica: Replica, error: CorruptLogError) -> ApiError:
        """Take a log offline after a read has found damaged bytes, so that nothing is read from it
        again (C3). Return the error for the client."""
        replica.log.mark_failed(str(error), is_damage=True)
        self.mark_dirty(replica)
        return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, str(error))

    def run_at_turn_end(self, callback: Callable[[Turn], None]) -> None:
        """Call `callback` at the end of this turn.

        A callback that is already queued is not added again."""
        self.woken[callback] = None
