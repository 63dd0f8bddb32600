"""Builds ListOffsets requests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from kcluster.basics.model import TopicPartition, partitions_by_topic
from kcluster.wire.messages import list_offsets as lo

LIST_OFFSETS_VERSION: Final = 7

LATEST: Final = -1
EARLIEST: Final = -2
"""The timestamps with which ListOffsets asks for the end and the start of a log."""

CONSUMER: Final = -1
"""The replica id in requests of clients."""


def list_offsets_request(
    timestamps: Mapping[TopicPartition, int], isolation_level: int = 0, replica_id: int = CONSUMER
) -> lo.ListOffsetsRequest:
    """Build a request for the offsets that belong to timestamps, or to LATEST or EARLIEST."""
    topics = [
        lo.ListOffsetsTopic(
            name=topic,
            partitions=[
                lo.ListOffsetsPartition(
                    partition_index=index, timestamp=timestamps[TopicPartition(topic, index)]
                )
                for index in indexes
            ],
        )
        for topic, indexes in partitions_by_topic(timestamps).items()
    ]
    return lo.ListOffsetsRequest(
        replica_id=replica_id, isolation_level=isolation_level, topics=topics
    )
