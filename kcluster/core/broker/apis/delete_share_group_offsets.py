"""DeleteShareGroupOffsets (key 92): delete an empty share group's offsets for some topics.

Version 0. The group then reads such a topic like a new one. The response is sent when the states
are deleted: see `core/coordinators/groups/share/offsets.py`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.share import offsets
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: DeleteShareGroupOffsetsRequest, turn: Turn
) -> None:
    response = DeleteShareGroupOffsetsResponse()

    def respond(later_turn: Turn, error: ErrorCode, message: str | None = None) -> None:
        refusal = DeleteShareGroupOffsetsResponse(error_code=error, error_message=message)
        call.respond(later_turn, refusal if error else response)

    def delete_offsets(later_turn: Turn, shard: GroupShard) -> None:
        table = shard.share_table()
        try:
            broker.shares.check_enabled()
            group = offsets.require_empty_group(table, request.group_id)
            stored_topics = group.states.topics
            response.responses = [
                _topic_result(broker, topic.topic_name, stored_topics) for topic in request.topics
            ]
            topics = {topic.topic_id for topic in response.responses if not topic.error_code}
            offsets.delete_offsets(table, group, topics, later_turn, respond)
        except ApiError as error:
            respond(later_turn, error.code, error.message)

    broker.groups.serve_group(turn, request.group_id, delete_offsets, respond, needs_id=True)


def _topic_result(
    broker: BrokerContext, name: str, stored_topics: set[TopicId]
) -> DeleteShareGroupOffsetsResponseTopic:
    """The response for one topic.

    `stored_topics` are the topics for which the group has offsets."""
    topic = broker.state.image.topics.get(name)
    result = DeleteShareGroupOffsetsResponseTopic(topic_name=name)
    if topic is None or topic.id not in stored_topics:
        result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if topic is not None:
            result.error_message = "There is no offset information to delete."
    else:
        result.topic_id = TopicId(topic.id)
    return result
