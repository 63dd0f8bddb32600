"""The intervals in which the faults of `kcluster fault` were active."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from kcluster.core.traces import ClockAdvanced
from kcluster.observe import event_traces as e
from kcluster.observe.timeline.intervals import CLOCKS_AGREE_MS, Interval, RangeIndex
from kcluster.wire.bus.events import ClusterEvent


@dataclass(slots=True, eq=False, kw_only=True)
class FaultInterval(Interval):
    fault: e.FaultSet


class FaultTimeline:
    def __init__(self, limit: int | None) -> None:
        self.intervals: deque[FaultInterval] = deque(maxlen=limit)
        """The oldest first."""
        self.open: dict[int, FaultInterval] = {}
        """The active faults, by their numbers."""
        self.clock_moves: deque[ClusterEvent] = deque(maxlen=limit)

    def apply(self, event: ClusterEvent, trace: e.FaultTrace) -> None:
        if isinstance(trace, e.FaultSet):
            self.open[trace.fault] = FaultInterval(begun=event, fault=trace)
            self.intervals.append(self.open[trace.fault])
        elif interval := self.open.pop(trace.fault, None):
            interval.ended = event

    def end_all(self, event: ClusterEvent) -> None:
        while self.open:
            self.open.popitem()[1].ended = event


class FaultIndex:
    """Finds the faults that were active at an event. The intervals must not change any more."""

    def __init__(self, intervals: Iterable[FaultInterval]) -> None:
        self._intervals = list(intervals)
        by_monotonic_end: list[tuple[float, float]] = []
        by_wall_end: list[tuple[float, float]] = []
        for interval in self._intervals:
            begun_ns = interval.begun.monotonic_ns
            ended = interval.ended
            by_monotonic_end.append((begun_ns, ended.monotonic_ns if ended else math.inf))
            by_wall_end.append((begun_ns, ended.at_ms if ended else math.inf))
        self._by_monotonic_end = RangeIndex(by_monotonic_end)
        self._by_wall_end = RangeIndex(by_wall_end)

    def covering(self, event: ClusterEvent, within_ms: int = 0) -> list[FaultInterval]:
        """Return the intervals for which `Interval.covers` is true, the oldest first."""
        at_ns = event.monotonic_ns
        active = self._by_monotonic_end.find(begun_until=at_ns, ended_from=at_ns)
        # `elapsed_ms` never differs from the wall clock by more than CLOCKS_AGREE_MS.
        earliest_ms = event.at_ms - within_ms - CLOCKS_AGREE_MS
        recent = self._by_wall_end.find(begun_until=at_ns, ended_from=earliest_ms)
        candidates = (self._intervals[position] for position in sorted(active | recent))
        return [interval for interval in candidates if interval.covers(event, within_ms)]


def count_injected_faults(events: Iterable[ClusterEvent], first_ms: int, last_ms: int) -> int:
    """Count the faults that commands have injected from `first_ms` to `last_ms` (wall clock,
    inclusive). A command that kills, stops or pauses processes, sets a fault or moves the clock
    counts once, however many events it causes. An event without the id of its command, as earlier
    releases have recorded it, counts by itself."""
    commands = {
        str(event.fields.get("command_id", "")) or position
        for position, event in enumerate(events)
        if first_ms <= event.at_ms <= last_ms and _injects_fault(event)
    }
    return len(commands)


def _injects_fault(event: ClusterEvent) -> bool:
    if e.is_kind(event, e.Asked):
        return not e.convert_event(event, e.Asked).is_repair
    return e.is_kind(event, e.Signalled, e.Paused, e.FaultSet, ClockAdvanced)
