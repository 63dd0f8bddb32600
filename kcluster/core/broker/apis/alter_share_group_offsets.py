"""AlterShareGroupOffsets (key 91): set the start offsets of a share group without members.

Version 0. The group is created if it does not exist. The partitions forget their records in flight
and all delivery counts. With the offset -1, `share.auto.offset.reset` decides again where a
partition starts. The response is sent when the new states are stored: see
`core/coordinators/groups/share/offsets.py`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.share import offsets
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)
from kcluster.wire.records.share_state_records import NO_START

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: AlterShareGroupOffsetsRequest, turn: Turn
) -> None:
    response = AlterShareGroupOffsetsResponse()
    starts: dict[TopicIdPartition, int] = {}
    for request_topic in request.topics:
        topic = broker.state.image.topics.get(request_topic.topic_name)
        topic_result = AlterShareGroupOffsetsResponseTopic(topic_name=request_topic.topic_name)
        response.responses.append(topic_result)
        if topic is not None:
            topic_result.topic_id = TopicId(topic.id)
        for partition in request_topic.partitions:
            result = AlterShareGroupOffsetsResponsePartition(partition.partition_index)
            topic_result.partitions.append(result)
            if topic is None or partition.partition_index not in topic.partitions:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif partition.start_offset < NO_START:
                result.error_code = ErrorCode.INVALID_REQUEST
                result.error_message = f"The start offset {partition.start_offset} is negative."
            else:
                starts[topic_result.topic_id, partition.partition_index] = partition.start_offset

    def respond(later_turn: Turn, error: ErrorCode, message: str | None = None) -> None:
        refusal = AlterShareGroupOffsetsResponse(error_code=error, error_message=message)
        call.respond(later_turn, refusal if error else response)

    def alter_offsets(later_turn: Turn, shard: GroupShard) -> None:
        table = shard.share_table()
        try:
            broker.shares.check_enabled()
            group = offsets.require_empty_group(table, request.group_id, creates=True)
            if starts:
                offsets.reset_offsets(table, group, starts, later_turn, respond)
            else:
                respond(later_turn, ErrorCode.NONE)
        except ApiError as error:
            respond(later_turn, error.code, error.message)

    broker.groups.serve_group(turn, request.group_id, alter_offsets, respond, needs_id=True)
