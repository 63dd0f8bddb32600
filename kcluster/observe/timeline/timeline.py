"""Applies each event to the parts of the timeline, and finds gaps and boots."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.timeline.faults import FaultTimeline
from kcluster.observe.timeline.outages import OutageTimeline
from kcluster.observe.timeline.partitions import LeaderAndIsr, PartitionTimeline
from kcluster.observe.timeline.processes import ProcessTimeline
from kcluster.observe.timeline.victims import Victim
from kcluster.wire.bus.events import (
    LASTING_TYPES,
    NO_BROKER,
    ClusterEvent,
    first_event_after_gap,
)

BOOTED_NS: Final = 60 * 10**9
"""When the monotonic time falls by this much more than the wall clock from one event to the next,
the machine has booted. An event that arrives late has an earlier time by both clocks."""

OF_PARTITIONS: Final = frozenset({
    t.Elected, t.IsrShrunk, t.IsrExpanded, t.FirstCommitted, t.Truncated, t.LogReset,
    t.TopicCreated, t.PartitionsAdded, t.TopicDeleted, t.ReassignmentCompleted,
    t.ReassignmentCancelled,
})  # fmt: skip
"""The kinds of events about partitions that the timeline needs."""


class Timeline:
    def __init__(self, limit: int | None = None, *, has_partitions: bool = True) -> None:
        """`limit` is how many intervals are kept of each process, of each partition and of faults.
        A caller that asks only about processes and faults saves time without `has_partitions`."""
        self.processes = ProcessTimeline(limit)
        self.faults = FaultTimeline(limit)
        self.partitions = PartitionTimeline(self.processes, limit)
        self.outages = OutageTimeline(self.processes, self.partitions)
        self.followed: list[Victim] = []
        """Victims that a caller has added. They get all events, also if they are hit again."""
        self.gaps: deque[tuple[ClusterEvent, ClusterEvent]] = deque(maxlen=limit)
        """The events before and after each place at which events are missing."""
        self.last: ClusterEvent | None = None
        self._has_partitions = has_partitions
        self._rotated_seq = 0
        """Before this event, the journal has only the events of LASTING_TYPES, but all of them."""
        self._known_since_ns = 0
        self._shift_ns = 0

    def begin_with(self, snapshot: ClusterSnapshot, at_ns: int, last_seq: int) -> None:
        """Take the state at this monotonic time instead of the events up to `last_seq`."""
        begun = ClusterEvent(last_seq, snapshot.at_ms, at_ns, SUPERVISOR, 0, "", "", "")
        self.last = begun
        states = {broker.id: broker.state for broker in snapshot.brokers}
        for id, state in (states | {COORDINATOR: snapshot.coordinator.state}).items():
            if state == "paused":
                self.processes.begin(id, "paused", begun)
            elif state != "running":
                self.processes.begin(id, "down", begun).died = begun
        for status in snapshot.partitions:
            self.partitions.begin(status.tp, LeaderAndIsr(at_ns, status.leader, status.isr))

    def apply_journal(self, events: Sequence[ClusterEvent]) -> list[ClusterEvent]:
        """Like `apply`, for a whole journal, which may have been rotated."""
        first = first_event_after_gap(events)
        self._rotated_seq = first.seq if first else 0
        return self.apply(events)

    def apply(self, events: Iterable[ClusterEvent]) -> list[ClusterEvent]:
        """Apply events in the order of their arrival. Return them with the times that the timeline
        has for them, which differ after a boot. Queries take these events."""
        applied = []
        for original in events:
            event = self._with_rising_time(original)
            if self.last is not None and event.seq > self.last.seq + 1:
                self._note_gap(self.last, event)
            self._known_since_ns = self._known_since_ns or event.monotonic_ns
            self.last = event
            applied.append(event)
            if e.is_kind(event, t.ClockAdvanced):
                self.faults.clock_moves.append(event)
            is_needed = self._has_partitions and e.CLASSES.get(event.event) in OF_PARTITIONS
            if (is_needed or event.type in LASTING_TYPES) and (trace := e.trace_of(event)):
                self._apply_trace(event, trace)
        return applied

    def _with_rising_time(self, event: ClusterEvent) -> ClusterEvent:
        if (last := self.last) is not None:
            passed_ns = (event.at_ms - last.at_ms) * 10**6
            risen_ns = event.monotonic_ns + self._shift_ns - last.monotonic_ns
            if risen_ns < min(passed_ns, 0) - BOOTED_NS:
                self._shift_ns += max(passed_ns, 1) - risen_ns
        if not self._shift_ns:
            return event
        return replace(event, monotonic_ns=event.monotonic_ns + self._shift_ns)

    def _note_gap(self, before: ClusterEvent, after: ClusterEvent) -> None:
        self.gaps.append((before, after))
        self.partitions.forget()
        self.outages.note_gap()
        if after.seq > self._rotated_seq:
            self._known_since_ns = after.monotonic_ns
            for interval in (*self.processes.open.values(), *self.faults.open.values()):
                interval.gap_ns = interval.gap_ns or before.monotonic_ns

    def _apply_trace(self, event: ClusterEvent, trace: e.EventTrace) -> None:
        if isinstance(trace, e.FaultTrace):
            self.faults.apply(event, trace)
        elif isinstance(trace, e.ClusterStopping | e.Restored):
            self.processes.cluster_stops.append(event)
            self.outages.end_all(event.monotonic_ns, is_time_known=True)
        elif isinstance(trace, e.ClusterStarting):
            # A supervisor that was killed has recorded no stop, but its faults have ended with it.
            self.faults.end_all(event)
            self.outages.end_all(event.monotonic_ns, is_time_known=False)
        elif event.topic:
            self.partitions.apply(trace, event.monotonic_ns)
        elif event.broker != NO_BROKER:
            self.processes.apply(event, trace)
        self.outages.apply(event, trace, self._known_since_ns)
        for victim in self.followed:
            victim.apply(event, trace, is_cause=True)
