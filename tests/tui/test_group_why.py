"""The sentences about why a group is behind, and why members are idle."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.results import GroupMember, Subtopology, Tasks
from kcluster.observe.held_back import HeldBack
from kcluster.tui.groups.lag_history import Unread
from kcluster.tui.groups.lag_reasons import explain_idle_members, explain_lag
from kcluster.tui.groups.watch import GroupWatch
from tests.support.tui.group_examples import Reading, group, member, partitions, watched

ORDERS = partitions("orders", 4)
FIRST = member(1, ORDERS[:2])
SECOND = member(2, ORDERS[2:])
TEAM = group("team", [FIRST, SECOND])


def reason(watch: GroupWatch) -> str:
    return explain_lag(watch.groups["team"], watch)


def test_a_group_without_members_reads_nothing() -> None:
    empty = group("team", [])
    assert (
        reason(watched(Reading(empty, lag=5, own=ORDERS))) == "it has no members, so nobody reads"
    )
    assert reason(watched(Reading(empty, own=ORDERS))) == "it has no members now"


@pytest.mark.parametrize("members", [[], [FIRST, SECOND]])
def test_a_group_has_caught_up_if_all_its_lag_is_markers(members: list[GroupMember]) -> None:
    watch = watched(Reading(group("team", members), lag=1, own=ORDERS))
    team = watch.groups["team"]
    lags = [Unread(tp, at, at + 1) for tp, at in team.history.committed.items()]
    team.history.marker_lags = lags[1:]
    assert team.catch_up_estimate().brief == "never"
    team.history.marker_lags = lags
    assert team.catch_up_estimate().brief == "caught up"
    assert reason(watch) == "its lag is only transaction markers, which no consumer gets"


def test_a_stopped_member_is_named_while_others_read() -> None:
    reads = dict.fromkeys(ORDERS[:2], 50)
    watch = watched(Reading(TEAM, read=reads, lag=2_000), written={"orders": 50})
    assert reason(watch) == (
        "kcluster …000002 has stopped reading: orders-2 and orders-3 did not move for 15 s, while"
        " others did"
    )
    watch = watched(Reading(TEAM, lag=2_000), written={"orders": 50})
    assert reason(watch) == "its members have committed nothing for 15 s"


@pytest.mark.parametrize(
    ("members", "advice"),
    [
        ([FIRST, SECOND], "more members can help: 2 members for 4 partitions"),
        (
            [member(place, [tp]) for place, tp in enumerate(ORDERS)],
            "more members cannot help: each partition has one",
        ),
    ],
)
def test_a_slow_group_is_told_whether_more_members_can_help(
    members: list[GroupMember], advice: str
) -> None:
    watch = watched(Reading(group("team", members), read=30, lag=5_000), written={"orders": 50})
    rates = "it reads 120 records/s, and producers write 200 records/s"
    assert reason(watch) == f"{rates}; {advice}"


def test_a_group_that_catches_up_shows_both_rates() -> None:
    watch = watched(Reading(TEAM, read=80, lag=5_000), written={"orders": 50})
    assert reason(watch) == "it reads 320 records/s, and producers write 200 records/s"


def test_a_partition_without_a_leader_comes_first() -> None:
    watch = watched(Reading(group("team", []), lag=5, own=ORDERS), offline=ORDERS[1:])
    assert reason(watch) == "orders-1 and 2 more have no leader, so nobody can read there"


def test_the_open_transaction_before_which_a_group_waits_is_named() -> None:
    tp = TopicPartition("orders", 0)
    held_back = {tp: (100_000 - 40, HeldBack(7, "billing", 0))}
    watch = watched(Reading(TEAM, lag=40), held_back=held_back)
    assert reason(watch) == (
        "in orders-0 it has read up to the open transaction of billing; with read_committed, it"
        " waits for its end"
    )


def test_a_rebalance_that_does_not_end_says_who_is_awaited() -> None:
    joining = group("team", [FIRST], "PreparingRebalance")
    text = "it rebalances: its partitions are being assigned anew"
    assert reason(watched(Reading(joining, lag=5), seconds=5)) == text
    text = "it has been rebalancing for 20 s: a member has not joined again yet"
    assert reason(watched(Reading(joining, lag=5), seconds=20)) == text
    keeps = member(3, ORDERS, epoch=4, target=ORDERS[:2])
    reconciling = group("team", [keeps], "Reconciling", "consumer")
    assert reason(watched(Reading(reconciling, lag=5), seconds=20)) == (
        "it has been rebalancing for 20 s: kcluster …000003 has not given up or taken over its"
        " partitions yet"
    )


def test_partitions_that_no_member_reads_are_named_with_their_lag() -> None:
    clicks = partitions("clicks", 1)
    watch = watched(Reading(TEAM, read=5, lag=70, own=ORDERS + clicks), written={"orders": 5})
    assert reason(watch) == "clicks-0 has no member, which is 70 of its lag"


def test_idle_members_are_explained_by_the_number_of_partitions() -> None:
    three = ORDERS[:3]
    five = [member(place, three[place : place + 1]) for place in range(5)]
    watch = watched(Reading(group("team", five)))
    assert explain_idle_members(watch.groups["team"]) == "3 partitions, so 2 of 5 members have none"
    assert explain_idle_members(watched(Reading(TEAM)).groups["team"]) == ""
    uneven = group("team", [FIRST, member(3, [])])
    assert (
        explain_idle_members(watched(Reading(uneven)).groups["team"])
        == "1 of 2 members has no partition"
    )


def test_control_characters_of_clients_are_replaced() -> None:
    hostile_member = member(2, ORDERS[2:], client="a\x1b[2J")
    reads = dict.fromkeys(ORDERS[:2], 50)
    watch = watched(
        Reading(group("team", [FIRST, hostile_member]), read=reads, lag=2_000),
        written={"orders": 50},
    )
    assert reason(watch).startswith("a\ufffd[2J …000002 has stopped reading")


def test_the_partitions_of_a_stopped_member_are_not_compared_with_each_other() -> None:
    compared = 0

    class Counted(TopicPartition):
        __hash__ = TopicPartition.__hash__

        def __eq__(self, other: object) -> bool:
            nonlocal compared
            compared += 1
            return super().__eq__(other)

    partitions: list[TopicPartition] = [Counted("orders", index) for index in range(100)]
    watch = watched(Reading(group("team", [member(1, partitions)]), lag=50), seconds=12)
    compared = 0
    assert reason(watch).startswith("its members have committed nothing")
    assert compared < 10 * len(partitions)


def test_a_streams_group_that_is_not_ready_says_so() -> None:
    waiting = group("team", [member(1, [])], "NotReady", "streams")
    waiting = replace(waiting, topology=[Subtopology("0", ["clicks"], [], [])])
    watch = watched(Reading(replace(waiting, missing_topics=["clicks"]), lag=5, own=ORDERS))
    assert reason(watch) == "it is not ready: source topics are missing: clicks"
    assert not explain_idle_members(watch.groups["team"])


def test_in_a_streams_group_tasks_count_and_a_standby_is_not_idle() -> None:
    tasks = Tasks(["0_0"]), Tasks(["0_1"]), Tasks(standby=["0_0"]), Tasks()
    members = [FIRST, SECOND, member(3, []), member(4, [])]
    members = [
        replace(group_member, tasks=member_tasks)
        for group_member, member_tasks in zip(members, tasks, strict=True)
    ]
    joins = group("team", members, type="streams")
    watch = watched(Reading(joins, read=30, lag=5_000), written={"orders": 50})
    assert reason(watch).endswith("more members cannot help: each task has one")
    assert explain_idle_members(watch.groups["team"]) == "1 of 4 members has no task"


def test_a_group_of_an_unknown_type_is_not_said_to_lack_members() -> None:
    watch = watched(Reading(group("team", [], "Stable", "future"), lag=5, own=ORDERS))
    watch.groups["team"].described = None
    assert "no member" not in reason(watch)


def test_the_workers_of_connect_are_not_idle() -> None:
    workers = replace(group("team", [member(1, []), member(2, [])]), protocol_type="connect")
    watch = watched(Reading(workers))
    assert "workers of Kafka Connect" in reason(watch)
    assert explain_idle_members(watch.groups["team"]) == ""
