"""OffsetCommit (key 8): store the positions of a group's consumers.

Versions 2-10. Up to version 4 a request has its own retention time; later the broker's setting
applies (KIP-211). Version 6 adds leader epochs, 7 static members, 10 topics by id. From version 9
on, a missing group is reported as GROUP_ID_NOT_FOUND, and members of the consumer protocol may use
this API.

The response is sent when the offsets are committed to `__consumer_offsets`. Each partition has its
own error, and an error for one does not affect the others. Negative offsets are stored and returned
unchanged, as in Kafka (OffsetMetadataManager.commitOffset).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups import commits
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata, TopicAndPartition
from kcluster.errors import ErrorCode
from kcluster.wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

NOT_FOUND_VERSION = 9
TOPIC_ID_VERSION = 10


def _utf16_length(text: str) -> int:
    """The number of UTF-16 units, which Kafka compares with `offset.metadata.max.bytes`."""
    return len(text) + sum(character > "\uffff" for character in text)


def collect_valid_offsets(
    state: BrokerState, request: Any, response: Any, turn: Turn, *, by_id: bool, expire_ms: int = -1
) -> dict[TopicAndPartition, OffsetAndMetadata]:
    """Return the valid offsets of an OffsetCommit or TxnOffsetCommit request. The other partitions
    get their errors in `response`, which has the topics and partitions of the request, in order."""
    entries = {}
    metadata_max_length = state.settings.int("offset.metadata.max.bytes")
    for topic, results in zip(request.topics, response.topics, strict=True):
        name = state.image.topic_names.get(topic.topic_id, "") if by_id else topic.name
        topic_image = state.image.topics.get(name)
        for request_partition, result in zip(topic.partitions, results.partitions, strict=True):
            index = request_partition.partition_index
            metadata = request_partition.committed_metadata or ""
            if topic_image is None and by_id:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_ID
            elif topic_image is None or index not in topic_image.partitions:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif _utf16_length(metadata) > metadata_max_length:
                result.error_code = ErrorCode.OFFSET_METADATA_TOO_LARGE
            else:
                entries[name, index] = OffsetAndMetadata(
                    offset=request_partition.committed_offset,
                    leader_epoch=request_partition.committed_leader_epoch,
                    metadata=metadata,
                    commit_ms=turn.wall_ms,
                    expire_ms=expire_ms,
                    topic_id=TopicId(topic_image.id),
                )
    return entries


def handle(broker: BrokerContext, call: Call, request: OffsetCommitRequest, turn: Turn) -> None:
    response = OffsetCommitResponse()
    for topic in request.topics:
        parts = [OffsetCommitResponsePartition(part.partition_index) for part in topic.partitions]
        response.topics.append(OffsetCommitResponseTopic(topic.name, topic.topic_id, parts))
    version = call.header.api_version
    retention_ms = request.retention_time_ms
    by_id = version >= TOPIC_ID_VERSION
    expire_ms = turn.wall_ms + retention_ms if retention_ms >= 0 else -1
    entries = collect_valid_offsets(
        broker.state, request, response, turn, by_id=by_id, expire_ms=expire_ms
    )

    missing_group_error = ErrorCode.ILLEGAL_GENERATION
    if version >= NOT_FOUND_VERSION:
        missing_group_error = ErrorCode.GROUP_ID_NOT_FOUND

    def respond(later_turn: Turn, error: ErrorCode) -> None:
        for topic in response.topics:
            for part in topic.partitions:
                part.error_code = part.error_code or error
        call.respond(later_turn, response)

    def commit(later_turn: Turn, shard: GroupShard) -> None:
        commits.commit_offsets(
            shard,
            request.group_id,
            member_id=request.member_id,
            instance_id=request.group_instance_id,
            generation=request.generation_id_or_member_epoch,
            entries=entries,
            turn=later_turn,
            done=respond,
            missing_group_error=missing_group_error,
            version=version,
        )

    broker.groups.serve_group(turn, request.group_id, commit, respond)
