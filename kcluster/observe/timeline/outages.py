"""Sorts events by the outage that has caused them, and decides when an outage is over.

A kill, a stop, a pause or a fault begins an outage, and so does a process that ends or falls silent
by itself. A process has only one outage at a time, apart from faults. An outage ends when its
processes run and are in sync, are hit again, or the cluster stops.

If a broker loses a leadership or its place in an ISR against the user's will, the cause is the
outage of its process, or else the newest fault that affects it.
"""

from __future__ import annotations

from collections import defaultdict, deque
from typing import Final, NamedTuple

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.core import traces as t
from kcluster.core.traces import ControllerCause
from kcluster.observe import event_traces as e
from kcluster.observe.diagnosis.problems import without_topic_problems
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.timeline.partitions import PartitionTimeline
from kcluster.observe.timeline.processes import ProcessTimeline
from kcluster.observe.timeline.victims import OutageKind, Victim
from kcluster.wire.bus.events import ClusterEvent

OUTAGES_MAX: Final = 100
EVENTS_MAX: Final = 500
"""How many events an outage keeps: the first ones. Further ones are only counted."""

TOGETHER_NS: Final = 100 * 10**6
"""Processes that one command kills or pauses have one outage. Their events follow each other within
this time."""

BEFORE_MS: Final = 2_000
"""A partition counts as being written to if its log grew in about this time before the outage."""

BUSY: Final = 4
"""A partition counts as being written to if it gets at least 1/BUSY of the records of the busiest
partition."""

WRITES_NS: Final = 60 * 10**9
"""When the first record under a new leader comes later than this after its election, nobody wanted
to write. Producers wait for up to 30 s for the response of a paused broker."""

GUESSED_NS: Final = 10 * 10**9
"""This time replaces WRITES_NS when it is not known whether the partition was written before."""

QUIET_MS: Final = 5_000
"""When the cluster is healthy, and no event has arrived for this long, all outages are over. It
matters only after events were missed."""

OF_FAULTS: Final = (
    ControllerCause.SESSION_EXPIRED,
    ControllerCause.FELL_BEHIND,
    ControllerCause.LOG_FAILED,
)
"""Causes of changes that can follow from a fault."""

REMOVALS: Final = (
    *OF_FAULTS,
    ControllerCause.PROCESS_ENDED,
    ControllerCause.BROKER_RESTARTED,
    ControllerCause.SHUTTING_DOWN,
    ControllerCause.RECORDS_LOST,
    ControllerCause.OLD_FILES,
    ControllerCause.LOG_BEHIND,
    ControllerCause.NOT_BACK_IN_TIME,
)
"""Causes for which a broker loses a leadership or its place in an ISR, against the user's will."""


class PartitionDowntimes:
    """Measures how long partitions were in a bad state, such as without a leader."""

    def __init__(self) -> None:
        self.partitions: set[TopicPartition] = set()
        """The partitions that were in the state, or still are."""
        self.open: dict[TopicPartition, int] = {}
        """Since when each partition is in the state, by the monotonic clock in ns."""
        self.longest_ns = 0
        """The longest time of a partition that has left the state."""
        self._by_topic: defaultdict[str, set[TopicPartition]] = defaultdict(set)
        """Includes the keys of `open`, so that deleting a topic visits only its own partitions."""

    def begin(self, tp: TopicPartition, at_ns: int) -> None:
        self.partitions.add(tp)
        self.open.setdefault(tp, at_ns)
        self._by_topic[tp.topic].add(tp)

    def end(self, tp: TopicPartition, at_ns: int) -> bool:
        """Record that the partition has left the state, and return whether it was in it."""
        since_ns = self.open.pop(tp, None)
        if since_ns is not None:
            self.longest_ns = max(self.longest_ns, at_ns - since_ns)
        return since_ns is not None

    def end_all(self, at_ns: int, topic: str | None) -> bool:
        """Like `end`, for all partitions or for those of one topic."""
        count = len(self.open)
        for tp in list(self.open) if topic is None else self._by_topic.pop(topic, ()):
            self.end(tp, at_ns)
        return len(self.open) < count


class FirstWriteAfterElection(NamedTuple):
    """The first record that was committed under the new leader of a partition. Times are in ns."""

    at_ns: int
    tp: TopicPartition
    elected_ns: int
    returned_ns: int
    """When the old leader started again, was resumed, or had no fault any more; 0 before."""


class Outage:
    def __init__(self, kind: OutageKind, begun: ClusterEvent, trigger: e.EventTrace) -> None:
        self.kind = kind
        self.begun = begun
        self.trigger = trigger
        """The trace of `begun`."""
        self.begun_ns = begun.monotonic_ns
        self.last = begun
        self.events = [begun]
        """The first EVENTS_MAX events that belong to it, in the order of their arrival."""
        self.more = 0
        """The number of further events."""
        self.victims: dict[int, Victim] = {}
        self.away: set[int] = set()
        """The ids of the victims that have not recovered yet."""
        self.written: set[TopicPartition] | None = None
        """The partitions that producers wrote to when the outage began; None if not known."""
        self.without_leader = PartitionDowntimes()
        self.below_min_isr = PartitionDowntimes()
        self.cut_records = 0
        """How many records the brokers have cut off their logs when they returned."""
        self.left_ns = 0
        """When a process first had to leave an ISR; 0 if none had to."""
        self.shrunk_ns: dict[TopicPartition, int] = {}
        """When one of its processes last had to leave the ISR of a partition."""
        self.disturbed: set[TopicPartition] = set()
        """The partitions in which another outage may have delayed the first record under the new
        leader."""
        self.healed_ns = 0
        """When its fault ended; 0 before, and for other outages."""
        self.stalled_ms = 0
        """The longest stall of writes that the TUI has shown with this outage."""
        self.has_gap = False
        """Whether events of its time are missing, so that its effects are not known."""
        self.is_over = False
        self.facts: dict[bool, list[str]] = {}
        """The cache of `outage_effects`, by whether writes are stalled now."""

    def add(self, event: ClusterEvent) -> None:
        if event is self.last:
            return
        self.last = event
        self.facts.clear()
        if len(self.events) < EVENTS_MAX:
            self.events.append(event)
        else:
            self.more += 1

    def note_stall(self, duration_ms: int) -> None:
        self.stalled_ms = max(self.stalled_ms, duration_ms)
        self.facts.pop(False, None)

    def end_downtimes(self, at_ns: int, topic: str | None = None) -> None:
        """End the downtimes of all partitions, or of those of one topic."""
        for downtimes in (self.without_leader, self.below_min_isr):
            if downtimes.end_all(at_ns, topic):
                self.facts.clear()

    @property
    def has_open_effects(self) -> bool:
        return bool(not self.is_over or self.without_leader.open or self.below_min_isr.open)

    @property
    def moved_leaders(self) -> dict[TopicPartition, int]:
        """The partitions whose leadership moved directly to another broker, each with the time of
        the move. Partitions that had no leader in between are in `without_leader`."""
        elections = (item for victim in self.victims.values() for item in victim.elected_ns.items())
        return {tp: at_ns for tp, at_ns in elections if tp not in self.without_leader.partitions}

    @property
    def latest_first_write(self) -> FirstWriteAfterElection | None:
        """The latest of the first records that were committed under the new leaders, or None."""
        within_ns = GUESSED_NS if self.written is None else WRITES_NS
        writes = [
            FirstWriteAfterElection(at_ns, tp, victim.elected_ns.get(tp, 0), victim.returned_ns)
            for victim in self.victims.values()
            for tp, at_ns in victim.written_ns.items()
            if self.written is None or tp in self.written
        ]
        timely = [write for write in writes if write.at_ns - write.elected_ns < within_ns]
        return max(timely, default=None)

    def has_effect_after(self, at_ns: int) -> bool:
        """Whether the outage has an event after `at_ns`, or is a fault that is still active."""
        return self.last.monotonic_ns > at_ns or (self.kind == "fault" and not self.is_over)


class OutageTimeline:
    def __init__(self, processes: ProcessTimeline, partitions: PartitionTimeline) -> None:
        """`processes` and `partitions` get each event first."""
        self._processes = processes
        self._partitions = partitions
        self.recent: deque[Outage] = deque(maxlen=OUTAGES_MAX)
        """The last outages, the oldest first."""
        self.open: list[Outage] = []
        """The outages that are not over."""
        self._stopped_ns = 0
        """When the cluster was last stopped."""
        self._snapshots: deque[ClusterSnapshot] = deque(maxlen=2)
        """Two earlier snapshots that are BEFORE_MS apart, or somewhat more."""
        self._last: ClusterSnapshot | None = None
        self._min_isrs: dict[TopicPartition, int] | None = None
        """`min.insync.replicas` of each partition in `_last`; None until an event needs it."""
        self._busy: set[TopicPartition] | None = None
        """The result of `_busy_partitions` for `_last`; None until an outage needs it."""

    @property
    def current(self) -> Outage | None:
        """The newest outage that goes on, or else the newest of all. None if there was none."""
        outages = self.open or self.recent
        return outages[-1] if outages else None

    def can_explain(self, outage: Outage, since_ms: int) -> bool:
        """Whether the outage can be the cause of what has lasted since this wall clock time."""
        if outage.begun_ns < self._stopped_ns:
            return False
        return not outage.is_over or outage.last.at_ms >= since_ms

    def observe(self, snapshot: ClusterSnapshot) -> None:
        """Take the state after the last event, which has what no event says."""
        self._last = snapshot
        self._min_isrs = None
        self._busy = None
        if not self._snapshots or snapshot.at_ms - self._snapshots[-1].at_ms >= BEFORE_MS:
            self._snapshots.append(snapshot)
        active = {fault.number for fault in snapshot.faults}
        quiet = [
            outage
            for outage in self.recent
            if outage.has_open_effects
            if snapshot.at_ms - outage.last.at_ms > QUIET_MS
            if not (isinstance(outage.trigger, e.FaultSet) and outage.trigger.fault in active)
        ]
        if quiet and without_topic_problems(snapshot).is_healthy:
            for outage in quiet:
                self._end(outage)
                outage.end_downtimes(outage.last.monotonic_ns)

    def note_gap(self) -> None:
        for outage in self.recent:
            if outage.has_open_effects:
                outage.has_gap = True
                outage.facts.clear()

    def end_all(self, at_ns: int, *, is_time_known: bool) -> None:
        """End all outages, because the cluster was stopped at this time, or before."""
        self._stopped_ns = at_ns
        for outage in self.recent:
            self._end(outage)
            outage.end_downtimes(at_ns if is_time_known else outage.last.monotonic_ns)

    def apply(self, event: ClusterEvent, trace: e.EventTrace, known_since_ns: int) -> None:
        """`known_since_ns` is the time since which no event about a process is missing."""
        causes = []
        if isinstance(trace, e.FaultTrace):
            self._on_fault_event(event, trace)
        elif event.topic:
            causes = self._on_partition_event(event, trace)
        else:
            self._on_process_event(event, trace, known_since_ns)
        for outage in list(self.open):
            for id in list(outage.away):
                victim = outage.victims[id]
                if victim.apply(event, trace, is_cause=(outage, id) in causes):
                    outage.add(event)
                is_in_sync = not (victim.unled or victim.out or id in self._processes.fenced)
                if victim.returned_ns and is_in_sync:
                    self._release(outage, id)

    # --- beginnings and ends --------------------------------------------------------------

    def _begin(self, kind: OutageKind, event: ClusterEvent, trace: e.EventTrace) -> Outage:
        outage = Outage(kind, event, trace)
        outage.written = self._busy_partitions()
        if len(self.recent) == OUTAGES_MAX:
            self._end(self.recent[0])
        self.recent.append(outage)
        self.open.append(outage)
        return outage

    def _hit(self, kind: OutageKind, event: ClusterEvent, trace: e.EventTrace) -> Outage:
        """Start an outage for the event's process, or add the process to the last outage if that
        outage is of the same kind and has just begun."""
        id = event.broker
        before = self._outage_of_process(id)
        outage = self.recent[-1] if self.recent else None
        if (
            outage is None
            or outage.kind != kind
            or outage.is_over
            or id in outage.victims
            or event.monotonic_ns - outage.begun.monotonic_ns > TOGETHER_NS
        ):
            outage = self._begin(kind, event, trace)
        self._add_victim(outage, id, event)
        if before is not None:
            for tp in before.victims[id].unled & before.without_leader.open.keys():
                outage.without_leader.begin(tp, before.without_leader.open[tp])
            self._release(before, id)
        return outage

    def _add_victim(self, outage: Outage, id: int, event: ClusterEvent) -> Victim:
        outage.away.add(id)
        outage.victims[id] = Victim(
            id=id,
            kind=outage.kind,
            incarnation=event.incarnation,
            begun_ns=event.monotonic_ns,
            was_fenced=id in self._processes.fenced,
        )
        return outage.victims[id]

    def _release(self, outage: Outage, id: int) -> None:
        """Take a process out of an outage, because it has recovered or a later outage has begun.
        The outage ends with its last process."""
        outage.away.discard(id)
        if not outage.away:
            self._end(outage)

    def _end(self, outage: Outage) -> None:
        """End the outage. Its partitions may stay without a leader, for example because the same
        broker was hit again, so their downtimes go on."""
        if not outage.is_over:
            outage.is_over = True
            outage.facts.clear()
            self.open.remove(outage)

    def _outage_of_process(self, id: int) -> Outage | None:
        return next((it for it in self.open if id in it.away and it.kind != "fault"), None)

    def _causing_outage(self, id: int, cause: str) -> Outage | None:
        """Return the outage for which the broker is fenced, or loses a leadership or its place in
        an ISR: that of its process, or else the newest fault that affects it."""
        outage = self._outage_of_process(id) if cause in REMOVALS else None
        if outage is not None or cause not in OF_FAULTS:
            return outage
        for outage in reversed(self.open):
            if isinstance(outage.trigger, e.FaultSet) and outage.trigger.can_remove(id):
                if id not in outage.victims:
                    self._add_victim(outage, id, outage.begun).returned_ns = outage.healed_ns
                outage.away.add(id)
                return outage
        return None

    # --- events ---------------------------------------------------------------------------

    def _on_fault_event(self, event: ClusterEvent, trace: e.FaultTrace) -> None:
        if isinstance(trace, e.FaultSet):
            self._begin("fault", event, trace)
            return
        for outage in list(self.open):
            if isinstance(outage.trigger, e.FaultSet) and outage.trigger.fault == trace.fault:
                outage.add(event)
                outage.healed_ns = event.monotonic_ns
                for victim in outage.victims.values():
                    victim.returned_ns = event.monotonic_ns
                if not outage.away:
                    self._end(outage)

    def _on_process_event(
        self, event: ClusterEvent, trace: e.EventTrace, known_since_ns: int
    ) -> None:
        id = event.broker
        outage = self._outage_of_process(id)
        match trace:
            case e.Signalled() if trace.is_deadly:
                outage = self._hit(
                    "killed" if trace.signal == "SIGKILL" else "stopped", event, trace
                )
            case e.Asked():
                outage = self._hit("stopped", event, trace)
            case e.Paused():
                outage = self._hit("paused", event, trace)
            case e.Died(is_commanded=False):
                outage = self._hit("failed", event, trace)
            case t.BrokerFenced(_, ControllerCause.SESSION_EXPIRED, silent_ms):
                outage = self._causing_outage(id, trace.cause)
                silent_ns = event.monotonic_ns - max(silent_ms, 0) * 10**6
                if outage is None and silent_ns > known_since_ns:
                    outage = self._hit("silent", event, trace)
                    outage.begun_ns = min(outage.begun_ns, silent_ns)
            case e.Removed() if outage is not None:
                self._release(outage, id)
        if outage is not None:
            outage.add(event)

    def _on_partition_event(
        self, event: ClusterEvent, trace: e.EventTrace
    ) -> list[tuple[Outage, int]]:
        """Return the brokers that the event removes, each with the outage that is the cause."""
        tp = TopicPartition(event.topic, event.partition)
        at_ns = event.monotonic_ns
        causes = []
        match trace:
            case t.Elected():
                if outage := self._causing_outage(trace.before, trace.cause):
                    causes.append((outage, trace.before))
                    outage.add(event)
                    if trace.leader == NO_LEADER:
                        served_ns = self._partitions.last_service_ns(tp)
                        outage.without_leader.begin(tp, served_ns)
                for outage in self.recent if trace.leader != NO_LEADER else ():
                    if outage.without_leader.end(tp, at_ns):
                        for victim in outage.victims.values():  # It may have been hit again.
                            victim.apply(event, trace, is_cause=False)
                        outage.add(event)
            case t.IsrShrunk():
                for id in set(trace.before).difference(trace.isr):
                    if outage := self._causing_outage(id, trace.cause):
                        causes.append((outage, id))
                        outage.left_ns = outage.left_ns or at_ns
                        outage.shrunk_ns[tp] = at_ns
                        min_isr = self._min_isr(tp)  # With 1, an empty ISR means no leader.
                        if min_isr > 1 and len(trace.isr) < min_isr <= len(trace.before):
                            outage.below_min_isr.begin(tp, at_ns)
            case t.IsrExpanded() if len(trace.isr) >= self._min_isr(tp):
                for outage in self.recent:
                    if outage.below_min_isr.end(tp, at_ns):
                        outage.add(event)
            case t.FirstCommitted():
                self._on_first_committed(tp, event, trace)
            case t.Truncated() | t.LogReset() if outage := self._outage_of_process(event.process):
                if isinstance(trace, t.Truncated):
                    outage.cut_records += trace.from_offset - trace.to_offset
                outage.add(event)
            case t.TopicDeleted():
                for outage in self.recent:
                    outage.end_downtimes(at_ns, event.topic)
        return causes

    def _on_first_committed(
        self, tp: TopicPartition, event: ClusterEvent, trace: t.FirstCommitted
    ) -> None:
        """The first write may come when the outage is over, so all recent ones get this event."""
        for outage in self.recent:
            if outage.is_over and event.monotonic_ns - outage.last.monotonic_ns > WRITES_NS:
                continue
            for victim in outage.victims.values():
                if victim.awaits_first_write(tp) and victim.apply(event, trace, is_cause=False):
                    elected_ns = victim.elected_ns.get(tp, event.monotonic_ns)
                    if any(o is not outage and o.has_effect_after(elected_ns) for o in self.recent):
                        outage.disturbed.add(tp)
                    outage.add(event)

    # --- snapshots ------------------------------------------------------------------------

    def _min_isr(self, tp: TopicPartition) -> int:
        if self._min_isrs is None:
            partitions = self._last.partitions if self._last else []
            self._min_isrs = {partition.tp: partition.capped_min_isr for partition in partitions}
        return self._min_isrs.get(tp, 1)

    def _busy_partitions(self) -> set[TopicPartition] | None:
        """Return the partitions that got much of the recent traffic, or None if that is not known.
        In the others, and in internal topics, the next record may come late for no reason but low
        traffic."""
        if self._last is None or self._snapshots[0] is self._last:
            return None
        if self._busy is None:
            self._busy = _find_busy_partitions(self._snapshots[0], self._last)
        return self._busy


def _find_busy_partitions(earlier: ClusterSnapshot, later: ClusterSnapshot) -> set[TopicPartition]:
    before = _log_end_offsets(earlier)
    grown = {
        tp: end - before.get(tp, 0)
        for tp, end in _log_end_offsets(later).items()
        if not tp.topic.startswith("__")
    }
    most = max(grown.values(), default=0)
    return {tp for tp, records in grown.items() if records and records >= most / BUSY}


def _log_end_offsets(snapshot: ClusterSnapshot) -> dict[TopicPartition, int]:
    return {
        partition.tp: max((replica.log_end or 0 for replica in partition.replicas), default=0)
        for partition in snapshot.partitions
    }
