"""What `kcluster why group:NAME` says about groups that a real group coordinator has traced."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.core import traces as t
from kcluster.core.coordinators.groups import rebalance_tracking
from kcluster.wire.bus.events import to_journal_line
from kcluster.wire.consumer_protocol import Subscription, encode_assignment, encode_subscription
from tests.support.core.coordinators.groups.consumer.harness import SendHeartbeat, Topics
from tests.support.core.coordinators.groups.harness import Beat, Join, Leave, Sync, Wait
from tests.support.observe.fake_journal import FakeJournal
from tests.support.observe.rebalances import Traced, assign, history_lines, orders, two_members


def cooperative(name: str, *owned: int) -> Join:
    metadata = encode_subscription(Subscription(["orders"], orders(*owned)))
    return Join(name, ["cooperative-sticky"], metadata=metadata)


def test_with_the_eager_protocol_all_partitions_are_unread_from_the_join_of_their_member() -> None:
    group = Traced().play(Join("a"), *assign(a=(0, 1, 2, 3)))
    group.play(Join("b"), Wait(500), Join("a"), Wait(20), *assign(a=(0, 1), b=(2, 3)))
    assert group.last() == [
        "rebalance to generation 2, 2 members, took 520 ms",
        "b joined",
        "orders-2..3 went from a to b, unread for 20 ms",
        "all 4 partitions went unread for 20 ms",
    ]


def test_the_rounds_of_a_cooperative_rebalance_are_one_and_stop_only_what_moves() -> None:
    group = Traced().play(cooperative("a"), *assign(a=(0, 1, 2, 3)), cooperative("b"))
    group.play(cooperative("a", 0, 1, 2, 3), Wait(30), *assign(a=(0, 1), b=()))
    group.play(cooperative("a", 0, 1), Wait(400), cooperative("b"), *assign(a=(0, 1), b=(2, 3)))
    assert group.last() == [
        "rebalance to generation 3, 2 members, took 430 ms",
        "b joined",
        "a gave up partitions, which began the second round",
        "orders-2..3 went from a to b, unread for 400 ms",
        "2 of 4 partitions went unread for 400 ms; 2 had no pause",
    ]


def test_the_partitions_of_a_killed_member_are_unread_from_its_last_heartbeat() -> None:
    group = two_members().play(Wait(1000), Beat("b"), Wait(5000), Beat("a"), Wait(5000))
    assert group.last()[0] == "rebalance, not finished"
    group.play(Wait(2000), Join("a"), *assign(a=(0, 1, 2, 3)))
    assert group.last()[1:] == [
        "b was removed after 10.0 s without a heartbeat (session timeout)",
        "orders-2..3 went from b to a, unread for 12.0 s",
        "all 4 partitions went unread for 0 ms to 12.0 s",
    ]


@pytest.mark.parametrize(
    ("reason", "expected_text", "unread"),
    [
        ("consumer poll timeout has expired.", "after 4.0 s without a poll (max.poll", "4.0 s"),
        ("done\x1b[2J {}", 'left, saying "done\\x1b[2J {}"', "0 ms"),
        ("", "left without a reason", "0 ms"),
    ],
)
def test_a_member_that_leaves_is_late_only_if_it_says_so(
    reason: str, expected_text: str, unread: str
) -> None:
    group = two_members(rebalance_ms=4000).play(Wait(5000), Beat("b"), Leave("b", reason=reason))
    _, step, move, _ = group.play(Join("a"), *assign(a=(0, 1, 2, 3))).last()
    assert expected_text in step
    assert move.endswith(f"unread for {unread}")


def test_a_new_subscription_and_a_member_that_misses_the_rebalance_timeout_are_named() -> None:
    group = two_members(rebalance_ms=4000)
    group.play(Join("a", topics=["orders", "x"], rebalance_ms=4000), Wait(4000), *assign(a=(0, 1)))
    assert group.last()[1:4] == [
        "a changed its subscription to orders, x",
        "b was removed: it did not join again in 4.0 s (rebalance timeout)",
        "orders-2..3 went from b to no member",
    ]


def test_a_static_member_that_restarts_stops_only_its_own_partitions() -> None:
    group = two_members("one").play(Wait(3000), Join("b", instance="one", id=""))
    assert group.last() == [
        "restart without a rebalance, 2 members, took 0 ms",
        "one came back as a static member",
        "2 of 4 partitions went unread for 3.0 s; 2 had no pause",
    ]


def test_what_an_absent_static_member_is_assigned_stays_unread() -> None:
    group = two_members("one", rebalance_ms=4000).play(Join("a", rebalance_ms=4000), Wait(4000))
    group.play(*assign(a=(0, 1), b=(2, 3))[:1], Wait(3000), Join("b", instance="one", id=""))
    assert group.last()[-1] == "all 4 partitions went unread for 4.0 s to 7.0 s"


def test_the_time_without_members_counts_for_the_next_rebalance() -> None:
    group = Traced().play(Join("a"), *assign(a=(0,)), Leave("a"), Wait(3000))
    group.play(Join("a", id=""), *assign(a=(0,)))
    assert group.last()[-1] == "nobody had read for 3.0 s: the group had no members"


def test_an_assignment_that_cannot_be_decoded_counts_as_empty() -> None:
    group = Traced().play(Join("a", metadata=b"?"), Sync("a", {"a": b"\0\0\x7f"}))
    assert group.play(Join("a", metadata=b"??"), Sync("a")).state == "Stable"
    assert group.last()[-1] == "no member has a partition"


def test_with_the_consumer_protocol_only_partitions_that_move_are_unread() -> None:
    group = Traced().play(
        SendHeartbeat("a"),
        SendHeartbeat("b"),
        Wait(100),
        SendHeartbeat("a"),
        Wait(10),
        SendHeartbeat("a"),
    )
    assert group.play(Wait(200), SendHeartbeat("b")).last() == [
        "rebalance to generation 2, 2 members, took 310 ms",
        "b joined",
        "orders-2..3 went from a to b, unread for 210 ms",
        "2 of 4 partitions went unread for 210 ms; 2 had no pause",
    ]
    group.play(Wait(30_000), SendHeartbeat("a"), Wait(15_000), Wait(1000), SendHeartbeat("a"))
    assert group.last()[1:3] == [
        "b was removed after 45.0 s without a heartbeat (session timeout)",
        "orders-2..3 went from b to a, unread for 46.0 s",
    ]


def test_new_partitions_are_named_as_the_cause() -> None:
    group = Traced().play(SendHeartbeat("a"), Wait(100))
    group.journal.coordinator(group.turn.now_ms, t.PartitionsAdded("orders", 4, 6))
    assert group.play(Topics({"orders": 6}), SendHeartbeat("a")).last()[1:] == [
        "topic orders: 2 partitions added, 6 in total",
        "orders-4..5 went to a",
        "no member had to stop reading",
    ]


def test_a_new_group_coordinator_is_named_with_its_cause() -> None:
    group = two_members()
    journal = group.journal
    place = group.log.tp.partition
    journal.killed(5000, 1)
    elected = t.Elected(
        topic=OFFSETS_TOPIC,
        partition=place,
        before=1,
        leader=2,
        leader_epoch=1,
        source="isr",
        cause=t.ControllerCause.PROCESS_ENDED,
    )
    journal.coordinator(5004, t.BrokerFenced(1, t.ControllerCause.PROCESS_ENDED), elected)
    [line] = group.last()
    assert line.startswith("broker 2 was elected as the group coordinator: broker 1 was fenced")
    assert line.endswith("SIGKILL by kill-broker")
    journal.coordinator(
        6000,
        t.Elected(
            topic=OFFSETS_TOPIC, partition=place, before=2, leader=-1, leader_epoch=2, source="none"
        ),
    )
    assert group.last()[0].startswith("there was no group coordinator")


def test_the_events_of_a_large_rebalance_are_bounded_and_count_the_rest() -> None:
    names = [f"{number:03}{'x' * 2000}" for number in range(60)]
    group = Traced().play(Join("a"), *assign(a=tuple(range(9000))), *map(Join, names), Join("a"))
    assignments = {
        name: encode_assignment(orders(*range(index, 9000, 60))) for index, name in enumerate(names)
    }
    lines = group.play(Sync("a", assignments)).last()
    assert len(lines) == 1 + rebalance_tracking.CHANGES_MAX + rebalance_tracking.MOVES_MAX + 3
    assert lines[-3:-1] == ["and 40 more changes of members", "and 3,000 more partitions moved"]
    assert max(len(to_journal_line(event, 1)) for event in group.journal.events) < 2000


def test_a_journal_of_an_older_release_gives_causes_and_durations() -> None:
    journal = FakeJournal()
    journal.by(
        0, 1, t.GroupRebalancing("g", 0, "a-1 joined"), t.GroupGeneration("g", 1, 1, "range")
    )
    journal.by(40, 1, t.GroupStable("g", 1, 1), t.GroupStable("other", 7, 7))
    for epoch in (2, 3):
        journal.by(99, 1, t.GroupEpoch("g", epoch, "b joined"), t.GroupAssigned("g", epoch, 2, ""))
    assert history_lines(journal) == [
        ["rebalance to generation 1, 1 member, took 40 ms", "a-1 joined"],
        ["rebalance to generation 2, 2 members", "b joined"],
        ["rebalance to generation 3, 2 members", "b joined"],
    ]


def test_the_workers_of_connect_are_not_expected_to_read() -> None:
    group = Traced().play(Join("a", ["sessioned"], type="connect"), Sync("a", {"a": b"tasks"}))
    assert "workers of Kafka Connect" in group.last()[-1]
    assert group.play(Leave("a")).last()[-1] == "no worker of Kafka Connect is left"
