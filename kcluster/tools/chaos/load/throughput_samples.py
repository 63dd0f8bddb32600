"""Throughput and latencies over the time of a load, in a limited number of intervals.

All intervals have the same length. When there are too many, each two become one, so a load of any
duration takes the same memory.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.tools.chaos.load.latencies import LatencyHistogram

INTERVALS_MAX: Final = 600
INTERVAL_MS: Final = 100
"""Length of an interval at first."""


class LoadSamples(msgspec.Struct, frozen=True):
    """Throughput and latency for each time interval since the writing began. All lists have the
    same length."""

    interval_ms: int
    acknowledged: list[int]
    """The number of acknowledged records in each interval."""
    received: list[int]
    """Number of records that readers received."""
    p50_ms: list[float | None]
    """Time from send to acknowledgement; null when nothing was acknowledged."""
    p99_ms: list[float | None]

    def timeline_end_ms(self, seconds: float) -> int:
        """The end of the time line of a load that has written for `seconds`."""
        return max(int(seconds * 1000), len(self.acknowledged) * self.interval_ms)


class _Interval:
    __slots__ = ("latencies", "received")

    def __init__(self) -> None:
        self.latencies = LatencyHistogram()
        self.received = 0


class LoadSampler:
    """Collects throughput and latency by time interval. Times are in ms since the load began."""

    def __init__(self, intervals_max: int = INTERVALS_MAX) -> None:
        self._intervals_max = intervals_max
        self._interval_ms = INTERVAL_MS
        self._intervals: list[_Interval] = []

    def latency_histogram_at(self, at_ms: int) -> LatencyHistogram:
        """Return the latency histogram of the interval that contains `at_ms`, for the caller to add
        to."""
        return self._interval_at(at_ms).latencies

    def count_received(self, at_ms: int, count: int) -> None:
        self._interval_at(at_ms).received += count

    def samples(self) -> LoadSamples:
        intervals = self._intervals
        return LoadSamples(
            self._interval_ms,
            [interval.latencies.count for interval in intervals],
            [interval.received for interval in intervals],
            [round_figure(interval.latencies.percentile(0.5)) for interval in intervals],
            [round_figure(interval.latencies.percentile(0.99)) for interval in intervals],
        )

    def _interval_at(self, at_ms: int) -> _Interval:
        index = at_ms // self._interval_ms
        while index >= self._intervals_max:
            self._halve_resolution()
            index = at_ms // self._interval_ms
        while index >= len(self._intervals):
            self._intervals.append(_Interval())
        return self._intervals[index]

    def _halve_resolution(self) -> None:
        """Merge each pair of adjacent intervals into one."""
        for first, second in zip(self._intervals[::2], self._intervals[1::2], strict=False):
            first.latencies.merge(second.latencies)
            first.received += second.received
        self._intervals = self._intervals[::2]
        self._interval_ms *= 2


def round_figure(value: float | None) -> float | None:
    """Round a figure to the two decimals that reports show."""
    return None if value is None else round(value, 2)
