"""ListOffsets (key 2): the offset of a timestamp, or the first or last offset of a partition.

Versions 1-11. The latest offset is the high watermark, or with the isolation level read_committed
the last stable offset (TXN-3). Records from there on are not found by their timestamps.

A new leader does not know the high watermark until it has committed the start of its own epoch, and
responds with OFFSET_NOT_AVAILABLE until then (KIP-207, INV-5).

The replica id in a request is ignored, because brokers replicate over the bus and never with this
API. Some clients set it nevertheless: kafka-python 3.1 sends 0.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import READ_COMMITTED, TopicPartition
from kcluster.core.broker import replica_lookup
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.messages.list_offsets import (
    EARLIEST,
    LATEST,
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.log.partition_log import PartitionLog
    from kcluster.core.replication.leader import LeaderState
    from kcluster.core.turn import Turn

MAX_TIMESTAMP: Final = -3
EARLIEST_LOCAL: Final = -4
LATEST_TIERED: Final = -5
EARLIEST_PENDING_UPLOAD: Final = -6

_SINCE: Final = {MAX_TIMESTAMP: 7, EARLIEST_LOCAL: 8, LATEST_TIERED: 9, EARLIEST_PENDING_UPLOAD: 11}
"""The first version that allows each of these special timestamps."""

KNOWS_NOT_AVAILABLE: Final = 5
"""The first version whose clients know OFFSET_NOT_AVAILABLE. Older clients get
LEADER_NOT_AVAILABLE, after which they try again (KIP-207, Kafka's ReplicaManager.fetchOffset)."""

_NOT_FOUND: Final = (-1, -1, -1)
"""(offset, timestamp, leader epoch) when there is no such record."""


def handle(
    broker: BrokerContext, call: Call, request: ListOffsetsRequest, turn: Turn
) -> ListOffsetsResponse:
    version = call.header.api_version
    counts = Counter(
        (topic.name, request_partition.partition_index)
        for topic in request.topics
        for request_partition in topic.partitions
    )
    response = ListOffsetsResponse()
    for topic in request.topics:
        by_index = {
            request_partition.partition_index: request_partition
            for request_partition in topic.partitions
        }
        results = [
            _partition_response(
                broker, version, topic.name, request_partition, request.isolation_level
            )
            if counts[topic.name, index] == 1
            else _refuse_duplicate(request_partition)
            for index, request_partition in by_index.items()
        ]
        response.topics.append(ListOffsetsTopicResponse(name=topic.name, partitions=results))
        for part in results:
            is_end = by_index[part.partition_index].timestamp == LATEST and not part.error_code
            if is_end and call.connection.is_tcp:
                broker.skipped_records.on_end_lookup(
                    client_id=call.connection.client_id or "",
                    tp=TopicPartition(topic.name, part.partition_index),
                    end_offset=part.offset,
                )
    return response


def _refuse_duplicate(request_partition: ListOffsetsPartition) -> ListOffsetsPartitionResponse:
    """Refuse a partition that the request names twice, as Kafka does. A lookup by timestamp reads
    from disk, and one request must not cause thousands of them."""
    return ListOffsetsPartitionResponse(
        partition_index=request_partition.partition_index, error_code=ErrorCode.INVALID_REQUEST
    )


def _partition_response(
    broker: BrokerContext,
    version: int,
    name: str,
    request_partition: ListOffsetsPartition,
    isolation: int,
) -> ListOffsetsPartitionResponse:
    part = ListOffsetsPartitionResponse(partition_index=request_partition.partition_index)
    try:
        if request_partition.timestamp < 0 and version < _SINCE.get(request_partition.timestamp, 1):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        part.offset, part.timestamp, part.leader_epoch = _look_up_offset(
            broker, name, request_partition, isolation
        )
    except ApiError as error:
        part.error_code = error.code
        if error.code == ErrorCode.OFFSET_NOT_AVAILABLE and version < KNOWS_NOT_AVAILABLE:
            part.error_code = ErrorCode.LEADER_NOT_AVAILABLE
    return part


def _look_up_offset(
    broker: BrokerContext, name: str, request_partition: ListOffsetsPartition, isolation: int
) -> tuple[int, int, int]:
    """Return the (offset, timestamp, leader epoch) that the request asks for in one partition. The
    timestamp is -1 for the first and the last offset."""
    replica, leader = replica_lookup.require_leader(
        broker.state,
        name,
        request_partition.partition_index,
        request_partition.current_leader_epoch,
    )
    try:
        return _search_log(replica.log, leader, request_partition.timestamp, isolation)
    except CorruptLogError as error:
        raise broker.pending_work.fail_corrupt_log(replica, error) from None


def _search_log(
    log: PartitionLog, leader: LeaderState, timestamp: int, isolation: int
) -> tuple[int, int, int]:
    readable_end = log.last_stable_offset if isolation == READ_COMMITTED else log.high_watermark
    if timestamp == LATEST:
        if not leader.is_high_watermark_known:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
        return readable_end, -1, leader.leader_epoch
    if timestamp in (EARLIEST, EARLIEST_LOCAL):
        return log.log_start_offset, -1, log.epochs.epoch_of(log.log_start_offset)
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING_UPLOAD):
        # There is no tiered storage.
        return _NOT_FOUND
    if timestamp == MAX_TIMESTAMP:
        offset, timestamp = log.max_timestamp()
        offset_match = (offset, timestamp, log.epochs.epoch_of(offset)) if offset >= 0 else None
    elif timestamp < 0:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"the timestamp {timestamp} has no meaning")
    else:
        offset_match = log.offset_for_timestamp(timestamp)
    if offset_match is not None and offset_match[0] < readable_end:
        return offset_match
    if not leader.is_high_watermark_known:
        raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
    return _NOT_FOUND
