"""Converts groups and offsets to records of `__consumer_offsets`, and applies such records."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup
from kcluster.core.coordinators.groups.consumer.records import record_codec_of
from kcluster.core.coordinators.groups.group import ClassicGroup, ClassicGroupState, ClassicMember
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata, TopicAndPartition
from kcluster.wire.records.batches import Record
from kcluster.wire.records.consumer_group_records import ConsumerGroupMemberMetadataKey
from kcluster.wire.records.group_records import (
    SHARE_TYPES,
    STREAMS_TYPES,
    GroupMetadataKey,
    GroupMetadataValue,
    MemberMetadata,
    OffsetCommitKey,
    OffsetCommitValue,
    decode_key,
    decode_value,
    encode_key,
    encode_value,
)

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable


def group_record(
    group: ClassicGroup, assignments: dict[str, bytes], wall_ms: int, *, is_settled: bool = True
) -> Record:
    """Build the record of a classic group, with these assignments of its members.

    `is_settled` is False during a rebalance. The record then has no leader, and a coordinator that
    reads it lets all members join again. Two kinds of members are left out. Members whose first
    JoinGroup has no response yet join the next coordinator like new members. Members that do not
    support the group's protocol could not be restored from the record."""
    members = [
        member
        for member in group.members.values()
        if not member.is_new and member.supports_protocol(group.protocol)
    ]
    value = GroupMetadataValue(
        protocol_type=group.protocol_type,
        generation=group.generation,
        protocol=group.protocol if members else None,
        leader=group.leader if is_settled else None,
        current_state_timestamp=group.state_since_ms,
        members=[
            MemberMetadata(
                member_id=member.id,
                group_instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout=member.rebalance_timeout_ms,
                session_timeout=member.session_timeout_ms,
                subscription=member.metadata(group.protocol),
                assignment=assignments.get(member.id, b""),
            )
            for member in members
        ],
    )
    return Record(encode_value(value), encode_key(GroupMetadataKey(group.id)), timestamp=wall_ms)


def group_tombstone(group_id: str, wall_ms: int) -> Record:
    return Record(None, encode_key(GroupMetadataKey(group_id)), timestamp=wall_ms)


def offset_record(
    group_id: str, partition: TopicAndPartition, entry: OffsetAndMetadata, wall_ms: int
) -> Record:
    value = OffsetCommitValue(
        offset=entry.offset,
        leader_epoch=entry.leader_epoch,
        metadata=entry.metadata,
        commit_timestamp=entry.commit_ms,
        expire_timestamp=entry.expire_ms,
        topic_id=entry.topic_id,
    )
    return Record(encode_value(value), _offset_key(group_id, partition), timestamp=wall_ms)


def offset_tombstones(
    group_id: str, partitions: Iterable[TopicAndPartition], wall_ms: int
) -> list[Record]:
    return [Record(None, _offset_key(group_id, tp), timestamp=wall_ms) for tp in partitions]


def _offset_key(group_id: str, partition: TopicAndPartition) -> bytes:
    return encode_key(OffsetCommitKey(group_id, *partition))


def replay(
    table: GroupTable, key_bytes: bytes, value_bytes: bytes, offset: int, producer_id: int
) -> None:
    """Apply a record to the groups of a shard that is being loaded: see `Shard.replay`. The limits
    for the numbers of groups and of pending offsets do not apply. Raises CorruptLogError."""
    key = decode_key(key_bytes)
    if key is None:
        # The key belongs to a group protocol that kcluster does not support.
        return
    value = decode_value(key, value_bytes)
    match key:
        case OffsetCommitKey(group_id, topic, partition):
            assert isinstance(value, OffsetCommitValue)
            entry = OffsetAndMetadata(
                offset=value.offset,
                leader_epoch=value.leader_epoch,
                metadata=value.metadata,
                commit_ms=value.commit_timestamp,
                expire_ms=value.expire_timestamp,
                log_offset=offset,
                topic_id=value.topic_id,
            )
            group = table.get_or_add(group_id)
            if producer_id >= 0:
                table.add_pending_offset(producer_id, group, (topic, partition), entry)
            else:
                group.offsets.load((topic, partition), entry)
        case GroupMetadataKey(group_id):
            assert isinstance(value, GroupMetadataValue)
            fresh = ClassicGroup(group_id)
            fresh.offsets = table.get_or_add(group_id).offsets
            _restore_group(table, fresh, value)
            table.groups[group_id] = fresh
        case _ if key.KEY in SHARE_TYPES:
            table.share_table().replay(key, value)
        case _:
            kind = ConsumerGroup
            if key.KEY in STREAMS_TYPES:
                from kcluster.core.coordinators.groups.streams.group import StreamsGroup  # noqa: PLC0415 - rare

                kind = StreamsGroup
            # Offsets that come first in a compacted log have made the group a classic one (STR-3).
            group = table.get_or_add(key.group_id)
            if type(group) is not kind:
                group = table.groups[group.id] = kind(group.id, group.offsets)
            record_codec_of(kind.TYPE).replay(group, key, value)
            if isinstance(key, ConsumerGroupMemberMetadataKey):
                group.subscriber_index.prepare(key.member_id, group.members[key.member_id].topics)


def _restore_group(table: GroupTable, group: ClassicGroup, value: GroupMetadataValue) -> None:
    group.protocol_type = value.protocol_type
    group.generation = group.settled = value.generation
    group.protocol = value.protocol
    group.state_since_ms = value.current_state_timestamp
    if value.members:
        group.state = ClassicGroupState.STABLE
    for stored in value.members:
        member = ClassicMember(
            shard=table,
            group=group,
            id=stored.member_id,
            instance_id=stored.group_instance_id,
            client_id=stored.client_id,
            client_host=stored.client_host,
            session_timeout_ms=stored.session_timeout,
            rebalance_timeout_ms=stored.rebalance_timeout
            if stored.rebalance_timeout >= 0
            else stored.session_timeout,
            protocols=((value.protocol or "", stored.subscription),),
        )
        member.assignment = stored.assignment
        group.add(member)
    group.leader = value.leader
