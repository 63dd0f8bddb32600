"""Reads the replication factors of topics, also while their replicas move."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.results import Partition, Topic
from kcluster.errors import ApiError

if TYPE_CHECKING:
    from kcluster.client.admin import Admin


class ReplicaCounts:
    """Counts the replicas that topics have when their reassignments are complete.

    Until then, the metadata of a partition lists both its old and its new replicas (KIP-455). A
    cluster that does not reveal its reassignments counts as having none, as in Kafka's
    `TopicCommand`."""

    def __init__(self, admin: Admin) -> None:
        try:
            self._reassignments = admin.list_partition_reassignments()
        except ApiError:
            self._reassignments = {}

    def replication_factor(self, topic: Topic) -> int:
        counts = []
        for partition in topic.partitions:
            reassignment = self._reassignments.get(TopicPartition(topic.name, partition.index))
            if reassignment is None:
                counts.append(len(partition.replicas))
            else:
                counts.append(len(reassignment.replicas) - len(reassignment.removing))
        return max(counts, default=0)

    def is_under_replicated(self, topic: Topic, partition: Partition) -> bool:
        """Whether the ISR lacks a replica, other than one that a reassignment is still adding."""
        reassignment = self._reassignments.get(TopicPartition(topic.name, partition.index))
        adding = () if reassignment is None else reassignment.adding
        return not set(partition.replicas) <= {*partition.isr, *adding}


def replication_factors(admin: Admin, topics: Sequence[Topic]) -> dict[str, int]:
    """Return the replication factor that each topic has when its reassignments are complete."""
    counts = ReplicaCounts(admin)
    return {topic.name: counts.replication_factor(topic) for topic in topics}
