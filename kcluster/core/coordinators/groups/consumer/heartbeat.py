"""Handles ConsumerGroupHeartbeat, with which members join a group, stay in it and leave (KIP-848).

    epoch 0     The member joins, or joins again, with its subscription and without partitions.
    epoch > 0   It stays. The request has its partitions, and what has changed since the last one.
    epoch -1    It leaves. Its partitions are free at once.
    epoch -2    A static member leaves and will return. Its partitions are kept for it until its
                session expires (KIP-345).

Each heartbeat also advances the group: see `transitions.py`. The response is sent when all records
that it depends on are committed.

The rules follow Kafka's GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core.coordinators.groups.consumer import conversion, deadlines, transitions
from kcluster.core.coordinators.groups.consumer.group import DeadlineKind
from kcluster.core.coordinators.groups.consumer.member import (
    JOINS,
    LEAVES,
    LEAVES_FOR_A_WHILE,
    ConsumerMember,
)
from kcluster.core.coordinators.groups.consumer.patterns import MaySeeTopic
from kcluster.core.coordinators.groups.consumer.records import (
    flatten_partitions,
    partitions_by_topic,
)
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.turn import Turn

Respond = Callable[["Turn", ConsumerGroupHeartbeatResponse], None]

OWN_IDS_VERSION: Final = 1
"""The first version in which members create their ids themselves (KIP-1082)."""


def handle_heartbeat(
    table: GroupTable,
    request: ConsumerGroupHeartbeatRequest,
    version: int,
    client_id: str,
    client_host: str,
    turn: Turn,
    respond: Respond,
    may_see_topic: MaySeeTopic = None,
) -> None:
    """Handle a ConsumerGroupHeartbeat request. `respond` is called when the records that the
    response depends on are committed. Raises ApiError."""
    validate_request(request, version, table.settings.consumer_assignors)
    if request.member_epoch in (LEAVES, LEAVES_FOR_A_WHILE):
        _handle_leave(table, request, turn, respond)
        return
    is_joining = request.member_epoch == JOINS
    sent_topics = request.topic_partitions
    owned = None if sent_topics is None else flatten_partitions(sent_topics)
    with conversion.begin_group_update(table, request.group_id, turn, creates=is_joining) as update:
        group = update.group
        transitions.check_group_size(table, group, request.member_id, request.instance_id)
        member_id = request.member_id or table.new_member_id()
        before = transitions.resolve_member(
            update, member_id, request.instance_id, request.member_epoch, owned
        )
        updated = _updated_member(before, request, client_id, client_host)
        member = transitions.update_and_reconcile(
            update=update,
            before=before,
            updated=updated,
            owned=owned,
            turn=turn,
            may_see_topic=may_see_topic,
        )

        def renew_deadlines(later_turn: Turn) -> None:
            if before.classic is not None:
                for kind in (DeadlineKind.JOIN, DeadlineKind.SYNC):
                    deadlines.stop(table, group, member.id, kind)
            transitions.renew_session(table, group, member, later_turn)

        update.then.append(renew_deadlines)
        names = request.subscribed_topic_names
        pattern = request.subscribed_topic_regex
        has_subscription = names is not None or pattern is not None
        is_full = has_subscription and owned is not None and request.rebalance_timeout_ms != -1
        response = ConsumerGroupHeartbeatResponse(
            member_id=member.id,
            member_epoch=member.epoch,
            heartbeat_interval_ms=table.settings.heartbeat_interval_of(group.id),
        )
        if is_joining or is_full or member.assigned.keys() != before.assigned.keys():
            topics = partitions_by_topic(member.assigned)
            response.assignment = Assignment([TopicPartitions(*topic) for topic in topics])

        def send_response(later_turn: Turn, error: ErrorCode) -> None:
            respond(
                later_turn, ConsumerGroupHeartbeatResponse(error_code=error) if error else response
            )

        update.commit(turn, send_response)


def validate_request(
    request: ConsumerGroupHeartbeatRequest, version: int, assignors: Collection[str]
) -> None:
    """Validate a ConsumerGroupHeartbeat request. Raises ApiError with INVALID_REQUEST or
    UNSUPPORTED_ASSIGNOR, and with Kafka's messages."""
    epoch = request.member_epoch
    says_id = version >= OWN_IDS_VERSION or epoch > JOINS or epoch == LEAVES
    names: list[tuple[str, str | None]] = [
        ("MemberId", request.member_id if says_id else None),
        ("GroupId", request.group_id),
        ("InstanceId", request.instance_id),
        ("RackId", request.rack_id),
    ]
    for name, text in names:
        if text == "":
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{name} can't be empty.")
    problem = ""
    if epoch == JOINS:
        if request.rebalance_timeout_ms == -1:
            problem = "RebalanceTimeoutMs must be provided in first request."
        elif request.topic_partitions is None or request.topic_partitions:
            problem = "TopicPartitions must be empty when (re-)joining."
        elif request.subscribed_topic_names is None and request.subscribed_topic_regex is None:
            problem = (
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when "
                "(re-)joining."
            )
    elif epoch == LEAVES_FOR_A_WHILE and request.instance_id is None:
        problem = "InstanceId can't be null."
    elif epoch < LEAVES_FOR_A_WHILE:
        problem = "MemberEpoch is invalid."
    if problem:
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)
    if request.server_assignor is not None and request.server_assignor not in assignors:
        raise ApiError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"ServerAssignor {request.server_assignor} is not supported. Supported assignors: "
            f"{', '.join(assignors)}.",
        )


def _updated_member(
    member: ConsumerMember, request: ConsumerGroupHeartbeatRequest, client_id: str, client_host: str
) -> ConsumerMember:
    """Return the member with the properties that a heartbeat changes."""
    names = request.subscribed_topic_names
    timeout_ms = request.rebalance_timeout_ms
    return msgspec.structs.replace(
        member,
        instance_id=sent_or_stored(request.instance_id, member.instance_id),
        rack_id=sent_or_stored(request.rack_id, member.rack_id),
        client_id=client_id,
        client_host=client_host,
        topics=member.topics if names is None else tuple(sorted(set(names))),
        pattern=sent_or_stored(request.subscribed_topic_regex, member.pattern),
        rebalance_timeout_ms=member.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        assignor=sent_or_stored(request.server_assignor, member.assignor),
        classic=None,
    )


def sent_or_stored[T](sent: T | None, stored: T) -> T:
    """Return the value that a heartbeat has sent, or else `stored`.

    A null field means that the value is unchanged."""
    return sent if sent is not None else stored


# --- leaving ------------------------------------------------------------------------------


def _handle_leave(
    table: GroupTable, request: ConsumerGroupHeartbeatRequest, turn: Turn, respond: Respond
) -> None:
    group = table.find_consumer_group(request.group_id)
    if group is None:
        reason = "is not a consumer group" if table.exists(request.group_id) else "not found"
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {request.group_id} {reason}.")
    member = group.find_member(request.member_id, request.instance_id)
    left = ConsumerGroupHeartbeatResponse(member_id=member.id, member_epoch=request.member_epoch)

    def send_response(later_turn: Turn, error: ErrorCode) -> None:
        respond(later_turn, ConsumerGroupHeartbeatResponse(error_code=error) if error else left)

    transitions.leave_group(
        table=table,
        group=group,
        member=member,
        epoch=request.member_epoch,
        turn=turn,
        done=send_response,
    )
