"""Rebalances groups of the classic protocol, and handles SyncGroup, Heartbeat and LeaveGroup.

    rebalance   All members have to join again. They get their responses when all have joined, or
                after the rebalance timeout.
    sync        The leader sends the assignment. Members receive it when it is committed.
    heartbeat   Renews the session of a member, and tells it whether a rebalance is in progress.
    leave       Removes a member. The others share its partitions.

`joining.py` handles JoinGroup. A response that has to wait is stored in its member. The rules
follow Kafka's GroupMetadataManager, and KIP-62, KIP-345, KIP-394, KIP-559 and KIP-814.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.wording import pluralize
from kcluster.core import traces
from kcluster.core.coordinators.groups import rebalance_tracing, records
from kcluster.core.coordinators.groups.group import (
    ClassicGroup,
    ClassicGroupState,
    ClassicMember,
    RespondToSync,
    add_duplicate_responder,
    has_too_many_duplicates,
    join_error,
)
from kcluster.core.coordinators.groups.rebalance_tracking import leaving_cause
from kcluster.core.purgatory import Waiter
from kcluster.core.traces import MemberChangeKind
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.join_group import (
    JoinGroupResponse,
    JoinGroupResponseMember,
)
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupResponse

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable


class JoinDeadline(Waiter):
    """Ends the join phase after the rebalance timeout, or the initial wait for more members."""

    table: GroupTable
    group: ClassicGroup
    ends_ms: int = 0
    """When the initial join phase ends at the latest, even if more members are joining."""
    seen: int = 0
    """How many members the group had when the initial wait began."""

    def expire(self, turn: Turn) -> None:
        group = self.group
        if group.deadline is not self:
            return
        group.deadline = None
        if group.is_initial and len(group.members) > self.seen and turn.now_ms < self.ends_ms:
            # More members have joined. Wait for further ones (KIP-134).
            _wait_for_more_members(self.table, group, turn, self.ends_ms)
            return
        group.is_initial = False
        _complete_join(self.table, group, turn)


class SyncDeadline(Waiter):
    """Removes members that have not sent SyncGroup in time."""

    table: GroupTable
    group: ClassicGroup

    def expire(self, turn: Turn) -> None:
        group = self.group
        if group.deadline is not self:
            return
        group.deadline = None
        late = [group.members[id] for id in sorted(group.not_synced) if id in group.members]
        waited_ms = group.rebalance_timeout_ms
        for member in late:
            rebalance_tracing.trace_removal(
                member, MemberChangeKind.SYNCED_TOO_LATE, turn, waited_ms=waited_ms
            )
            _remove_member(self.table, member, turn)
        if late:
            cause = f"{pluralize(len(late), 'member')} did not sync"
            _prepare_rebalance(self.table, group, turn, cause)
            _write_members(self.table, group, turn)


def _set_deadline(deadline: JoinDeadline | SyncDeadline, wait_ms: int, turn: Turn) -> None:
    """Start a deadline in place of its group's current deadline."""
    _cancel_deadline(deadline.table, deadline.group)
    deadline.group.deadline = deadline
    deadline.table.deadlines.add(turn, wait_ms, deadline)


def _cancel_deadline(table: GroupTable, group: ClassicGroup) -> None:
    if group.deadline is not None:
        table.deadlines.remove(group.deadline)
        group.deadline = None


# --- sessions -----------------------------------------------------------------------------


def renew_session(table: GroupTable, member: ClassicMember, turn: Turn) -> None:
    """Restart the member's session timeout, because it has sent a request."""
    member.heard_ms = turn.now_ms
    table.deadlines.remove(member)
    silence_ms = table.deadlines.effective_timeout_ms(
        turn, member.session_timeout_ms, member.heartbeat_ms
    )
    table.deadlines.add(turn, silence_ms, member)


def session_expired(table: GroupTable, member: ClassicMember, turn: Turn) -> None:
    if member.group.members.get(member.id) is not member:
        return
    if not member.is_new and (member.join is not None or member.sync is not None):
        # The member waits for a response, and sends no heartbeats meanwhile.
        renew_session(table, member, turn)
        return
    rebalance_tracing.trace_removal(member, MemberChangeKind.SESSION_EXPIRED, turn)
    remove_and_rebalance(table, member, turn, "its session has expired")


def remove_pending_member(table: GroupTable, group: ClassicGroup, id: str, turn: Turn) -> None:
    """Stop waiting for the client that has got this member id, and has not joined with it."""
    if id in group.pending:
        table.deadlines.remove(group.pending.pop(id))
        try_complete_join(table, group, turn)
        table.forget_if_unused(group)


def unload_group(
    table: GroupTable, group: ClassicGroup, turn: Turn, error: ErrorCode = ErrorCode.NOT_COORDINATOR
) -> None:
    """Shut a group down on this broker, because another broker coordinates it from now on, or
    because another group replaces it. Responds to all waiting requests with `error`."""
    _cancel_deadline(table, group)
    for pending in group.pending.values():
        table.deadlines.remove(pending)
    for member in group.members.values():
        table.deadlines.remove(member)
        refuse_join(member, turn, error, member.id)
        respond_to_sync(member, turn, error)
    group.transition_to(ClassicGroupState.DEAD, turn.wall_ms)


def join_response(group: ClassicGroup, member: ClassicMember) -> JoinGroupResponse:
    """Build the JoinGroup response for a member of the current generation."""
    members: list[JoinGroupResponseMember] = []
    if member.id == group.leader:
        members = [
            JoinGroupResponseMember(other.id, other.instance_id, other.metadata(group.protocol))
            for other in group.members.values()
        ]
    return JoinGroupResponse(
        generation_id=group.generation,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol,
        leader=group.leader or "",
        member_id=member.id,
        members=members,
    )


def refuse_join(member: ClassicMember, turn: Turn, error: ErrorCode, member_id: str = "") -> None:
    """Refuse the member's waiting JoinGroup, if it has one. The response names `member_id`."""
    respond = member.join
    member.join = None
    if respond is not None:
        respond(turn, join_error(error, member_id))


# --- the join phase -----------------------------------------------------------------------


def rebalance_or_complete_join(
    table: GroupTable, group: ClassicGroup, turn: Turn, cause: str
) -> None:
    if group.may_rebalance:
        _prepare_rebalance(table, group, turn, cause)
    else:
        try_complete_join(table, group, turn)


def _prepare_rebalance(table: GroupTable, group: ClassicGroup, turn: Turn, cause: str) -> None:
    """Begin the join phase of the next generation."""
    if not group.may_rebalance:
        return
    for member in list(group.members.values()):
        if member.sync is not None:
            member.assignment = b""
            respond_to_sync(member, turn, ErrorCode.REBALANCE_IN_PROGRESS)
    group.not_synced.clear()
    was_empty = group.is_empty
    group.transition_to(ClassicGroupState.PREPARING_REBALANCE, turn.wall_ms)
    turn.trace(traces.GroupRebalancing(group.id, group.generation, traces.shorten_text(cause)))
    delay_ms = table.settings.initial_rebalance_delay_ms
    if was_empty and delay_ms > 0:
        group.is_initial = True
        _wait_for_more_members(table, group, turn, turn.now_ms + group.rebalance_timeout_ms)
        return
    group.is_initial = False
    _set_deadline(JoinDeadline(table, group), group.rebalance_timeout_ms, turn)
    try_complete_join(table, group, turn)


def _wait_for_more_members(
    table: GroupTable, group: ClassicGroup, turn: Turn, ends_ms: int
) -> None:
    left_ms = max(ends_ms - turn.now_ms, 0)
    wait_ms = min(table.settings.initial_rebalance_delay_ms, left_ms)
    _set_deadline(JoinDeadline(table, group, ends_ms, len(group.members)), wait_ms, turn)


def try_complete_join(table: GroupTable, group: ClassicGroup, turn: Turn) -> None:
    is_preparing = group.state is ClassicGroupState.PREPARING_REBALANCE
    if is_preparing and not group.is_initial and group.has_all_joined:
        _complete_join(table, group, turn)


def _complete_join(table: GroupTable, group: ClassicGroup, turn: Turn) -> None:
    """End the join phase. The members that have joined form the next generation; static members
    stay in it until their sessions expire."""
    if group.state is not ClassicGroupState.PREPARING_REBALANCE:
        return
    _cancel_deadline(table, group)
    late = [m for m in group.members.values() if m.join is None and m.instance_id is None]
    waited_ms = group.rebalance_timeout_ms
    for member in late:
        rebalance_tracing.trace_removal(
            member, MemberChangeKind.JOINED_TOO_LATE, turn, waited_ms=waited_ms
        )
        _remove_member(table, member, turn)
    if group.members and not group.elect_joined_leader():
        # Only absent static members are left. They return, or their sessions expire.
        _set_deadline(JoinDeadline(table, group), group.rebalance_timeout_ms, turn)
        return
    group.start_next_generation(turn.wall_ms)
    protocol = group.protocol or ""
    turn.trace(traces.GroupGeneration(group.id, group.generation, len(group.members), protocol))
    for member in group.members.values():
        member.is_new = False
        member.is_absent = member.join is None
        if member.is_absent:
            rebalance_tracing.trace_absent_static_member(member, waited_ms, turn)
    if group.is_empty:
        rebalance_tracing.trace_assignment(table, group, turn)
    if late or group.is_empty:
        _write_members(table, group, turn)
    for member in group.members.values():
        respond = member.join
        member.join = None
        member.assignment = b""
        group.not_synced.add(member.id)
        renew_session(table, member, turn)
        if respond is not None:
            respond(turn, join_response(group, member))
    if group.members:
        _set_deadline(SyncDeadline(table, group), group.rebalance_timeout_ms, turn)


def _write_members(table: GroupTable, group: ClassicGroup, turn: Turn) -> None:
    """Write the current members to the log.

    Otherwise the log's last record would have members that have left, and the next coordinator
    would wait until their sessions expire, as Kafka's coordinator does."""

    def on_members_written(later_turn: Turn, _: ErrorCode) -> None:
        group.member_writes -= 1
        is_assigned = group.assigned == group.generation
        if group.has_unwritten_leave and (
            group.state is ClassicGroupState.PREPARING_REBALANCE
            or (group.state is ClassicGroupState.COMPLETING_REBALANCE and not is_assigned)
        ):
            _write_members(table, group, later_turn)

    group.has_unwritten_leave = False
    assignments = {member.id: member.assignment for member in group.members.values()}
    group.member_writes += 1
    try:
        record = records.group_record(group, assignments, turn.wall_ms, is_settled=group.is_empty)
        table.append(turn, [record], on_members_written)
    except ApiError:
        # The next coordinator then removes them when their sessions expire.
        group.member_writes -= 1


# --- sync ---------------------------------------------------------------------------------


def handle_sync(
    table: GroupTable, request: SyncGroupRequest, turn: Turn, respond: RespondToSync
) -> None:
    """Handle a SyncGroup request. `respond` is called now, or when the assignment is committed.
    Raises ApiError when the request is refused."""
    group = table.find_classic(request.group_id)
    if group is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    member = group.find_member(request.member_id, request.group_instance_id)
    if request.generation_id != group.generation:
        raise ApiError(ErrorCode.ILLEGAL_GENERATION)
    is_same_type = request.protocol_type in (None, group.protocol_type)
    if not is_same_type or request.protocol_name not in (None, group.protocol):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    match group.state:
        case ClassicGroupState.PREPARING_REBALANCE:
            raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)
        case ClassicGroupState.COMPLETING_REBALANCE:
            group.not_synced.discard(member.id)
            if has_too_many_duplicates(member.sync):
                respond_to_sync(member, turn, ErrorCode.REBALANCE_IN_PROGRESS)
            member.sync = add_duplicate_responder(member.sync, respond)
            if member.id == group.leader and group.assigned != group.generation:
                _store_assignment(table, group, request, turn)
        case ClassicGroupState.STABLE:
            group.not_synced.discard(member.id)
            renew_session(table, member, turn)
            respond(turn, _sync_response(member))
        case _:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)


def _store_assignment(
    table: GroupTable, group: ClassicGroup, request: SyncGroupRequest, turn: Turn
) -> None:
    """Write the leader's assignment to the log, and send it to the members when it is committed.

    A member that is not in the assignment has no partitions."""
    generation = group.assigned = group.generation
    sent = {entry.member_id: bytes(entry.assignment) for entry in request.assignments}
    assignments = {id: sent.get(id, b"") for id in group.members}

    def on_assignment_written(later_turn: Turn, error: ErrorCode) -> None:
        if (
            group.state is not ClassicGroupState.COMPLETING_REBALANCE
            or group.generation != generation
            or table.find_classic(group.id) is not group
        ):
            # The next rebalance has begun, and has responded to the waiting requests.
            return
        if error:
            for member in group.members.values():
                member.assignment = b""
                respond_to_sync(member, later_turn, error)
            cause = f"the assignment was not committed: {error.name}"
            _prepare_rebalance(table, group, later_turn, cause)
            return
        for member in group.members.values():
            member.assignment = assignments.get(member.id, b"")
        group.settled = generation
        group.transition_to(ClassicGroupState.STABLE, later_turn.wall_ms)
        later_turn.trace(traces.GroupStable(group.id, generation, len(group.members)))
        rebalance_tracing.trace_assignment(table, group, later_turn)
        for member in group.members.values():
            if member.sync is not None:
                renew_session(table, member, later_turn)
                respond_to_sync(member, later_turn, ErrorCode.NONE)

    try:
        record = records.group_record(group, assignments, turn.wall_ms)
        table.append(turn, [record], on_assignment_written)
    except ApiError as error:
        on_assignment_written(turn, error.code)


def _sync_response(member: ClassicMember) -> SyncGroupResponse:
    return SyncGroupResponse(
        protocol_type=member.group.protocol_type,
        protocol_name=member.group.protocol,
        assignment=member.assignment,
    )


def respond_to_sync(member: ClassicMember, turn: Turn, error: ErrorCode) -> None:
    respond = member.sync
    member.sync = None
    if respond is not None:
        respond(turn, SyncGroupResponse(error_code=error) if error else _sync_response(member))


# --- heartbeat and leave ------------------------------------------------------------------


def handle_heartbeat(
    table: GroupTable,
    group_id: str,
    member_id: str,
    instance_id: str | None,
    generation: int,
    turn: Turn,
) -> None:
    """Handle a Heartbeat request. Raises ApiError with the error for the member."""
    group = table.find_classic(group_id)
    if group is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    member = group.find_member(member_id, instance_id)
    if generation != group.generation:
        raise ApiError(ErrorCode.ILLEGAL_GENERATION)
    if member.heartbeat_at_ms and table.deadlines.is_past_stall_grace(turn):
        member.heartbeat_ms = turn.now_ms - member.heartbeat_at_ms
    member.heartbeat_at_ms = turn.now_ms
    renew_session(table, member, turn)
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)


def handle_leave(
    table: GroupTable,
    group_id: str,
    member_id: str,
    instance_id: str | None,
    reason: str,
    turn: Turn,
) -> None:
    """Remove one member on request. Raises ApiError."""
    group = table.find_classic(group_id)
    if group is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    if member_id in group.pending and instance_id is None:
        remove_pending_member(table, group, member_id, turn)
        return
    if instance_id is not None and not member_id:
        # An administrator names a static member by its instance (KIP-345).
        member_id = group.static.get(instance_id, "")
    member = group.find_member(member_id, instance_id)
    rebalance_tracing.trace_removal(member, MemberChangeKind.LEFT, turn, reason)
    remove_and_rebalance(table, member, turn, leaving_cause(reason))


def remove_and_rebalance(table: GroupTable, member: ClassicMember, turn: Turn, cause: str) -> None:
    group = member.group
    _remove_member(table, member, turn)
    rebalance_or_complete_join(table, group, turn, f"{member.id}: {cause}")
    if group.members and group.member_writes:
        # The record has all members. A record for each member that leaves would take quadratic
        # time.
        group.has_unwritten_leave = True
    elif group.members:
        _write_members(table, group, turn)


def _remove_member(table: GroupTable, member: ClassicMember, turn: Turn) -> None:
    table.deadlines.remove(member)
    refuse_join(member, turn, ErrorCode.UNKNOWN_MEMBER_ID)
    respond_to_sync(member, turn, ErrorCode.UNKNOWN_MEMBER_ID)
    member.group.remove(member)
