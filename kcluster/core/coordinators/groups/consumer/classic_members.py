"""Handles requests of classic members in a consumer group.

    JoinGroup   has the member's subscription and partitions, like a heartbeat of the consumer
                protocol. It gets a response at once, with the member's epoch as the generation. The
                member never becomes the leader, because it has nothing to assign.
    SyncGroup   returns the member's assignment.
    Heartbeat   returns REBALANCE_IN_PROGRESS when the member has to give up partitions or gets new
                ones. It then joins again.

The rules follow Kafka's GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import msgspec

from kcluster.core.coordinators.groups.consumer import conversion, deadlines, transitions
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup, DeadlineKind
from kcluster.core.coordinators.groups.consumer.group_update import GroupUpdate
from kcluster.core.coordinators.groups.consumer.member import (
    ClassicMetadata,
    ConsumerMember,
    MemberState,
)
from kcluster.core.coordinators.groups.consumer.patterns import MaySeeTopic
from kcluster.core.coordinators.groups.group import (
    REQUIRES_ID_VERSION,
    JoinAttempt,
    join_error,
)
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.wire.consumer_protocol import (
    PROTOCOL_TYPE,
    Subscription,
    decode_subscription,
    encode_assignment,
)
from kcluster.wire.messages.join_group import JoinGroupRequest
from kcluster.wire.messages.leave_group import MemberIdentity, MemberResponse
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupResponse

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.group import RespondToSync
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn


def handle_join(
    shard: GroupShard,
    group: ConsumerGroup,
    join: JoinAttempt,
    turn: Turn,
    may_see_topic: MaySeeTopic,
) -> None:
    """Handle JoinGroup. The response is sent when the change is committed. Raises ApiError."""
    request, version, properties, respond = join
    if not shard.settings.accepts_classic_members:
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    member_id = request.member_id or shard.new_member_id()
    protocols = properties.protocols
    transitions.check_group_size(shard, group, member_id, request.group_instance_id)
    if not group.supports_classic(request.protocol_type, [name for name, _ in protocols]):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    has_no_id = not request.member_id and request.group_instance_id is None
    if has_no_id and version >= REQUIRES_ID_VERSION:
        respond(turn, join_error(ErrorCode.MEMBER_ID_REQUIRED, member_id))
        return
    subscription = _parse_subscription(protocols[0][1])
    with GroupUpdate(shard, group) as update:
        before = _joining_member(update, request, member_id, subscription)
        updated = msgspec.structs.replace(
            before,
            rack_id=subscription.rack_id or before.rack_id,
            client_id=properties.client_id,
            client_host=properties.client_host,
            topics=tuple(sorted(set(subscription.topics))),
            pattern=None,
            rebalance_timeout_ms=properties.rebalance_timeout_ms,
            classic=ClassicMetadata(request.session_timeout_ms, protocols),
        )
        owned = conversion.with_topic_ids(subscription.owned, shard.image())
        member = transitions.update_and_reconcile(
            update=update,
            before=before,
            updated=updated,
            owned=owned,
            turn=turn,
            may_see_topic=may_see_topic,
        )

        def start_session_and_sync_timers(later_turn: Turn) -> None:
            for kind in (DeadlineKind.JOIN, DeadlineKind.REBALANCE):
                deadlines.stop(shard, group, member.id, kind)
            transitions.renew_session(shard, group, member, later_turn)
            deadlines.start(shard, group, member, DeadlineKind.SYNC, later_turn)

        update.then.append(start_session_and_sync_timers)

        def send_response(later_turn: Turn, error: ErrorCode) -> None:
            response = join_error(error)
            if not error:
                response.member_id = member.id
                response.generation_id = member.epoch
                response.protocol_type = PROTOCOL_TYPE
                response.protocol_name = protocols[0][0]
            respond(later_turn, response)

        update.commit(turn, send_response)
    if conversion.may_downgrade(shard, group, set()):
        # This member has replaced the last member of the consumer protocol.
        conversion.downgrade(
            table=shard,
            group=group,
            leaving_ids=set(),
            turn=turn,
            cause="",
            done=lambda later_turn, error: None,
        )


def _parse_subscription(metadata: bytes) -> Subscription:
    try:
        return decode_subscription(metadata)
    except RemoteProtocolError as error:
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, str(error)) from None


def _joining_member(
    update: GroupUpdate, request: JoinGroupRequest, member_id: str, subscription: Subscription
) -> ConsumerMember:
    """Return the member that sends JoinGroup, existing or new. Raises ApiError."""
    group = update.group
    instance_id = request.group_instance_id
    if instance_id is None:
        if member_id not in group.members and subscription.owned:
            # The member was removed and does not know it, and others may have had its partitions.
            # Kafka accepts it with these partitions, and with the offsets that it commits for them.
            text = f"Group {group.id} has no member {member_id}, so it cannot own partitions."
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text)
        return group.members.get(member_id) or ConsumerMember(id=member_id)
    if not request.member_id:
        return transitions.join_static_member(update, member_id, instance_id, is_classic=True)
    return group.find_member(member_id, instance_id)


def _find_classic_member(
    group: ConsumerGroup, member_id: str, instance_id: str | None, generation: int
) -> ConsumerMember:
    """Return the classic member that a request names. Raises ApiError, also if the request's
    `generation` is not the member's epoch."""
    member = group.find_member(member_id, instance_id)
    if member.classic is None:
        text = f"Member {member_id} does not use the classic protocol."
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text)
    if generation != member.epoch:
        raise ApiError(ErrorCode.ILLEGAL_GENERATION)
    return member


def handle_sync(
    shard: GroupShard,
    group: ConsumerGroup,
    request: SyncGroupRequest,
    turn: Turn,
    respond: RespondToSync,
) -> None:
    """Handle SyncGroup. `respond` is called when the assignment is committed. Raises ApiError."""
    instance_id = request.group_instance_id
    member = _find_classic_member(group, request.member_id, instance_id, request.generation_id)
    assert member.classic is not None
    protocol = member.classic.protocols[0][0]
    requested = request.protocol_type or PROTOCOL_TYPE, request.protocol_name or protocol
    if requested != (PROTOCOL_TYPE, protocol):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if group.epoch > member.epoch and member.state is not MemberState.UNREVOKED_PARTITIONS:
        _start_join_deadline(shard, group, member, turn)
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)
    deadlines.stop(shard, group, member.id, DeadlineKind.SYNC)
    transitions.renew_session(shard, group, member, turn)
    assignment = encode_assignment(group.named_partitions(member.assigned, shard.image()))

    def send_response(later_turn: Turn, error: ErrorCode) -> None:
        response = SyncGroupResponse(error_code=error)
        if not error:
            response.protocol_type = PROTOCOL_TYPE
            response.protocol_name = protocol
            response.assignment = assignment
        respond(later_turn, response)

    shard.when_committed(turn, group.written_end, send_response)


def handle_heartbeat(
    shard: GroupShard,
    group: ConsumerGroup,
    member_id: str,
    instance_id: str | None,
    generation: int,
    turn: Turn,
) -> None:
    """Handle Heartbeat. Raises ApiError with the error for the member."""
    member = _find_classic_member(group, member_id, instance_id, generation)
    transitions.renew_session(shard, group, member, turn)
    is_behind = member.epoch < group.epoch or member.state is MemberState.UNREVOKED_PARTITIONS
    is_waiting = member.state is MemberState.UNRELEASED_PARTITIONS
    if is_behind or (is_waiting and not _awaits_release(group, member)):
        _start_join_deadline(shard, group, member, turn)
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)


def _awaits_release(group: ConsumerGroup, member: ConsumerMember) -> bool:
    """Whether another member still has a partition of this member's target."""
    target = group.stored_state.target.get(member.id, frozenset())
    return not all(part in member.assigned or group.is_free(part, member.id) for part in target)


def _start_join_deadline(
    shard: GroupShard, group: ConsumerGroup, member: ConsumerMember, turn: Turn
) -> None:
    if (member.id, DeadlineKind.JOIN) not in group.clocks:
        deadlines.start(shard, group, member, DeadlineKind.JOIN, turn)


def handle_leave(
    shard: GroupShard,
    group: ConsumerGroup,
    identities: Sequence[MemberIdentity],
    turn: Turn,
    respond: Callable[[Turn, ErrorCode, list[MemberResponse]], None],
) -> None:
    """Remove members.

    `respond` gets the result for each member when the removal is committed. Raises ApiError when
    the removal cannot be written."""
    leaving: dict[str, ConsumerMember] = {}
    outcomes: list[MemberResponse] = []
    for identity in identities:
        member_id = identity.member_id
        instance_id = identity.group_instance_id
        outcome = MemberResponse(member_id=member_id, group_instance_id=instance_id)
        outcomes.append(outcome)
        if instance_id is not None and not member_id:
            # An administrator names a static member by its instance (KIP-345).
            member_id = group.stored_state.static.get(instance_id, "")
        try:
            # An administrator may also remove a member of the consumer protocol.
            member = group.find_member(member_id, instance_id)
            leaving[member.id] = member
        except ApiError as error:
            outcome.error_code = error.code

    def send_response(later_turn: Turn, error: ErrorCode) -> None:
        respond(later_turn, error, outcomes)

    if leaving:
        reason = identities[0].reason or ""
        transitions.fence_members(
            table=shard,
            group=group,
            members=leaving.values(),
            turn=turn,
            reason=reason,
            done=send_response,
        )
    else:
        send_response(turn, ErrorCode.NONE)
