"""Builds requests that list partitions by topic, such as ListOffsets, and reads their responses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from kcluster.basics.partitions import TopicPartition, partitions_by_topic
from kcluster.wire.messages import list_offsets as lo

LIST_OFFSETS_VERSION: Final = 7

LATEST: Final = lo.LATEST
EARLIEST: Final = lo.EARLIEST
"""ListOffsets asks for the end and the start of a log with these timestamps. This module offers
them to the packages that may not import Kafka messages."""

CONSUMER: Final = -1
"""The replica id in requests of clients."""


def build_request_topics[T](
    partitions: Iterable[TopicPartition],
    topic_type: Callable[[str, list[Any]], T],
    part_for: Callable[[TopicPartition], object],
) -> list[T]:
    """Build the list of topics for a request about these partitions. `topic_type` builds a topic
    from its name and its partition entries, and `part_for` builds the entry of one partition."""
    return [
        topic_type(topic, [part_for(TopicPartition(topic, index)) for index in indexes])
        for topic, indexes in partitions_by_topic(partitions).items()
    ]


def partition_results(topics: Iterable[Any]) -> Iterator[tuple[TopicPartition, Any]]:
    """Yield each partition in these topics of a response, with its result."""
    for topic in topics:
        for part in topic.partitions:
            yield TopicPartition(topic.name or "", part.partition_index), part


def list_offsets_request(
    timestamps: Mapping[TopicPartition, int], isolation_level: int = 0, replica_id: int = CONSUMER
) -> lo.ListOffsetsRequest:
    """Build a request for the offsets that belong to timestamps, or to LATEST or EARLIEST."""

    def list_offsets_entry(tp: TopicPartition) -> lo.ListOffsetsPartition:
        return lo.ListOffsetsPartition(partition_index=tp.partition, timestamp=timestamps[tp])

    topics = build_request_topics(timestamps, lo.ListOffsetsTopic, list_offsets_entry)
    return lo.ListOffsetsRequest(
        replica_id=replica_id, isolation_level=isolation_level, topics=topics
    )
