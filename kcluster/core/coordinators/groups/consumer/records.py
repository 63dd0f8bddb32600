"""Converts the state of a consumer group to records of `__consumer_offsets`, and back.

An entry is a key with its value, or with None, which deletes it. `replay` applies an entry to a
group, both when it is appended and when the log is loaded.

`streams/records.py` has the same functions for the records of streams groups. Code for both types
of groups finds them with `records_of`.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator
from importlib import import_module
from typing import TYPE_CHECKING, Any, Protocol, cast

import msgspec

from kcluster.basics.model import TopicId
from kcluster.core.coordinators.groups.consumer.group import (
    NO_EPOCH,
    ConsumerGroup,
    ResolvedPattern,
)
from kcluster.core.coordinators.groups.consumer.member import (
    ClassicMetadata,
    ConsumerMember,
    Held,
    MemberState,
    Part,
)
from kcluster.wire.records import consumer_group_records as wire

if TYPE_CHECKING:
    from kcluster.wire.records.group_records import Key, Value

Entry = tuple["Key", "Value | None"]

_STATES = {state.value: state for state in MemberState}


class GroupRecordCodec(Protocol):
    """The functions with which a module builds and replays the records of one group type."""

    def epoch_entry(self, shard: Any, group: Any, epoch: int, hashed: int) -> Entry: ...
    def member_entry(self, group_id: str, member: ConsumerMember) -> Entry: ...
    def target_epoch_entry(self, group_id: str, epoch: int, wall_ms: int) -> Entry: ...
    def target_entry(self, group_id: str, member_id: str, target: Iterable[Part]) -> Entry: ...
    def current_entry(self, group_id: str, member: ConsumerMember) -> Entry: ...
    def member_tombstones(self, group_id: str, member_id: str) -> list[Entry]: ...
    def group_tombstones(self, group: Any) -> list[Entry]: ...
    def replay(self, group: Any, key: Key, value: Value | None) -> None: ...


@functools.cache
def records_of(group_type: str) -> GroupRecordCodec:
    return cast(
        GroupRecordCodec, import_module(f"kcluster.core.coordinators.groups.{group_type}.records")
    )


# --- entries ------------------------------------------------------------------------------


def epoch_entry(shard: object, group: ConsumerGroup, epoch: int, hashed: int) -> Entry:
    return wire.ConsumerGroupMetadataKey(group.id), wire.ConsumerGroupMetadataValue(epoch, hashed)


def member_entry(group_id: str, member: ConsumerMember) -> Entry:
    classic = member.classic
    return (
        wire.ConsumerGroupMemberMetadataKey(group_id, member.id),
        wire.ConsumerGroupMemberMetadataValue(
            instance_id=member.instance_id,
            rack_id=member.rack_id,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=list(member.topics),
            subscribed_topic_regex=member.pattern,
            rebalance_timeout_ms=member.rebalance_timeout_ms,
            server_assignor=member.assignor,
            classic_member_metadata=None
            if classic is None
            else wire.ClassicMemberMetadata(
                classic.session_timeout_ms,
                [wire.ClassicProtocol(name, metadata) for name, metadata in classic.protocols],
            ),
        ),
    )


def target_epoch_entry(group_id: str, epoch: int, wall_ms: int) -> Entry:
    return (
        wire.ConsumerGroupTargetAssignmentMetadataKey(group_id),
        wire.ConsumerGroupTargetAssignmentMetadataValue(epoch, wall_ms),
    )


def target_entry(group_id: str, member_id: str, target: Iterable[Part]) -> Entry:
    return (
        wire.ConsumerGroupTargetAssignmentMemberKey(group_id, member_id),
        wire.ConsumerGroupTargetAssignmentMemberValue(
            [wire.TopicPartition(topic, indexes) for topic, indexes in partitions_by_topic(target)]
        ),
    )


def current_entry(group_id: str, member: ConsumerMember) -> Entry:
    return (
        wire.ConsumerGroupCurrentMemberAssignmentKey(group_id, member.id),
        wire.ConsumerGroupCurrentMemberAssignmentValue(
            member.epoch,
            member.previous_epoch,
            member.state.value,
            _encode_assignment(member.assigned),
            _encode_assignment(member.revoking),
        ),
    )


def pattern_entry(group_id: str, pattern: str, resolved: ResolvedPattern | None) -> Entry:
    value = None
    if resolved is not None:
        value = wire.ConsumerGroupRegularExpressionValue(
            list(resolved.topics), resolved.version, resolved.wall_ms
        )
    return wire.ConsumerGroupRegularExpressionKey(group_id, pattern), value


def member_tombstones(group_id: str, member_id: str) -> list[Entry]:
    return [
        (wire.ConsumerGroupCurrentMemberAssignmentKey(group_id, member_id), None),
        (wire.ConsumerGroupTargetAssignmentMemberKey(group_id, member_id), None),
        (wire.ConsumerGroupMemberMetadataKey(group_id, member_id), None),
    ]


def group_tombstones(group: ConsumerGroup) -> list[Entry]:
    """Return the tombstones for all records of a group. The one for the group's own record is
    last."""
    id = group.id
    members = list(group.facts.members)
    return [
        *((wire.ConsumerGroupCurrentMemberAssignmentKey(id, member), None) for member in members),
        *((wire.ConsumerGroupTargetAssignmentMemberKey(id, member), None) for member in members),
        (wire.ConsumerGroupTargetAssignmentMetadataKey(id), None),
        *((wire.ConsumerGroupMemberMetadataKey(id, member), None) for member in members),
        *(pattern_entry(id, pattern, None) for pattern in group.facts.patterns),
        (wire.ConsumerGroupMetadataKey(id), None),
    ]


def partitions_by_topic(parts: Iterable[Part]) -> Iterator[tuple[TopicId, list[int]]]:
    """Yield (topic id, partition indexes) for each topic in `parts`, all sorted."""
    topics: dict[TopicId, list[int]] = {}
    for topic, partition in sorted(parts):
        topics.setdefault(topic, []).append(partition)
    yield from topics.items()


def _encode_assignment(held: Held) -> list[wire.TopicPartitions]:
    return [
        wire.TopicPartitions(topic, indexes, [held[topic, index] for index in indexes])
        for topic, indexes in partitions_by_topic(held)
    ]


# --- replay -------------------------------------------------------------------------------


def replay(group: ConsumerGroup, key: Key, value: Value | None) -> None:
    facts = group.facts
    match key:
        case wire.ConsumerGroupMetadataKey():
            if value is not None:
                metadata = cast(wire.ConsumerGroupMetadataValue, value)
                facts.epoch, facts.metadata_hash = metadata.epoch, metadata.metadata_hash
        case wire.ConsumerGroupPartitionMetadataKey():
            # Written by Kafka before 4.1. The next heartbeat reads the topics from the metadata.
            group.is_stale = True
        case wire.ConsumerGroupMemberMetadataKey(_, member_id):
            if value is None:
                group.drop_member(member_id)
            else:
                said = cast(wire.ConsumerGroupMemberMetadataValue, value)
                group.put_member(_with_metadata(existing_or_new_member(group, member_id), said))
        case wire.ConsumerGroupTargetAssignmentMetadataKey():
            facts.assignment_epoch = NO_EPOCH
            if value is not None:
                facts.assignment_epoch = cast(
                    wire.ConsumerGroupTargetAssignmentMetadataValue, value
                ).assignment_epoch
        case wire.ConsumerGroupTargetAssignmentMemberKey(_, member_id):
            if value is None:
                facts.target.pop(member_id, None)
            else:
                target = cast(wire.ConsumerGroupTargetAssignmentMemberValue, value)
                facts.target[member_id] = frozenset(
                    (topic.topic_id, index)
                    for topic in target.topic_partitions
                    for index in topic.partitions
                )
        case wire.ConsumerGroupCurrentMemberAssignmentKey(_, member_id):
            if value is None:
                group.drop_assignment(member_id)
            else:
                current = cast(wire.ConsumerGroupCurrentMemberAssignmentValue, value)
                group.put_member(
                    _with_assignment(existing_or_new_member(group, member_id), current)
                )
        case wire.ConsumerGroupRegularExpressionKey(_, pattern):
            if value is None:
                facts.patterns.pop(pattern, None)
            else:
                resolved = cast(wire.ConsumerGroupRegularExpressionValue, value)
                facts.patterns[pattern] = ResolvedPattern(
                    tuple(resolved.topics), resolved.version, resolved.timestamp
                )


def existing_or_new_member(group: ConsumerGroup, member_id: str) -> ConsumerMember:
    return group.facts.members.get(member_id) or ConsumerMember(member_id)


def _with_metadata(
    member: ConsumerMember, value: wire.ConsumerGroupMemberMetadataValue
) -> ConsumerMember:
    classic = value.classic_member_metadata
    return msgspec.structs.replace(
        member,
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=tuple(value.subscribed_topic_names),
        pattern=value.subscribed_topic_regex,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        assignor=value.server_assignor,
        classic=None
        if classic is None
        else ClassicMetadata(
            classic.session_timeout_ms,
            tuple(
                (protocol.name, bytes(protocol.metadata))
                for protocol in classic.supported_protocols
            ),
        ),
    )


def _with_assignment(
    member: ConsumerMember, value: wire.ConsumerGroupCurrentMemberAssignmentValue
) -> ConsumerMember:
    return msgspec.structs.replace(
        member,
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        state=_STATES.get(value.state, MemberState.UNKNOWN),
        assigned=_decode_assignment(value.assigned_partitions, value.member_epoch),
        revoking=_decode_assignment(value.partitions_pending_revocation, value.member_epoch),
    )


def _decode_assignment(topics: list[wire.TopicPartitions], epoch: int) -> dict[Part, int]:
    """Return {partition: the epoch in which it was assigned} from a record. Records of Kafka before
    4.3 have no epochs for partitions, so the member's `epoch` is used instead."""
    held: dict[Part, int] = {}
    for topic in topics:
        epochs = topic.assignment_epochs
        for at, index in enumerate(topic.partitions):
            has_epoch = epochs is not None and at < len(epochs)
            held[topic.topic_id, index] = epochs[at] if epochs is not None and has_epoch else epoch
    return held
