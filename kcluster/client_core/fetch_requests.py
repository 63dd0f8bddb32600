"""Builds the requests of a consumer: Fetch and ListOffsets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import groupby

from kcluster.client_core.assigned_partition import AssignedPartition
from kcluster.client_core.consumer_settings import ConsumerSettings, isolation_number
from kcluster.client_core.exchange import Exchange
from kcluster.model import TopicPartition, by_topic
from kcluster.wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)


def fetch_request(
    states: Iterable[AssignedPartition],
    max_bytes: int,
    wait_ms: int,
    exchange: Exchange,
    settings: ConsumerSettings,
) -> FetchRequest:
    """Asks for the records of these partitions, each from its position on.

    A broker fills its response in the order of the request (KIP-74), so the partitions that it has
    passed over most often come first. A topic can therefore be named more than once."""
    in_turn = sorted(states, key=lambda state: -state.passed_over)
    return FetchRequest(
        max_wait_ms=wait_ms,
        min_bytes=settings.min_bytes,
        max_bytes=max_bytes,
        isolation_level=isolation_number(settings.isolation_level),
        topics=[
            FetchTopic(
                topic=topic,
                partitions=[
                    FetchPartition(
                        partition=state.tp.partition,
                        current_leader_epoch=exchange.leader_epoch(state.tp),
                        fetch_offset=state.position,
                        last_fetched_epoch=state.last_epoch,
                        partition_max_bytes=settings.partition_max_bytes,
                    )
                    for state in of_topic
                ],
            )
            for topic, of_topic in groupby(in_turn, lambda state: state.tp.topic)
        ],
    )


def list_offsets_request(
    timestamps: Mapping[TopicPartition, int], settings: ConsumerSettings
) -> ListOffsetsRequest:
    """Asks for the offsets that belong to timestamps, or to special ones such as LATEST."""
    return ListOffsetsRequest(
        replica_id=-1,
        isolation_level=isolation_number(settings.isolation_level),
        topics=[
            ListOffsetsTopic(
                name=topic,
                partitions=[
                    ListOffsetsPartition(
                        partition_index=index, timestamp=timestamps[TopicPartition(topic, index)]
                    )
                    for index in indexes
                ],
            )
            for topic, indexes in by_topic(timestamps).items()
        ],
    )
