"""The assignor `simple`, which spreads partitions evenly over the members of a share group.

With more members than partitions, all partitions get the same number of members. This follows
Kafka's SimpleAssignor, but does not keep partitions with their members: no member gives anything up
when a partition moves, and it may still acknowledge the records that it has.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import cycle, groupby, islice
from typing import Final

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer.assignors import subscribers_by_topic
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition

SIMPLE: Final = "simple"


def assign_partitions(
    subscriptions: Mapping[str, Collection[TopicId]], partitions: Collection[TopicIdPartition]
) -> dict[str, frozenset[TopicIdPartition]]:
    """Compute the partitions of each member of a share group. `subscriptions` has the topics of
    each member by its id."""
    subscribers = subscribers_by_topic(dict(sorted(subscriptions.items())))
    # Topics with the same subscribers form one pool of partitions.
    pools: dict[tuple[str, ...], list[TopicIdPartition]] = {}
    for topic, topic_partitions in groupby(sorted(partitions), key=lambda part: part[0]):
        if topic in subscribers:
            pools.setdefault(tuple(subscribers[topic]), []).extend(topic_partitions)
    targets: dict[str, list[TopicIdPartition]] = {id: [] for id in subscriptions}
    for ids, parts in pools.items():
        # The members that have the fewest partitions so far come first, because they may get one
        # partition more.
        member_targets = cycle(sorted((targets[id] for id in ids), key=len))
        sharing = -(-len(ids) // len(parts))
        for part in parts:
            for target in islice(member_targets, sharing):
                target.append(part)
    return {id: frozenset(parts) for id, parts in targets.items()}
