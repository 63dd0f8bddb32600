"""Converts a classic group to a consumer group and back, while it has members (KIP-848).

    upgrade     A member of the consumer protocol joins a classic group. The others keep their
                partitions, and continue to use JoinGroup, SyncGroup and Heartbeat
                (`classic_members.py`).
    downgrade   The last member of the consumer protocol leaves. The others rebalance as a classic
                group.

Each conversion is one batch of records, which deletes one group and creates the other. A group
without members is converted whenever a client of the other protocol joins. Its offsets are kept.
The generation of a classic group continues as the epoch of the consumer group, and the reverse, so
the number only rises. (In Kafka it begins anew when the group has no members.)

When a classic group is converted during a rebalance, its members keep the partitions that they had
before, or that they named when they joined. No other member gets these partitions until their
owners join again.

Based on Kafka's GroupMetadataManager and `group.consumer.migration.policy`.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.core import traces
from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups import records as classic_records
from kcluster.core.coordinators.groups.consumer import deadlines
from kcluster.core.coordinators.groups.consumer.group import (
    ConsumerGroup,
    DeadlineKind,
    metadata_hash,
)
from kcluster.core.coordinators.groups.consumer.group_update import GroupUpdate
from kcluster.core.coordinators.groups.consumer.member import (
    ClassicMetadata,
    ConsumerMember,
    TopicIdPartition,
)
from kcluster.core.coordinators.groups.consumer.records import (
    assignment_entry,
    epoch_entry,
    member_entry,
    record_codec_of,
    target_entry,
    target_epoch_entry,
)
from kcluster.core.coordinators.groups.group import ClassicGroup, ClassicGroupState, ClassicMember
from kcluster.core.coordinators.groups.rebalance_tracking import rebalance_tracker
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.wire.consumer_protocol import (
    PROTOCOL_TYPE,
    decode_assignment,
    decode_subscription,
    encode_assignment,
    user_data_of,
)
from kcluster.wire.records.group_records import encode_records

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.coordinators.shard import OnAppended
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.turn import Turn

UPGRADING: Final = frozenset({"bidirectional", "upgrade"})
DOWNGRADING: Final = frozenset({"bidirectional", "downgrade"})
"""The values of `group.consumer.migration.policy` that allow each conversion."""


def begin_group_update(
    table: GroupTable,
    group_id: str,
    turn: Turn,
    *,
    creates: bool,
    group_class: type[ConsumerGroup] = ConsumerGroup,
) -> GroupUpdate:
    """Begin a change of a consumer or streams group, and return the `GroupUpdate` that collects its
    records. `group_class` is the group's class. If `creates`, a missing group is created, and a
    classic group is converted if that is allowed. Raises ApiError with GROUP_ID_NOT_FOUND."""
    existing = table.find_group(group_id)
    if isinstance(existing, ConsumerGroup) and type(existing) is group_class:
        return GroupUpdate(table, existing)
    group = group_class(group_id, table.offsets_of(group_id))
    if not table.exists(group_id):
        if not creates:
            text = f"{group_class.TYPE.capitalize()} group {group_id} not found."
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, text)
        table.check_may_create(group_id)
        return GroupUpdate(table, group)
    # A classic group becomes a streams group only while it has no members (KIP-1071).
    may_convert = group_class is ConsumerGroup or (existing is not None and existing.is_empty)
    if not (creates and may_convert and isinstance(existing, ClassicGroup)):
        text = f"Group {group_id} is not a {group_class.TYPE} group."
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, text)
    before = [classic_records.group_tombstone(group_id, turn.wall_ms)]
    update = GroupUpdate(table, group, before)
    if not existing.is_empty:
        _check_upgrade(table, existing)
        _upgrade_members(update, existing, turn)
    elif existing.generation:
        update.add_records(update.records.epoch_entry(table, group, existing.generation, 0))
    update.then.append(lambda later_turn: _finish_upgrade(table, existing, group, later_turn))
    return update


# --- upgrade ------------------------------------------------------------------------------


def _check_upgrade(table: GroupTable, classic: ClassicGroup) -> None:
    """Raise ApiError with GROUP_ID_NOT_FOUND, as in Kafka, if a classic group cannot be converted
    to the consumer protocol."""
    max_size = table.settings.consumer_max_size
    if table.settings.migration_policy not in UPGRADING:
        raise _upgrade_error(classic, "group.consumer.migration.policy does not allow it")
    if classic.protocol_type != PROTOCOL_TYPE:
        raise _upgrade_error(classic, f"its members are of type {classic.protocol_type}")
    if len(classic.members) > max_size:
        raise _upgrade_error(classic, f"it has more than {max_size} members")


def _upgrade_error(classic: ClassicGroup, problem: str) -> ApiError:
    text = f"Group {classic.id} cannot be converted to the consumer protocol: {problem}."
    return ApiError(ErrorCode.GROUP_ID_NOT_FOUND, text)


def _upgrade_members(update: GroupUpdate, classic: ClassicGroup, turn: Turn) -> None:
    """Add records for the members of a classic group. Raises ApiError."""
    group = update.group
    image = update.table.image()
    taken_partitions: set[TopicIdPartition] = set()
    # Members whose first JoinGroup has no response yet have no partitions, and will join again.
    members = [member for member in classic.members.values() if not member.is_new]
    try:
        converted = [
            _to_consumer_member(member, classic, image, taken_partitions) for member in members
        ]
    except RemoteProtocolError as error:
        problem = f"the metadata of a member cannot be decoded: {error}"
        raise _upgrade_error(classic, problem) from None
    generation = classic.generation
    # With the hash of its topics, the group keeps its assignment, so a static member can change its
    # protocol without a rebalance (KAFKA-18687). With 0, it computes a new assignment at once.
    topics = {topic for member in converted for topic in member.topics}
    # A member without an assignment may still have partitions that it owned before the rebalance.
    is_stable = classic.state is ClassicGroupState.STABLE and all(
        decode_assignment(old.assignment) or not new.assigned
        for old, new in zip(members, converted, strict=True)
    )
    keeps_assignment = is_stable and _is_fully_assigned(converted, topics, image)
    hashed = metadata_hash(topics, image) if keeps_assignment else 0
    update.add_records(
        *(member_entry(group.id, member) for member in converted),
        epoch_entry(update.table, group, generation, hashed),
        *(target_entry(group.id, member.id, member.assigned) for member in converted),
        target_epoch_entry(group.id, generation, turn.wall_ms),
        *(assignment_entry(group.id, member) for member in converted),
    )


def _is_fully_assigned(
    members: Iterable[ConsumerMember], topics: Set[str], image: ClusterImage
) -> bool:
    """Whether the members have exactly the partitions of `topics`, each of a topic that it
    subscribes to. The leader of a classic group may not have noticed new partitions yet."""
    assigned: set[TopicIdPartition] = set()
    for member in members:
        if not {image.topic_names[id] for id, _ in member.assigned}.issubset(member.topics):
            return False
        assigned.update(member.assigned)
    existing = (image.topics[name] for name in topics if name in image.topics)
    return assigned == {
        (topic.id, index) for topic in existing for index in range(len(topic.partitions))
    }


def _to_consumer_member(
    member: ClassicMember,
    classic: ClassicGroup,
    image: ClusterImage,
    taken_partitions: set[TopicIdPartition],
) -> ConsumerMember:
    """Convert a member of a classic group to one of a consumer group. Raises RemoteProtocolError
    when its metadata is malformed, and ApiError when the group depends on the assignor of its
    members."""
    if user_data_of(member.assignment):
        raise _upgrade_error(classic, "its assignor adds data of its own to assignments")
    metadata = member.metadata(classic.protocol) or member.protocols[0][1]
    subscription = decode_subscription(metadata)
    owned = decode_assignment(member.assignment) or subscription.owned
    parts = sorted(with_topic_ids(owned, image) - taken_partitions)
    taken_partitions.update(parts)
    return ConsumerMember(
        id=member.id,
        instance_id=member.instance_id,
        rack_id=subscription.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        topics=tuple(sorted(set(subscription.topics))),
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        classic=ClassicMetadata(member.session_timeout_ms, member.protocols),
        epoch=classic.generation,
        previous_epoch=classic.generation,
        assigned=dict.fromkeys(parts, classic.generation),
    )


def with_topic_ids(
    partitions: Iterable[TopicPartition], image: ClusterImage
) -> set[TopicIdPartition]:
    """Return the partitions with topic ids instead of names. Deleted topics are left out."""
    existing = (tp for tp in partitions if tp.topic in image.topics)
    return {(TopicId(image.topics[tp.topic].id), tp.partition) for tp in existing}


def _finish_upgrade(
    table: GroupTable, classic: ClassicGroup, group: ConsumerGroup, turn: Turn
) -> None:
    rebalance.unload_group(table, classic, turn, ErrorCode.REBALANCE_IN_PROGRESS)
    for member in group.classic_members:
        classic_member = classic.members.get(member.id)
        group.heard_ms[member.id] = (
            classic_member.heard_ms if classic_member is not None else turn.now_ms
        )
        deadlines.start(table, group, member, DeadlineKind.SESSION, turn)
    if classic.members:
        turn.trace(traces.GroupConverted(group.id, group.TYPE, len(group.members)))


# --- downgrade ----------------------------------------------------------------------------


def may_downgrade(table: GroupTable, group: ConsumerGroup, leaving_ids: Set[str]) -> bool:
    """Whether a consumer group may become a classic group once the members `leaving_ids` have left.
    Only classic members may remain."""
    left = [member for member in group.members.values() if member.id not in leaving_ids]
    return (
        bool(left)
        and all(member.classic is not None for member in left)
        and table.settings.migration_policy in DOWNGRADING
        and len(left) <= table.settings.max_size
    )


def downgrade(
    table: GroupTable,
    group: ConsumerGroup,
    leaving_ids: Set[str],
    turn: Turn,
    cause: str,
    done: OnAppended,
) -> None:
    """Convert a consumer group to a classic group, without the members `leaving_ids`.

    If any members leave, the group then rebalances. Raises ApiError when nothing was changed."""
    classic = _new_classic_group(group, turn)
    classic.assigned = group.epoch
    for member in group.members.values():
        if member.id not in leaving_ids:
            classic.add(_to_classic_member(table, classic, member, group))
    classic.protocol = classic.choose_protocol()
    classic.state = ClassicGroupState.STABLE
    _replace_with_classic(table, group, classic, turn, done)
    if leaving_ids:
        classic.rebalance_tracker = rebalance_tracker(group)
    turn.trace(traces.GroupConverted(group.id, "classic", len(classic.members)))
    for remaining in classic.members.values():
        rebalance.renew_session(table, remaining, turn)
    if leaving_ids:
        reason = f"{', '.join(sorted(leaving_ids))}: {cause}; only classic members are left"
        rebalance.rebalance_or_complete_join(table, classic, turn, reason)


def _to_classic_member(
    table: GroupTable, classic: ClassicGroup, member: ConsumerMember, group: ConsumerGroup
) -> ClassicMember:
    assert member.classic is not None
    return ClassicMember(
        shard=table,
        group=classic,
        id=member.id,
        instance_id=member.instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        session_timeout_ms=member.classic.session_timeout_ms,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        protocols=member.classic.protocols,
        assignment=encode_assignment(group.named_partitions(member.assigned, table.image())),
    )


# --- groups without members ---------------------------------------------------------------


def convert_empty_to_classic(table: GroupTable, group: ConsumerGroup, turn: Turn) -> None:
    """Convert an empty consumer or streams group that a classic member joins. Raises ApiError."""
    assert group.is_empty
    _replace_with_classic(table, group, _new_classic_group(group, turn), turn, None)


def _new_classic_group(group: ConsumerGroup, turn: Turn) -> ClassicGroup:
    classic = ClassicGroup(group.id)
    classic.offsets = group.offsets
    classic.protocol_type = PROTOCOL_TYPE
    classic.generation = classic.settled = group.epoch
    classic.state_since_ms = turn.wall_ms
    return classic


def _replace_with_classic(
    table: GroupTable,
    group: ConsumerGroup,
    classic: ClassicGroup,
    turn: Turn,
    done: OnAppended | None,
) -> None:
    """Put a classic group in the place of a consumer group, in the log and in the shard."""
    assignments = {member.id: member.assignment for member in classic.members.values()}
    record = classic_records.group_record(classic, assignments, turn.wall_ms)
    tombstones = record_codec_of(group.TYPE).group_tombstones(group)
    table.append(turn, [*encode_records(tombstones, turn.wall_ms), record], done)
    deadlines.unload_consumer_group(table, group)
    table.groups[group.id] = classic
