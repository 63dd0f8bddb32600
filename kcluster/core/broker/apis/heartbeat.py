"""Heartbeat (key 12): keeps a member in its group, and tells it whether a rebalance is in progress.

Versions 0-4. Version 3 adds static members (KIP-345). While the group coordinator is still loading
the group, it responds without an error, as in Kafka, so that no member leaves the group.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups.consumer import classic_members
from kcluster.errors import ErrorCode
from kcluster.wire.messages.heartbeat import HeartbeatRequest, HeartbeatResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle(broker: BrokerContext, call: Call, request: HeartbeatRequest, turn: Turn) -> None:
    def refuse(later_turn: Turn, error: ErrorCode) -> None:
        if error == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            error = ErrorCode.NONE
        call.respond(later_turn, HeartbeatResponse(error_code=error))

    def run_heartbeat(later_turn: Turn, shard: GroupShard) -> None:
        group = shard.find_consumer_group(request.group_id)
        member = request.member_id, request.group_instance_id, request.generation_id
        if group is not None:
            classic_members.handle_heartbeat(shard, group, *member, later_turn)
        else:
            rebalance.handle_heartbeat(shard, request.group_id, *member, later_turn)
        call.respond(later_turn, HeartbeatResponse())

    broker.groups.serve_group(turn, request.group_id, run_heartbeat, refuse, needs_id=True)
