"""Finds the partitions that had steady writes until a fault, and have had none since. No I/O.

    events, snapshots --> StallTracker --> WriteStall --> observe/outage_texts.py

A write is a rise of the leader's high watermark, because producers with acks=all wait for that. A
leader that is dead or paused commits nothing, so its old or missing figures count as no write.

No report says whether a producer still wants to write. So the writes of a partition count as
interrupted only if something hinders them before the next one is overdue: the partition cannot take
writes, it loses its leader, or a fault begins. The next write ends the interruption, and so does a
caller that knows that the producer has stopped.
"""

from __future__ import annotations

import statistics
from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.core import traces as t
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.diagnosis.availability import find_effects
from kcluster.observe.event_traces import FaultSet, is_kind, trace_of
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus
from kcluster.observe.timeline.outages import REMOVALS, WRITES_NS
from kcluster.wire.bus.events import ClusterEvent

STALL_MS: Final = 2_000
"""A shorter time without writes is no stall, and neither is less than twice the longest usual gap
between two writes."""

GAP_MS_MAX: Final = 5_000
"""Writes that are further apart than this are not steady."""
GAPS_MIN: Final = 4
STEADY_MS: Final = 2_000
"""Writes are steady after GAPS_MIN gaps that together last this long."""
GAPS_MAX: Final = 48
"""The number of gaps that are kept. They cover STEADY_MS even at the shortest `--refresh`."""

STEPS_MAX: Final = 15
"""The usual time between two snapshots is the median of this many."""

PATIENCE_MS: Final = WRITES_NS // 10**6
"""When nothing has hindered the writes of a partition for this long, its producers have stopped."""


class WriteStall(NamedTuple):
    """The partitions whose steady writes a fault has stopped."""

    partitions: frozenset[TopicPartition]
    shortest_ms: int
    """The shortest time for which one of them has had no writes."""
    longest_ms: int


class _PartitionWrites:
    """The last writes of one partition. All times are those of the wall clock."""

    def __init__(self, topic_id: str) -> None:
        self.topic_id = topic_id
        self.written_ms = 0
        """When the last write was seen; 0 before the first."""
        self.hindered_ms: int | None = None
        """When the writes were last hindered, or None if they are not interrupted."""
        self._gaps_ms: deque[int] = deque(maxlen=GAPS_MAX)
        """The times between the last steady writes, without the interruptions."""
        self._doubtful_until_ms = 0
        """A write that is seen until this time may have happened before the interruption."""
        self._first_commit_ms = 0
        """When a new leader has last committed its first record."""
        self._leadership: tuple[int, int] | None = None
        """The broker and the leader epoch to which the following offsets belong."""
        self._counted_end = 0
        """The records below this offset are no new writes."""
        self._end_below_min_isr: int | None = None
        """The log end offset, while the partition is below min ISR."""

    def is_stalled(self, now_ms: int) -> bool:
        if self.hindered_ms is None:
            return False
        return now_ms - self.written_ms >= max(STALL_MS, 2 * max(self._gaps_ms))

    def forget(self) -> None:
        """End the interruption, and no longer count the earlier writes as steady."""
        self.hindered_ms = None
        self._gaps_ms.clear()

    def observe(self, partition: PartitionStatus, now_ms: int, step_ms: int) -> None:
        """Look for a write in a new status. `step_ms` is the usual time between two snapshots."""
        leader = _acting_leader(partition)
        if leader is None:
            return
        log_end = leader.log_end or 0
        high_watermark = leader.high_watermark or 0
        # Below min ISR nothing is committed, but the leader still accepts writes with acks=1.
        earlier_end = self._end_below_min_isr
        has_accepted = earlier_end is not None and log_end > earlier_end
        self._end_below_min_isr = log_end if partition.is_below_min_isr else None
        leadership = (leader.broker, partition.leader_epoch)
        if leadership != self._leadership:
            # A new leader commits the records that it has inherited, but no producer hears of that.
            self._leadership = leadership
            self._counted_end = log_end
        elif high_watermark > self._counted_end or has_accepted:
            self._counted_end = max(self._counted_end, high_watermark)
            self._add_write(now_ms, step_ms)

    def _add_write(self, now_ms: int, step_ms: int) -> None:
        gap_ms = now_ms - self.written_ms
        self.written_ms = now_ms
        if self.hindered_ms is not None:
            if now_ms > self._doubtful_until_ms:
                self.hindered_ms = None
        elif 0 <= gap_ms <= GAP_MS_MAX + step_ms:
            self._gaps_ms.append(gap_ms)
        else:
            self._gaps_ms.clear()

    def add_first_commit(self, at_ms: int, step_ms: int) -> None:
        """Record the first write under a new leader, of which an event gives the exact time."""
        self._first_commit_ms = at_ms
        self._doubtful_until_ms = 0
        self._add_write(max(at_ms, self.written_ms), step_ms)

    def hinder(self, at_ms: int, step_ms: int) -> None:
        """Record that something hinders writes. This interrupts them if they were steady."""
        if self.hindered_ms is not None or self._is_steady(at_ms, step_ms):
            self.hindered_ms = at_ms

    def hinder_by_event(self, at_ms: int, step_ms: int) -> None:
        """Record a fault or the loss of the leader. Events arrive at once, but a broker reports its
        offsets only once in a step, and the report waits for the next snapshot."""
        if at_ms > self._first_commit_ms:  # The events of two processes may overtake each other.
            self.hinder(at_ms, step_ms)
            self._doubtful_until_ms = at_ms + 2 * step_ms

    def _is_steady(self, at_ms: int, step_ms: int) -> bool:
        """Return whether the writes are steady, and the next one is not overdue at this time."""
        if len(self._gaps_ms) < GAPS_MIN or sum(self._gaps_ms) < STEADY_MS:
            return False
        return at_ms - self.written_ms <= max(self._gaps_ms) + step_ms


def _acting_leader(partition: PartitionStatus) -> ReplicaStatus | None:
    """Return the leader's replica if its figures are current. Without a leader, a running broker
    that is cut off from the coordinator may still act as one."""
    replicas = partition.replicas if partition.is_offline else [partition.leader_replica]
    running = [r for r in replicas if r.role != "down" and r.high_watermark is not None]
    return max(running, key=lambda replica: replica.high_watermark or 0, default=None)


class StallTracker:
    def __init__(self) -> None:
        self._writes: dict[TopicPartition, _PartitionWrites] = {}
        """The writes of each partition of the last snapshot, without the internal topics."""
        self._statuses: dict[TopicPartition, PartitionStatus] = {}
        self._last: ClusterSnapshot | None = None
        self._steps_ms: deque[int] = deque(maxlen=STEPS_MAX)
        """The times between the last snapshots."""

    def update(self, snapshot: ClusterSnapshot, events: Iterable[ClusterEvent]) -> None:
        """Apply the events since the last call. `snapshot` is the state after them."""
        last = self._last
        self._last = snapshot
        if last is not None:
            self._steps_ms.append(snapshot.at_ms - last.at_ms)
        step_ms = statistics.median_high(self._steps_ms or [0])
        for event in events:
            self._apply_event(event, step_ms)
        if last is None or snapshot.partitions is not last.partitions:
            self._observe_partitions(snapshot, step_ms)
        self._note_hindrances(snapshot, step_ms)

    def forget_writes(self, topic: str) -> None:
        """Record that the producer of a topic has stopped. The topic can stall again only after new
        steady writes."""
        for tp, writes in self._writes.items():
            if tp.topic == topic:
                writes.forget()

    def find_stall(self) -> WriteStall | None:
        """Return the stall at the time of the last snapshot, or None if there is none."""
        if self._last is None:
            return None
        now_ms = self._last.at_ms
        stalled_ms = {
            tp: now_ms - writes.written_ms
            for tp, writes in self._writes.items()
            if writes.is_stalled(now_ms)
        }
        if not stalled_ms:
            return None
        return WriteStall(
            partitions=frozenset(stalled_ms),
            shortest_ms=min(stalled_ms.values()),
            longest_ms=max(stalled_ms.values()),
        )

    def _apply_event(self, event: ClusterEvent, step_ms: int) -> None:
        if not is_kind(event, FaultSet, t.Elected, t.FirstCommitted):
            return
        writes = self._writes.get(TopicPartition(event.topic, event.partition))
        match trace_of(event):
            case FaultSet():
                for each in self._writes.values():
                    each.hinder_by_event(event.at_ms, step_ms)
            case t.Elected(cause=cause) if writes is not None and cause in REMOVALS:
                writes.hinder_by_event(event.at_ms, step_ms)
            case t.FirstCommitted() if writes is not None:
                writes.add_first_commit(event.at_ms, step_ms)

    def _observe_partitions(self, snapshot: ClusterSnapshot, step_ms: int) -> None:
        before = self._statuses
        self._statuses = {p.tp: p for p in snapshot.partitions if p.topic not in INTERNAL_TOPICS}
        for tp in before.keys() - self._statuses.keys():
            del self._writes[tp]
        for tp, partition in self._statuses.items():
            if partition is before.get(tp):
                continue
            if tp not in self._writes or self._writes[tp].topic_id != partition.topic_id:
                self._writes[tp] = _PartitionWrites(partition.topic_id)
            self._writes[tp].observe(partition, snapshot.at_ms, step_ms)

    def _note_hindrances(self, snapshot: ClusterSnapshot, step_ms: int) -> None:
        """Interrupt the writes of the partitions that cannot take any, and end the interruptions
        for which no cause is left."""
        now_ms = snapshot.at_ms
        if snapshot.faults or not snapshot.is_healthy:
            for partitions in find_effects(snapshot).values():
                for partition in partitions:
                    if writes := self._writes.get(partition.tp):
                        writes.hinder(now_ms, step_ms)
        # A producer may wait for a paused broker long after its partitions have other leaders.
        is_any_paused = any(broker.state == "paused" for broker in snapshot.brokers)
        for writes in self._writes.values():
            if writes.hindered_ms is None:
                continue
            if is_any_paused or snapshot.faults:
                writes.hindered_ms = now_ms
            elif now_ms - writes.hindered_ms > PATIENCE_MS:
                writes.hindered_ms = None
