"""Handles JoinGroup for groups of the classic protocol.

    the request has               result
    no member id, version 4+      MEMBER_ID_REQUIRED and a new id, with which the client has to join
                                  again (KIP-394)
    no member id, or such an id   a new member; the group rebalances
    no member id, known instance  a restarted static member takes its former place (KIP-345)
    the id of a member            the same response as before. The group rebalances if this is the
                                  leader, or a member that supports other protocols now.

A group of the consumer protocol also accepts classic members (`consumer/classic_members.py`). If it
has no members, it is replaced by a classic group, unless the request is refused.

The rules follow Kafka's GroupMetadataManager, and KIP-62, KIP-345, KIP-394 and KIP-814.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators.groups import rebalance, rebalance_tracing, records
from kcluster.core.coordinators.groups.consumer import classic_members, conversion
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup
from kcluster.core.coordinators.groups.consumer.patterns import MaySeeTopic
from kcluster.core.coordinators.groups.group import (
    REQUIRES_ID_VERSION,
    ClassicGroup,
    ClassicGroupState,
    ClassicMember,
    JoinAttempt,
    JoinProperties,
    RespondToJoin,
    add_duplicate_responder,
    has_too_many_duplicates,
    join_error,
)
from kcluster.core.purgatory import DelayedCall
from kcluster.core.traces import MemberChangeKind
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.codec.types import STRING_BYTES_MAX
from kcluster.wire.messages.join_group import JoinGroupRequest

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.shard import GroupShard

NEW_MEMBER_JOIN_MS: Final = 300_000
"""How long a new member may wait for its first response. It sends no heartbeats meanwhile, so its
session cannot expire. Without this limit, clients that give up would leave members behind."""

SKIPS_ASSIGNMENT_VERSION: Final = 9

ERRORS_WITH_MEMBER_ID: Final = frozenset(
    {
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
        ErrorCode.UNKNOWN_MEMBER_ID,
    }
)
"""When a classic group refuses a request with one of these errors, the response repeats the member
id (Kafka's `classicGroupJoinExistingMember`). Groups of other types never repeat it."""


def handle_join(
    shard: GroupShard,
    request: JoinGroupRequest,
    version: int,
    client_id: str,
    client_host: str,
    turn: Turn,
    respond: RespondToJoin,
    may_see_topic: MaySeeTopic = None,
) -> None:
    """Handle a JoinGroup request. `respond` is called now, or when the rebalance is over. Raises
    ApiError for a refusal whose response has no member id."""
    settings = shard.settings
    session_ms = request.session_timeout_ms
    if not settings.min_session_timeout_ms <= session_ms <= settings.max_session_timeout_ms:
        respond(turn, join_error(ErrorCode.INVALID_SESSION_TIMEOUT, request.member_id))
        return
    if shard.is_share_group(request.group_id):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    # Requests of version 0 have no rebalance timeout; the session timeout is used instead.
    rebalance_ms = request.rebalance_timeout_ms if request.rebalance_timeout_ms >= 0 else session_ms
    protocols = tuple((protocol.name, bytes(protocol.metadata)) for protocol in request.protocols)
    properties = JoinProperties(client_id, client_host, session_ms, rebalance_ms, protocols)
    join = JoinAttempt(request, version, properties, respond)
    group = shard.find_group(request.group_id)
    if isinstance(group, ConsumerGroup) and not group.is_empty:
        if group.TYPE != ConsumerGroup.TYPE:
            raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        classic_members.handle_join(shard, group, join, turn, may_see_topic)
        return
    try:
        if not isinstance(group, ClassicGroup):
            group = _create_classic_group(shard, request, group, turn)
        _join_classic_group(shard, group, join, turn)
    except ApiError as error:
        if error.code not in ERRORS_WITH_MEMBER_ID:
            raise
        respond(turn, join_error(error.code, request.member_id))
    finally:
        if group is not None:
            shard.forget_if_unused(group)


def _create_classic_group(
    shard: GroupShard, request: JoinGroupRequest, replaced: ConsumerGroup | None, turn: Turn
) -> ClassicGroup:
    """Create the classic group that a first member joins. `replaced` is the empty consumer or
    streams group with the same id, if there is one. Raises ApiError, and changes nothing, if the
    new group would refuse the request."""
    if request.member_id:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    if not request.protocol_type or not request.protocols:
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if replaced is not None:
        conversion.convert_empty_to_classic(shard, replaced, turn)
    return shard.get_or_create_classic(request.group_id)


def _join_classic_group(
    shard: GroupShard, group: ClassicGroup, join: JoinAttempt, turn: Turn
) -> None:
    request, version, properties, respond = join
    if not group.accepts_protocols(request.protocol_type, properties.protocols):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    instance_id = request.group_instance_id
    member_id = request.member_id
    _check_group_size(shard, group, request, turn)
    if member_id and member_id not in group.pending:
        _join_again(shard, group, join, turn)
        return
    if instance_id is not None and instance_id in group.static:
        if member_id:
            raise ApiError(ErrorCode.FENCED_INSTANCE_ID)
        _replace_static(shard, group, join, turn)
        return
    if member_id in group.pending:
        shard.deadlines.remove(group.pending.pop(member_id))
    elif len(group.members) + len(group.pending) >= LIMITS.group_members:
        raise ApiError(ErrorCode.GROUP_MAX_SIZE_REACHED)
    else:
        member_id = _new_member_id(shard, instance_id or properties.client_id)
        if instance_id is None and version >= REQUIRES_ID_VERSION:
            expiry = DelayedCall(partial(rebalance.remove_pending_member, shard, group, member_id))
            group.pending[member_id] = expiry
            shard.deadlines.add(turn, request.session_timeout_ms, expiry)
            respond(turn, join_error(ErrorCode.MEMBER_ID_REQUIRED, member_id))
            return
    member = ClassicMember(shard, group, member_id, instance_id, *properties)
    member.join = respond
    member.is_new = True
    group.protocol_type = request.protocol_type
    group.add(member)
    shard.deadlines.add(turn, NEW_MEMBER_JOIN_MS, member)
    rebalance_tracing.trace_join(member, turn)
    rebalance.rebalance_or_complete_join(shard, group, turn, f"{member_id} joined")


def _check_group_size(
    shard: GroupShard, group: ClassicGroup, request: JoinGroupRequest, turn: Turn
) -> None:
    """Raise ApiError when the group has as many members as `group.max.size` allows.

    During a rebalance, only members that have joined count. So if the limit was lowered, the last
    members to join are removed."""
    max_size = shard.settings.max_size
    if group.is_empty or len(group.members) < max_size:
        return
    id = request.member_id or group.static.get(request.group_instance_id or "", "")
    member = group.members.get(id)
    has_room = member is not None
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        joined = sum(other.join is not None for other in group.members.values())
        has_room = joined < max_size or (member is not None and member.join is not None)
    if has_room:
        return
    if id in group.pending:
        rebalance.remove_pending_member(shard, group, id, turn)
    elif member is not None:
        rebalance_tracing.trace_removal(member, MemberChangeKind.NO_ROOM, turn)
        rebalance.remove_and_rebalance(shard, member, turn, "the group has too many members")
    raise ApiError(ErrorCode.GROUP_MAX_SIZE_REACHED)


def _new_member_id(shard: GroupShard, prefix: str) -> str:
    """Return a member id that fits into a request, however long the client id or instance id is."""
    suffix = f"-{shard.new_member_id()}"
    return prefix.encode()[: STRING_BYTES_MAX - len(suffix)].decode(errors="ignore") + suffix


def _join_again(shard: GroupShard, group: ClassicGroup, join: JoinAttempt, turn: Turn) -> None:
    """Handle JoinGroup of an existing member."""
    request, _, properties, respond = join
    member = group.find_member(request.member_id, request.group_instance_id)
    if group.state in (ClassicGroupState.EMPTY, ClassicGroupState.DEAD):
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    is_completing = group.state is ClassicGroupState.COMPLETING_REBALANCE
    # The leader of a stable group joins again to change the assignment.
    is_stable_follower = group.is_stable and member.id != group.leader
    if member.protocols == properties.protocols and (is_completing or is_stable_follower):
        # The first response may have been lost.
        respond(turn, rebalance.join_response(group, member))
        return
    properties = properties._replace(client_id=member.client_id, client_host=member.client_host)
    rebalance_tracing.trace_rejoin(member, properties.protocols, request.reason or "", turn)
    group.update_member(member, properties)
    if has_too_many_duplicates(member.join):
        rebalance.refuse_join(member, turn, ErrorCode.REBALANCE_IN_PROGRESS, member.id)
    member.join = add_duplicate_responder(member.join, respond)
    rebalance.rebalance_or_complete_join(shard, group, turn, f"{member.id} joined again")


def _replace_static(shard: GroupShard, group: ClassicGroup, join: JoinAttempt, turn: Turn) -> None:
    """Handle JoinGroup of a static member that has restarted, and does not know its member id any
    more. It gets a new id, and clients that use the old id are fenced. In a stable group it keeps
    its partitions, without a rebalance (KIP-345)."""
    request, version, properties, respond = join
    instance_id = request.group_instance_id
    assert instance_id is not None
    old_id = group.static[instance_id]
    old_leader = group.leader
    new_id = _new_member_id(shard, instance_id)
    member = group.replace_static(instance_id, new_id)
    rebalance.refuse_join(member, turn, ErrorCode.FENCED_INSTANCE_ID, old_id)
    rebalance.respond_to_sync(member, turn, ErrorCode.FENCED_INSTANCE_ID)
    # Its session timeout applies from now on, not the longer limit for new members.
    member.is_new = False
    before = member.join_properties
    group.update_member(member, properties)
    rebalance_tracing.trace_static_rejoin(member, turn)
    rebalance.renew_session(shard, member, turn)
    # If a rebalance begins or another client takes its place before the write is committed, the
    # rebalance or the replacement responds to this request.
    member.join = respond
    if not group.is_stable or group.choose_protocol() != group.protocol:
        rebalance.rebalance_or_complete_join(
            shard, group, turn, f"static member {instance_id} came back"
        )
        return

    def send_response(later_turn: Turn, error: ErrorCode) -> None:
        if member.join is not respond or not group.is_stable:
            return
        if error:
            rebalance.refuse_join(member, later_turn, error)
            return
        member.join = None
        rebalance_tracing.trace_assignment(shard, group, later_turn)
        response = rebalance.join_response(group, member)
        if version >= SKIPS_ASSIGNMENT_VERSION:
            # The response says that the member leads the group, but has nothing to assign
            # (KIP-814).
            response.skip_assignment = group.leader == member.id
        elif group.leader == member.id:
            # Name its former id as the leader, so that the member does not make an assignment.
            response.leader = old_leader or ""
            response.members = []
        respond(later_turn, response)

    assignments = {other.id: other.assignment for other in group.members.values()}
    try:
        shard.append(turn, [records.group_record(group, assignments, turn.wall_ms)], send_response)
    except ApiError:
        # Nothing was written, so the former id stays the member.
        member.join = None
        group.replace_static(instance_id, old_id)
        group.update_member(member, before)
        rebalance.renew_session(shard, member, turn)
        raise
