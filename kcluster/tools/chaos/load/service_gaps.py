"""Measures how long the writers or the readers of a load waited without service.

A write without an answer is time without service, from its send until it is acknowledged, fails,
or the load ends. An acknowledgement shows that the partition serves, so the writes that are still
in flight wait from then on. A reader waits while records that were acknowledged have not reached
it, and none arrives. Both are measured for each partition. Only waits of SERVICE_MS or more count.
Where those of several partitions overlap, the time counts once.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import msgspec

SERVICE_MS: Final = 100
"""Shorter waits are normal latency."""

CONNECTING_MS: Final = 1_000
"""The first records of a partition wait while the client connects and gets its producer id. This
wait is no gap if the records are acknowledged within this time after the load began."""

WAITS_MAX: Final = 10_000
"""Maximum number of waits that are kept. Further ones are counted without regard to overlaps."""

SHOWN_MAX: Final = 200
"""Maximum number of waits in a report: the longest ones."""


class ServiceGap(msgspec.Struct, frozen=True):
    """A time without service in at least one partition, in ms since the beginning of the load."""

    begin_ms: int
    end_ms: int

    @property
    def duration_ms(self) -> int:
        return self.end_ms - self.begin_ms


class OutageSummary(msgspec.Struct, frozen=True):
    """A summary of all periods in which the writers, or the readers, had no service."""

    total_ms: int
    longest_ms: int
    times: int
    waits: list[ServiceGap]
    """The longest periods without service, in order of time."""


class ServiceGapCollector:
    """Collects and merges periods without service. They are added roughly in the order of their
    ends."""

    def __init__(self) -> None:
        self._waits: list[ServiceGap] = []
        self._further = 0
        self._further_ms = 0

    def add(self, begin_ms: int, end_ms: int) -> None:
        if end_ms - begin_ms < SERVICE_MS:
            return
        while self._waits and self._waits[-1].end_ms >= begin_ms:
            last = self._waits.pop()
            begin_ms = min(begin_ms, last.begin_ms)
            end_ms = max(end_ms, last.end_ms)
        if len(self._waits) < WAITS_MAX:
            self._waits.append(ServiceGap(begin_ms, end_ms))
        else:
            self._further += 1
            self._further_ms += end_ms - begin_ms

    def summary(self) -> OutageSummary:
        longest = sorted(self._waits, key=lambda wait: wait.duration_ms, reverse=True)
        return OutageSummary(
            sum(wait.duration_ms for wait in longest) + self._further_ms,
            longest[0].duration_ms if longest else 0,
            len(longest) + self._further,
            sorted(longest[:SHOWN_MAX], key=lambda wait: wait.begin_ms),
        )


@dataclass(slots=True)
class _Writes:
    """The writes to one partition, or to all of them."""

    in_flight: int = 0
    unanswered_since_ms: float = 0.0
    """Since when records have been in flight without an acknowledgement. Valid while any is."""
    gap_since_ms: float | None = None
    """The same time, except that a failure does not end this wait. None while there is no gap."""
    longest_ended_gap_ms: float = 0.0
    has_connected: bool = False

    def is_connecting(self, now_ms: float) -> bool:
        return not self.has_connected and now_ms < CONNECTING_MS

    def longest_gap_ms(self, now_ms: float) -> float:
        if self.gap_since_ms is None or self.is_connecting(now_ms):
            return self.longest_ended_gap_ms
        return max(self.longest_ended_gap_ms, now_ms - self.gap_since_ms)

    def on_sent(self, count: int, now_ms: float) -> None:
        if not self.in_flight:
            self.unanswered_since_ms = now_ms
        if self.gap_since_ms is None:
            self.gap_since_ms = now_ms
        self.in_flight += count

    def on_acknowledged(self, count: int, now_ms: float) -> None:
        self.longest_ended_gap_ms = self.longest_gap_ms(now_ms)
        self.has_connected = True
        self.in_flight -= count
        self.unanswered_since_ms = now_ms
        self.gap_since_ms = now_ms if self.in_flight else None

    def end_gap(self, now_ms: float) -> None:
        self.has_connected = True
        self.longest_ended_gap_ms = self.longest_gap_ms(now_ms)
        self.gap_since_ms = None


class WriterGapTracker:
    """Measures the periods in which writes had no answer, and the longest *gap*, which is a time
    without an acknowledgement. The two differ only if writes fail, because a failure is an answer.
    Times are in ms since the beginning of the load."""

    def __init__(self, partitions: int) -> None:
        self.waits = ServiceGapCollector()
        self._all = _Writes()
        self._partitions = [_Writes() for _ in range(partitions)]

    def on_sent(self, partition: int, count: int, now_ms: float) -> None:
        self._partitions[partition].on_sent(count, now_ms)
        self._all.on_sent(count, now_ms)

    def on_acknowledged(self, partition: int, count: int, now_ms: float) -> None:
        writes = self._partitions[partition]
        if not writes.is_connecting(now_ms):
            self._add_wait(writes, now_ms)
        writes.on_acknowledged(count, now_ms)
        self._all.on_acknowledged(count, now_ms)

    def on_failed(self, partition: int, count: int, now_ms: float) -> None:
        writes = self._partitions[partition]
        writes.in_flight -= count
        self._all.in_flight -= count
        if not writes.in_flight:
            self._add_wait(writes, now_ms)

    def close_open_gaps(self, now_ms: float) -> None:
        """End all open periods, because the writers have stopped."""
        for writes in self._partitions:
            if writes.in_flight:
                self._add_wait(writes, now_ms)
            writes.end_gap(now_ms)
        self._all.end_gap(now_ms)

    def longest_gap_ms(self, now_ms: float) -> float:
        """Return the longest gap of all partitions together, including the current one."""
        return self._all.longest_gap_ms(now_ms)

    def longest_partition_gap_ms(self, now_ms: float) -> float:
        """Return the longest gap of a single partition, including the current ones."""
        return max(writes.longest_gap_ms(now_ms) for writes in self._partitions)

    def _add_wait(self, writes: _Writes, now_ms: float) -> None:
        self.waits.add(int(writes.unanswered_since_ms), int(now_ms))


@dataclass(slots=True)
class _PartitionProgress:
    acknowledged_end: int = -1
    """Exclusive end of the acknowledged records."""
    received_end: int = -1
    """The next offset of the reader that is ahead of the others."""
    since_ms: int = -1
    """Since when acknowledged records have been missing, and none was received; -1 while nothing is
    missing."""


class ReaderGapTracker:
    """Measures the periods in which acknowledged records did not reach the readers."""

    def __init__(self, partitions: int) -> None:
        self.waits = ServiceGapCollector()
        self._partitions = [_PartitionProgress() for _ in range(partitions)]

    def on_acknowledged(self, partition: int, end_offset: int, now_ms: int) -> None:
        state = self._partitions[partition]
        if end_offset > state.acknowledged_end:
            state.acknowledged_end = end_offset
            if state.since_ms < 0 and state.received_end < end_offset:
                state.since_ms = now_ms

    def on_received(self, partition: int, next_offset: int, now_ms: int) -> None:
        state = self._partitions[partition]
        if next_offset <= state.received_end:
            return
        state.received_end = next_offset
        if state.since_ms >= 0:
            self.waits.add(state.since_ms, now_ms)
            state.since_ms = now_ms if next_offset < state.acknowledged_end else -1

    def close_open_gaps(self, now_ms: int) -> None:
        """End all open periods without service, because the readers have stopped."""
        for state in self._partitions:
            if state.since_ms >= 0:
                self.waits.add(state.since_ms, now_ms)
                state.since_ms = -1
