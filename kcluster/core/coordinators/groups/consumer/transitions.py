"""How a consumer group changes: members join it, move to their target assignment, and leave.

All kinds of members use this module: see `heartbeat.py`, `classic_members.py` and
`streams/heartbeat.py`.

Each request of a member advances the group. If topics have changed, the group's epoch rises. If the
group's epoch is higher than the epoch of the target assignment, a new target is computed at once,
as in Kafka with `group.consumer.assignment.interval.ms=0`. Then this member moves one step towards
its target.

The rules follow Kafka's GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core import traces
from kcluster.core.coordinators.groups.consumer import (
    conversion,
    deadlines,
    patterns,
)
from kcluster.core.coordinators.groups.consumer.assignors import MemberSpec, assign_partitions
from kcluster.core.coordinators.groups.consumer.group import (
    ANY_EPOCH,
    ConsumerGroup,
    DeadlineKind,
    MemberDeadline,
    ResolvedPattern,
    metadata_hash,
)
from kcluster.core.coordinators.groups.consumer.group_update import GroupUpdate
from kcluster.core.coordinators.groups.consumer.member import (
    JOINS,
    LEAVES,
    LEAVES_FOR_A_WHILE,
    ConsumerMember,
    MemberState,
    TopicIdPartition,
)
from kcluster.core.coordinators.groups.consumer.rebalance_tracing import (
    trace_end_if_stable,
    trace_reconciliation,
    trace_removal,
    trace_static_leave,
    trace_static_rejoin,
    trace_subscription,
)
from kcluster.core.coordinators.groups.consumer.records import member_entry, pattern_entry
from kcluster.core.coordinators.groups.rebalance_tracking import leaving_cause
from kcluster.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.turn import Turn

FENCE_AGAIN_MS: Final = 500
"""The pause before the removal of a member is tried again, when too few replicas were in sync."""


# --- joining ------------------------------------------------------------------------------


def check_group_size(
    table: GroupTable, group: ConsumerGroup, member_id: str, instance_id: str | None
) -> None:
    """Raise ApiError with GROUP_MAX_SIZE_REACHED if the group is too full for this member. A static
    member that returns takes its former place, so it always fits."""
    limit = min(group.max_size(table.settings), LIMITS.group_members)
    has_place = member_id in group.members or instance_id in group.stored_state.static
    if len(group.members) >= limit and not has_place:
        text = f"The {group.TYPE} group has reached its maximum capacity of {limit} members."
        raise ApiError(ErrorCode.GROUP_MAX_SIZE_REACHED, text)


def resolve_member(
    update: GroupUpdate,
    member_id: str,
    instance_id: str | None,
    epoch: int,
    owned: Collection[TopicIdPartition] | None,
) -> ConsumerMember:
    """Return the member that sends a heartbeat with this epoch, existing or new. Raises ApiError.

    A member may always join again (STR-1). Its previous epoch is accepted when it owns only
    assigned partitions, because the response with its current epoch may have been lost."""
    group = update.group
    if epoch == JOINS:
        if instance_id is not None:
            return join_static_member(update, member_id, instance_id, is_classic=False)
        return group.members.get(member_id) or ConsumerMember(id=member_id)
    member = group.find_member(member_id, instance_id)
    if epoch == member.epoch:
        return member
    is_previous = member.epoch > epoch == member.previous_epoch
    if is_previous and owned is not None and all(part in member.assigned for part in owned):
        return member
    raise ApiError(
        ErrorCode.FENCED_MEMBER_EPOCH,
        f"The {group.TYPE} group member has a {'greater' if epoch > member.epoch else 'smaller'} "
        f"member epoch ({epoch}) than the one known by the group coordinator ({member.epoch}). The "
        "member must abandon all its partitions and rejoin.",
    )


def join_static_member(
    update: GroupUpdate, member_id: str, instance_id: str, *, is_classic: bool
) -> ConsumerMember:
    """Return the static member that joins.

    If its instance id is known, it replaces the former member. Raises ApiError with
    UNRELEASED_INSTANCE_ID when the former member is still in the group."""
    group = update.group
    old_id = group.stored_state.static.get(instance_id)
    if old_id is None:
        return ConsumerMember(id=member_id, instance_id=instance_id)
    old = group.members[old_id]
    if not is_classic and old.classic is None and not old.has_left_temporarily:
        raise ApiError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"Static member {member_id} with instance id {instance_id} cannot join the group "
            f"because the instance id is owned by {old_id} member.",
        )
    member = msgspec.structs.replace(old, id=member_id, epoch=0, previous_epoch=0, revoking={})
    target = group.stored_state.target.get(old_id, frozenset())
    update.add_records(
        *update.records.member_tombstones(group.id, old_id),
        update.records.member_entry(group.id, member),
        update.records.target_entry(group.id, member_id, target),
        update.records.assignment_entry(group.id, member),
    )
    update.then.append(lambda later_turn: trace_static_rejoin(update.table, group, old, later_turn))
    if old_id != member_id:
        update.then.append(
            lambda later_turn: deadlines.stop_for_member(update.table, group, old_id)
        )
    return member


# --- advancing the group ------------------------------------------------------------------


def update_and_reconcile(
    update: GroupUpdate,
    before: ConsumerMember,
    updated: ConsumerMember,
    owned: Collection[TopicIdPartition] | None,
    turn: Turn,
    may_see_topic: patterns.MaySeeTopic = None,
) -> ConsumerMember:
    """Store the member properties that a request has changed, compute a new target assignment if
    needed, and move the member one step towards it. Returns the member's new state. `updated` has
    its new properties, and `before` its old properties. Raises ApiError.

    If subscription patterns are resolved now, they match only the topics that ACLs let this member
    see, as in Kafka.
    """
    group = update.group
    is_new = updated.id not in group.members
    has_changed = group.epoch == 0
    cause = ""
    if is_new or updated != before:
        if updated.pattern and updated.pattern != before.pattern:
            patterns.check_pattern(updated.pattern, group.stored_state.patterns)
        supported = update.table.settings.consumer_assignors
        previous_assignor = group.preferred_assignor(supported)
        update.add_records(member_entry(group.id, updated))
        assignor = group.preferred_assignor(supported)
        # librdkafka sends an empty pattern where Java and classic members have none.
        has_other_pattern = (updated.pattern or None) != (before.pattern or None)
        if is_new or updated.topics != before.topics or has_other_pattern:
            has_changed = True
            cause = f"{updated.id} joined" if is_new else f"{updated.id} subscribes to other topics"
            update.then.append(partial(trace_subscription, group, updated, is_new=is_new))
        elif assignor != previous_assignor:  # KAFKA-20434
            has_changed = True
            cause = f"its assignor has changed from {previous_assignor} to {assignor}"
    if has_changed or group.is_stale:
        _resolve_patterns(update, turn, may_see_topic)
        bump_epoch(update, turn, cause, always=has_changed)
        update.then.append(lambda later_turn: group.mark_topics_current())
    if group.epoch > group.assignment_epoch:
        _compute_target(update, turn)
    return step_towards_target(update, before, owned, is_new=is_new)


def step_towards_target(
    update: GroupUpdate,
    before: ConsumerMember,
    owned: Collection[TopicIdPartition] | None,
    *,
    is_new: bool,
) -> ConsumerMember:
    """Move a member one step towards its target. `before` is the member before its request."""
    group = update.group
    member = group.members[before.id]
    moved = group.reconcile_member(
        member, group.stored_state.target.get(member.id, frozenset()), owned
    )
    if moved != member or is_new:
        update.add_records(update.records.assignment_entry(group.id, moved))
        update.then.append(partial(_update_revocation_deadline, update.table, group, moved))
        update.then.append(partial(trace_reconciliation, update.table, group, before, moved))
    return moved


def _resolve_patterns(update: GroupUpdate, turn: Turn, may_see_topic: patterns.MaySeeTopic) -> None:
    """Find the topics that match each pattern. Patterns without a subscriber are deleted."""
    group = update.group
    subscribed_patterns = {member.pattern for member in group.members.values() if member.pattern}
    image = update.table.image()
    matches = group.pattern_matcher.match_all(subscribed_patterns, image.topics, may_see_topic)
    for pattern in sorted({*subscribed_patterns, *group.stored_state.patterns}):
        resolved_pattern = group.stored_state.patterns.get(pattern)
        if pattern not in subscribed_patterns:
            update.add_records(pattern_entry(group.id, pattern, None))
            continue
        topics = matches[pattern]
        if resolved_pattern is None or resolved_pattern.topics != topics:
            resolved = ResolvedPattern(topics, image.next_offset, turn.wall_ms)
            update.add_records(pattern_entry(group.id, pattern, resolved))


def prepare_patterns(table: GroupTable, group: ConsumerGroup, turn: Turn) -> None:
    """Match the patterns of a group that was loaded, in several turns if there are many topics.
    The group's heartbeats wait for this, because the first one would do all of it at once."""

    def prepare(pattern: str, later_turn: Turn) -> None:
        if not group.is_dead:
            topics = table.image().topics
            table.decisions.count_work(later_turn, len(topics))
            group.pattern_matcher.prepare(pattern, topics)

    for pattern in group.stored_state.patterns:
        table.decisions.run(turn, group.id, partial(prepare, pattern))


def bump_epoch(update: GroupUpdate, turn: Turn, cause: str, *, always: bool) -> None:
    """Begin the group's next epoch if `always`, or if the topics that it subscribes to changed."""
    group = update.group
    topics = group.watched_topics()
    update.table.decisions.count_work(turn, len(topics))
    hashed = metadata_hash(topics, update.table.image())
    if hashed != group.stored_state.metadata_hash and not always:
        always = True
        cause = traces.TOPICS_CHANGED
    if always:
        epoch = max(group.epoch + 1 & 0x7FFFFFFF, update.table.settings.first_epoch)
        update.add_records(update.records.epoch_entry(update.table, group, epoch, hashed))
        trace = traces.GroupEpoch(group.id, epoch, traces.shorten_text(cause))
        update.then.append(lambda later_turn: later_turn.trace(trace))


def _compute_target(update: GroupUpdate, turn: Turn) -> None:
    """Compute the target assignment for the group's epoch."""
    group = update.group
    image = update.table.image()
    previous = group.stored_state.target
    members = {
        id: MemberSpec(member.instance_id, previous.get(id, frozenset()))
        for id, member in group.members.items()
    }
    subscribers = group.subscribers(image)
    counts = {id: len(image.topics[image.topic_names[id]].partitions) for id in subscribers}
    assignor = group.preferred_assignor(update.table.settings.consumer_assignors)
    target = assign_partitions(assignor, members, subscribers, counts)
    set_target(update, target, assignor, turn)


def set_target(
    update: GroupUpdate,
    target: Mapping[str, frozenset[TopicIdPartition]],
    assignor: str,
    turn: Turn,
) -> None:
    """Store the target assignment of each member for the group's epoch."""
    group = update.group
    for member_id, parts in target.items():
        if group.stored_state.target.get(member_id) != parts:
            update.add_records(update.records.target_entry(group.id, member_id, parts))
    update.add_records(update.records.target_epoch_entry(group.id, group.epoch, turn.wall_ms))
    trace = traces.GroupAssigned(group.id, group.epoch, len(group.members), assignor)
    update.then.append(lambda later_turn: later_turn.trace(trace))


# --- time ---------------------------------------------------------------------------------


def renew_session(
    table: GroupTable, group: ConsumerGroup, member: ConsumerMember, turn: Turn
) -> None:
    """Restart the member's session timeout, because it has sent a request."""
    group.heard_ms[member.id] = turn.now_ms
    deadlines.start(table, group, member, DeadlineKind.SESSION, turn)


def _update_revocation_deadline(
    table: GroupTable, group: ConsumerGroup, member: ConsumerMember, turn: Turn
) -> None:
    """Start or stop the member's deadline for revoking partitions. Classic members have other
    deadlines."""
    if member.classic is not None:
        return
    if member.state is MemberState.UNREVOKED_PARTITIONS:
        deadlines.start(table, group, member, DeadlineKind.REBALANCE, turn)
    else:
        deadlines.stop(table, group, member.id, DeadlineKind.REBALANCE)


def restart_deadlines(table: GroupTable, group: ConsumerGroup, turn: Turn) -> None:
    """Start the deadlines of all members anew after the group was loaded."""
    for member in group.members.values():
        renew_session(table, group, member, turn)
        _update_revocation_deadline(table, group, member, turn)


def fence_late_member(table: GroupTable, deadline: MemberDeadline, turn: Turn) -> None:
    """Remove the member that has missed a deadline, unless it has met it since."""
    if not deadline.is_current:
        return
    group = deadline.group
    kind = deadline.kind
    deadlines.stop(table, group, deadline.member_id, kind)
    member = group.members.get(deadline.member_id)
    if member is None or table.groups.get(group.id) is not group:
        return
    if deadline.epoch not in (ANY_EPOCH, member.epoch):
        return
    try:
        fence_members(table, group, [member], turn, kind)
    except ApiError:
        deadlines.start(table, group, member, kind, turn, wait_ms=FENCE_AGAIN_MS)


# --- leaving ------------------------------------------------------------------------------


def leave_group(
    table: GroupTable,
    group: ConsumerGroup,
    member: ConsumerMember,
    epoch: int,
    turn: Turn,
    done: Callable[[Turn, ErrorCode], None],
    reason: str = "",
) -> None:
    """Remove a member that leaves with the epoch LEAVES. With LEAVES_FOR_A_WHILE, keep its
    partitions until it returns. Raises ApiError."""
    if epoch == LEAVES:
        fence_members(
            table=table, group=group, members=[member], turn=turn, reason=reason, done=done
        )
        return
    with GroupUpdate(table, group) as update:
        away = msgspec.structs.replace(member, epoch=LEAVES_FOR_A_WHILE, revoking={})
        update.add_records(update.records.assignment_entry(group.id, away))
        update.then.append(lambda later_turn: trace_static_leave(table, group, member, later_turn))
        update.commit(turn, done)


def fence_members(
    table: GroupTable,
    group: ConsumerGroup,
    members: Iterable[ConsumerMember],
    turn: Turn,
    reason: DeadlineKind | str,
    done: Callable[[Turn, ErrorCode], None] = lambda later_turn, error: None,
) -> None:
    """Remove members; their partitions are then free. If only classic members are left, the group
    becomes a classic one. `reason` is the deadline that they have missed, or the reason in their
    request to leave. Raises ApiError when nobody was removed."""
    fenced_members = list(members)
    cause = leaving_cause(reason) if isinstance(reason, str) else reason.value
    if conversion.may_downgrade(table, group, {member.id for member in fenced_members}):
        conversion.downgrade(
            table=table,
            group=group,
            leaving_ids={member.id for member in fenced_members},
            turn=turn,
            cause=cause,
            done=done,
        )
        trace_removal(table, group, fenced_members, reason, turn)
        return
    with GroupUpdate(table, group) as update:
        for member in fenced_members:
            update.add_records(*update.records.member_tombstones(group.id, member.id))
        subscribed_patterns = {remaining.pattern for remaining in group.members.values()}
        for pattern in sorted(set(group.stored_state.patterns) - subscribed_patterns):
            update.add_records(pattern_entry(group.id, pattern, None))
        update.then.append(
            lambda later_turn: trace_removal(table, group, fenced_members, reason, later_turn)
        )
        names = ", ".join(member.id for member in fenced_members)
        bump_epoch(update, turn, f"{names}: {cause}", always=True)
        if not group.members and group.IS_ASSIGNED_WHEN_EMPTY:
            update.add_records(update.records.target_epoch_entry(group.id, group.epoch, 0))

        def stop_deadlines(later_turn: Turn) -> None:
            for member in fenced_members:
                deadlines.stop_for_member(table, group, member.id)
            trace_end_if_stable(table, group, later_turn)

        update.then.append(stop_deadlines)
        update.commit(turn, done)
