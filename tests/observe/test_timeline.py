"""The timeline keeps what it knows across rotations and boots, and guesses nothing across a gap."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.outage_texts import describe_outage
from kcluster.observe.process_causes import UNKNOWN
from kcluster.observe.timeline.timeline import Timeline
from kcluster.wire.bus.events import LASTING_TYPES
from tests.support.observe.failovers import fencing, returning
from tests.support.observe.fake_journal import NOON_MS, FakeJournal
from tests.support.observe.histories import history

MISSING = "its effects are unknown, because events are missing"


def timeline_of(events) -> Timeline:
    timeline = Timeline()
    timeline.apply_journal(events)
    return timeline


def lines(timeline: Timeline) -> list[str]:
    return [describe_outage(outage) for outage in timeline.outages.recent]


def intervals(timeline: Timeline, id: int) -> list[tuple[str, int, int | None]]:
    return [
        (it.state, it.begun.at_ms - NOON_MS, it.ended and it.ended.at_ms - NOON_MS)
        for it in timeline.processes.intervals[id]
    ]


def failover() -> FakeJournal:
    journal = FakeJournal()
    journal.coordinator(0, t.TopicCreated("orders", 3, 3))
    journal.killed(1_000, 1)
    fencing(journal, 1_005)
    journal.started(2_000, 1)
    returning(journal, 2_100)
    return journal


def test_events_give_the_same_answers_one_by_one_as_all_at_once() -> None:
    events = failover().events
    timeline = Timeline()
    for event in events:
        timeline.apply([event])
    expected = ["broker 1 killed: 2 leaders moved in 7 ms, in sync again after 1.1 s"]
    assert lines(timeline) == lines(timeline_of(events)) == expected
    assert intervals(timeline, 1) == [("down", 1_000, 2_102)]


def test_no_event_can_be_missing_from_an_outage_unnoticed() -> None:
    events = failover().events
    for index in range(2, len(events) - 1):
        timeline = timeline_of(events[:index] + events[index + 1 :])
        assert lines(timeline) == [f"broker 1 killed: {MISSING}"], events[index]


@pytest.mark.parametrize("is_rotation", [True, False])
def test_a_pause_explains_a_fencing_across_a_rotation_but_not_across_a_gap(is_rotation) -> None:
    journal = FakeJournal()
    journal.coordinator(0, t.TopicCreated("orders", 3, 3))
    journal.paused(1_000, 1)
    journal.missing(50)
    if is_rotation:
        journal.events[:] = [event for event in journal.events if event.type in LASTING_TYPES]
    fencing(journal, 4_000, cause="session expired")
    cause = history(journal).changes[-1].causes[-1]
    assert cause == ("paused by pause-broker since 12:00:01.000" if is_rotation else UNKNOWN)
    assert lines(timeline_of(journal.events)) == [f"broker 1 paused: {MISSING}"]


def test_an_outage_after_a_boot_has_its_own_times() -> None:
    events = failover().events
    hour_ns = 3_600 * 10**9
    before = [replace(it, monotonic_ns=it.monotonic_ns + hour_ns) for it in events]
    after = [replace(it, seq=it.seq + len(events), at_ms=it.at_ms + 90_000) for it in events]
    timeline = timeline_of(before + after)
    first, second = lines(timeline)
    assert first == second
    assert timeline.processes.interval_at(1, "down", timeline.last) is None


def test_a_broker_serves_nobody_from_its_pause_until_it_is_confirmed() -> None:
    journal = FakeJournal()
    journal.paused(0, 1)
    journal.resumed(5_000, 1)
    journal.by(5_002, 1, t.BrokerUnconfirmed(1))
    journal.paused(6_000, 1)
    journal.resumed(6_100, 1)
    journal.by(9_000, 1, t.BrokerConfirmed(1))
    assert intervals(timeline_of(journal.events), 1) == [
        ("paused", 0, 5_000),
        ("unconfirmed", 5_000, 6_000),
        ("paused", 6_000, 6_100),
        ("unconfirmed", 6_100, 9_000),
    ]


def test_a_dead_broker_stays_down_when_the_controller_unfences_it_too_late() -> None:
    journal = FakeJournal()
    journal.coordinator(0, t.BrokerRegistered(1, 5))
    journal.killed(10, 1)
    journal.coordinator(14, t.BrokerUnfenced(1, 5))
    assert intervals(timeline_of(journal.events), 1) == [("down", 10, None)]


def test_a_paused_process_that_is_stopped_is_not_back_when_it_is_resumed() -> None:
    journal = FakeJournal()
    journal.paused(0, COORDINATOR)
    journal.signalled(1_000, COORDINATOR, "SIGTERM")
    journal.resumed(1_001, COORDINATOR)
    journal.died(1_010, COORDINATOR, "exit 0 by command")
    assert lines(timeline_of(journal.events))[-1] == "coordinator stopped: still down"


@pytest.mark.parametrize(
    ("kind", "target", "effect", "fields"),
    [
        (
            "link",
            "1>2,coordinator",
            "drops",
            {"processes": [1], "peers": [2, -2], "is_one_way": True},
        ),
        ("link", "2-all", "drops", {"processes": [2], "peers": []}),
        ("disk", "all", "delays each write", {"processes": [], "is_slow_disk": True}),
        ("disk", "3", "has no free space", {"processes": [3], "fails_writes": True}),
    ],
)
def test_a_fault_of_an_earlier_release_is_read_from_its_text(kind, target, effect, fields) -> None:
    journal = FakeJournal()
    journal.faulty(0, 1, target, kind=kind, effect=effect)
    expected = e.FaultSet(1, kind, target, effect, **({"is_slow_disk": False} | fields))
    assert [it.fault for it in timeline_of(journal.events).faults.intervals] == [expected]


def test_a_limit_bounds_the_intervals() -> None:
    journal = FakeJournal()
    for number in range(50):
        journal.paused(10 * number, 1)
        journal.resumed(10 * number + 5, 1)
    timeline = Timeline(limit=3)
    timeline.apply(journal.events)
    assert [begin for _, begin, _ in intervals(timeline, 1)] == [470, 480, 490]


def test_a_fault_ends_with_a_supervisor_that_is_killed_while_the_coordinator_is_down() -> None:
    journal = FakeJournal()
    for id in (COORDINATOR, 1):
        journal.started(0, id)
    journal.killed(100, COORDINATOR)
    journal.faulty(200, 1, "1-2")
    journal.cluster_starts(8_990)
    for id in (COORDINATOR, 1):
        journal.started(9_000, id)
    timeline = timeline_of(journal.events)
    assert not timeline.faults.open and not timeline.outages.open


def test_a_late_event_is_no_boot() -> None:
    journal = FakeJournal()
    journal.paused(1_000, 1)
    journal.resumed(91_000, 1)
    journal.by(990, 1, t.BrokerStalled(1, 1_000, is_disk=True))
    journal.paused(92_000, 1)
    assert timeline_of(journal.events).last == journal.events[-1]


def test_a_process_that_is_paused_during_its_start_is_down_until_it_is_ready() -> None:
    journal = FakeJournal()
    journal.killed(1_000, 1)
    journal.started(1_500, 1)
    journal.paused(1_600, 1)
    journal.resumed(1_700, 1)
    journal.ready(5_000, 1)
    assert intervals(timeline_of(journal.events), 1)[-1] == ("down", 1_700, 5_000)
