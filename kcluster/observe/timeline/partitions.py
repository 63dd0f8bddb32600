"""The leaders and ISRs of each partition, and the times in which it took no writes with acks=all.

A kill changes no leader and no ISR while the coordinator is down. So these times follow from the
intervals of the processes as well.
"""

from __future__ import annotations

import itertools
from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.event_traces import EventTrace
from kcluster.observe.timeline.processes import Absence, ProcessTimeline
from kcluster.observe.write_obstacles import ImpairedBrokers, Obstacle, find_obstacle

if TYPE_CHECKING:  # The supervisor uses this module, and builds no snapshots.
    from kcluster.observe.snapshot import PartitionStatus

OutageState: TypeAlias = Literal["no_leader", "below_min_isr", "dead_isr_member"]
"""Why a partition takes no writes. A leader that serves nobody counts as no leader."""

STATES: Final[dict[Obstacle, OutageState]] = {
    Obstacle.NO_LEADER: "no_leader",
    Obstacle.LEADER_DOWN: "no_leader",
    Obstacle.LEADER_UNCONFIRMED: "no_leader",
    Obstacle.BELOW_MIN_ISR: "below_min_isr",
    Obstacle.FOLLOWER_DOWN: "dead_isr_member",
}
"""The obstacles that events show."""

FENCING_CAUSES: Final = (
    t.ControllerCause.PROCESS_ENDED,
    t.ControllerCause.SESSION_EXPIRED,
    t.ControllerCause.BROKER_RESTARTED,
)
"""The causes of the changes with which the coordinator replaces a broker that is down."""

NEVER_NS: Final = 2**63
"""A monotonic time that is later than that of any event."""


@dataclass(slots=True)
class LeaderAndIsr:
    """The state of a partition until its next change. None stands for what no event has named."""

    begin_ns: int
    leader: int | None = None
    isr: list[int] | None = None
    cause: str = ""
    """The `ControllerCause` of the change that has begun the state."""


class Condition(NamedTuple):
    """What keeps a partition from taking writes at one moment."""

    obstacle: Obstacle
    live_replicas: int
    """How many members of the ISR run."""
    down_brokers: int
    """How many brokers of the whole cluster are down."""
    is_coordinator_down: bool
    awaits_failover: bool
    """Whether the running coordinator has not yet fenced a broker that serves nobody."""


class Span(NamedTuple):
    """A time with the same condition, by the monotonic clock."""

    condition: Condition
    begin_ns: int
    end_ns: int


class PartitionOutage(NamedTuple):
    """A time without a break in which a partition took no writes."""

    partition: PartitionStatus
    """The present state of the partition."""
    spans: list[Span]
    is_over: bool
    end_cause: str
    """The `ControllerCause` of the change that has ended the outage; empty for none."""

    @property
    def duration_ms(self) -> float:
        return (self.spans[-1].end_ns - self.spans[0].begin_ns) / 1e6

    @property
    def ms_by_state(self) -> dict[OutageState, float]:
        """The time in each state, in the order in which the states began."""
        times_ms: dict[OutageState, float] = {}
        for condition, begin_ns, end_ns in self.spans:
            state = STATES[condition.obstacle]
            times_ms[state] = times_ms.get(state, 0) + (end_ns - begin_ns) / 1e6
        return times_ms

    @property
    def failover_ms(self) -> float:
        """The time in which the partition has only waited for a failover."""
        spans = (span for span in self.spans if span.condition.awaits_failover)
        return sum(span.end_ns - span.begin_ns for span in spans) / 1e6

    @property
    def awaits_failover(self) -> bool:
        """Whether the partition has waited for nothing but a failover so far."""
        return all(span.condition.awaits_failover for span in self.spans)

    @property
    def is_ordinary_failover(self) -> bool:
        """Whether the running coordinator has replaced a broker, or only had to confirm one."""
        obstacles = {span.condition.obstacle for span in self.spans}
        is_confirmation = self.is_over and obstacles == {Obstacle.LEADER_UNCONFIRMED}
        return self.awaits_failover and (self.end_cause in FENCING_CAUSES or is_confirmation)


class PartitionTimeline:
    def __init__(self, processes: ProcessTimeline, limit: int | None) -> None:
        self._processes = processes
        self._limit = limit
        self._states: dict[TopicPartition, deque[LeaderAndIsr]] = {}
        self._by_topic: defaultdict[str, set[TopicPartition]] = defaultdict(set)
        """The keys of `_states`, so that deleting a topic visits only its own partitions."""

    def begin(self, tp: TopicPartition, state: LeaderAndIsr) -> None:
        self._states[tp] = deque([state], self._limit)
        self._by_topic[tp.topic].add(tp)

    def forget(self) -> None:
        self._states.clear()
        self._by_topic.clear()

    def apply(self, trace: EventTrace, at_ns: int) -> None:
        match trace:
            case t.TopicCreated() | t.PartitionsAdded():
                first = trace.before if isinstance(trace, t.PartitionsAdded) else 0
                for index in range(first, trace.partitions):
                    self.begin(TopicPartition(trace.topic, index), LeaderAndIsr(at_ns))
            case t.TopicDeleted():
                for tp in self._by_topic.pop(trace.topic, ()):
                    del self._states[tp]
            case t.Elected():
                states = self._add_state(trace, at_ns, trace.cause)
                # No event has the first leader and ISR, but the first change of each names them.
                if states[-1].leader is None:
                    for state in states:
                        state.leader = trace.before
                states[-1].leader = trace.leader
            case t.IsrShrunk() | t.IsrExpanded():
                cause = trace.cause if isinstance(trace, t.IsrShrunk) else ""
                states = self._add_state(trace, at_ns, cause)
                if states[-1].isr is None:
                    for state in states:
                        state.isr = trace.before
                states[-1].isr = trace.isr

    def _add_state(self, trace: t.PartitionTrace, at_ns: int, cause: str) -> deque[LeaderAndIsr]:
        tp = TopicPartition(trace.topic, trace.partition)
        if tp not in self._states:
            self.begin(tp, LeaderAndIsr(0))
        states = self._states[tp]
        last = states[-1]
        states.append(LeaderAndIsr(max(at_ns, last.begin_ns), last.leader, last.isr, cause))
        return states

    # --- queries --------------------------------------------------------------------------

    def agrees_with(self, partitions: Iterable[PartitionStatus]) -> bool:
        """Whether the events lead to these partitions, with their leaders and ISRs. If they do not,
        events are missing, or are newer than the snapshot."""
        for partition in partitions:
            if partition.tp not in self._states:
                return False
            last = self._states[partition.tp][-1]
            if last.leader not in (None, partition.leader):
                return False
            if last.isr is not None and sorted(last.isr) != sorted(partition.isr):
                return False
        return True

    def last_service_ns(self, tp: TopicPartition) -> int:
        """Return until when a leader had served the partition before its last change. The
        controller learns of a death only after the session timeout, or after its own restart."""
        until_ns = self._states[tp][-1].begin_ns
        for state in reversed(self._states[tp]):
            if state.leader is not None and state.leader != NO_LEADER:
                absent_ns = self._processes.absent_since_ns(state.leader, until_ns)
                if absent_ns > state.begin_ns:
                    return absent_ns
            until_ns = state.begin_ns or until_ns
        return until_ns

    def outages(self, partitions: Iterable[PartitionStatus], end_ns: int) -> list[PartitionOutage]:
        """Return all outages of partitions that agree with the timeline, also ordinary failovers.
        `end_ns` ends those that still last."""
        impairments = _Impairments(self._processes)
        outages = []
        for partition in partitions:
            changes = list(_changes(partition, self._states.get(partition.tp, ()), impairments))
            end = _Change(max([end_ns, *(change.at_ns for change in changes)]), None, "")
            spans = []
            for change, following in itertools.pairwise([*changes, end]):
                if change.condition is not None:
                    spans.append(Span(change.condition, change.at_ns, following.at_ns))
                    if following.condition is None:
                        is_over = following is not end
                        outages.append(PartitionOutage(partition, spans, is_over, following.cause))
                        spans = []
        return outages


class _Change(NamedTuple):
    at_ns: int
    condition: Condition | None
    """None if the partition takes writes from now on."""
    cause: str


class _Impairments:
    """Looks up which processes served nobody at a time, and when that changed next."""

    def __init__(self, processes: ProcessTimeline) -> None:
        self._times_ns: list[int] = []
        self._brokers = [ImpairedBrokers(set(), set())]
        """The state before the first of `_times_ns`, and then the state from each of them on."""
        self._times_ns_by_id: defaultdict[int, list[int]] = defaultdict(list)
        before: dict[int, Absence] = {}
        for at_ns, absences in processes.absences():
            unconfirmed = {id for id, state in absences.items() if state == "unconfirmed"}
            self._times_ns.append(at_ns)
            self._brokers.append(ImpairedBrokers(absences.keys() - unconfirmed, unconfirmed))
            for id, _ in absences.items() ^ before.items():
                self._times_ns_by_id[id].append(at_ns)
            before = absences

    def at(self, at_ns: int) -> ImpairedBrokers:
        """Return the state after all changes up to and including this time."""
        return self._brokers[bisect_right(self._times_ns, at_ns)]

    def next_change_ns(self, after_ns: int) -> int:
        """Return when any process changed its state next, or NEVER_NS."""
        return _first_after(self._times_ns, after_ns)

    def next_change_of_ns(self, ids: Iterable[int], after_ns: int) -> int:
        """Return when one of these processes changed its state next, or NEVER_NS."""
        return min(_first_after(self._times_ns_by_id[id], after_ns) for id in ids)


def _first_after(times_ns: Sequence[int], after_ns: int) -> int:
    index = bisect_right(times_ns, after_ns)
    return times_ns[index] if index < len(times_ns) else NEVER_NS


def _changes(
    partition: PartitionStatus, states: Sequence[LeaderAndIsr], impairments: _Impairments
) -> Iterator[_Change]:
    """Yield the condition of a partition at each time at which it may have changed. While the
    partition takes writes, only its leader and the members of its ISR can change that."""
    for state, following in itertools.pairwise([*states, LeaderAndIsr(NEVER_NS)]):
        at_ns = state.begin_ns
        # One decision has several events with the same time. Only its result counts.
        while at_ns < following.begin_ns:
            condition = find_condition(partition, state, impairments.at(at_ns))
            yield _Change(at_ns, condition, state.cause if at_ns == state.begin_ns else "")
            if condition is None:
                leader, isr = _leader_and_isr(partition, state)
                at_ns = impairments.next_change_of_ns({leader, *isr}, at_ns)
            else:
                at_ns = impairments.next_change_ns(at_ns)


def _leader_and_isr(partition: PartitionStatus, state: LeaderAndIsr) -> tuple[int, list[int]]:
    """What no event has named has never changed, so the present state of the partition has it."""
    leader = partition.leader if state.leader is None else state.leader
    isr = partition.isr if state.isr is None else state.isr
    return leader, isr


def find_condition(
    partition: PartitionStatus, state: LeaderAndIsr, brokers: ImpairedBrokers
) -> Condition | None:
    """Return what keeps the partition from taking writes in this state, or None."""
    leader, isr = _leader_and_isr(partition, state)
    obstacle = find_obstacle(leader, isr, partition.capped_min_isr, brokers)
    if obstacle is None:
        return None
    is_coordinator_down = COORDINATOR in brokers.down
    is_whole = leader != NO_LEADER and len(isr) >= partition.capped_min_isr
    return Condition(
        obstacle=obstacle,
        live_replicas=len(set(isr) - brokers.down),
        down_brokers=len(brokers.down) - is_coordinator_down,
        is_coordinator_down=is_coordinator_down,
        awaits_failover=is_whole and not is_coordinator_down,
    )
