"""Assignors distribute partitions evenly, move few of them, and give each to one member."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer.assignors import RANGE, UNIFORM, TargetAssignment
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from tests.support.core.coordinators.groups.assigning import SubscribedMember, assign_partitions

T = TopicId(b"t" * 16)
U = TopicId(b"u" * 16)


def spec(
    *topics: TopicId, previous: TargetAssignment | None = None, id: str = "", instance: str = ""
) -> SubscribedMember:
    return SubscribedMember(
        frozenset(topics), instance or None, (previous or {}).get(id, frozenset())
    )


def sizes(target: TargetAssignment) -> dict[str, int]:
    return {id: len(parts) for id, parts in target.items()}


def moved(before: TargetAssignment, after: TargetAssignment) -> int:
    """The partitions that have moved to another member."""
    owner = {part: id for id, parts in before.items() for part in parts}
    return sum(owner.get(part, id) != id for id, parts in after.items() for part in parts)


def test_uniform_moves_no_more_than_it_must() -> None:
    topics = {T: 12}
    target = assign_partitions(UNIFORM, {id: spec(T) for id in "abc"}, topics)
    assert sizes(target) == {"a": 4, "b": 4, "c": 4}
    four = {id: spec(T, previous=target, id=id) for id in "abcd"}
    after = assign_partitions(UNIFORM, four, topics)
    assert sizes(after) == {"a": 3, "b": 3, "c": 3, "d": 3}
    assert moved(target, after) == 3
    two = {id: spec(T, previous=after, id=id) for id in "bd"}
    assert moved(after, assign_partitions(UNIFORM, two, topics)) == 6


def test_uniform_lets_a_member_keep_one_partition_more() -> None:
    topics = {T: 5}
    previous: TargetAssignment = {
        "b": frozenset((T, i) for i in range(3)),
        "a": frozenset({(T, 3), (T, 4)}),
    }
    again = {id: spec(T, previous=previous, id=id) for id in "ab"}
    assert assign_partitions(UNIFORM, again, topics) == previous


def test_uniform_moves_the_highest_partitions_when_subscriptions_differ() -> None:
    previous: TargetAssignment = {"a": frozenset((T, index) for index in range(6))}
    members = {"c": spec(T), "b": spec(T, U), "a": spec(T, previous=previous, id="a")}
    assert assign_partitions(UNIFORM, members, {T: 6, U: 1}) == {
        "a": {(T, 0), (T, 1), (T, 2)},
        "b": {(T, 4), (U, 0)},
        "c": {(T, 3), (T, 5)},
    }


def test_range_brings_equal_partitions_together() -> None:
    target = assign_partitions(RANGE, {id: spec(T, U) for id in "ab"}, {T: 3, U: 3})
    assert target["a"] == {(T, 0), (T, 1), (U, 0), (U, 1)}
    assert target["b"] == {(T, 2), (U, 2)}


def test_range_keeps_the_order_of_static_members() -> None:
    target = assign_partitions(RANGE, {"z": spec(T, instance="1"), "a": spec(T)}, {T: 2})
    assert target == {"z": {(T, 0)}, "a": {(T, 1)}}


def test_members_without_subscriptions_get_no_partitions() -> None:
    for assignor in (UNIFORM, RANGE):
        assert assign_partitions(assignor, {"a": spec()}, {}) == {"a": frozenset()}
        assert assign_partitions(assignor, {}, {}) == {}


TOPICS = [TopicId(bytes([index]) * 16) for index in range(4)]

counts = st.dictionaries(st.sampled_from(TOPICS), st.integers(1, 7))
subscriptions = st.dictionaries(
    st.sampled_from("abcdef"), st.frozensets(st.sampled_from(TOPICS)), min_size=1
)


def assigned(
    assignor: str,
    subscriptions: dict[str, frozenset[TopicId]],
    partitions: dict[TopicId, int],
    previous: TargetAssignment,
) -> TargetAssignment:
    member_specs = {
        id: SubscribedMember(
            frozenset(topics & partitions.keys()), None, previous.get(id, frozenset())
        )
        for id, topics in subscriptions.items()
    }
    subscribed = {topic for spec in member_specs.values() for topic in spec.topics}
    counted = {topic: count for topic, count in partitions.items() if topic in subscribed}
    target = assign_partitions(assignor, member_specs, counted)
    assert target.keys() == subscriptions.keys()
    all_partitions: list[TopicIdPartition] = [part for parts in target.values() for part in parts]
    assert sorted(all_partitions) == sorted(
        (topic, index) for topic, count in counted.items() for index in range(count)
    )
    assert all(part[0] in subscriptions[id] for id, parts in target.items() for part in parts)
    return target


@pytest.mark.extended
@settings(max_examples=150, deadline=None)
@given(subscriptions, counts, subscriptions, counts, st.sampled_from([UNIFORM, RANGE]))
def test_each_partition_has_one_owner_that_subscribes_to_it(
    first: dict[str, frozenset[TopicId]],
    partitions: dict[TopicId, int],
    second: dict[str, frozenset[TopicId]],
    later_counts: dict[TopicId, int],
    assignor: str,
) -> None:
    target = assigned(assignor, first, partitions, {})
    assigned(assignor, second, later_counts, target)
    same = assigned(assignor, first, partitions, target)
    if assignor == UNIFORM:
        assert moved(target, same) == 0


@pytest.mark.extended
@settings(max_examples=100, deadline=None)
@given(
    st.lists(st.frozensets(st.sampled_from("abcdef"), min_size=1), min_size=1, max_size=4), counts
)
def test_uniform_stays_even_when_members_and_topics_change(
    rounds: list[frozenset[str]], partitions: dict[TopicId, int]
) -> None:
    target: TargetAssignment = {}
    for members in rounds:
        subscriptions = dict.fromkeys(sorted(members), frozenset(TOPICS))
        target = assigned(UNIFORM, subscriptions, partitions, target)
        counted = sizes(target).values()
        assert max(counted) - min(counted) <= 1
