"""Commits, fetches and deletes the offsets of a group.

Members of the group commit offsets. When a group has no members, anybody may commit:
administrators, and consumers that assign partitions to themselves and only store their positions.

Each function takes the group's shard. An ApiError refuses the whole request; errors of single
partitions are returned. Based on KIP-211, KIP-496 and Kafka's OffsetMetadataManager.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import ZERO_TOPIC_ID
from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup
from kcluster.core.coordinators.groups.group import ClassicGroup, ClassicMember
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata, TopicAndPartition
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.consumer_protocol import PROTOCOL_TYPE

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.consumer.member import ConsumerMember
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.coordinators.shard import OnAppended
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
    from kcluster.core.turn import Turn

CONSUMER_VERSION: Final = 9
"""The first version of OffsetCommit in which a request has a member epoch."""

UNSTABLE: Final = OffsetAndMetadata(-1, -1, "", -1)
"""The placeholder that `fetch_offsets` returns for an offset that an open transaction may still
change."""

_OLD_GENERATION: Final = (ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.REBALANCE_IN_PROGRESS)
"""Transactional producers get ILLEGAL_GENERATION in place of these errors. They then abort the
transaction. These errors would be fatal for a Java producer (`TransactionManager`)."""


def commit_offsets(
    shard: GroupShard,
    group_id: str,
    member_id: str,
    instance_id: str | None,
    generation: int,
    entries: dict[TopicAndPartition, OffsetAndMetadata],
    turn: Turn,
    done: OnAppended,
    missing_group_error: ErrorCode = ErrorCode.ILLEGAL_GENERATION,
    version: int = CONSUMER_VERSION,
) -> None:
    """Commit offsets, and call `done` when they are committed.

    Raises ApiError when the member may not commit. `missing_group_error` is the error when the
    request has a generation but the group does not exist. `version` is the version of the
    OffsetCommit request."""
    group = shard.find_group(group_id)
    if isinstance(group, ConsumerGroup):
        _check_consumer_commit(
            shard=shard,
            group=group,
            member_id=member_id,
            epoch=generation,
            partitions=entries,
            version=version,
        )
        shard.commit_offsets(turn, group, entries, done)
        return
    if group is None:
        if generation >= 0:
            raise ApiError(missing_group_error)
        group = shard.get_or_create_classic(group_id)
    try:
        member = _check_classic_commit(group, member_id, instance_id, generation)
        if member is not None:
            rebalance.renew_session(shard, member, turn)
        shard.commit_offsets(turn, group, entries, done)
    finally:
        shard.forget_if_unused(group)


def commit_in_transaction(
    shard: GroupShard,
    group_id: str,
    member_id: str,
    instance_id: str | None,
    generation: int,
    producer: ProducerIdAndEpoch,
    entries: dict[TopicAndPartition, OffsetAndMetadata],
    turn: Turn,
    done: OnAppended,
    *,
    has_exact_errors: bool = False,
) -> None:
    """Add offsets to the transaction of a producer, and call `done` when the log has them.

    Producers need not name a member of the group (KIP-447). If a producer names a member, the
    member must be in the current generation (TXN-13). Raises ApiError otherwise. `has_exact_errors`
    says that the producer knows GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319)."""
    group = shard.find_group(group_id)
    if group is None:
        missing = ErrorCode.GROUP_ID_NOT_FOUND if has_exact_errors else ErrorCode.ILLEGAL_GENERATION
        if generation >= 0:
            raise ApiError(missing)
        group = shard.get_or_create_classic(group_id)
    try:
        names_member = generation >= 0 or member_id or instance_id is not None
        if names_member and isinstance(group, ClassicGroup):
            _check_classic_commit(group, member_id, instance_id, generation)
        elif names_member and isinstance(group, ConsumerGroup):
            _check_consumer_commit(
                shard=shard,
                group=group,
                member_id=member_id,
                epoch=generation,
                partitions=entries,
                version=CONSUMER_VERSION,
            )
        shard.commit_offsets(turn, group, entries, done, producer)
    except ApiError as error:
        is_known = has_exact_errors and error.code == ErrorCode.STALE_MEMBER_EPOCH
        if error.code in _OLD_GENERATION and not is_known:
            raise ApiError(ErrorCode.ILLEGAL_GENERATION) from None
        raise
    finally:
        shard.forget_if_unused(group)


def _check_classic_commit(
    group: ClassicGroup, member_id: str, instance_id: str | None, generation: int
) -> ClassicMember | None:
    """Return the classic member that commits, if the request has to name one. Raises ApiError when
    it may not commit (see the table in `group.py`)."""
    if generation < 0 and group.is_empty:
        return None
    # While a group has members, nobody else may commit.
    member = group.find_member(member_id, instance_id)
    if generation != group.generation:
        raise ApiError(ErrorCode.ILLEGAL_GENERATION)
    if group.settled != generation:
        # The member knows the new generation, but its assignment is not committed. So these offsets
        # belong to the previous generation.
        raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)
    return member


def _check_consumer_commit(
    shard: GroupShard,
    group: ConsumerGroup,
    member_id: str,
    epoch: int,
    partitions: Iterable[TopicAndPartition],
    version: int,
) -> None:
    """Raise ApiError when a member of a consumer or streams group may not commit these partitions.

    In its current epoch it may commit all partitions. In an older epoch it may commit the
    partitions that it has had since then without interruption (KIP-1251, STR-2). In a cluster that
    imitates Kafka before 4.3, only members of streams groups may use an older epoch
    (`ConsumerGroup.validateOffsetCommit`)."""
    if epoch < 0 and group.is_empty:
        return
    member = group.find_member(member_id)
    if member.classic is None and version < CONSUMER_VERSION:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
    if epoch == member.epoch:
        return
    if group.TYPE == ConsumerGroup.TYPE and not shard.settings.accepts_earlier_epochs:
        raise ApiError(_stale_epoch_error(member))
    pending_commits: dict[TopicAndPartition, int] = {
        partition: since
        for part, since in (*member.assigned.items(), *member.revoking.items())
        for partition in group.named_partitions([part], shard.image())
    }
    for partition in partitions:
        since = pending_commits.get(partition)
        if epoch > member.epoch or since is None or epoch < since:
            raise ApiError(_stale_epoch_error(member))


def check_offset_fetch(shard: GroupShard, group_id: str, member_id: str | None, epoch: int) -> None:
    """Raise ApiError when a member may not fetch offsets, because its epoch is not the current
    one (KIP-848)."""
    group = shard.find_group(group_id)
    if not isinstance(group, ConsumerGroup) or (member_id is None and epoch < 0):
        return
    member = group.find_member(member_id or "")
    if epoch != member.epoch:
        raise ApiError(_stale_epoch_error(member))


def _stale_epoch_error(member: ConsumerMember) -> ErrorCode:
    is_classic = member.classic is not None
    return ErrorCode.ILLEGAL_GENERATION if is_classic else ErrorCode.STALE_MEMBER_EPOCH


def fetch_offsets(
    shard: GroupShard,
    group_id: str,
    partitions: Iterable[TopicAndPartition],
    *,
    requires_stable: bool = False,
) -> dict[TopicAndPartition, OffsetAndMetadata]:
    """Return the committed offsets of these partitions. Partitions without one are left out.

    With `requires_stable`, partitions have `UNSTABLE` when a transaction may still change their
    offset (KIP-447)."""
    offsets = shard.offsets_of(group_id)
    if offsets is None:
        return {}
    high_watermark = shard.log.high_watermark
    entries = {}
    for partition in partitions:
        if requires_stable and offsets.is_unstable(partition, high_watermark):
            entries[partition] = UNSTABLE
            continue
        entry = offsets.committed_offset(partition, high_watermark)
        if entry is not None and not _is_of_earlier_topic(shard, partition[0], entry):
            entries[partition] = entry
    return entries


def _is_of_earlier_topic(shard: GroupShard, topic: str, entry: OffsetAndMetadata) -> bool:
    """Whether the offset was committed for a deleted topic whose name a new topic has now.

    Such an offset remains if no coordinator could delete it with its topic. Kafka compares the
    ids only for requests that name topics by id (KAFKA-19154)."""
    current_topic = shard.image().topics.get(topic)
    return current_topic is not None and entry.topic_id not in (current_topic.id, ZERO_TOPIC_ID)


def fetch_all_offsets(
    shard: GroupShard, group_id: str, *, requires_stable: bool = False
) -> dict[TopicAndPartition, OffsetAndMetadata]:
    """Return all committed offsets of a group. `requires_stable` is as for `fetch_offsets`."""
    offsets = shard.offsets_of(group_id)
    if offsets is None:
        return {}
    partitions = sorted(tp for tp, _ in offsets.committed_offsets(shard.log.high_watermark))
    return fetch_offsets(shard, group_id, partitions, requires_stable=requires_stable)


def offset_deletion_errors(
    shard: GroupShard, group_id: str, partitions: list[TopicAndPartition]
) -> dict[TopicAndPartition, ErrorCode]:
    """Return the error for each partition whose offsets must not be deleted, because the group
    subscribes to their topic (KIP-496). If the subscriptions of consumers are not known, the group
    counts as subscribed to all topics (Kafka's `ClassicGroup.isSubscribedToTopic`). Raises ApiError
    when the group does not exist, or has members that are not consumers."""
    group = shard.find_group(group_id)
    if group is None:
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
    subscribed = group.subscribed_topics()
    if subscribed is None:
        if group.protocol_type != PROTOCOL_TYPE:
            raise ApiError(ErrorCode.NON_EMPTY_GROUP)
        subscribed = {topic for topic, _ in partitions}
    refused = (partition for partition in partitions if partition[0] in subscribed)
    return dict.fromkeys(refused, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)


def delete_offsets(
    shard: GroupShard,
    group_id: str,
    partitions: list[TopicAndPartition],
    turn: Turn,
    done: OnAppended,
) -> None:
    """Delete the offsets of these partitions, and call `done` when the deletion is committed.

    Partitions without an offset are ignored. Raises ApiError."""
    group = shard.find_group(group_id)
    assert group is not None
    committed_partitions = set(group.offsets.partitions())
    deleted_partitions = [
        partition for partition in dict.fromkeys(partitions) if partition in committed_partitions
    ]
    if deleted_partitions:
        shard.delete_offsets(turn, group, deleted_partitions, done)
        if isinstance(group, ClassicGroup):
            group.outlives_offsets = True
    else:
        done(turn, ErrorCode.NONE)
