"""The outcome of every sent record, in 13 bytes each, and the figures of a whole load.

There are three outcomes. OK: the record was acknowledged. FAIL: it was refused, and is certainly
not in the log. UNKNOWN: it may be in the log. With acks=0 there are no acknowledgements, and OK
only means that the record was written to a connection.

Each `SentRecords` belongs to one writer thread. All threads share the `LoadMetrics`.
"""

from __future__ import annotations

import threading
import time
from array import array
from collections.abc import Iterable
from typing import Final

from kcluster.tools.chaos.load.latencies import LatencyHistogram, latency_bucket
from kcluster.tools.chaos.load.service_gaps import ReaderGapTracker, WriterGapTracker
from kcluster.tools.chaos.load.throughput_samples import LoadSampler

UNKNOWN: Final = 0
OK: Final = 1
FAIL: Final = 2

AT_MS_MAX: Final = (1 << 32) - 1
"""Highest time that a `SentRecords` can store: 49 days after the beginning of a load."""


class SentRecords:
    """The outcomes of the records that were sent with one key, indexed by sequence number from
    0."""

    __slots__ = ("offsets", "outcomes", "settled_ms")

    def __init__(self) -> None:
        self.outcomes = bytearray()
        self.offsets = array("q")
        """The offset in the acknowledgement; -1 if there was none."""
        self.settled_ms = array("I")
        """When the outcome was set, in ms since the beginning of the load; 0 if it was not."""

    def __len__(self) -> int:
        return len(self.outcomes)

    def add_record(self) -> int:
        """Add a record, whose outcome is unknown for now, and return its sequence number."""
        self.outcomes.append(UNKNOWN)
        self.offsets.append(-1)
        self.settled_ms.append(0)
        return len(self.outcomes) - 1

    def set_outcome(
        self, first: int, count: int, outcome: int, base_offset: int = -1, at_ms: int = 0
    ) -> None:
        """Set the outcome of `count` records from the sequence number `first` on."""
        end = first + count
        self.outcomes[first:end] = bytes([outcome]) * count
        self.settled_ms[first:end] = array("I", [at_ms]) * count
        if base_offset >= 0:
            self.offsets[first:end] = array("q", range(base_offset, base_offset + count))


class LoadMetrics:
    """Counts and latencies of all writers and readers of a load."""

    def __init__(self, partitions: int) -> None:
        self.sent = 0
        self.acknowledged = 0
        self.failed = 0
        self.unknown = 0
        """Records that were given up without a response. Records in flight are not included."""
        self.polled = 0
        self.errors: dict[str, int] = {}
        """Number of records that were not acknowledged, by error."""
        self.latencies = LatencyHistogram()
        self.begun_ns = 0
        """When the writing began, by the monotonic clock."""
        self.begun_ms = 0
        """When the writing began, by the wall clock, in ms since 1970."""
        self.ended_ns = 0
        """When the writers stopped waiting for answers, by the monotonic clock."""
        self.writer_waits = WriterGapTracker(partitions)
        self.reader_waits = ReaderGapTracker(partitions)
        self.sampler = LoadSampler()
        self._recent = LatencyHistogram()
        self._lock = threading.Lock()

    def mark_start(self) -> None:
        """Record the current time as the beginning of the writing."""
        self.begun_ns = time.monotonic_ns()
        self.begun_ms = time.time_ns() // 1_000_000

    def elapsed_ms(self, at_ns: int) -> int:
        """Convert a time of the monotonic clock to ms since the load began, at most AT_MS_MAX."""
        return min(max(at_ns - self.begun_ns, 0) // 1_000_000, AT_MS_MAX)

    def count_sent(self, partition: int, count: int, now_ns: int) -> None:
        with self._lock:
            self.sent += count
            self.writer_waits.on_sent(partition, count, self._exact_ms(now_ns))

    def count_acknowledged(
        self, partition: int, runs: list[tuple[int, int]], now_ns: int, end_offset: int = -1
    ) -> None:
        """Count acknowledged records. `runs` has (time of sending in ns, number of records), the
        oldest first. `end_offset` is the offset after the last one; -1 if it is not known."""
        now_ms = self.elapsed_ms(now_ns)
        with self._lock:
            sample = self.sampler.latency_histogram_at(now_ms)
            for sent_ns, count in runs:
                self.acknowledged += count
                bucket = latency_bucket(now_ns - sent_ns)
                for latencies in (self.latencies, self._recent, sample):
                    latencies.add_to_bucket(bucket, count)
            if end_offset >= 0:
                self.reader_waits.on_acknowledged(partition, end_offset, now_ms)
            total = sum(count for _, count in runs)
            self.writer_waits.on_acknowledged(partition, total, self._exact_ms(now_ns))

    def count_unacknowledged(
        self,
        partition: int,
        count: int,
        error: str,
        now_ns: int,
        *,
        is_refused: bool = False,
        is_intended: bool = False,
    ) -> None:
        """Count records that have failed, or that the writer has given up. `is_intended` says that
        the writer has aborted them on purpose, so the partition has served it."""
        with self._lock:
            if is_intended:
                self.writer_waits.on_acknowledged(partition, count, self._exact_ms(now_ns))
            else:
                self.writer_waits.on_failed(partition, count, self._exact_ms(now_ns))
            if is_refused:
                self.failed += count
            else:
                self.unknown += count
            self.errors[error] = self.errors.get(error, 0) + count

    def count_polled(self, count: int, now_ns: int) -> None:
        with self._lock:
            self.polled += count
            if count:
                self.sampler.count_received(self.elapsed_ms(now_ns), count)

    def record_consumer_positions(
        self, next_offsets: Iterable[tuple[int, int]], now_ns: int
    ) -> None:
        """Record a reader's positions, given as pairs of partition and next offset."""
        now_ms = self.elapsed_ms(now_ns)
        with self._lock:
            for partition, next_offset in next_offsets:
                self.reader_waits.on_received(partition, next_offset, now_ms)

    def mark_end_of_writers(self, now_ns: int) -> None:
        """Record that no writer waits for an answer any more."""
        with self._lock:
            self.ended_ns = now_ns
            self.writer_waits.close_open_gaps(self._exact_ms(now_ns))

    def longest_gap_ms(self, now_ns: int) -> float:
        """Return the longest time without an acknowledgement, including the current one."""
        with self._lock:
            return self.writer_waits.longest_gap_ms(self._exact_ms(now_ns))

    def longest_partition_gap_ms(self, now_ns: int) -> float:
        """Return the longest time without an acknowledgement in a single partition, including the
        current one."""
        with self._lock:
            return self.writer_waits.longest_partition_gap_ms(self._exact_ms(now_ns))

    def take_recent_latencies(self) -> LatencyHistogram:
        """Return the latencies of the records that were acknowledged since the last call."""
        with self._lock:
            recent = self._recent
            self._recent = LatencyHistogram()
        return recent

    def _exact_ms(self, at_ns: int) -> float:
        return (at_ns - self.begun_ns) / 1e6
