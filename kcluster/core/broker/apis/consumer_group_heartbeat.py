"""ConsumerGroupHeartbeat (key 68): join, stay in and leave a group of the consumer protocol.

Versions 0-1. Version 1 adds subscriptions by regular expression, and member ids that the members
create themselves (KIP-1082). The response is sent when the state that it describes is committed to
`__consumer_offsets`: see `core/coordinators/groups/consumer/heartbeat.py`. A new target assignment
is computed at once, without Kafka's `group.consumer.assignment.interval.ms`.

Kafka 3.7 to 3.9 advertise this API and respond with UNSUPPORTED_VERSION, unless their early access
to KIP-848 is turned on. So does a cluster that imitates one of them with `--like-kafka`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.consumer import heartbeat
from kcluster.core.metadata.features import GROUP_VERSION
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: ConsumerGroupHeartbeatRequest, turn: Turn
) -> None:
    def refuse(later_turn: Turn, error: ErrorCode, message: str | None = None) -> None:
        call.respond(
            later_turn, ConsumerGroupHeartbeatResponse(error_code=error, error_message=message)
        )

    def run_heartbeat(later_turn: Turn, shard: GroupShard) -> None:
        version = call.header.api_version
        may_describe = broker.visible_topic_filter(call.connection)
        try:
            heartbeat.handle_heartbeat(
                shard,
                request,
                version,
                client_id=call.header.client_id or "",
                client_host=call.client_host,
                turn=later_turn,
                respond=call.respond,
                may_see_topic=may_describe,
            )
        except ApiError as error:
            refuse(later_turn, error.code, error.message)

    if GROUP_VERSION not in broker.state.features:
        refuse(turn, ErrorCode.UNSUPPORTED_VERSION)
    elif request.group_id:
        broker.groups.serve_group(turn, request.group_id, run_heartbeat, refuse, is_costly=True)
    else:
        refuse(turn, ErrorCode.INVALID_REQUEST, "GroupId can't be empty.")
