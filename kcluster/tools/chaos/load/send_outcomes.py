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
from kcluster.tools.chaos.load.service_gaps import ReaderGapTracker, ServiceGapCollector
from kcluster.tools.chaos.load.throughput_samples import LoadSampler

UNKNOWN: Final = 0
OK: Final = 1
FAIL: Final = 2

AT_MS_MAX: Final = (1 << 32) - 1
"""Highest time that a `SentRecords` can store: 49 days after the beginning of a load."""

CONNECTING_MS: Final = 1_000
"""The first records of a partition wait while the client connects and gets its producer id. This
wait is no gap if the records are acknowledged within this time after the load began."""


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
        self.longest_gap_ns = 0
        self.longest_partition_gap_ns = 0
        self.begun_ns = 0
        """When the writing began, by the monotonic clock."""
        self.begun_ms = 0
        """When the writing began, by the wall clock, in ms since 1970."""
        self.writer_waits = ServiceGapCollector()
        self.reader_waits = ReaderGapTracker(partitions)
        self.sampler = LoadSampler()
        self._recent = LatencyHistogram()
        self._acknowledged_ns = 0
        self._partition_ns = [0] * partitions
        self._waiting_since_ns: dict[int, int] = {}
        """When each partition got its first record after its last acknowledgement, the oldest
        first. A record that fails does not end this wait."""
        self._lock = threading.Lock()

    def mark_start(self) -> None:
        """Record the current time as the beginning of the writing."""
        self.begun_ns = time.monotonic_ns()
        self.begun_ms = time.time_ns() // 1_000_000

    def elapsed_ms(self, at_ns: int) -> int:
        """Convert a time of the monotonic clock to ms since the load began, at most AT_MS_MAX."""
        return min(max(at_ns - self.begun_ns, 0) // 1_000_000, AT_MS_MAX)

    def count_sent(self, count: int) -> None:
        with self._lock:
            self.sent += count

    def expect_acknowledgements(self, partitions: Iterable[int], now_ns: int) -> None:
        """Record that a writer sends records to these partitions."""
        with self._lock:
            self.longest_partition_gap_ns = self._partition_gap_ns(now_ns)
            for partition in partitions:
                self._waiting_since_ns.setdefault(partition, now_ns)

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
            if self._partition_ns[partition] or now_ms >= CONNECTING_MS:
                self._record_ack_gaps(partition, runs[0][0], now_ns)
            self.longest_partition_gap_ns = self._partition_gap_ns(now_ns)
            self._waiting_since_ns.pop(partition, None)
            self._acknowledged_ns = self._partition_ns[partition] = now_ns

    def record_unacknowledged_wait(self, partition: int, since_ns: int, now_ns: int) -> None:
        """Count the time since `since_ns` as a period without acknowledgements. The writer has
        given up on the records that it sent at that time."""
        with self._lock:
            self._record_ack_gaps(partition, since_ns, now_ns)

    def count_unacknowledged(self, count: int, error: str, *, is_refused: bool) -> None:
        with self._lock:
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

    def longest_ack_gap_ns(self, now_ns: int) -> int:
        """The longest time without an acknowledgement, including the current one."""
        if not self._acknowledged_ns:
            return self.longest_gap_ns
        return max(self.longest_gap_ns, now_ns - self._acknowledged_ns)

    def longest_partition_ack_gap_ns(self, now_ns: int) -> int:
        """The longest time without an acknowledgement in a single partition, including the current
        one."""
        with self._lock:
            # Writers of transactions report their records only at the end. One stalled partition
            # stops them altogether, which the gap of all partitions shows.
            return max(self._partition_gap_ns(now_ns), self.longest_ack_gap_ns(now_ns))

    def take_recent_latencies(self) -> LatencyHistogram:
        """Return the latencies of the records that were acknowledged since the last call."""
        with self._lock:
            recent = self._recent
            self._recent = LatencyHistogram()
        return recent

    def _partition_gap_ns(self, now_ns: int) -> int:
        if self.elapsed_ms(now_ns) < CONNECTING_MS:
            return self.longest_partition_gap_ns
        oldest_ns = next(iter(self._waiting_since_ns.values()), now_ns)
        return max(self.longest_partition_gap_ns, now_ns - oldest_ns)

    def _record_ack_gaps(self, partition: int, sent_ns: int, now_ns: int) -> None:
        # A gap begins when a record is sent, not before: no acknowledgement was due until then.
        of_all = now_ns - max(self._acknowledged_ns, sent_ns)
        of_one = now_ns - max(self._partition_ns[partition], sent_ns)
        self.longest_gap_ns = max(self.longest_gap_ns, of_all)
        self.longest_partition_gap_ns = max(self.longest_partition_gap_ns, of_one)
        self.writer_waits.add(self.elapsed_ms(now_ns - of_one), self.elapsed_ms(now_ns))
