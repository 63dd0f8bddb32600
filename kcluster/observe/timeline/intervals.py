"""The time from one event to another."""

from __future__ import annotations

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


def time_order(event: ClusterEvent) -> tuple[int, int]:
    """The key that sorts events by the time at which they happened, not by their arrival."""
    return event.monotonic_ns, event.seq


def elapsed_ms(earlier: ClusterEvent, later: ClusterEvent) -> float:
    exact = (later.monotonic_ns - earlier.monotonic_ns) / 1e6
    wall = later.at_ms - earlier.at_ms
    return exact if abs(exact - wall) < CLOCKS_AGREE_MS else float(wall)
