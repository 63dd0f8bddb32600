"""Adds up the logs of each broker by topic."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import PartitionStatus

INTERNAL = "internal topics"
"""The name under which Kafka's internal topics are added up. No topic can have it."""


@dataclass(slots=True)
class TopicSize:
    """The replicas that one broker has of a topic."""

    name: str
    size: int = 0
    """The size of the logs in bytes."""
    segments: int = 0


class TopicSizes:
    """Computes the sizes again only for another list of partitions."""

    def __init__(self) -> None:
        self._partitions: Sequence[PartitionStatus] = ()
        self._by_broker: dict[int, list[TopicSize]] = {}

    def by_broker(self, partitions: Sequence[PartitionStatus]) -> dict[int, list[TopicSize]]:
        """Return the topics of each broker, the largest first, and the internal ones last."""
        if partitions is not self._partitions:
            self._partitions = partitions
            self._by_broker = _add_up(partitions)
        return self._by_broker


def _add_up(partitions: Sequence[PartitionStatus]) -> dict[int, list[TopicSize]]:
    by_topic: dict[str, dict[int, TopicSize]] = {}
    for partition in partitions:
        name = INTERNAL if partition.topic in INTERNAL_TOPICS else partition.topic
        totals = by_topic.setdefault(name, {})
        for replica in partition.replicas:
            if replica.size is None:
                continue
            total = totals.get(replica.broker)
            if total is None:
                total = totals[replica.broker] = TopicSize(name)
            total.size += replica.size
            total.segments += len(replica.segments)
    by_broker: dict[int, list[TopicSize]] = {}
    for totals in by_topic.values():
        for broker, total in totals.items():
            by_broker.setdefault(broker, []).append(total)
    for topics in by_broker.values():
        topics.sort(key=lambda topic: (topic.name == INTERNAL, -topic.size))
    return by_broker
