"""Handles ShareGroupHeartbeat, with which members join a share group, stay in it and leave.

    epoch 0     The member joins, or joins again, with its subscription.
    epoch > 0   It stays. If its epoch is not that of the group, it is told its partitions.
    epoch -1    It leaves.

When members, subscriptions or topics have changed, the heartbeat that shows the change begins the
group's next epoch, with a new assignment. The response is sent when the group's records are
committed.

The rules follow Kafka's GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from kcluster.basics.group_members import member_name
from kcluster.core import traces
from kcluster.core.coordinators.groups.consumer.member import JOINS, LEAVES, TopicIdPartition
from kcluster.core.coordinators.groups.consumer.records import Entry, partitions_by_topic
from kcluster.core.coordinators.groups.share import offsets
from kcluster.core.coordinators.groups.share.assignor import assign_partitions
from kcluster.core.coordinators.groups.share.group import LastHeartbeat, ShareGroup, Subscription
from kcluster.core.purgatory import DelayedCall
from kcluster.core.traces import MemberChangeKind
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.consumer_group_heartbeat import Assignment, TopicPartitions
from kcluster.wire.messages.leave_group import BY_AN_ADMIN
from kcluster.wire.messages.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.share.table import ShareTable
    from kcluster.core.turn import Turn

INITIALIZING_MS: Final = 50
"""The heartbeat interval while partitions wait for their state, and cannot be assigned yet."""


def validate_request(request: ShareGroupHeartbeatRequest) -> None:
    """Validate a ShareGroupHeartbeat request. Raises ApiError with INVALID_REQUEST, and with
    Kafka's messages."""
    names = {"MemberId": request.member_id, "GroupId": request.group_id, "RackId": request.rack_id}
    blank = (name for name, text in names.items() if text is not None and not text.strip())
    problems = [f"{name} can't be empty." for name in blank]
    if request.member_epoch == JOINS and not request.subscribed_topic_names:
        problems.append("SubscribedTopicNames must be set in first request.")
    if request.member_epoch < LEAVES:
        problems.append("MemberEpoch is invalid.")
    if problems:
        raise ApiError(ErrorCode.INVALID_REQUEST, problems[0])


def handle_heartbeat(
    table: ShareTable,
    request: ShareGroupHeartbeatRequest,
    client_id: str,
    client_host: str,
    turn: Turn,
    respond: Callable[[Turn, ShareGroupHeartbeatResponse], None],
) -> None:
    """Handle a heartbeat that has passed `validate_request`. Raises ApiError."""
    member_id = request.member_id
    epoch = request.member_epoch
    group = table.find_group(request.group_id, creates=epoch == JOINS)
    _check_member(table, group, member_id, epoch)
    response = ShareGroupHeartbeatResponse(member_id=member_id, member_epoch=LEAVES)
    if epoch == LEAVES:
        # `Admin.remove_members` sends its reason in place of a rack.
        is_evicted = (request.rack_id or "").startswith(BY_AN_ADMIN)
        change = MemberChangeKind.EVICTED if is_evicted else MemberChangeKind.LEFT
        _remove_member(table, group, member_id, change, turn)
    else:
        _update_subscription(
            table=table,
            group=group,
            request=request,
            client_id=client_id,
            client_host=client_host,
            turn=turn,
        )
        settings = table.broker.settings_of(group.id)
        _renew_session(
            table=table,
            group=group,
            member_id=member_id,
            epoch=epoch,
            session_ms=settings.session_timeout_ms,
            turn=turn,
        )
        response.member_epoch = group.epoch
        response.heartbeat_interval_ms = (
            INITIALIZING_MS if group.states.is_changing else settings.heartbeat_interval_ms
        )
        if epoch != group.epoch or request.subscribed_topic_names is not None:
            parts = partitions_by_topic(group.target.get(member_id, ()))
            response.assignment = Assignment([TopicPartitions(*topic) for topic in parts])

    def send_response(later_turn: Turn, error: ErrorCode) -> None:
        respond(later_turn, ShareGroupHeartbeatResponse(error_code=error) if error else response)

    table.shard.when_committed(turn, group.written_end, send_response)


def resume_after_load(table: ShareTable, turn: Turn) -> None:
    """After the share groups are loaded, start the sessions of their members, and finish the state
    changes that the previous group coordinator has begun."""
    for group in list(table.groups.values()):
        session_ms = table.broker.settings_of(group.id).session_timeout_ms
        for member_id in group.members:
            _renew_session(
                table=table,
                group=group,
                member_id=member_id,
                epoch=JOINS,
                session_ms=session_ms,
                turn=turn,
            )
        offsets.apply_state_change(table, group, turn)


def _check_member(table: ShareTable, group: ShareGroup, member_id: str, epoch: int) -> None:
    """Raise ApiError unless the member may send a heartbeat with this epoch."""
    if epoch == JOINS:
        limit = table.broker.settings_of(group.id).max_size
        if len(group.members) >= limit and member_id not in group.members:
            text = f"The share group has reached its maximum capacity of {limit} members."
            raise ApiError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)
        if group.states.deleting:
            # The group itself may be deleted with its offsets. The member tries again.
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    elif member_id not in group.members:
        text = f"Member {member_id} is not a member of group {group.id}."
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text)
    elif epoch != LEAVES and not group.heard[member_id].sent_epoch <= epoch <= group.epoch:
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"The share group member has the epoch {epoch}, but the group coordinator knows the "
            f"epoch {group.heard[member_id].told_epoch}. The member must rejoin.",
        )


def _update_subscription(
    table: ShareTable,
    group: ShareGroup,
    request: ShareGroupHeartbeatRequest,
    client_id: str,
    client_host: str,
    turn: Turn,
) -> None:
    member_id = request.member_id
    names = request.subscribed_topic_names
    existing_member = group.members.get(member_id)
    before = existing_member or Subscription(rack_id=None)
    topics = before.subscribed_topic_names if names is None else sorted(set(names))
    subscription = Subscription(request.rack_id or before.rack_id, client_id, client_host, topics)
    if subscription != existing_member or group.is_stale:
        change = MemberChangeKind.SUBSCRIBED if topics != before.subscribed_topic_names else ""
        change = change if existing_member else MemberChangeKind.JOINED
        _reassign_partitions(
            table=table,
            group=group,
            member_id=member_id,
            subscription=subscription,
            change=change,
            turn=turn,
        )


def _remove_member(
    table: ShareTable, group: ShareGroup, member_id: str, change: str, turn: Turn
) -> None:
    _reassign_partitions(
        table=table, group=group, member_id=member_id, subscription=None, change=change, turn=turn
    )
    table.shard.deadlines.remove(group.heard.pop(member_id).session)


def _reassign_partitions(
    table: ShareTable,
    group: ShareGroup,
    member_id: str,
    subscription: Subscription | None,
    change: str,
    turn: Turn,
) -> None:
    """Store the subscription of a member, or remove the member, and assign the partitions anew.
    `change` is what the member has done, if anything. Raises ApiError."""
    image = table.broker.image
    existing_member = group.members.get(member_id)
    subscriptions = {
        id: tuple(member.subscribed_topic_names)
        for id, member in {**group.members, member_id: subscription}.items()
        if member is not None
    }
    subscribers = group.subscriber_index.subscribers_by_id(subscriptions, image)
    work = len(subscriptions) + len(subscribers) + len(group.states.initialized)
    table.decisions.count_work(turn, work)
    entries = (
        [group.member_entry(member_id, subscription)] if subscription != existing_member else []
    )
    new_target = assign_partitions(subscriptions, subscribers, group.states.initialized)
    target_entries = _target_entries(group, new_target)
    if target_entries or change:
        first_epoch = table.broker.settings_of(group.id).first_epoch
        entries += [*target_entries, group.next_epoch_entry(at_least=first_epoch)]
    missing = offsets.partitions_of(image, subscribers)
    missing -= group.states.initialized
    initializes = bool(missing) and not group.states.is_changing
    if initializes:
        states = group.states._replace(initializing=missing)
        entries.append(group.state_metadata_entry(states, image.topic_names))
    if entries:
        table.write(turn, group, entries)
    group.is_stale = False
    if target_entries or change:
        client_id = (subscription or existing_member or Subscription()).client_id
        name = traces.shorten_text(member_name(member_id, client_id, None)) if change else ""
        id = traces.shorten_text(group.id)
        turn.trace(traces.ShareGroupChanged(id, group.epoch, len(subscriptions), name, change))
    if initializes:
        offsets.apply_state_change(table, group, turn)


def _target_entries(
    group: ShareGroup, target: Mapping[str, frozenset[TopicIdPartition]]
) -> list[Entry]:
    """Return the entries that change the group's assignment to `target`."""
    changed = (id for id in {**group.target, **target} if group.target.get(id) != target.get(id))
    return [group.target_entry(id, target.get(id)) for id in changed]


def _renew_session(
    table: ShareTable, group: ShareGroup, member_id: str, epoch: int, session_ms: int, turn: Turn
) -> None:
    """Restart the member's session timeout: it is removed unless it sends a heartbeat within
    `session_ms`. `epoch` is the member epoch in its last heartbeat."""
    deadlines = table.shard.deadlines

    def remove_unless_renewed(later_turn: Turn) -> None:
        heard = group.heard.get(member_id)
        if heard is None or heard.session is not session or not table.is_coordinated(group):
            return
        try:
            _remove_member(table, group, member_id, MemberChangeKind.SESSION_EXPIRED, later_turn)
        except ApiError:
            deadlines.add(later_turn, offsets.AGAIN_MS, session)

    if member_id in group.heard:
        deadlines.remove(group.heard[member_id].session)
    session = DelayedCall(
        lambda later_turn: table.decisions.run(later_turn, group.id, remove_unless_renewed)
    )
    group.heard[member_id] = LastHeartbeat(epoch, group.epoch, session)
    deadlines.add(turn, session_ms, session)
