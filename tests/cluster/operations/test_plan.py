"""Reassignment plans. They move as few replicas as possible."""

from __future__ import annotations

from collections import Counter

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cluster.operations.reassignment_plan import (
    Move,
    TooFewBrokers,
    assign_to_brokers,
    balance,
    diff_assignments,
    parse_reassignment_file,
    throttled_replicas,
)
from kcluster.errors import UsageError

ORDERS = [TopicPartition("orders", index) for index in range(6)]


def orders(*replicas: list[int]) -> dict[TopicPartition, list[int]]:
    return dict(zip(ORDERS, replicas, strict=False))


def test_replicas_on_the_right_brokers_are_not_moved() -> None:
    there = orders([1, 2, 3], [2, 3, 1])
    assert diff_assignments(there, assign_to_brokers(there, there, [1, 2, 3])) == []


def test_a_new_replica_takes_the_position_of_the_one_that_is_removed() -> None:
    there = orders([1, 2, 3], [2, 1, 3])
    assert assign_to_brokers(there, there, [2, 3, 4]) == orders([4, 2, 3], [2, 4, 3])


def test_new_replicas_go_to_the_brokers_with_the_fewest() -> None:
    there = orders([1, 2], [1, 2], [1, 3], [1, 3])
    wanted = assign_to_brokers(there, there, [2, 3, 4, 5])
    load = Counter(id for ids in wanted.values() for id in ids)
    assert load == {2: 2, 3: 2, 4: 2, 5: 2}


def test_the_replication_factor_grows_and_shrinks() -> None:
    there = orders([1, 2])
    assert assign_to_brokers(there, there, [1, 2, 3], 3) == orders([1, 2, 3])
    assert assign_to_brokers(there, there, [1, 2, 3], 1) == orders([1])
    assert assign_to_brokers(there, there, [2, 3], 1) == orders([2])


def test_a_broker_holds_at_most_one_replica_of_a_partition() -> None:
    there = orders([1, 2, 3])
    with pytest.raises(TooFewBrokers, match="orders-0 cannot have 3 replicas on 2 brokers"):
        assign_to_brokers(there, there, [1, 2])


def test_balance_moves_as_few_replicas_as_possible() -> None:
    there = orders([1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 2, 3], [2, 3, 1], [3, 1, 2])
    wanted = balance(there, [1, 2, 3, 4], {})
    load = Counter(id for ids in wanted.values() for id in ids)
    assert max(load.values()) - min(load.values()) <= 1
    assert sum(load.values()) == 18
    leads = Counter(ids[0] for ids in wanted.values())
    assert max(leads.values()) - min(leads[id] for id in (1, 2, 3, 4)) <= 1
    copied = sum(len(move.adding) for move in diff_assignments(there, wanted))
    assert copied == 4, "only the replicas that the empty broker 4 gets are copied"
    assert all(len(set(ids)) == 3 for ids in wanted.values())


def test_balance_moves_small_partitions_first() -> None:
    there = orders([1], [1], [1])
    sizes = dict(zip(ORDERS, [100, 1, 50], strict=False))
    assert balance(there, [1, 2], sizes) == orders([1], [2], [1])


def test_balance_does_not_change_a_balanced_assignment() -> None:
    there = orders([1, 2], [2, 1])
    assert balance(there, [1, 2], {}) == there


def test_balance_does_not_move_replicas_of_a_broker_that_is_not_running() -> None:
    there = orders([9, 1], [1, 9])
    assert balance(there, [1, 2], {}) == orders([9, 2], [1, 9])


def test_balance_spreads_each_topic() -> None:
    there = {TopicPartition(topic, index): [1] for topic in "abc" for index in range(4)}
    wanted = balance(there, [1, 2], {})
    assert Counter(tp.topic for tp, ids in wanted.items() if ids == [2]) == dict.fromkeys("abc", 2)


@pytest.mark.parametrize("topics", [1, 20, 400])
def test_balance_looks_at_each_partition_only_a_few_times(topics: int) -> None:
    looks = 0

    class Counted(TopicPartition):
        def __hash__(self) -> int:
            nonlocal looks
            looks += 1
            return super().__hash__()

    there = {Counted(f"topic-{index % topics}", index): [1, 2, 3] for index in range(400)}
    wanted = balance({**there}, [1, 2, 3, 4], {})
    assert Counter(ids[0] for ids in wanted.values()) == dict.fromkeys([1, 2, 3, 4], 100)
    assert looks < 50 * len(there)


def test_the_format_of_kafka_reassign_partitions_is_read() -> None:
    text = b'{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[3,1],'
    text += b'"log_dirs":["any","any"]}]}'
    assert parse_reassignment_file(text, "plan.json") == orders([3, 1])


PLAN = '{"partitions": [\r\n{"topic": "orders", "partition": 0, "replicas": [3, 1]}]}\r\n'


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_a_file_is_read_as_editors_save_it(encoding: str) -> None:
    assert parse_reassignment_file(PLAN.encode(encoding), "plan.json") == orders([3, 1])


def test_a_no_break_space_in_a_file_is_named() -> None:
    with pytest.raises(UsageError) as refused:
        parse_reassignment_file(PLAN.replace(" ", "\u00a0").encode(), "plan.json")
    assert "U+00A0 no-break space" in refused.value.why


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"[]",
        b"{}",
        b"\xff",
        b'{"partitions":[{"topic":"orders","partition":"0","replicas":[1]}]}',
        b'{"partitions":[{"topic":"a","partition":0,"replicas":[1]},'
        b'{"topic":"a","partition":0,"replicas":[2]}]}',
    ],
)
def test_an_invalid_file_is_refused(text: bytes) -> None:
    with pytest.raises(UsageError) as refused:
        parse_reassignment_file(text, "plan.json")
    assert "plan.json" in refused.value.what


def test_previous_replicas_are_throttled_as_leaders_and_new_ones_as_followers() -> None:
    plan = [Move("orders", 0, [1, 2], [1, 3]), Move("orders", 1, [2, 1], [2, 3])]
    assert throttled_replicas(plan) == {"orders": ("0:1,0:2,1:2,1:1", "0:3,1:3")}
