"""The time from one event to another, and an index that finds such times."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.wire.bus.events import ClusterEvent

CLOCKS_AGREE_MS: Final = 5_000
"""The time between two events is measured with the monotonic clock, unless the wall clock gives a
result that differs by more than this. The monotonic clock stops while the machine sleeps."""


@dataclass(slots=True, eq=False, kw_only=True)
class Interval:
    begun: ClusterEvent
    ended: ClusterEvent | None = None
    """None while the interval lasts."""
    gap_ns: int = 0
    """From when on events were missed while the interval lasted; 0 if none were."""

    def end_before(self, event: ClusterEvent) -> ClusterEvent | None:
        """Return the end of the interval, unless it still lasted at the time of `event`."""
        if self.ended is not None and time_order(self.ended) <= time_order(event):
            return self.ended
        return None

    def covers(self, event: ClusterEvent, within_ms: int = 0) -> bool:
        """Whether the interval is known to have lasted into the `within_ms` before the event."""
        if time_order(event) < time_order(self.begun) or 0 < self.gap_ns < event.monotonic_ns:
            return False
        ended = self.end_before(event)
        return ended is None or elapsed_ms(ended, event) <= within_ms

    def overlaps(self, first_ms: int, last_ms: int) -> bool:
        """Whether the interval has a part between these wall clock times, inclusive."""
        return self.begun.at_ms <= last_ms and (self.ended is None or self.ended.at_ms >= first_ms)


class RangeIndex:
    """Finds the ranges that overlap a time, without visiting all those that are long over."""

    def __init__(self, ranges: Sequence[tuple[float, float]]) -> None:
        """Each range is a beginning and an end. The ends may be by another clock than the
        beginnings, because the two are never compared."""
        self._positions = sorted(range(len(ranges)), key=ranges.__getitem__)
        self._begins = [ranges[position][0] for position in self._positions]
        self._ends = [ranges[position][1] for position in self._positions]
        self._outlasted_by: list[int] = []
        """For each range, the index of the nearest earlier one with a later end; -1 for none."""
        for index, end in enumerate(self._ends):
            earlier = index - 1
            while earlier >= 0 and self._ends[earlier] <= end:
                earlier = self._outlasted_by[earlier]
            self._outlasted_by.append(earlier)

    def find(self, *, begun_until: float, ended_from: float) -> set[int]:
        """Return the positions in `ranges` of those within both bounds, which are inclusive."""
        found = set()
        index = bisect_right(self._begins, begun_until) - 1
        while index >= 0:
            if self._ends[index] >= ended_from:
                found.add(self._positions[index])
                index -= 1
            else:
                index = self._outlasted_by[index]
        return found


def time_order(event: ClusterEvent) -> tuple[int, int]:
    """The key that sorts events by the time at which they happened, not by their arrival."""
    return event.monotonic_ns, event.seq


def elapsed_ms(earlier: ClusterEvent, later: ClusterEvent) -> float:
    exact = (later.monotonic_ns - earlier.monotonic_ns) / 1e6
    wall = later.at_ms - earlier.at_ms
    return exact if abs(exact - wall) < CLOCKS_AGREE_MS else float(wall)
