"""Finds the times in which each partition took no writes with acks=all. No I/O.

    snapshots before and after, the events in between --> PartitionOutageTracker --> PartitionOutage

`outages.py` sorts events by the fault that has caused them. This module sorts them by partition,
and begins with a snapshot, because a kill changes no leader and no ISR while the coordinator is
down. A partition takes writes if its leader and the other members of its ISR run, and the ISR is
large enough.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple, TypeAlias

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.down_processes import DownProcesses
from kcluster.observe.event_traces import trace_of
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.wire.bus.events import ClusterEvent

OutageState: TypeAlias = Literal["no_leader", "below_min_isr", "dead_isr_member"]
"""Why a partition takes no writes. A leader that is down counts as no leader."""

FENCING_CAUSES: Final = (
    t.ControllerCause.PROCESS_ENDED,
    t.ControllerCause.SESSION_EXPIRED,
    t.ControllerCause.BROKER_RESTARTED,
)
"""The causes of the changes with which the coordinator replaces a broker that is down."""


class Condition(NamedTuple):
    """What keeps a partition from taking writes at one moment."""

    state: OutageState
    live_replicas: int
    """How many members of the ISR run."""
    down_brokers: int
    """How many brokers of the whole cluster are down."""
    is_coordinator_down: bool
    awaits_failover: bool
    """Whether the running coordinator has not yet fenced a broker that is down."""


class Span(NamedTuple):
    """A time with the same condition, by the monotonic clock."""

    condition: Condition
    begin_ns: int
    end_ns: int


class PartitionOutage(NamedTuple):
    """A time without a break in which a partition took no writes."""

    partition: PartitionStatus
    """The partition in the last snapshot."""
    spans: list[Span]
    began_earlier: bool
    """Whether the outage had begun before the first snapshot."""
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
            times_ms[condition.state] = times_ms.get(condition.state, 0) + (end_ns - begin_ns) / 1e6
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
        return self.awaits_failover and self.end_cause in FENCING_CAUSES


class _Change(NamedTuple):
    at_ns: int
    condition: Condition | None
    """None if the partition takes writes from now on."""
    cause: str


class _Partition:
    """The leader and the ISR of a partition while the events are applied."""

    def __init__(self, last: PartitionStatus, leader: int, isr: list[int]) -> None:
        self.last = last
        self.leader = leader
        self.isr = isr
        self.changes: list[_Change] = []

    def note_condition(self, at_ns: int, down: DownProcesses, cause: str = "") -> None:
        changes = self.changes
        if changes and changes[-1].at_ns >= at_ns:
            # One decision has several events with the same time. Only its result counts.
            at_ns = changes.pop().at_ns
        condition = self._condition(down)
        if not changes or changes[-1].condition != condition:
            changes.append(_Change(at_ns, condition, cause))

    def _condition(self, down: DownProcesses) -> Condition | None:
        down_ids = down.since_ns.keys()
        live_replicas = len(self.isr - down_ids)
        has_min_isr = len(self.isr) >= self.last.capped_min_isr
        state: OutageState
        if self.leader == NO_LEADER or self.leader in down_ids:
            state = "no_leader"
        elif not has_min_isr:
            state = "below_min_isr"
        elif live_replicas < len(self.isr):
            state = "dead_isr_member"
        else:
            return None
        return Condition(
            state=state,
            live_replicas=live_replicas,
            down_brokers=len(down_ids - {COORDINATOR}),
            is_coordinator_down=COORDINATOR in down_ids,
            awaits_failover=self.leader != NO_LEADER
            and has_min_isr
            and COORDINATOR not in down_ids,
        )


class PartitionOutageTracker:
    """Applies the events between two snapshots to the partitions of the second one."""

    def __init__(
        self,
        before: ClusterSnapshot,
        events: Sequence[ClusterEvent],
        after: ClusterSnapshot,
        begin_ns: int,
    ) -> None:
        """`begin_ns` is the time of `before`, by the monotonic clock."""
        self._begin_ns = begin_ns
        self._down = DownProcesses()
        states = {broker.id: broker.state for broker in before.brokers}
        states[COORDINATOR] = before.coordinator.state
        self._down.since_ns = {id: begin_ns for id, state in states.items() if state != "running"}
        self._partitions: dict[TopicPartition, _Partition] = {}
        self._uncreated: dict[str, list[PartitionStatus]] = {}
        """The partitions that `before` lacks, by topic, until the event of their creation."""
        earlier = {(status.topic_id, status.tp): status for status in before.partitions}
        for last in after.partitions:
            if first := earlier.get((last.topic_id, last.tp)):
                self._add_partition(_Partition(last, first.leader, first.isr), begin_ns)
            else:
                self._uncreated.setdefault(last.topic, []).append(last)
        self._apply_events(events)

    @property
    def agrees_with_last_snapshot(self) -> bool:
        """Whether the events lead to the partitions, leaders and ISRs of the second snapshot. If
        they do not, events are missing, or are newer than that snapshot."""
        return not any(self._uncreated.values()) and all(
            partition.leader == partition.last.leader
            and sorted(partition.isr) == sorted(partition.last.isr)
            for partition in self._partitions.values()
        )

    def outages(self, end_ns: int) -> Iterator[PartitionOutage]:
        """Yield all outages, also ordinary failovers. `end_ns` ends those that still last."""
        for partition in self._partitions.values():
            end = _Change(max(end_ns, partition.changes[-1].at_ns), None, "")
            spans = []
            for change, following in itertools.pairwise([*partition.changes, end]):
                if change.condition is None:
                    continue
                spans.append(Span(change.condition, change.at_ns, following.at_ns))
                if following.condition is None:
                    yield PartitionOutage(
                        partition=partition.last,
                        spans=spans,
                        began_earlier=spans[0].begin_ns == self._begin_ns,
                        is_over=following is not end,
                        end_cause=following.cause,
                    )
                    spans = []

    def _add_partition(self, partition: _Partition, at_ns: int) -> None:
        self._partitions[partition.last.tp] = partition
        partition.note_condition(at_ns, self._down)

    def _apply_events(self, events: Sequence[ClusterEvent]) -> None:
        traces = [trace_of(event) for event in events]
        last_deletions = {
            trace.topic: index
            for index, trace in enumerate(traces)
            if isinstance(trace, t.TopicDeleted)
        }
        # The events before the deletion of a topic are about an earlier topic of the same name.
        history = [
            (event, trace)
            for index, (event, trace) in enumerate(zip(events, traces, strict=True))
            if index > last_deletions.get(event.topic, -1)
        ]
        first_leaders: dict[tuple[str, int], int] = {}
        first_isrs: dict[tuple[str, int], list[int]] = {}
        for _, trace in history:
            if isinstance(trace, t.Elected):
                first_leaders.setdefault((trace.topic, trace.partition), trace.before)
            elif isinstance(trace, t.IsrShrunk | t.IsrExpanded):
                first_isrs.setdefault((trace.topic, trace.partition), trace.before)

        for event, trace in history:
            if isinstance(trace, t.TopicCreated | t.PartitionsAdded):
                # No event has the first leader and ISR, but the first change of each names them.
                for last in self._take_uncreated(trace.topic, trace.partitions):
                    leader = first_leaders.get(last.tp, last.leader)
                    isr = first_isrs.get(last.tp, last.isr)
                    self._add_partition(_Partition(last, leader, isr), event.monotonic_ns)
            elif isinstance(trace, t.Elected | t.IsrShrunk | t.IsrExpanded):
                self._apply_decision(trace, event.monotonic_ns)
            elif self._down.apply_event(event, trace):
                for partition in self._partitions.values():
                    partition.note_condition(event.monotonic_ns, self._down)

    def _take_uncreated(self, topic: str, count: int) -> list[PartitionStatus]:
        """Return the partitions that are new when the topic has `count` of them."""
        uncreated = self._uncreated.get(topic, [])
        self._uncreated[topic] = [last for last in uncreated if last.partition >= count]
        return [last for last in uncreated if last.partition < count]

    def _apply_decision(self, trace: t.Elected | t.IsrShrunk | t.IsrExpanded, at_ns: int) -> None:
        partition = self._partitions.get(TopicPartition(trace.topic, trace.partition))
        if partition is None:
            return
        if isinstance(trace, t.Elected):
            partition.leader = trace.leader
        else:
            partition.isr = trace.isr
        cause = "" if isinstance(trace, t.IsrExpanded) else trace.cause
        partition.note_condition(at_ns, self._down, cause)
