"""LeaveGroup (key 13): remove members from a group.

Versions 0-5. Up to version 2 a request names one member, and the response has one error. From
version 3 on a request names several members, static members by their instance id, and each member
has an error of its own (KIP-345). Version 5 adds a reason (KIP-800).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups.consumer import classic_members
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.leave_group import (
    LeaveGroupRequest,
    LeaveGroupResponse,
    MemberIdentity,
    MemberResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

BATCHED_VERSION = 3


def handle(broker: BrokerContext, call: Call, request: LeaveGroupRequest, turn: Turn) -> None:
    is_batched = call.header.api_version >= BATCHED_VERSION
    members = request.members if is_batched else [MemberIdentity(member_id=request.member_id)]

    def refuse(later_turn: Turn, error: ErrorCode) -> None:
        call.respond(later_turn, LeaveGroupResponse(error_code=error))

    def respond(later_turn: Turn, outcomes: list[MemberResponse]) -> None:
        if is_batched:
            response = LeaveGroupResponse(members=outcomes)
        else:
            response = LeaveGroupResponse(error_code=outcomes[0].error_code)
        call.respond(later_turn, response)

    def leave(later_turn: Turn, shard: GroupShard) -> None:
        group = shard.find_consumer_group(request.group_id)
        if group is None:
            results = [
                _remove_member(shard, request.group_id, member, later_turn) for member in members
            ]
            respond(later_turn, results)
            return

        def on_members_removed(
            later_turn: Turn, error: ErrorCode, removed_members: list[MemberResponse]
        ) -> None:
            if error:
                refuse(later_turn, error)
            else:
                respond(later_turn, removed_members)

        classic_members.handle_leave(shard, group, members, later_turn, on_members_removed)

    broker.groups.serve_group(turn, request.group_id, leave, refuse, needs_id=True)


def _remove_member(
    shard: GroupShard, group_id: str, member: MemberIdentity, turn: Turn
) -> MemberResponse:
    member_id = member.member_id
    instance_id = member.group_instance_id
    result = MemberResponse(member_id=member_id, group_instance_id=instance_id)
    try:
        rebalance.handle_leave(
            table=shard,
            group_id=group_id,
            member_id=member_id,
            instance_id=instance_id,
            reason=member.reason or "",
            turn=turn,
        )
    except ApiError as error:
        result.error_code = error.code
    return result
