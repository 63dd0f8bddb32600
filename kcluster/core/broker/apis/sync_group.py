"""SyncGroup (key 14): the group's leader sends the assignment; each member receives its own part.

Versions 0-5. Version 3 adds static members (KIP-345). In version 5 the request names the protocol,
which is checked and returned (KIP-559). The response is sent when the assignment is committed to
`__consumer_offsets`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups.consumer import classic_members
from kcluster.errors import ErrorCode
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

NAMES_PROTOCOL_VERSION = 5


def handle(broker: BrokerContext, call: Call, request: SyncGroupRequest, turn: Turn) -> None:
    needs_protocol = call.header.api_version >= NAMES_PROTOCOL_VERSION

    def refuse(later_turn: Turn, error: ErrorCode) -> None:
        call.respond(later_turn, SyncGroupResponse(error_code=error))

    def sync(later_turn: Turn, shard: GroupShard) -> None:
        group = shard.find_consumer_group(request.group_id)
        if group is not None:
            classic_members.handle_sync(shard, group, request, later_turn, call.respond)
        else:
            rebalance.handle_sync(shard, request, later_turn, call.respond)

    if not request.group_id:
        refuse(turn, ErrorCode.INVALID_GROUP_ID)
    elif needs_protocol and not (request.protocol_type and request.protocol_name):
        refuse(turn, ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    else:
        broker.groups.serve_group(turn, request.group_id, sync, refuse)
