"""Creates, resets and deletes the states that the share coordinator keeps for a group.

    1. A record of the group lists the partitions as initializing, or the topics as deleting.
    2. When it is committed, the share coordinators get their commands, again until all succeed.
    3. A second record lists the partitions as initialized, or drops the topics.

A new group coordinator repeats steps 2 and 3. It does not know the offsets of a reset, so it keeps
the states as it finds them. The administrator has got no response then, and tries again. A group
makes one such change at a time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import TopicId
from kcluster.core import traces
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.share.group import ShareGroup, StatePartitionMetadata
from kcluster.core.coordinators.shard import OnAppended, PendingCommit
from kcluster.core.purgatory import DelayedCall
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.bus.share_commands import (
    Command,
    Delete,
    Initialize,
    ShareCommandResult,
    ShareKey,
)
from kcluster.wire.records.share_state_records import NO_START

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.share.table import ShareTable
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.turn import Turn

AGAIN_MS: Final = 500
"""A record of the group is tried again after this time when the log has refused it."""


def partitions_of(image: ClusterImage, topics: Iterable[TopicId]) -> frozenset[TopicIdPartition]:
    """Return all partitions of the given topics. Topics that do not exist are left out."""
    existing = filter(None, map(image.topic_by_id, topics))
    return frozenset((TopicId(topic.id), index) for topic in existing for index in topic.partitions)


# --- requests of administrators -----------------------------------------------------------


def require_empty_group(table: ShareTable, group_id: str, *, creates: bool = False) -> ShareGroup:
    """Return the share group with this id, or with `creates` a new one. Raises ApiError when it is
    missing, has members, or is still initializing or deleting offsets."""
    group = table.find_group(group_id, creates=creates)
    if group.members:
        raise ApiError(ErrorCode.NON_EMPTY_GROUP, "The group is not empty.")
    if group.states.is_changing:
        raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    return group


def reset_offsets(
    table: ShareTable,
    group: ShareGroup,
    start_offsets: Mapping[TopicIdPartition, int],
    turn: Turn,
    done: OnAppended,
) -> None:
    """Reset the start offsets of a share group's partitions to `start_offsets`, with no record in
    flight. Raises ApiError."""
    # The other partitions of a new topic get their state too. Otherwise they would later look like
    # partitions that were added to it.
    new_topics = {topic for topic, _ in start_offsets} - group.states.topics
    parts = partitions_of(table.broker.image, new_topics).union(start_offsets)
    states = StatePartitionMetadata(group.states.initialized - parts, parts)
    _write_pending_change(table, group, states, turn, done)
    apply_state_change(table, group, turn, start_offsets)


def delete_offsets(
    table: ShareTable,
    group: ShareGroup,
    topics: Collection[TopicId],
    turn: Turn,
    done: OnAppended,
    *,
    ends_group: bool = False,
) -> None:
    """Delete the states of these topics, and then the group if `ends_group`. Raises ApiError."""
    kept_partitions = frozenset(part for part in group.states.initialized if part[0] not in topics)
    states = StatePartitionMetadata(kept_partitions, deleting=frozenset(topics))
    _write_pending_change(table, group, states, turn, done)
    if group.states.is_changing:
        apply_state_change(table, group, turn, ends_group=ends_group)
    else:
        _write_completed_change(table, group, turn, ends_group=ends_group)


def _write_pending_change(
    table: ShareTable,
    group: ShareGroup,
    states: StatePartitionMetadata,
    turn: Turn,
    done: OnAppended,
) -> None:
    entries = [
        group.next_epoch_entry(),
        group.state_metadata_entry(states, table.broker.image.topic_names),
    ]
    table.write(turn, group, entries)
    group.request = PendingCommit(done)
    table.shard.deadlines.add(turn, table.shard.commit_timeout_ms, group.request)


# --- steps 2 and 3 ------------------------------------------------------------------------


def apply_state_change(
    table: ShareTable,
    group: ShareGroup,
    turn: Turn,
    start_offsets: Mapping[TopicIdPartition, int] | None = None,
    *,
    ends_group: bool = False,
) -> None:
    """Send the change that `group.states` lists, if any, to the share coordinators. `start_offsets`
    are the start offsets of a reset."""
    if not group.states.is_changing:
        return

    def send_commands(later_turn: Turn, commands: list[Command]) -> None:
        def retry_failed(later_turn: Turn, results: list[ShareCommandResult]) -> None:
            outcomes = zip(commands, results, strict=True)
            send_commands(later_turn, [command for command, result in outcomes if result.error])

        existing = table.broker.image.topic_names
        commands = [command for command in commands if command.key.topic_id in existing]
        if commands and table.is_coordinated(group):
            table.broker.send_state_commands(later_turn, commands, retry_failed)
        else:
            _write_completed_change(table, group, later_turn, ends_group=ends_group)

    def send_commands_if_committed(later_turn: Turn, error: ErrorCode) -> None:
        if not error:
            send_commands(later_turn, _init_and_delete_commands(table, group, start_offsets or {}))

    table.shard.log.when_committed(turn, group.written_end, send_commands_if_committed)


def _init_and_delete_commands(
    table: ShareTable, group: ShareGroup, start_offsets: Mapping[TopicIdPartition, int]
) -> list[Command]:
    states = group.states
    decision = (table.shard.log.leader_epoch, group.written_end)
    initialized_topics = states.topics
    commands: list[Command] = []
    for part in sorted(states.initializing):
        key = ShareKey(group.id, *part)
        start_offset = start_offsets.get(
            part, initial_start_offset(is_added=part[0] in initialized_topics)
        )
        commands.append(Initialize(key, decision, start_offset, is_reset=part in start_offsets))
    deleted = partitions_of(table.broker.image, states.deleting)
    return commands + [Delete(ShareKey(group.id, *part), decision) for part in sorted(deleted)]


def initial_start_offset(*, is_added: bool) -> int:
    """Return the start offset for a partition that has no state yet.

    A partition that was added to a topic of the group begins with its first record, which Kafka 4.3
    may skip (SHR-3, KAFKA-20742)."""
    return 0 if is_added else NO_START


def _write_completed_change(
    table: ShareTable, group: ShareGroup, turn: Turn, *, ends_group: bool
) -> None:
    if not table.is_coordinated(group):
        return
    states = StatePartitionMetadata(group.states.initialized | group.states.initializing)
    entry = group.state_metadata_entry(states, table.broker.image.topic_names)
    try:
        table.write(turn, group, group.tombstones() if ends_group else [entry])
    except ApiError:
        again = DelayedCall(partial(_write_completed_change, table, group, ends_group=ends_group))
        table.shard.deadlines.add(turn, AGAIN_MS, again)
        return
    if ends_group:
        del table.groups[group.id]
        table.shard.deletions_end = group.written_end
        turn.trace(traces.GroupDeleted(group.id))
    request = group.request
    group.request = None
    if request is not None:
        table.shard.when_committed(turn, group.written_end, request.complete)
