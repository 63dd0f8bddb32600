"""The assignors that distribute partitions among the members of a consumer group.

    uniform   All members get the same number of partitions, or one more. As few as possible move to
              another member.
    range     Each member gets a range of consecutive partitions of each topic. So partitions with
              the same number, of topics with equally many, belong to the same member.

They are pure functions. Based on KIP-848 and on Kafka's UniformAssignor (with its builders for
equal and unequal subscriptions) and RangeAssignor.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Collection, Mapping
from itertools import islice
from typing import Final

import msgspec

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.subscribers import Subscribers

UNIFORM: Final = "uniform"
RANGE: Final = "range"

BALANCING_ROUNDS: Final = 16
"""How often partitions are balanced when subscriptions differ (Kafka's limit). Each round about
halves the differences."""


class MemberSpec(msgspec.Struct, frozen=True):
    """The properties of a member that an assignor uses."""

    instance_id: str | None
    had: frozenset[TopicIdPartition]
    """The member's previous target assignment."""


TargetAssignment = dict[str, frozenset[TopicIdPartition]]
"""{member id: partitions}, with every member of the group."""


def assign_partitions(
    assignor: str,
    members: Mapping[str, MemberSpec],
    subscribers: Subscribers,
    partitions: Mapping[TopicId, int],
) -> TargetAssignment:
    """Compute the new target assignment of a group. `partitions` has the number of partitions of
    each topic in `subscribers`."""
    if not members:
        return {}
    if assignor == RANGE:
        return _assign_ranges(members, subscribers, partitions)
    if all(len(ids) == len(members) for ids in subscribers.values()):
        return _assign_homogeneous(members, subscribers, partitions)
    return _assign_heterogeneous(members, subscribers, partitions)


# --- range --------------------------------------------------------------------------------


def _assign_ranges(
    members: Mapping[str, MemberSpec], subscribers: Subscribers, partitions: Mapping[TopicId, int]
) -> TargetAssignment:
    targets: dict[str, set[TopicIdPartition]] = {id: set() for id in members}
    # Static members come first, because their order stays the same when they restart.
    ranks = {id: (spec.instance_id is None, spec.instance_id or id) for id, spec in members.items()}
    order = sorted(members, key=lambda member: ranks[member])
    for topic, ids in subscribers.items():
        count = partitions[topic]
        quota, extra = divmod(count, len(ids))
        begin = 0
        # If the topic has fewer partitions than subscribers, the last subscribers get none.
        for index, id in enumerate(islice(filter(ids.__contains__, order), count)):
            end = begin + quota + (index < extra)
            targets[id].update((topic, partition) for partition in range(begin, end))
            begin = end
    return {id: frozenset(parts) for id, parts in targets.items()}


# --- uniform ------------------------------------------------------------------------------


def _retainable_partitions(
    id: str, spec: MemberSpec, subscribers: Subscribers, partitions: Mapping[TopicId, int]
) -> set[TopicIdPartition]:
    """Return the previous partitions that the member still subscribes to, and that still exist."""
    return {
        (topic, partition)
        for topic, partition in spec.had
        if id in subscribers.get(topic, ()) and partition < partitions[topic]
    }


def _assign_homogeneous(
    members: Mapping[str, MemberSpec], subscribers: Subscribers, partitions: Mapping[TopicId, int]
) -> TargetAssignment:
    """Compute the uniform assignment for members that all subscribe to the same topics."""
    targets = {
        id: _retainable_partitions(id, spec, subscribers, partitions)
        for id, spec in sorted(members.items())
    }
    quota, extra = divmod(sum(partitions.values()), len(members))
    taken_partitions: set[TopicIdPartition] = set()
    room: dict[str, int] = {}
    # The members with the most partitions keep one more than the others, so that fewer move.
    for id in sorted(targets, key=lambda member: (-len(targets[member]), member)):
        # In a log that Kafka has written, two members may have the same partition.
        member_partitions = sorted(targets[id] - taken_partitions)
        limit = quota + (extra > 0)
        extra -= extra > 0
        targets[id] = set(member_partitions[:limit])
        taken_partitions |= targets[id]
        room[id] = limit - len(targets[id])
    all_partitions = {
        (topic, index) for topic, count in partitions.items() for index in range(count)
    }
    unassigned = iter(sorted(all_partitions - taken_partitions))
    for id, count in room.items():
        targets[id].update(islice(unassigned, count))
    return {id: frozenset(parts) for id, parts in targets.items()}


def _assign_heterogeneous(
    members: Mapping[str, MemberSpec], subscribers: Subscribers, partitions: Mapping[TopicId, int]
) -> TargetAssignment:
    """Compute the uniform assignment for members whose subscriptions differ."""
    retained: dict[str, set[TopicIdPartition]] = {}
    taken_partitions: set[TopicIdPartition] = set()
    for id, spec in sorted(members.items()):
        retained[id] = _retainable_partitions(id, spec, subscribers, partitions) - taken_partitions
        taken_partitions |= retained[id]
    placement = _PartitionPlacement(subscribers, retained)
    # Begin with the topics that have the most partitions for each subscriber.
    topics = sorted(
        subscribers, key=lambda topic: (-partitions[topic] / len(subscribers[topic]), topic)
    )
    for topic in topics:
        for index in range(partitions[topic]):
            if (topic, index) not in taken_partitions:
                placement.assign_partition(topic, index)
    for _ in range(BALANCING_ROUNDS):
        moved = [placement.balance_topic(topic) for topic in topics]
        if not any(moved):
            break
    return placement.target_assignment()


class _PartitionPlacement:
    """Places partitions on members whose subscriptions differ.

    The load of a member is the number of its partitions, of all topics. The placement keeps the
    members sorted by load and the partitions by topic, so that the cost of a move does not depend
    on the number of partitions."""

    def __init__(
        self, subscribers: Subscribers, retained: Mapping[str, Collection[TopicIdPartition]]
    ) -> None:
        """`retained` has every member, with the partitions that it begins with."""
        self._subscribers = subscribers
        self._ranks = {id: (len(parts), id) for id, parts in retained.items()}
        """The load of each member, and its id, which decides between equal loads."""
        self._members = sorted(retained, key=self._ranks.__getitem__)
        """All members, in ascending order of their ranks."""
        self._owners: dict[TopicId, dict[str, list[int]]] = {topic: {} for topic in subscribers}
        """The members that have partitions of each topic, with these in ascending order."""
        for id, parts in retained.items():
            for topic, index in sorted(parts):
                self._owners[topic].setdefault(id, []).append(index)

    def assign_partition(self, topic: TopicId, index: int) -> None:
        """Give a partition without an owner to the subscriber with the lowest load."""
        self._add_partition(self._least_loaded_subscriber(topic), topic, index)

    def balance_topic(self, topic: TopicId) -> bool:
        """Move partitions of one topic from the owner with the highest load to the subscriber with
        the lowest, until their loads differ by at most one. Returns whether any was moved."""
        has_moved = False
        while self._owners[topic]:
            highest_load, owner = max(map(self._ranks.__getitem__, self._owners[topic]))
            lowest_load, subscriber = self._ranks[self._least_loaded_subscriber(topic)]
            if highest_load - lowest_load <= 1:
                break
            index = self._remove_last_partition(owner, topic)
            self._add_partition(subscriber, topic, index)
            has_moved = True
        return has_moved

    def target_assignment(self) -> TargetAssignment:
        """Return the partitions of each member, in the order of the members' ids."""
        targets: dict[str, list[TopicIdPartition]] = {id: [] for id in sorted(self._members)}
        for topic, owners in self._owners.items():
            for id, indexes in owners.items():
                targets[id].extend((topic, index) for index in indexes)
        return {id: frozenset(parts) for id, parts in targets.items()}

    def _least_loaded_subscriber(self, topic: TopicId) -> str:
        return next(filter(self._subscribers[topic].__contains__, self._members))

    def _add_partition(self, member: str, topic: TopicId, index: int) -> None:
        insort(self._owners[topic].setdefault(member, []), index)
        self._change_load(member, 1)

    def _remove_last_partition(self, member: str, topic: TopicId) -> int:
        """Take the member's highest partition of the topic from it, and return its number."""
        owners = self._owners[topic]
        index = owners[member].pop()
        if not owners[member]:
            del owners[member]
        self._change_load(member, -1)
        return index

    def _change_load(self, member: str, change: int) -> None:
        rank_of = self._ranks.__getitem__
        del self._members[bisect_left(self._members, rank_of(member), key=rank_of)]
        load, _ = rank_of(member)
        self._ranks[member] = (load + change, member)
        insort(self._members, member, key=rank_of)
