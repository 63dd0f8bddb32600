"""OffsetDelete (key 47): delete a group's committed offsets of topics that it no longer reads.

Version 0 (KIP-496). Partitions of topics that a member of the group subscribes to are refused with
GROUP_SUBSCRIBED_TO_TOPIC, and so are all partitions while the subscriptions are not known. When the
members are not consumers, the whole request is refused with NON_EMPTY_GROUP. The response is sent
when the deletions are committed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups import commits
from kcluster.errors import ErrorCode
from kcluster.wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.offsets import TopicAndPartition
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(broker: BrokerContext, call: Call, request: OffsetDeleteRequest, turn: Turn) -> None:
    image = broker.state.image
    partitions = [
        (topic.name, part.partition_index) for topic in request.topics for part in topic.partitions
    ]
    outcomes: dict[TopicAndPartition, ErrorCode] = {}
    for name, index in partitions:
        topic = image.topics.get(name)
        if topic is None or index not in topic.partitions:
            outcomes[name, index] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def partition_result(name: str, index: int) -> OffsetDeleteResponsePartition:
        error = outcomes.get((name, index), ErrorCode.NONE)
        return OffsetDeleteResponsePartition(partition_index=index, error_code=error)

    def respond(later_turn: Turn, error: ErrorCode) -> None:
        response = OffsetDeleteResponse(error_code=error)
        if not error:
            for topic in request.topics:
                parts = [
                    partition_result(topic.name, partition.partition_index)
                    for partition in topic.partitions
                ]
                response.topics.append(OffsetDeleteResponseTopic(name=topic.name, partitions=parts))
        call.respond(later_turn, response)

    def delete_offsets(later_turn: Turn, shard: GroupShard) -> None:
        allowed_partitions = [partition for partition in partitions if partition not in outcomes]
        outcomes.update(commits.offset_deletion_errors(shard, request.group_id, allowed_partitions))
        allowed_partitions = [
            partition for partition in allowed_partitions if partition not in outcomes
        ]
        commits.delete_offsets(shard, request.group_id, allowed_partitions, later_turn, respond)

    broker.groups.serve_group(turn, request.group_id, delete_offsets, respond, needs_id=True)
