"""Finds the outages in events: the cause of each, its effects, and whether it is over. No I/O.

    events, snapshots --> OutageTracker --> Outage: steps of each process (Timeline), its events
                                          '-> observe/outage_texts.py: one sentence for users

A kill, a stop, a pause or a fault begins an outage, and so does a process that ends or falls silent
by itself. Later events belong to the outage that is the cause: a broker can have only one outage at
a time, apart from faults. Events can arrive piece by piece.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, TypeAlias

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.core.traces import ControllerCause
from kcluster.observe import event_traces as e
from kcluster.observe.diagnosis.problems import without_topic_problems
from kcluster.observe.down_processes import DownProcesses
from kcluster.observe.event_traces import trace_of
from kcluster.observe.failover_timeline import KilledProcess, Timeline
from kcluster.observe.fault_history import parse_fault_target
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.wire.bus.control import ProcessEvent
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

OutageKind: TypeAlias = Literal["killed", "stopped", "paused", "failed", "silent", "fault"]
"""A process has failed if it ended by itself. A broker is silent if it sends no heartbeats."""

ENDED: Final[tuple[OutageKind, ...]] = ("killed", "stopped")
"""Kinds of outages in which a command ends the process somewhat later."""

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

NO_FACTS: Final[tuple[tuple[int, bool, bool], list[str]]] = ((0, False, False), [])
"""An empty cache for `Outage.facts`."""


class PartitionDowntimes:
    """Measures how long partitions were in a bad state, such as without a leader."""

    def __init__(self) -> None:
        self.partitions: set[TopicPartition] = set()
        """The partitions that were in the state, or still are."""
        self.open: dict[TopicPartition, int] = {}
        """Since when each partition is in the state, by the monotonic clock in ns."""
        self.longest_ns = 0
        """The longest time of a partition that has left the state."""

    def begin(self, tp: TopicPartition, at_ns: int) -> None:
        self.partitions.add(tp)
        self.open.setdefault(tp, at_ns)

    def end(self, tp: TopicPartition, at_ns: int) -> bool:
        """Record that the partition has left the state, and return whether it was in it."""
        since_ns = self.open.pop(tp, None)
        if since_ns is not None:
            self.longest_ns = max(self.longest_ns, at_ns - since_ns)
        return since_ns is not None


class FirstWriteAfterElection(NamedTuple):
    """The first record that was committed under the new leader of a partition. Times are in ns."""

    at_ns: int
    tp: TopicPartition
    elected_ns: int
    returned_ns: int
    """When the old leader started again, was resumed, or had no fault any more; 0 before."""


class Outage:
    def __init__(self, kind: OutageKind, begun: ClusterEvent) -> None:
        self.kind = kind
        self.begun = begun
        self.begun_ns = begun.monotonic_ns
        self.events = [begun]
        """The first EVENTS_MAX events that belong to it, in the order of their arrival."""
        self.more = 0
        """The number of further events."""
        self._last = begun
        self.timelines: dict[int, Timeline] = {}
        """By the id of a process that was hit."""
        self.victims: dict[int, KilledProcess] = {}
        """The times of the steps of each process that was hit, by its id."""
        self.away: set[int] = set()
        """The ids of the processes that were hit and are not back yet."""
        self.written: set[TopicPartition] | None = None
        """The partitions that producers wrote to when the outage began. None when they are not
        known."""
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
        self.is_over = False
        self.last_ns = begun.monotonic_ns
        """The time of its last event."""
        self.facts: tuple[tuple[int, bool, bool], list[str]] = NO_FACTS
        """The cache of `outage_effects`: ((number of events, is_over, whether writes are stalled),
        the facts that follow from the events)."""

    def add(self, event: ClusterEvent) -> None:
        if event is self._last:
            return
        self._last = event
        self.last_ns = max(self.last_ns, event.monotonic_ns)
        if len(self.events) < EVENTS_MAX:
            self.events.append(event)
        else:
            self.more += 1

    def end_downtimes(self, at_ns: int, topic: str | None = None) -> None:
        """End the downtimes of all partitions, or of those of one topic."""
        for spans in (self.without_leader, self.below_min_isr):
            for tp in [tp for tp in spans.open if topic in (None, tp.topic)]:
                spans.end(tp, at_ns)
                self.facts = NO_FACTS

    @property
    def moved_leaders(self) -> dict[TopicPartition, int]:
        """The partitions whose leadership moved directly to another broker, each with the time of
        the move. Partitions that had no leader in between are in `without_leader`."""
        none = self.without_leader.partitions
        elections = (item for victim in self.victims.values() for item in victim.led.items())
        return {tp: at for tp, at in elections if at and tp not in none}

    @property
    def isr_removals(self) -> set[TopicPartition]:
        """The partitions whose ISR a process had to leave."""
        return {tp for victim in self.victims.values() for tp in (*victim.out, *victim.back)}

    @property
    def processes_back_at_ns(self) -> int:
        """When the last process started again, was resumed, or had no fault any more; 0 before."""
        times_ns = [victim.registered or victim.served for victim in self.victims.values()]
        return max(times_ns, default=0) if all(times_ns) else 0

    @property
    def isr_rejoined_at_ns(self) -> int:
        """The time at which the last affected broker rejoined its last ISR; 0 if none had left
        one."""
        times_ns = [at for victim in self.victims.values() for at in victim.back.values()]
        return max(times_ns, default=0)

    @property
    def latest_first_write(self) -> FirstWriteAfterElection | None:
        """Return the latest of the first records that were committed under the new leaders.

        Each partition whose leader changed has one such record. Return None if no event reports
        such a record."""
        within_ns = GUESSED_NS if self.written is None else WRITES_NS
        writes = [
            FirstWriteAfterElection(at, tp, victim.led.get(tp, 0), victim.registered)
            for victim in self.victims.values()
            for tp, at in victim.writes.items()
            if self.written is None or tp in self.written
        ]
        timely = [write for write in writes if write.at_ns - write.elected_ns < within_ns]
        return max(timely, default=None)

    def has_effect_after(self, at_ns: int) -> bool:
        """Return whether the outage has an event after `at_ns`, or is a fault that is still
        active."""
        return self.last_ns > at_ns or (self.kind == "fault" and not self.is_over)


class OutageTracker:
    def __init__(self) -> None:
        self.recent: deque[Outage] = deque(maxlen=OUTAGES_MAX)
        """The last outages, the oldest first."""
        self.open: list[Outage] = []
        """The outages that are not over."""
        self._outage_by_process: dict[int, Outage] = {}
        """The outage of each process that is not back yet."""
        self._faults: dict[int, Outage] = {}
        """By the number of the fault, oldest first."""
        self._fenced: set[int] = set()
        self._down = DownProcesses()
        self._unserved_since_ns: dict[int, dict[TopicPartition, int]] = {}
        """For each broker that is down, the partitions for which it was elected meanwhile, with the
        time since which nobody has served them."""
        self._first_ns = 0
        """The time of the first event."""
        self._earlier: ClusterSnapshot | None = None
        """A snapshot from BEFORE_MS before the last snapshot, or somewhat earlier."""
        self._middle: ClusterSnapshot | None = None
        self._last: ClusterSnapshot | None = None
        self._min_isrs: dict[tuple[str, int], int] | None = None
        """`min.insync.replicas` of each partition in `_last`; None until an event needs it."""

    @property
    def current(self) -> Outage | None:
        """The newest outage that goes on, or else the newest of all. None if there was none."""
        outages = self.open or self.recent
        return outages[-1] if outages else None

    def update(self, snapshot: ClusterSnapshot, events: Iterable[ClusterEvent]) -> None:
        """Apply the events since the last call. `snapshot` is the state after them."""
        for event in events:
            self.apply_event(event)
        self._last = snapshot
        self._min_isrs = None
        if self._middle is None or snapshot.at_ms - self._middle.at_ms >= BEFORE_MS:
            self._earlier = self._middle
            self._middle = snapshot
        if without_topic_problems(snapshot).is_healthy:
            self._end_quiet_outages(snapshot)

    def _end_quiet_outages(self, snapshot: ClusterSnapshot) -> None:
        """End the outages that have had no event for QUIET_MS and have no active fault. The cluster
        is healthy, so their last events must have been missed."""
        active = {self._faults.get(fault.number) for fault in snapshot.faults}
        for outage in list(self.open):
            if outage not in active and snapshot.at_ms - outage.events[-1].at_ms > QUIET_MS:
                self._end_outage(outage)
        for outage in self.recent:
            if outage.is_over and snapshot.at_ms - outage.events[-1].at_ms > QUIET_MS:
                outage.end_downtimes(outage.last_ns)

    def apply_event(self, event: ClusterEvent) -> None:
        self._first_ns = self._first_ns or event.monotonic_ns
        if event.topic:
            self._on_partition_event(event)
            return
        trace = trace_of(event)
        if self._down.apply_event(event, trace):
            self._unserved_since_ns.pop(event.broker, None)
        match trace:
            case e.Signalled("SIGKILL"):
                self._begin_or_extend("killed", event)
            case e.Signalled() | e.Asked():
                self._begin_or_extend("stopped", event)
            case e.Paused():
                self._begin_or_extend("paused", event)
            case e.FaultSet():
                self._begin_fault(event, trace)
            case e.FaultHealed(number) | e.FaultEnded(number):
                if outage := self._faults.get(number):
                    self._mark_returned(outage, event, outage.timelines)
                    if not outage.away:
                        self._end_outage(outage)
            case _ if event.broker >= 0 or event.broker == COORDINATOR:
                self._on_process_event(event, trace)

    # --- processes ------------------------------------------------------------------------

    def _begin_or_extend(self, kind: OutageKind, event: ClusterEvent, begun_ns: int = 0) -> None:
        """Start an outage for the event's process, or add the process to the last outage if that
        outage is of the same kind and has just begun."""
        id = event.broker
        at = begun_ns or event.monotonic_ns
        before = self._outage_by_process.get(id)
        last = self.recent[-1] if self.recent else None
        if (
            last is None
            or last.kind != kind
            or last.is_over
            or id in last.timelines
            or event.monotonic_ns - last.begun.monotonic_ns > TOGETHER_NS
        ):
            last = self._begin_outage(kind, event)
            last.begun_ns = at
        last.add(event)
        self._track_process(last, id, event.incarnation, at, has_ended=kind not in ENDED)
        if before is not None:
            for tp, since_ns in before.without_leader.open.items():
                if tp in before.victims[id].led:
                    last.without_leader.begin(tp, since_ns)
            self._mark_recovered(before, id)
        self._outage_by_process[id] = last

    def _begin_outage(self, kind: OutageKind, event: ClusterEvent) -> Outage:
        outage = Outage(kind, event)
        outage.written = self._busy_partitions()
        if len(self.recent) == OUTAGES_MAX:
            self._end_outage(self.recent[0])
        self.recent.append(outage)
        self.open.append(outage)
        return outage

    def _track_process(
        self, outage: Outage, id: int, incarnation: int, at: int, *, has_ended: bool
    ) -> None:
        """Add a process to an outage, and start a timeline of its failover. A paused or unreachable
        process is treated as if it had exited, because it leads nothing meanwhile."""
        timeline = outage.timelines[id] = Timeline([id], None)
        outage.victims |= timeline.victims
        names = ("signalled", "died") if has_ended else ("signalled",)
        timeline.add_kill(ProcessEvent(name, id, incarnation, at) for name in names)
        outage.away.add(id)

    def _on_process_event(
        self, event: ClusterEvent, trace: t.Trace | e.SupervisorTrace | None
    ) -> None:
        id = event.broker
        outage = self._outage_by_process.get(id)
        # Without an event about a command, the supervisor ends a process to stop the cluster, or
        # to restore a snapshot.
        is_commanded = isinstance(trace, e.Died) and trace.is_commanded
        match trace:
            case e.Died() | e.Started() if id == COORDINATOR and outage is None:
                if isinstance(trace, e.Started) or is_commanded:
                    # The whole cluster was stopped, or it starts after its supervisor was killed.
                    self._end_all_outages(event.monotonic_ns if is_commanded else None)
                else:
                    self._begin_or_extend("failed", event)
                return
            case e.Died() if outage is None or outage.kind not in ENDED:
                if not is_commanded:  # a commanded end is followed by the end of the coordinator
                    self._begin_or_extend("failed", event)
                return
            case e.Died() if outage and outage.victims[id].incarnation != event.incarnation:
                self._begin_or_extend("failed", event)
                return
            case t.BrokerFenced(_, cause, silent_ms):
                self._fenced.add(id)
                if outage is None and cause == ControllerCause.SESSION_EXPIRED:
                    outage = self._newest_fault_outage(id)
                    if outage is None:
                        begun_ns = event.monotonic_ns - max(silent_ms, 0) * 10**6
                        if begun_ns > self._first_ns:  # earlier events may have the cause
                            self._begin_or_extend("silent", event, begun_ns)
                        return
            case t.BrokerRegistered():
                self._fenced.add(id)
            case t.BrokerUnfenced():
                self._fenced.discard(id)
                if outage is not None and outage.kind == "silent":
                    self._mark_returned(outage, event, [id])
            case e.Resumed() if outage is not None:
                self._mark_returned(outage, event, [id])
            case e.Removed() if outage is not None:
                outage.add(event)
                self._mark_recovered(outage, id)
                return
            case e.Started() | e.Ready() | e.Resumed() | e.Died() | e.PowerLost():
                pass
            case _:
                return
        for affected in {outage, *self._faults.values()}:
            if affected is not None and id in affected.timelines:
                if affected is outage:
                    affected.add(event)
                affected.timelines[id].add_events([event])
                self._end_if_recovered(affected)

    def _mark_returned(self, outage: Outage, event: ClusterEvent, ids: Iterable[int]) -> None:
        """Record that these processes can work again, because they were resumed or unfenced or
        their fault has ended. They may still have to rejoin their ISRs."""
        outage.add(event)
        for id in ids:
            victim = outage.victims[id]
            victim.registered = victim.registered or event.monotonic_ns
        self._end_if_recovered(outage)

    def _end_if_recovered(self, outage: Outage) -> None:
        """End the outage if all its processes work again, and are back in their ISRs."""
        for id in list(outage.away):
            victim = outage.victims[id]
            if id == COORDINATOR:
                is_back = bool(victim.served or victim.registered)
            else:  # the quick conditions first: this is called for each event
                is_in_sync = victim.registered > 0 and not victim.out
                is_back = is_in_sync and id not in self._fenced and all(victim.led.values())
            if is_back:
                self._mark_recovered(outage, id)

    def _mark_recovered(self, outage: Outage, id: int) -> None:
        """Take a process out of an outage, because it has recovered or a later outage has begun.
        The outage ends with its last process."""
        outage.away.discard(id)
        if self._outage_by_process.get(id) is outage:
            del self._outage_by_process[id]
        if not outage.away:
            self._end_outage(outage)

    def _end_all_outages(self, at_ns: int | None) -> None:
        """End all outages, because the cluster has ended. `at_ns` is None if no event says when."""
        for outage in self.recent:
            self._end_outage(outage)
            outage.end_downtimes(at_ns or outage.last_ns)
        self._down.since_ns.clear()
        self._unserved_since_ns.clear()

    def _end_outage(self, outage: Outage) -> None:
        """End the outage. Its partitions may stay without a leader, for example because the same
        broker was hit again, so their downtimes go on."""
        if outage.is_over:
            return
        outage.is_over = True
        self.open.remove(outage)
        self._outage_by_process = {
            id: other for id, other in self._outage_by_process.items() if other is not outage
        }
        self._faults = {key: other for key, other in self._faults.items() if other is not outage}

    # --- faults ---------------------------------------------------------------------------

    def _begin_fault(self, event: ClusterEvent, trace: e.FaultSet) -> None:
        outage = self._faults[trace.fault] = self._begin_outage("fault", event)
        fault = parse_fault_target(trace.kind, trace.target)
        brokers = [id for id in fault.process_ids if id != COORDINATOR] if fault is not None else []
        if fault is not None and not brokers and self._last is not None:
            brokers = [broker.id for broker in self._last.brokers]
        for id in brokers:
            self._track_process(outage, id, 0, event.monotonic_ns, has_ended=True)

    def _newest_fault_outage(self, id: int) -> Outage | None:
        """The newest fault that can have an effect on the broker."""
        faults = [fault for fault in self._faults.values() if id in fault.timelines]
        return faults[-1] if faults else None

    # --- partitions -----------------------------------------------------------------------

    def _on_partition_event(self, event: ClusterEvent) -> None:
        tp = TopicPartition(event.topic, event.partition)
        match trace := trace_of(event):
            case t.Elected():
                self._on_elected(tp, event, trace)
            case t.IsrShrunk(_, _, before, isr, cause):
                self._on_isr_changed(tp, event, before, isr, cause)
            case t.IsrExpanded(_, _, before, isr):
                self._on_isr_changed(tp, event, before, isr, "")
            case t.FirstCommitted():
                self._on_first_committed(tp, event)
            case t.Truncated() if outage := self._outage_by_process.get(event.process):
                outage.cut_records += trace.from_offset - trace.to_offset
                outage.add(event)
            case t.LogReset() if outage := self._outage_by_process.get(event.process):
                outage.add(event)
            case t.TopicDeleted():
                self._on_topic_deleted(event)
            case t.ReassignmentCompleted() | t.ReassignmentCancelled():
                for outage in list(self.open):
                    for id in outage.victims.keys() & trace.gone:
                        outage.victims[id].out.discard(tp)
                    self._end_if_recovered(outage)

    def _on_first_committed(self, tp: TopicPartition, event: ClusterEvent) -> None:
        for outage in self.recent:
            if outage.is_over and event.monotonic_ns - outage.last_ns > WRITES_NS:
                continue
            victims = outage.victims.values()
            waiting = {v.id: v.led[tp] for v in victims if v.led.get(tp) and tp not in v.writes}
            for elected_ns in waiting.values():
                if any(o is not outage and o.has_effect_after(elected_ns) for o in self.recent):
                    outage.disturbed.add(tp)
            self._add_to_timelines(outage, event, waiting)

    def _on_elected(self, tp: TopicPartition, event: ClusterEvent, trace: t.Elected) -> None:
        owner = self._causing_outage(trace.before, trace.cause)
        # Clients lose the leader when it dies. The controller may learn of that much later: after
        # the session timeout, or after its own restart.
        lost_ns = self._down.since_ns.get(trace.before, event.monotonic_ns)
        since_ns = self._unserved_since_ns.get(trace.before, {}).pop(tp, lost_ns)
        if trace.leader in self._down.since_ns:
            self._unserved_since_ns.setdefault(trace.leader, {})[tp] = since_ns
        if trace.leader == NO_LEADER:
            if owner is not None:
                owner.without_leader.begin(tp, since_ns)
        else:
            for outage in self.recent:
                if outage.without_leader.end(tp, event.monotonic_ns):
                    self._add_to_timelines(outage, event, outage.timelines)
        if owner is not None:
            self._add_to_timelines(owner, event, [trace.before])

    def _on_isr_changed(
        self, tp: TopicPartition, event: ClusterEvent, before: list[int], isr: list[int], cause: str
    ) -> None:
        at = event.monotonic_ns
        min_isr = self._min_isr(tp)
        for id in before:
            if id in isr:
                continue
            if owner := self._causing_outage(id, cause):
                if min_isr > 1 and len(isr) < min_isr <= len(before):  # With 1, it has no leader.
                    owner.below_min_isr.begin(tp, at)
                owner.left_ns = owner.left_ns or at
                owner.shrunk_ns[tp] = at
                self._add_to_timelines(owner, event, [id])
        for outage in self.recent:
            if len(isr) >= min_isr and outage.below_min_isr.end(tp, at):
                outage.add(event)
        for outage in list(self.open):
            rejoined_brokers = [
                id for id, victim in outage.victims.items() if id in isr and tp in victim.out
            ]
            self._add_to_timelines(outage, event, rejoined_brokers)

    def _causing_outage(self, id: int, cause: str) -> Outage | None:
        """The outage for which the broker loses a leadership or its place in an ISR."""
        if cause not in REMOVALS:
            return None
        return self._outage_by_process.get(id) or (
            self._newest_fault_outage(id) if cause in OF_FAULTS else None
        )

    def _add_to_timelines(self, outage: Outage, event: ClusterEvent, ids: Iterable[int]) -> None:
        for id in list(ids):
            outage.add(event)
            outage.timelines[id].add_events([event])
            self._end_if_recovered(outage)

    def _on_topic_deleted(self, event: ClusterEvent) -> None:
        for outage in self.recent:
            outage.end_downtimes(event.monotonic_ns, event.topic)
        for outage in list(self.open):
            for id in list(outage.timelines):
                outage.timelines[id].add_events([event])
            self._end_if_recovered(outage)

    # --- snapshots ------------------------------------------------------------------------

    def _min_isr(self, tp: TopicPartition) -> int:
        """The number of in-sync replicas below which producers with acks=all are refused."""
        if self._min_isrs is None:
            partitions = self._last.partitions if self._last else []
            self._min_isrs = {(p.topic, p.partition): p.capped_min_isr for p in partitions}
        return self._min_isrs.get(tp, 1)

    def _busy_partitions(self) -> set[TopicPartition] | None:
        """Return the partitions that producers have recently written to most, or None if that is
        not known. Only these partitions show how long an outage blocked writes: in other
        partitions, and in internal topics, the next record may come late for no reason but low
        traffic."""
        earlier = self._earlier or self._middle
        if earlier is None or self._last is None or earlier is self._last:
            return None
        before = _log_end_offsets(earlier)
        grown = {
            tp: end - before.get(tp, 0)
            for tp, end in _log_end_offsets(self._last).items()
            if not tp.topic.startswith("__")
        }
        most = max(grown.values(), default=0)
        return {tp for tp, records in grown.items() if records and records >= most / BUSY}


def _log_end_offsets(snapshot: ClusterSnapshot) -> dict[TopicPartition, int]:
    """The log end of each partition."""
    return {
        partition.tp: max((replica.log_end or 0 for replica in partition.replicas), default=0)
        for partition in snapshot.partitions
    }
