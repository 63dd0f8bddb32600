"""The operation of Admin that removes members from a group. It is a generator."""

from __future__ import annotations

from collections.abc import Iterable

from kcluster.basics.group_members import streams_instance_name
from kcluster.client_core import results as r
from kcluster.client_core.admin import Operation
from kcluster.client_core.argument_types import GroupId
from kcluster.client_core.coordinator_operations import GROUPS, send_to_coordinator
from kcluster.client_core.group_operations import describe_group
from kcluster.client_core.operations import raise_for_error
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.leave_group import BY_AN_ADMIN, LeaveGroupRequest, MemberIdentity
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from kcluster.wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest

HEARTBEATS = {r.SHARE: ShareGroupHeartbeatRequest, r.STREAMS: StreamsGroupHeartbeatRequest}
"""The heartbeat requests of the group types that LeaveGroup does not support (KIP-932, KIP-1071).
Admin sends the heartbeat with which the member would leave."""

REASON_CHARACTERS = 255
"""Java's clients shorten a reason to this length (KIP-800)."""


def remove_members(
    group_id: GroupId, members: Iterable[str] | None = None, reason: str = ""
) -> Operation[list[str]]:
    """Remove members from a group without waiting for their sessions to end, and return their
    member ids. A member that still runs joins again.

    `members` has member ids, instance ids, or processes of a streams group; None stands for all
    members. Raises ApiError with UNKNOWN_MEMBER_ID, and removes no member, when the group lacks one
    of them."""
    description = yield from describe_group(group_id)
    if not description.are_members_known:
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION, f"the members of group {group_id} are not known"
        )
    chosen = {member.member: member for member in _find_members(description, members)}
    why = (f"{BY_AN_ADMIN}: {reason}" if reason else BY_AN_ADMIN)[:REASON_CHARACTERS]
    codes: dict[str, int] = {}
    if heartbeat_type := HEARTBEATS.get(description.type):
        for id in chosen:
            # Kafka ignores the rack of a member that leaves, and kcluster takes it as the reason.
            beat = heartbeat_type(group_id=group_id, member_id=id, member_epoch=-1, rack_id=why)
            response, _ = yield from send_to_coordinator(GROUPS, group_id, beat)
            codes[id] = response.error_code
    elif chosen:
        leaving = [MemberIdentity(id, member.instance_id, why) for id, member in chosen.items()]
        request = LeaveGroupRequest(group_id=group_id, members=leaving)
        response, _ = yield from send_to_coordinator(GROUPS, group_id, request)
        codes = dict.fromkeys(chosen, response.error_code)
        codes |= {member.member_id: member.error_code for member in response.members}
    if any(codes.values()):
        # A member may have left meanwhile, or the request may have been repeated.
        for member in (yield from describe_group(group_id)).members:
            about = f"member {member.member} of group {group_id}"
            raise_for_error(codes.get(member.member, 0), None, about)
    return list(chosen)


def _find_members(group: r.Group, names: Iterable[str] | None) -> list[r.GroupMember]:
    if names is None:
        return group.members
    members_by_name: dict[str | None, list[r.GroupMember]] = {}
    for member in group.members:
        if member.process_id:
            for name in {member.process_id, streams_instance_name(member.process_id)}:
                members_by_name.setdefault(name, []).append(member)
    for member in group.members:
        members_by_name[member.instance_id] = members_by_name[member.member] = [member]
    try:
        return [member for name in names for member in members_by_name[name]]
    except KeyError as error:
        text = f"group {group.group} has no member {error.args[0]}"
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text) from None
