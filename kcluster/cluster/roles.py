"""Finds the process that a method of `Cluster` is about: by its id, or by its role.

broker 2          kill(2)
a leader          kill(leader_of="orders-0")
a follower        kill(follower_of="orders-0")       the first one that is in sync and runs
a coordinator     kill(coordinator_of="billing")     of this consumer group
the controller    kill(controller=True)
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypedDict

from kcluster.errors import ArgumentError, InvalidInput, UsageError
from kcluster.model import NO_LEADER, TopicPartition

if TYPE_CHECKING:
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.metadata.records import PartitionChanged

PartitionName = str | TopicPartition | tuple[str, int]
"""A partition: "orders-0", ("orders", 0), or "orders" for the first partition of that topic."""


class Role(TypedDict, total=False):
    """Names a process by its role, in the arguments of a method."""

    leader_of: PartitionName
    follower_of: PartitionName
    coordinator_of: str
    controller: bool


def partition_named(name: PartitionName, image: ClusterImage) -> TopicPartition:
    """The partition of this name. Raises UsageError when it does not exist."""
    if not isinstance(name, str):
        tp = TopicPartition(*name)
    elif name in image.topics:
        # A topic may itself have a name like "orders-0".
        tp = TopicPartition(name, 0)
    else:
        topic, _, number = name.rpartition("-")
        tp = TopicPartition(topic, int(number)) if number.isdigit() else TopicPartition(name, 0)
    topic_image = image.topics.get(tp.topic)
    if topic_image is None:
        known = ", ".join(sorted(image.topics)) or "none"
        raise InvalidInput(f"there is no topic {tp.topic}", f"topics: {known}")
    if tp.partition not in topic_image.partitions:
        count = len(topic_image.partitions)
        raise InvalidInput(
            f"there is no partition {tp}", f"the topic's partitions are 0 to {count - 1}",
        )  # fmt: skip
    return tp


def state_of(tp: TopicPartition, image: ClusterImage) -> PartitionChanged:
    return image.topics[tp.topic].partitions[tp.partition]


def leader_of(name: PartitionName, image: ClusterImage) -> int:
    """The broker that leads the partition. Raises UsageError when there is none."""
    tp = partition_named(name, image)
    leader = state_of(tp, image).leader
    if leader == NO_LEADER:
        raise UsageError(f"{tp} has no leader", "no replica in its ISR is running")
    return leader


def follower_of(name: PartitionName, image: ClusterImage, running: set[int]) -> int:
    """A running follower of the partition, preferably one in the ISR. Raises UsageError when there
    is none."""
    tp = partition_named(name, image)
    state = state_of(tp, image)
    followers = [id for id in state.replicas if id != state.leader and id in running]
    if not followers:
        raise UsageError(
            f"{tp} has no running follower", f"its replicas are on brokers {list(state.replicas)}"
        )
    return next((id for id in followers if id in state.isr), followers[0])


def check_one(**given: object) -> None:
    """Raises ArgumentError unless exactly one of these arguments is given."""
    named = [name for name, value in given.items() if value is not None and value is not False]
    if len(named) != 1:
        raise ArgumentError(
            "name one process: a broker id, leader_of, follower_of, coordinator_of or controller"
            + (f"; given are {', '.join(named)}" if named else ""),
        )
