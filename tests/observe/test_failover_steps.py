"""`Failover` finds the steps of a failover in events."""

from __future__ import annotations

from kcluster.basics.process_ids import COORDINATOR
from kcluster.cli.reports.kills import format_step
from kcluster.core import traces as t
from kcluster.core.metadata import records as r
from kcluster.observe.failover_steps import Failover
from kcluster.wire.bus.control import ProcessEvent
from kcluster.wire.bus.servers import ProcessState
from tests.support.observe.failovers import (
    EPOCHS,
    FollowedFailover,
    begun,
    fencing,
    image,
    ms_until,
    returning,
)
from tests.support.observe.fake_journal import FakeJournal


def tells(failover: Failover, golden: str) -> None:
    lines = [format_step(step).strip() for step in failover.steps()]
    assert lines == [line.strip() for line in golden.strip().splitlines()]


def test_a_killed_broker_passes_each_stage_until_it_has_recovered() -> None:
    journal = FakeJournal()
    failover = begun([1], image(), journal)
    fencing(journal, 1_005)
    journal.by(1_030, 3, t.FirstCommitted("orders", 2, 5, 812))
    journal.by(1_044, 2, t.FirstCommitted("orders", 0, 5, 710))
    journal.by(
        1_045, 2, t.FirstCommitted("orders", 1, 4, 10)
    )  # the victim never led this partition
    returning(journal, 2_100)
    reached = []
    for event in journal.events:
        failover.add_events([event])
        if not reached or reached[-1] != failover.describe_stage():
            reached.append(failover.describe_stage())
    assert reached == [
        "died",
        "detected: no leader for 2 partitions, such as orders-0",
        "detected: no leader for orders-2",
        "elected: broker 1 is not back",
        "elected: not in the ISR of 3 partitions, such as orders-0",
        "elected: not in the ISR of 2 partitions, such as orders-1",
        "elected: not in the ISR of orders-2",
        "recovered",
    ]
    tells(
        failover,
        """
              0.0 ms  broker 1         signalled
              3.0 ms  broker 1         died
              5.0 ms  broker 1         detected: fenced
              7.0 ms  broker 1         elected: leaders for the 2 partitions that it led, the first after 5.0 ms, the last orders-2
             30.0 ms  broker 1         first write after the election: orders-2
          1,100.0 ms  broker 1         registered again
          1,120.0 ms  broker 1         back in the ISR of 3 partitions, the first after 1,110.0 ms, the last orders-2
          1,120.0 ms  broker 1         recovered
        """,  # noqa: E501
    )
    assert [ms_until(failover, stage) for stage in ("detected", "elected", "recovered")] == [
        5,
        7,
        1120,
    ]


def test_a_broker_that_led_nothing_needs_no_elections() -> None:
    journal = FakeJournal()
    failover = begun([3], image(leaders=(1, 2)), journal)
    journal.coordinator(1_006, t.BrokerFenced(3, "died"))
    failover.add_events(journal.events)
    assert failover.is_reached("elected")
    tells(
        failover,
        """
              0.0 ms  broker 3         signalled
              3.0 ms  broker 3         died
              6.0 ms  broker 3         detected: fenced
              6.0 ms  broker 3         elected: it led no partition
        """,
    )


def test_the_coordinator_has_recovered_when_it_is_ready() -> None:
    journal = FakeJournal()
    failover = begun([COORDINATOR], image(), journal)
    failover.add_events(journal.events)
    assert failover.is_reached("elected")
    assert not failover.is_reached("recovered")
    journal.started(2_000, COORDINATOR)
    journal.ready(2_040, COORDINATOR)
    failover.add_events(journal.events)
    tells(
        failover,
        """
              0.0 ms  the coordinator  signalled
              3.0 ms  the coordinator  died
          1,040.0 ms  the coordinator  recovered
        """,
    )


def test_a_broker_killed_with_the_coordinator_keeps_its_place_in_the_isr() -> None:
    journal = FakeJournal()
    failover = begun([COORDINATOR, 1], image(leaders=(1,)), journal)
    journal.started(2_000, COORDINATOR)
    journal.ready(2_040, COORDINATOR)
    journal.coordinator(
        2_041,
        t.BrokerFenced(1, "died"),
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=-1,
            leader_epoch=5,
            source="none",
            cause="died",
        ),
    )
    journal.coordinator(2_100, t.BrokerRegistered(1, 40, "crash"))
    journal.coordinator(2_102, t.BrokerUnfenced(1, 40))
    failover.add_events(journal.events)
    assert failover.describe_stage() == "detected: no leader for orders-0"
    journal.coordinator(
        2_103,
        t.Elected(
            topic="orders",
            partition=0,
            before=-1,
            leader=1,
            leader_epoch=6,
            source="isr",
            cause="did not come back",
        ),
    )
    failover.add_events(journal.events)
    assert failover.is_reached("recovered")
    assert ms_until(failover, "recovered") == 1103


def test_a_controlled_shutdown_moves_leaders_before_the_process_ends() -> None:
    journal = FakeJournal()
    journal.signalled(1_000, 1, "SIGTERM")
    for partition in (0, 2):
        journal.coordinator(
            1_002,
            t.IsrShrunk("orders", partition, [1, 2, 3], [2, 3], "shutting down"),
            t.Elected(
                topic="orders",
                partition=partition,
                before=1,
                leader=2,
                leader_epoch=5,
                source="isr",
                cause="shutting down",
            ),
        )
    journal.died(1_050, 1, "exit 0 by command")
    journal.coordinator(1_055, t.BrokerFenced(1, "died"))
    failover = FollowedFailover(
        [ProcessEvent("signalled", 1, 1, journal.events[0].monotonic_ns)], image()
    )
    failover.add_events(journal.events)
    assert [(step.event, step.ms) for step in failover.steps()] == [
        ("signalled", 0),
        ("elected", 2),
        ("died", 50),
        ("detected", 55),
    ]


def test_changes_between_the_image_and_the_kill_are_taken_into_account() -> None:
    journal = FakeJournal()
    journal.coordinator(
        990,
        t.Elected(
            topic="orders",
            partition=0,
            before=1,
            leader=2,
            leader_epoch=5,
            source="preferred",
            cause="rebalance",
        ),
    )
    journal.coordinator(
        991,
        t.Elected(
            topic="orders",
            partition=1,
            before=2,
            leader=1,
            leader_epoch=5,
            source="preferred",
            cause="rebalance",
        ),
    )
    journal.coordinator(992, t.IsrShrunk("orders", 0, [1, 2, 3], [2, 3], "lag"))
    failover = begun([1], image(leaders=(1, 2)), journal)
    journal.coordinator(
        1_006,
        t.BrokerFenced(1, "died"),
        t.Elected(
            topic="orders",
            partition=1,
            before=1,
            leader=2,
            leader_epoch=6,
            source="isr",
            cause="died",
        ),
    )
    failover.add_events(journal.events)
    [victim] = failover.victims.values()
    assert [str(tp) for tp in victim.elected_ns] == ["orders-1"]
    assert [str(tp) for tp in victim.out] == ["orders-0"]
    assert ms_until(failover, "elected") == 6


def test_a_topic_that_is_deleted_is_not_waited_for() -> None:
    journal = FakeJournal()
    failover = begun([1], image(), journal)
    journal.coordinator(1_006, t.BrokerFenced(1, "died"), t.TopicDeleted("orders"))
    failover.add_events(journal.events)
    assert failover.is_reached("elected")


def test_a_broker_that_was_fenced_before_counts_as_detected_when_it_ends() -> None:
    before = image(leaders=(2,), isr=(2, 3))
    before.replay(r.BrokerFenced(1, EPOCHS[1]))
    failover = begun([1], before, FakeJournal())
    assert ms_until(failover, "elected") == 3
    assert not failover.is_reached("recovered")


def test_steps_whose_events_were_missed_are_found_in_the_image() -> None:
    journal = FakeJournal()
    failover = begun([1], image(), journal)
    fencing(journal, 1_005)
    failover.add_events(journal.events[:3])
    now = image(leaders=(2, 2, 3), epoch=5)
    now.replay(
        r.BrokerRegistered(
            broker_id=1,
            broker_epoch=40,
            incarnation=9,
            host="127.0.0.1",
            port=9091,
            endpoint="ipc://1",
        )
    )
    now.replay(r.BrokerUnfenced(1, 40))
    states = [ProcessState(1, 9, "ipc://1", 77, "running")]
    failover.infer_missed_steps(now, states, int((1_000_000 + 1_500) * 1e6))
    assert failover.is_reached("recovered")
    late = {step.event for step in failover.steps() if step.is_late}
    assert late == {"elected", "registered", "recovered"}
    assert ms_until(failover, "recovered") == 500
    assert "its event was missed" in format_step(failover.steps()[-1])


def test_an_image_without_changes_adds_no_steps() -> None:
    failover = begun([1], image(), FakeJournal())
    failover.infer_missed_steps(image(), [ProcessState(1, 1, "", 0, "killed")], 2_000_000_000_000)
    assert failover.describe_stage() == "died"
    failover.infer_missed_steps(None, [], 2_000_000_000_000)
    assert failover.describe_stage() == "died"


def test_two_brokers_killed_at_once_have_their_own_steps() -> None:
    journal = FakeJournal()
    failover = begun([1, 2], image(), journal)
    journal.coordinator(1_005, t.BrokerFenced(1, "died"), t.BrokerFenced(2, "died"))
    for partition, before in enumerate((1, 2, 1)):
        journal.coordinator(
            1_006,
            t.Elected(
                topic="orders",
                partition=partition,
                before=before,
                leader=3,
                leader_epoch=5,
                source="isr",
                cause="died",
            ),
        )
    failover.add_events(journal.events)
    elected = {step.id: step.partitions for step in failover.steps() if step.event == "elected"}
    assert elected == {1: 2, 2: 1}


def test_silent_kills_show_the_wait_and_a_dead_broker_that_is_elected_is_no_leader() -> None:
    journal = FakeJournal()
    expired = t.ControllerCause.SESSION_EXPIRED
    failover = begun([1, 2], image(leaders=(1,)), FakeJournal())
    journal.killed_silently(1_000, 1)
    journal.killed_silently(1_000, 2)
    failover.add_events(journal.events)
    assert "the broker's session has not expired" in failover.describe_stage()
    for at, dead, leader in ((9_000, 1, 2), (9_500, 2, -1)):
        journal.events.clear()
        fenced = t.BrokerFenced(dead, expired, 9_000)
        journal.coordinator(
            at,
            fenced,
            t.Elected(
                topic="orders",
                partition=0,
                before=dead,
                leader=leader,
                leader_epoch=5,
                source="isr",
                cause=expired,
            ),
        )
        failover.add_events(journal.events)
    assert failover.describe_stage() == "detected: no leader for orders-0"
    assert [format_step(step).strip() for step in failover.steps() if step.id == 2] == [
        "0.0 ms  broker 2         signalled",
        "3.0 ms  broker 2         died silently",
        "8,500.0 ms  broker 2         detected: fenced after 9.0 s without a heartbeat",
    ]
