from __future__ import annotations

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.observe.timeline.faults import count_injected_faults
from kcluster.observe.timeline.timeline import Timeline
from kcluster.tools.chaos.load_checks import fault_periods as bounds
from kcluster.tools.chaos.load_checks.fault_periods import (
    FaultPeriod,
    command_effect_time_ms,
    faults_during,
)
from tests.support.observe.fake_journal import NOON_MS, FakeJournal


def faults(journal: FakeJournal, until_ms: int = 10_000) -> list[FaultPeriod]:
    timeline = Timeline()
    timeline.apply(journal.events)
    return faults_during(timeline, NOON_MS, until_ms)


def test_a_process_is_broken_from_its_end_until_it_is_ready_again() -> None:
    journal = FakeJournal()
    journal.killed(1_000, 2)
    journal.started(2_000, 2)
    journal.ready(2_200, 2)
    journal.asked(3_000, COORDINATOR)
    journal.died(3_010, COORDINATOR, "stopped")
    assert faults(journal) == [
        FaultPeriod(
            subject="broker 2",
            text="down: SIGKILL by kill-broker",
            begin_ms=1_000,
            end_ms=2_200,
            times=1,
            kind="down",
            target="2",
        ),
        FaultPeriod(
            subject="coordinator",
            text="down: stopped by a command such as stop-broker or restart",
            begin_ms=3_010,
            end_ms=None,
            times=1,
            kind="down",
            target="coordinator",
        ),
    ]


def test_only_faults_count_that_commands_caused_during_the_run() -> None:
    journal = FakeJournal()
    journal.paused(-1, 3)
    journal.resumed(100, 3)
    journal.died(200, 1, "exit code 1")
    journal._did(at=300, type="chaos", event="FaultHealed", text="", id=-1, fields={"fault": 1})
    journal._did(at=310, type="chaos", event="Asked", text="", id=2, fields={"is_repair": True})
    journal.killed(1_001, 2)
    assert count_injected_faults(journal.events, NOON_MS, NOON_MS + 1_000) == 0
    journal.killed(0, 2)
    journal.asked(400, 1)
    journal.paused(500, 3)
    journal._did(at=1_000, type="chaos", event="FaultSet", text="", id=-1, fields={"fault": 2})
    assert count_injected_faults(journal.events, NOON_MS, NOON_MS + 1_000) == 4


def test_a_pause_ends_with_the_process() -> None:
    journal = FakeJournal()
    journal.paused(-500, 3)
    journal.resumed(800, 3)
    journal.paused(1_000, 3)
    journal.killed(2_000, 3)
    assert [(period.text, period.begin_ms, period.end_ms) for period in faults(journal)] == [
        ("paused", -500, 800),
        ("paused", 1_000, 2_000),
        ("down: SIGKILL by kill-broker", 2_000, None),
    ]


def test_faults_that_commands_set_have_their_own_spans() -> None:
    journal = FakeJournal()
    fields = {"fault": 4, "kind": "link", "target": "1-2", "effect": "drops all messages"}
    for at, event in ((100, "FaultSet"), (900, "FaultHealed")):
        journal._did(at=at, type="chaos", event=event, text="", id=-1, fields=fields)  # type: ignore[arg-type]
    assert faults(journal) == [
        FaultPeriod(
            subject="link 1-2",
            text="drops all messages",
            begin_ms=100,
            end_ms=900,
            times=1,
            kind="link",
            target="1-2",
        )
    ]


def test_a_fault_ends_when_its_supervisor_is_killed() -> None:
    journal = FakeJournal()
    journal.started(-900, COORDINATOR)
    fields = {"fault": 1, "kind": "request", "target": "Produce", "effect": "fails"}
    journal._did(at=-800, type="chaos", event="FaultSet", text="", id=-1, fields=fields)
    journal.cluster_starts(-500)
    assert faults(journal) == []
    journal._did(
        at=100, type="chaos", event="FaultSet", text="", id=-1, fields=fields | {"target": "Fetch"}
    )
    assert [(fault.subject, fault.begin_ms) for fault in faults(journal)] == [
        ("request Fetch", 100)
    ]


def test_a_moved_clock_is_listed_at_its_moment() -> None:
    journal = FakeJournal()
    journal.coordinator(300, t.ClockAdvanced(604_800_000, 604_800_000))
    [fault] = faults(journal)
    assert (fault.subject, fault.begin_ms, fault.end_ms) == ("clock", 300, 300)


def test_a_broker_that_was_removed_is_not_broken() -> None:
    journal = FakeJournal()
    journal.died(-900, 4)
    journal._did(-800, "process", "Removed", "removed from the cluster", 4)
    assert faults(journal) == []


def test_faults_before_and_after_the_load_are_left_out() -> None:
    journal = FakeJournal()
    journal.paused(-900, 1)
    journal.resumed(-500, 1)
    journal.killed(20_000, 1)
    assert faults(journal) == []


def test_many_faults_that_follow_each_other_closely_become_one() -> None:
    journal = FakeJournal()
    count = 3 * bounds.FAULTS_MAX
    for number in range(count):
        at = number * 100 + (500_000 if number >= count // 2 else 0)
        journal.paused(at, 1)
        journal.resumed(at + 40, 1)
    periods = faults(journal, 1_200_000)
    assert len(periods) <= bounds.FAULTS_MAX
    assert sum(fault.times for fault in periods) == count
    assert (periods[0].begin_ms, periods[-1].end_ms) == (0, 500_000 + (count - 1) * 100 + 40)
    assert not any(fault.begin_ms < 400_000 < (fault.end_ms or 0) for fault in periods)


def test_a_command_takes_effect_when_its_fault_begins_on_the_time_line() -> None:
    journal = FakeJournal()
    journal.killed(500, 2)
    journal.ready(2_100, 2)
    journal.killed(2_500, 1)
    _, fault = faults(journal)
    assert command_effect_time_ms(journal.events, NOON_MS + 2_000) == NOON_MS + fault.begin_ms
    assert command_effect_time_ms(journal.events, NOON_MS + 3_000) == NOON_MS + 3_000
    journal.ready(3_400, 1)
    assert command_effect_time_ms(journal.events, NOON_MS + 3_000) == NOON_MS + 3_400
