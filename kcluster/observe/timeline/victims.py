"""The steps of one process, from a kill, a pause or a fault until it has recovered."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.wire.bus.events import ClusterEvent

OutageKind: TypeAlias = Literal["killed", "stopped", "paused", "failed", "silent", "fault"]
"""A process has failed if it ended by itself. A broker is silent if it sends no heartbeats."""

EXITS: Final[tuple[OutageKind, ...]] = ("killed", "stopped", "failed")


@dataclass(slots=True, eq=False, kw_only=True)
class Victim:
    """A process that was hit. Times are monotonic, and 0 for what has not happened yet."""

    id: int
    kind: OutageKind
    incarnation: int
    begun_ns: int
    was_fenced: bool
    """Whether the broker was fenced already when it was hit."""
    died_ns: int = 0
    is_silent: bool = False
    """Whether the other processes were not told of its exit."""
    fenced_ns: int = 0
    """When the controller has fenced the broker, or has registered its next incarnation."""
    no_heartbeat_ms: int | None = None
    """How long the controller had waited, if the session has expired."""
    returned_ns: int = 0
    """When the broker registered again, the coordinator was ready, the process was resumed, or its
    fault ended."""
    unfenced_ns: int = 0
    """When the broker was first unfenced after its return."""
    unled: set[TopicPartition] = field(default_factory=set)
    """The partitions that the broker led, and that have no new leader yet."""
    elected_ns: dict[TopicPartition, int] = field(default_factory=dict)
    """When the other partitions that it led got their new leaders."""
    written_ns: dict[TopicPartition, int] = field(default_factory=dict)
    """When the first records were committed under the new leaders."""
    out: set[TopicPartition] = field(default_factory=set)
    """The partitions to whose ISR the broker has to return."""
    back_ns: dict[TopicPartition, int] = field(default_factory=dict)
    """When it returned to the other ISRs."""
    _by_topic: defaultdict[str, set[TopicPartition]] = field(
        default_factory=lambda: defaultdict(set), init=False, repr=False
    )
    """Each partition that has been in `unled` or `out`, and so each in `elected_ns`. Deleting a
    topic visits only its own partitions. Only methods of this class may add to the two sets."""

    def __post_init__(self) -> None:
        for tp in self.unled | self.out | self.elected_ns.keys():
            self._by_topic[tp.topic].add(tp)

    def apply(self, event: ClusterEvent, trace: e.EventTrace, *, is_cause: bool) -> bool:
        """Apply any event, and return whether it is a step of this victim in a partition.
        `is_cause` says whether it is due to this outage if the broker is removed by the event."""
        if not event.topic:
            if event.broker == self.id:
                self._on_process_event(event, trace)
            return False
        tp = TopicPartition(event.topic, event.partition)
        at_ns = event.monotonic_ns
        match trace:
            case t.Elected():
                return self._on_elected(tp, trace, at_ns, is_cause=is_cause)
            case t.IsrShrunk() | t.IsrExpanded() if self.id in trace.isr and tp in self.out:
                self.out.remove(tp)
                if at_ns >= self.begun_ns:
                    self.back_ns[tp] = at_ns
                return True
            case t.IsrShrunk() if is_cause and self.id in trace.before and self.id not in trace.isr:
                self._add_out(tp)
                return True
            case t.FirstCommitted() if self.awaits_first_write(tp):
                # This event may arrive before that of the election.
                is_early = tp in self.unled and event.process != self.id and at_ns > self.begun_ns
                if is_early or 0 < self.elected_ns.get(tp, 0) <= at_ns:
                    self.written_ns[tp] = at_ns
                    return True
            case t.ReassignmentCompleted() | t.ReassignmentCancelled() if self.id in trace.gone:
                self.out.discard(tp)
            case t.TopicDeleted():
                for deleted in self._by_topic.pop(event.topic, ()):
                    self.forget_partition(deleted)
        return False

    def awaits_first_write(self, tp: TopicPartition) -> bool:
        """Whether the broker led the partition, and no new leader has committed a record yet."""
        return tp not in self.written_ns and (tp in self.elected_ns or tp in self.unled)

    def replace_out(self, out: set[TopicPartition], at_ns: int) -> None:
        """Record that the broker is outside the ISRs of exactly these partitions at this time."""
        self.back_ns |= dict.fromkeys(self.out - out, at_ns)
        self.out.clear()
        for tp in out:
            self._add_out(tp)

    def forget_partition(self, tp: TopicPartition) -> None:
        self.unled.discard(tp)
        self.out.discard(tp)
        self.elected_ns.pop(tp, None)

    def _add_unled(self, tp: TopicPartition) -> None:
        self.unled.add(tp)
        self._by_topic[tp.topic].add(tp)

    def _add_out(self, tp: TopicPartition) -> None:
        self.out.add(tp)
        self._by_topic[tp.topic].add(tp)

    def _on_process_event(self, event: ClusterEvent, trace: e.EventTrace) -> None:
        at_ns = event.monotonic_ns
        if at_ns < self.begun_ns:
            if isinstance(trace, t.BrokerFenced | t.BrokerUnfenced):
                self.was_fenced = isinstance(trace, t.BrokerFenced)
            return
        has_returned = False
        match trace:
            case e.Died() if event.incarnation == self.incarnation:
                self.died_ns = self.died_ns or at_ns
                self.is_silent = trace.is_silent
            case t.BrokerFenced(_, cause, silent_ms) if not self.fenced_ns:
                self.fenced_ns = at_ns
                if cause == t.ControllerCause.SESSION_EXPIRED:
                    self.no_heartbeat_ms = silent_ms
            case t.BrokerRegistered():
                self.fenced_ns = self.fenced_ns or at_ns
                has_returned = self.kind != "fault"
            case t.BrokerUnfenced():
                has_returned = self.kind == "silent"
                if self.returned_ns:
                    self.unfenced_ns = self.unfenced_ns or at_ns
            case e.Ready():
                has_returned = self.id == COORDINATOR and event.incarnation > self.incarnation
            case e.Resumed():
                has_returned = self.kind == "paused"
        if has_returned:
            self.returned_ns = self.returned_ns or at_ns

    def _on_elected(
        self, tp: TopicPartition, trace: t.Elected, at_ns: int, *, is_cause: bool
    ) -> bool:
        if trace.leader == self.id and self.kind in EXITS and not self.fenced_ns:
            # The controller did not know yet that the broker was dead, so it will elect another.
            self.elected_ns.pop(tp, None)
            self._add_unled(tp)
            return False
        if at_ns < self.begun_ns:
            self.unled.discard(tp)
            return False
        has_lost = is_cause and trace.before == self.id and not self.returned_ns
        if has_lost and tp not in self.elected_ns:
            self._add_unled(tp)
        if tp not in self.unled:
            return False
        if trace.leader != NO_LEADER:
            self.unled.remove(tp)
            self.elected_ns[tp] = at_ns
        return True
