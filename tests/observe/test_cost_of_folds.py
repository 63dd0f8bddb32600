"""The work of folding events grows with their number, and not with its square."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.process_causes import ProcessCauses
from kcluster.observe.rebalances import explain_group
from kcluster.observe.timeline.faults import FaultIndex, FaultTimeline
from kcluster.observe.timeline.intervals import RangeIndex
from kcluster.observe.timeline.outages import OutageTimeline
from kcluster.observe.timeline.partitions import LeaderAndIsr, PartitionTimeline
from kcluster.observe.timeline.processes import ProcessTimeline
from kcluster.observe.timeline.timeline import Timeline
from kcluster.observe.timeline.victims import Victim
from kcluster.wire.bus.events import ClusterEvent
from tests.support.line_count import lines_run
from tests.support.observe.fake_journal import FakeJournal, clock
from tests.support.tui.examples import large

ENDED = t.ControllerCause.PROCESS_ENDED


def assert_linear(cost: Callable[[int], int]) -> None:
    """`cost` gives the lines of Python for a size. Ten times the size may cost 12 times as much."""
    cost(1)  # The first call fills caches.
    assert cost(200) < 12 * cost(20)


class Parts:
    """The parts of a timeline that fold the events about processes and partitions."""

    def __init__(self) -> None:
        self.processes = ProcessTimeline(None)
        self.partitions = PartitionTimeline(self.processes, None)
        self.outages = OutageTimeline(self.processes, self.partitions)

    def apply(self, events: list[ClusterEvent]) -> None:
        for event in events:
            trace = e.trace_of(event)
            assert trace is not None
            if event.topic:
                self.partitions.apply(trace, event.monotonic_ns)
            else:
                self.processes.apply(event, trace)
            self.outages.apply(event, trace, known_since_ns=0)


def topics(count: int) -> list[str]:
    return [f"t{number}" for number in range(count)]


def deletions(names: list[str]) -> list[ClusterEvent]:
    journal = FakeJournal()
    journal.coordinator(5_000, *map(t.TopicDeleted, names))
    return journal.events


def coordinator_kills(count: int) -> list[ClusterEvent]:
    journal = FakeJournal()
    for at in range(1_000, 1_000 * (count + 1), 1_000):
        journal.killed(at, COORDINATOR)
        journal.started(at + 100, COORDINATOR)
        journal.ready(at + 200, COORDINATOR)
    return journal.events


@pytest.mark.parametrize(
    "new_leader", [None, 2, NO_LEADER], ids=["healthy", "broker down", "no leaders"]
)
def test_deleting_a_topic_visits_only_its_own_partitions(new_leader: int | None) -> None:
    def cost(count: int) -> int:
        names = ["kept", *topics(count)]
        journal = FakeJournal()
        journal.coordinator(0, *(t.TopicCreated(name, 1, 2) for name in names))
        if new_leader is not None:
            journal.killed(1_000, 1)
            for name in names:
                shrunk = t.IsrShrunk(name, 0, [1, 2], [2], ENDED)
                journal.coordinator(1_005, shrunk, t.Elected(name, 0, 1, new_leader, 1, "", ENDED))
        parts = Parts()
        parts.apply(journal.events)
        events = deletions(topics(count))
        lines = lines_run(lambda: parts.apply(events))
        if outage := parts.outages.current:
            kept = {TopicPartition("kept", 0)}
            victim = outage.victims[1]
            assert victim.out == victim.unled | victim.elected_ns.keys() == kept
            assert outage.without_leader.open.keys() == (kept if new_leader == NO_LEADER else set())
        return lines

    assert_linear(cost)


def test_a_victim_forgets_deleted_partitions_that_it_knows_from_the_metadata() -> None:
    def cost(count: int) -> int:
        names = topics(count)
        victim = Victim(
            id=1,
            kind="killed",
            incarnation=1,
            begun_ns=1,
            was_fenced=False,
            unled={TopicPartition(name, 0) for name in names},
        )
        victim.replace_out({TopicPartition(name, 1) for name in names}, at_ns=2)
        events = [(event, t.TopicDeleted(event.topic)) for event in deletions(names)]
        lines = lines_run(lambda: [victim.apply(*item, is_cause=True) for item in events])
        assert not victim.unled and not victim.out
        return lines

    assert_linear(cost)


def test_the_outages_between_two_snapshots_find_the_busy_partitions_once() -> None:
    def cost(count: int) -> int:
        parts = Parts()
        parts.outages.observe(large(3, count))
        parts.outages.observe(large(3, count, second=3))
        events = coordinator_kills(count)
        return lines_run(lambda: parts.apply(events))

    assert_linear(cost)


def test_a_partition_that_takes_writes_skips_the_changes_of_other_processes() -> None:
    def cost(count: int) -> int:
        partitions = large(3, count).partitions
        parts = Parts()
        for partition in partitions:
            parts.partitions.begin(partition.tp, LeaderAndIsr(0, 1, [1, 2, 3]))
        parts.apply(coordinator_kills(count))
        assert parts.partitions.outages(partitions, 10**15) == []
        return lines_run(lambda: parts.partitions.outages(partitions, 10**15))

    assert_linear(cost)


@pytest.mark.parametrize("cause", ["fault", "stall"])
def test_a_cause_is_found_without_visiting_all_faults_and_stalls(cause: str) -> None:
    def cost(count: int) -> int:
        journal = FakeJournal()
        journal.faulty(0, count, "3-4")  # This fault outlasts all others.
        changes = []
        for number in range(count):
            at = 20_000 * (number + 1)
            if cause == "fault":
                journal.faulty(at, number, "1-2")
            journal.coordinator(at + 500, t.IsrShrunk("orders", 0, [1, 2], [1], ""))
            changes.append(journal.events[-1])
            if cause == "fault":
                journal.faulty(at + 1_000, number, "1-2", "FaultHealed")
            else:
                journal.by(at + 1_000, 2, t.BrokerStalled(2, 1_000, is_disk=True))
        timeline = Timeline(has_partitions=False)
        timeline.apply(journal.events)

        def explain() -> None:
            causes = ProcessCauses(timeline, clock)
            for change in changes:
                assert causes.silence_causes(2, 1, change, within_ms=500)
                assert not causes.log_failure_causes(2, change, change)

        return lines_run(explain)

    assert_linear(cost)


@pytest.mark.parametrize("is_same_topic", [False, True])
def test_a_rebalance_visits_only_the_new_events_of_its_topics(is_same_topic: bool) -> None:
    def cost(count: int) -> int:
        journal = FakeJournal()
        for epoch, name in enumerate(["orders"] * count if is_same_topic else topics(count)):
            journal.coordinator(100 * epoch, t.TopicCreated(name, 1, 3))
            journal.by(
                100 * epoch + 10,
                1,
                t.GroupEpoch("g", epoch, t.TOPICS_CHANGED),
                t.PartitionsMoved("g", "", "a", name, [0], 1, -1),
                t.GroupSettled("g", epoch, 1, 1, 0, 0, 0, 0, 0, 0, 0),
            )
        return lines_run(lambda: explain_group(journal.events, "g", clock))

    assert_linear(cost)


def test_the_index_of_ranges_finds_the_same_as_a_scan() -> None:
    random = Random(1)
    for count in range(40):
        begins = [random.randrange(50) for _ in range(count)]
        ranges = [(begin, begin + random.choice([0, 1, 5, 40])) for begin in begins]
        index = RangeIndex(ranges)
        for last in range(-1, 60):
            first = last - random.randrange(5)
            expected = {
                position
                for position, (begin, end) in enumerate(ranges)
                if begin <= last and end >= first
            }
            assert index.find(begun_until=last, ended_from=first) == expected


def test_the_index_of_faults_finds_the_same_as_a_scan_when_the_wall_clock_jumps() -> None:
    random = Random(1)
    journal = FakeJournal()
    for number in range(100):
        journal.faulty(4_000 * number, number, "1-2")
        journal.faulty(4_000 * number + 1_000, number - random.randrange(3), "1-2", "FaultHealed")
    jumps_ms = [0, 0, 0, 3_000, -3_000, 60_000, -60_000]
    events = [replace(it, at_ms=it.at_ms + random.choice(jumps_ms)) for it in journal.events]
    faults = FaultTimeline(None)
    for event in events:
        trace = e.trace_of(event)
        assert isinstance(trace, e.FaultTrace)
        faults.apply(event, trace)
    index = FaultIndex(faults.intervals)
    for event in events:
        for within_ms in (0, 3_000, 30_000):
            expected = [it for it in faults.intervals if it.covers(event, within_ms)]
            assert index.covering(event, within_ms) == expected
