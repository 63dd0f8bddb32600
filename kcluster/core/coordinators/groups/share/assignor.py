"""The assignor `simple`, which spreads partitions evenly over the members of a share group.

With more members than partitions, all partitions get the same number of members. This follows
Kafka's SimpleAssignor, but does not keep partitions with their members: no member gives anything up
when a partition moves, and it may still acknowledge the records that it has.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import cycle, groupby, islice
from typing import Final

from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.subscribers import Subscribers

SIMPLE: Final = "simple"


def assign_partitions(
    members: Collection[str], subscribers: Subscribers, partitions: Collection[TopicIdPartition]
) -> dict[str, frozenset[TopicIdPartition]]:
    """Compute the partitions of each member of a share group, by the member's id."""
    # Topics with the same subscribers form one pool of partitions.
    pools: dict[frozenset[str], list[TopicIdPartition]] = {}
    for topic, topic_partitions in groupby(sorted(partitions), key=lambda part: part[0]):
        if topic in subscribers:
            pools.setdefault(frozenset(subscribers[topic]), []).extend(topic_partitions)
    targets: dict[str, list[TopicIdPartition]] = {id: [] for id in members}
    for ids, parts in pools.items():
        # The members that have the fewest partitions so far come first, because they may get one
        # partition more.
        member_targets = cycle(sorted((targets[id] for id in sorted(ids)), key=len))
        sharing = -(-len(ids) // len(parts))
        for part in parts:
            for target in islice(member_targets, sharing):
                target.append(part)
    return {id: frozenset(parts) for id, parts in targets.items()}
