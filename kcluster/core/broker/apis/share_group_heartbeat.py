"""ShareGroupHeartbeat (key 76): join, stay in and leave a share group (KIP-932).

Version 1. The response is sent when the state that it describes is committed: see
`core/coordinators/groups/share/members.py`. A new assignment is computed at once, without Kafka's
`group.share.assignment.interval.ms`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.share import members
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: ShareGroupHeartbeatRequest, turn: Turn
) -> None:
    def refuse(later_turn: Turn, error: ErrorCode, message: str | None = None) -> None:
        call.respond(
            later_turn, ShareGroupHeartbeatResponse(error_code=error, error_message=message)
        )

    def run_heartbeat(later_turn: Turn, shard: GroupShard) -> None:
        client_id = call.header.client_id or ""
        try:
            members.handle_heartbeat(
                table=shard.share_table(),
                request=request,
                client_id=client_id,
                client_host=call.client_host,
                turn=later_turn,
                respond=call.respond,
            )
        except ApiError as error:
            refuse(later_turn, error.code, error.message)

    try:
        broker.shares.check_enabled()
        members.validate_request(request)
    except ApiError as error:
        refuse(turn, error.code, error.message)
    else:
        broker.groups.serve_group(turn, request.group_id, run_heartbeat, refuse, is_costly=True)
