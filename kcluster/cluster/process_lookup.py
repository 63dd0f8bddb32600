"""Finds the process that a method of `Cluster` is about: by its id, or by its role.

broker 2              kill(2)
a leader              kill(leader_of="orders-0")
a follower            kill(follower_of="orders-0")       the first one that is in sync and runs
all followers         kill(followers_of="orders-0")      those that run
a group coordinator   kill(coordinator_of="billing")     of this consumer group
a rack                kill(rack="a")
the coordinator       kill(controller=True)
"""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, TypeAlias, TypedDict

from kcluster.basics.partitions import NO_LEADER, TopicPartition, parse_partition_name
from kcluster.client_core.argument_types import GroupLike, PartitionLike, TopicLike
from kcluster.errors import ArgumentError, NotFound, Unhealthy

if TYPE_CHECKING:
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.metadata.records import PartitionChanged

PartitionName = str | TopicPartition | tuple[str, int]
"""A `PartitionOrTopic` after the checks of arguments."""

PartitionOrTopic: TypeAlias = PartitionLike | TopicLike
"""A partition, also by a name such as "orders-0". A topic stands for all its partitions, or for its
first partition where a method takes only one partition."""


class RoleSelector(TypedDict, total=False):
    """Names a process by its role, in the arguments of a method."""

    leader_of: PartitionOrTopic | None
    follower_of: PartitionOrTopic | None
    followers_of: PartitionOrTopic | None
    coordinator_of: GroupLike | None
    rack: str | None
    controller: bool | None


def find_partition(
    name: PartitionName, image: ClusterImage
) -> tuple[TopicPartition, PartitionChanged]:
    """Return the partition of this name, and its state. Raises NotFound when it does not exist."""
    if not isinstance(name, str):
        tp = TopicPartition(*name)
    elif name in image.topics:
        # A topic may itself have a name like "orders-0".
        tp = TopicPartition(name, 0)
    else:
        tp = parse_partition_name(name) or TopicPartition(name, 0)
    if tp.topic not in image.topics:
        why = f"topics: {', '.join(sorted(image.topics)) or 'none'}"
        raise NotFound(f"there is no topic {tp.topic}", why, "kcluster topic ls")
    if (state := image.partition(tp)) is None:
        why = f"the topic's partitions are 0 to {len(image.topics[tp.topic].partitions) - 1}"
        raise NotFound(f"there is no partition {tp}", why, "kcluster topic ls")
    return tp, state


def find_partitions(
    name: PartitionName, image: ClusterImage
) -> dict[TopicPartition, PartitionChanged]:
    """Return the states of all partitions of the topic of this name, sorted by number, or else the
    state of the partition of this name. Raises NotFound when neither exists."""
    if isinstance(name, str) and name in image.topics:
        states = sorted(image.topics[name].partitions.items())
        return {TopicPartition(name, index): state for index, state in states}
    return dict([find_partition(name, image)])


def partition_states(image: ClusterImage) -> dict[TopicPartition, PartitionChanged]:
    """Return the leader and the replicas of all partitions, sorted by topic and number."""
    return {
        TopicPartition(name, index): state
        for name, topic in sorted(image.topics.items())
        for index, state in sorted(topic.partitions.items())
    }


def leader_of(name: PartitionName, image: ClusterImage) -> int:
    """Return the broker that leads the partition. Raises Unhealthy when there is none."""
    tp, state = find_partition(name, image)
    if state.leader == NO_LEADER:
        why = "none of the replicas that may lead is on a running broker"
        raise Unhealthy(f"{tp} has no leader", why, "kcluster status")
    return state.leader


def followers_of(
    name: PartitionName, image: ClusterImage, candidates: Container[int], kind: str = "running"
) -> list[int]:
    """Return the followers of the partition among `candidates`, those in the ISR first.

    Raises Unhealthy when there is none; `kind` is the state of those brokers."""
    tp, state = find_partition(name, image)
    followers = [id for id in state.replicas if id != state.leader and id in candidates]
    if not followers:
        why = f"its replicas are on brokers {list(state.replicas)}"
        raise Unhealthy(f"{tp} has no {kind} follower", why, "kcluster status")
    return sorted(followers, key=lambda follower: follower not in state.isr)


def require_one_process_selector(**selectors: object) -> None:
    """Raise ArgumentError unless exactly one of these arguments is given, and none is unknown."""
    what = f"select processes in one way: by id, or with {', '.join(RoleSelector.__annotations__)}"
    if unknown := sorted(selectors.keys() - {"broker", *RoleSelector.__annotations__}):
        raise ArgumentError(f"{what}; unknown: {', '.join(unknown)}")
    named = [name for name, value in selectors.items() if value is not None and value is not False]
    if len(named) != 1:
        raise ArgumentError(f"{what}; given: {', '.join(named)}" if named else what)
