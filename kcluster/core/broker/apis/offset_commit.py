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

from typing import TYPE_CHECKING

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
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

NOT_FOUND_VERSION = 9
TOPIC_ID_VERSION = 10


def utf16_length(text: str) -> int:
    """The number of UTF-16 units, which Kafka compares with `offset.metadata.max.bytes`."""
    return len(text) + sum(character > "\uffff" for character in text)


def handle(broker: BrokerContext, call: Call, request: OffsetCommitRequest, turn: Turn) -> None:
    response = OffsetCommitResponse()
    entries: dict[TopicAndPartition, OffsetAndMetadata] = {}
    waiting: list[OffsetCommitResponsePartition] = []
    by_id = call.header.api_version >= TOPIC_ID_VERSION
    retention_ms = request.retention_time_ms
    expire_ms = turn.wall_ms + retention_ms if retention_ms >= 0 else -1
    metadata_max_length = broker.state.settings.int("offset.metadata.max.bytes")
    for topic in request.topics:
        name = broker.state.image.topic_names.get(topic.topic_id, "") if by_id else topic.name
        topic_image = broker.state.image.topics.get(name)
        parts: list[OffsetCommitResponsePartition] = []
        for wanted in topic.partitions:
            part = OffsetCommitResponsePartition(partition_index=wanted.partition_index)
            parts.append(part)
            metadata = wanted.committed_metadata or ""
            if topic_image is None:
                part.error_code = (
                    ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                )
            elif wanted.partition_index not in topic_image.partitions:
                part.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif utf16_length(metadata) > metadata_max_length:
                part.error_code = ErrorCode.OFFSET_METADATA_TOO_LARGE
            else:
                waiting.append(part)
                entries[name, wanted.partition_index] = OffsetAndMetadata(
                    wanted.committed_offset,
                    wanted.committed_leader_epoch,
                    metadata,
                    turn.wall_ms,
                    expire_ms,
                )
        response.topics.append(
            OffsetCommitResponseTopic(name=topic.name, topic_id=topic.topic_id, partitions=parts)
        )

    missing = ErrorCode.ILLEGAL_GENERATION
    if call.header.api_version >= NOT_FOUND_VERSION:
        missing = ErrorCode.GROUP_ID_NOT_FOUND

    def respond(later: Turn, error: ErrorCode) -> None:
        for part in waiting:
            part.error_code = error
        call.respond(later, response)

    def commit(later: Turn, shard: GroupShard) -> None:
        commits.commit_offsets(
            shard,
            request.group_id,
            request.member_id,
            request.group_instance_id,
            request.generation_id_or_member_epoch,
            entries,
            later,
            respond,
            missing=missing,
            version=call.header.api_version,
        )

    broker.groups.serve(turn, request.group_id, commit, respond)
