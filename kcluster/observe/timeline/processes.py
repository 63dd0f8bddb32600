"""The intervals in which each process served nobody, and the commands that caused them.

A process is down from SIGKILL or its exit until it is unfenced, ready or removed. It is paused from
SIGSTOP until SIGCONT, or until it is down. A broker is unconfirmed (INV-19) from
`BrokerUnconfirmed`, or from the end of the pause that led to it, until `BrokerConfirmed`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict, deque
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.timeline.intervals import Interval, elapsed_ms, time_order
from kcluster.wire.bus.events import ClusterEvent

NOTICE_MS: Final = 1_000
"""A broker that is unconfirmed within this time after a pause has served nobody in between."""

Absence: TypeAlias = Literal["down", "paused", "unconfirmed"]
"""Why a process serves nobody. An unconfirmed broker waits for the controller (INV-19)."""


@dataclass(slots=True, eq=False, kw_only=True)
class ProcessInterval(Interval):
    id: int
    state: Absence
    died: ClusterEvent | None = None
    """The exit of a process that is down."""
    command: ClusterEvent | None = None
    """The event that has caused the exit; see `ProcessTimeline.ending_command`."""
    is_wiped: bool = False
    """Whether the directory of the broker was emptied after the exit."""


class ProcessTimeline:
    def __init__(self, limit: int | None) -> None:
        self.intervals: dict[int, deque[ProcessInterval]] = defaultdict(lambda: deque(maxlen=limit))
        """The intervals of each process, the oldest first. They do not overlap."""
        self.open: dict[int, ProcessInterval] = {}
        """The interval of each process that serves nobody now."""
        self._by_state: dict[tuple[int, Absence], deque[ProcessInterval]] = defaultdict(
            lambda: deque(maxlen=limit)
        )
        self.cluster_stops: deque[ClusterEvent] = deque(maxlen=limit)
        """The events with which the supervisor has begun to end all processes."""
        self.fenced: set[int] = set()
        self._unconfirmed: set[int] = set()
        self._events: dict[tuple[int, type], deque[ClusterEvent]] = defaultdict(
            lambda: deque(maxlen=limit)
        )
        """By the id of a process and the class of a trace."""

    def apply(self, event: ClusterEvent, trace: e.EventTrace) -> None:
        id = event.broker
        self._events[id, type(trace)].append(event)
        interval = self.open.get(id)
        state = interval.state if interval else None
        match trace:
            case e.Signalled("SIGKILL"):
                self.begin(id, "down", event)
            case e.Died():
                if interval is None or state != "down" or interval.died is not None:
                    interval = self.begin(id, "down", event)
                interval.died = event
                interval.command = self.ending_command(id, event)
            case e.Wiped() if interval is not None:
                interval.is_wiped = True
            case e.Started():
                self._unconfirmed.discard(id)
                if interval is not None and interval.died is None:
                    self._end(
                        id, event
                    )  # Its exit has no event, because the supervisor was killed.
            case e.Paused():
                self.begin(id, "paused", event)
            case e.Resumed() if interval is not None and state == "paused":
                self._end(id, event)
                down = self.interval_at(id, "down", interval.begun)
                if down is not None and not self.last_event(id, e.Ready, event, after=down.begun):
                    starting = self.begin(id, "down", event)  # It was paused during its start.
                    starting.died = down.died
                    starting.command = down.command
                    starting.is_wiped = down.is_wiped
                elif id in self._unconfirmed:
                    self.begin(id, "unconfirmed", event)
            case t.BrokerUnconfirmed():
                self._unconfirmed.add(id)
                if interval is None:
                    resumed = self.last_event(id, e.Resumed, event)
                    follows_pause = resumed is not None and elapsed_ms(resumed, event) < NOTICE_MS
                    self.begin(id, "unconfirmed", resumed if resumed and follows_pause else event)
            case t.BrokerConfirmed():
                self._unconfirmed.discard(id)
                if state == "unconfirmed":
                    self._end(id, event)
            case t.BrokerFenced() | t.BrokerRegistered():
                self.fenced.add(id)
            case t.BrokerUnfenced():
                self.fenced.discard(id)
                # The controller may unfence a broker before it learns that the broker has died.
                died = interval.died if interval else None
                if died and self.last_event(id, t.BrokerRegistered, event, after=died):
                    self._end(id, event)
            case e.Ready() | e.Removed() if state == "down":
                self._end(id, event)

    def begin(self, id: int, state: Absence, event: ClusterEvent) -> ProcessInterval:
        self._end(id, event)
        interval = self.open[id] = ProcessInterval(begun=event, id=id, state=state)
        self.intervals[id].append(interval)
        self._by_state[id, state].append(interval)
        return interval

    def _end(self, id: int, event: ClusterEvent) -> None:
        if interval := self.open.pop(id, None):
            interval.ended = event

    # --- queries --------------------------------------------------------------------------

    @property
    def ids(self) -> set[int]:
        return {id for id, _ in self._events}

    def events(self, id: int, kind: type[e.EventTrace]) -> deque[ClusterEvent]:
        return self._events[id, kind]

    def last_event(
        self,
        id: int,
        kind: type[e.EventTrace],
        until: ClusterEvent,
        after: ClusterEvent | None = None,
    ) -> ClusterEvent | None:
        """Return the last event of this kind about the process, up to and including `until`. It
        has to come later in the journal than `after`."""
        return _last_between(self._events[id, kind], after, until)

    def ending_command(self, id: int, until: ClusterEvent) -> ClusterEvent | None:
        """Return the signal or the stop request for the process that was last started, or else the
        stop or the restore of the whole cluster."""
        started = self.last_event(id, e.Started, until)
        signalled = self.last_event(id, e.Signalled, until, after=started)
        if signalled is not None and e.convert_event(signalled, e.Signalled).is_deadly:
            return signalled
        asked = self.last_event(id, e.Asked, until, after=started)
        return asked or _last_between(self.cluster_stops, started, until)

    def interval_at(
        self, id: int, state: Absence, event: ClusterEvent, within_ms: int = 0
    ) -> ProcessInterval | None:
        """Return the last interval in this state, if it lasted into the `within_ms` before the
        event."""
        intervals = self._by_state[id, state]
        count = bisect_right(intervals, time_order(event), key=lambda it: time_order(it.begun))
        if count and intervals[count - 1].covers(event, within_ms):
            return intervals[count - 1]
        return None

    def absent_since_ns(self, id: int, at_ns: int) -> int:
        """Return since when the process had served nobody at this time; `at_ns` if it served."""
        for interval in reversed(self.intervals[id]):
            if interval.ended is not None and interval.ended.monotonic_ns < at_ns:
                break
            at_ns = min(at_ns, interval.begun.monotonic_ns)
        return at_ns

    def absences(self) -> list[tuple[int, dict[int, Absence]]]:
        """Return each time at which a process changed its state, with the absent ones from then
        on."""
        changes: list[tuple[int, int, Absence | None]] = []
        for id, intervals in self.intervals.items():
            for interval in intervals:
                changes.append((interval.begun.monotonic_ns, id, interval.state))
                if interval.ended is not None:
                    changes.append((interval.ended.monotonic_ns, id, None))
        states: dict[int, Absence | None] = {}
        absences = []
        for at_ns, id, state in sorted(changes, key=lambda change: change[0]):
            states[id] = state
            absences.append((at_ns, {id: state for id, state in states.items() if state}))
        return absences


def _last_between(
    events: deque[ClusterEvent], after: ClusterEvent | None, until: ClusterEvent
) -> ClusterEvent | None:
    count = bisect_right(events, time_order(until), key=time_order)
    if not count or (after is not None and events[count - 1].seq <= after.seq):
        return None
    return events[count - 1]
