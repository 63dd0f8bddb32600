"""The groups of one partition of `__consumer_offsets`, with their committed offsets.

Functions of other files handle the requests of members, and take the shard as their first argument.
This file commits and deletes offsets, and lets offsets and groups expire. `GroupTable` has what
those functions use, and `Shard` what does not depend on groups: loading, waiting requests, and
appending to the log.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core import traces
from kcluster.core.coordinators.groups import rebalance, records
from kcluster.core.coordinators.groups.consumer import transitions
from kcluster.core.coordinators.groups.consumer.deadlines import unload_consumer_group
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup, MemberDeadline
from kcluster.core.coordinators.groups.consumer.records import record_codec_of
from kcluster.core.coordinators.groups.group import (
    ClassicGroup,
    ClassicGroupState,
    ClassicMember,
)
from kcluster.core.coordinators.groups.offsets import (
    OffsetAndMetadata,
    OffsetExpiryRule,
    TopicAndPartition,
)
from kcluster.core.coordinators.groups.table import AnyGroup, GroupTable
from kcluster.core.coordinators.shard import OnAppended, ShardPhase
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.group_records import encode_records

if TYPE_CHECKING:
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch

EXPIRED_PER_TURN: Final = 200
"""The most groups whose expired offsets are deleted in one pass of the event loop, so that clients
are served in between."""

DELETION_WORK: Final = 10
"""The work of deleting a group without offsets, in the units of `decision_queue.WORK_PER_TURN`."""


class GroupShard(GroupTable):
    def __repr__(self) -> str:
        return f"GroupShard({self.log.tp}, {self.phase.value}, {len(self.groups)} groups)"

    # --- loading and closing --------------------------------------------------------------

    def replay(self, key: bytes, value: bytes, offset: int, producer_id: int) -> None:
        records.replay(self, key, value, offset, producer_id)

    def on_loaded(self, turn: Turn, took_ms: int) -> None:
        self._renew_classic_sessions(turn)
        for existing_group in list(self.groups.values()):
            self.forget_if_unused(existing_group)
        for consumer_group in self.consumer_groups():
            transitions.restart_deadlines(self, consumer_group, turn)
            transitions.prepare_patterns(self, consumer_group, turn)
        for group in self.classic_groups():
            if group.members and group.leader is None:
                rebalance.rebalance_or_complete_join(
                    self, group, turn, "the last rebalance was interrupted"
                )
            elif len(group.members) > self.settings.max_size:
                # The limit was lowered. The first members to join again stay.
                rebalance.rebalance_or_complete_join(
                    self, group, turn, "the group has too many members"
                )
        self._purge_deleted_topic_offsets(turn)
        self.log.note_committing_groups(id for id, group in self.groups.items() if group.offsets)
        count = len(self.groups)
        if self.shares is not None:
            from kcluster.core.coordinators.groups.share import members  # noqa: PLC0415 - rare

            count += len(self.shares.groups)
            members.resume_after_load(self.shares, turn)
        turn.trace(traces.GroupsLoaded(self.log.tp.partition, count, took_ms))

    def discard_state(self, turn: Turn) -> None:
        for group in self.classic_groups():
            rebalance.unload_group(self, group, turn)
        for consumer_group in self.consumer_groups():
            unload_consumer_group(self, consumer_group)
        if self.shares is not None:
            self.shares.discard(turn)
        self.groups.clear()
        self._transactions.clear()
        self._pending_offsets = 0

    # --- groups ---------------------------------------------------------------------------

    def refuse_missing_group(
        self,
        turn: Turn,
        id: str,
        group_type: str,
        refuse: Callable[[Turn, ErrorCode, str | None], None],
    ) -> None:
        """Call `refuse` with the error and the message for a group that does not exist, or that has
        another type. The call for a missing group waits until all deletions of groups are
        committed, because a new leader could undo them before that (REP-7)."""
        if self.exists(id):
            refuse(turn, ErrorCode.GROUP_ID_NOT_FOUND, f"Group {id} is not a {group_type} group.")
            return

        def send_group_not_found(later_turn: Turn, error: ErrorCode) -> None:
            message = None if error else f"Group {id} not found."
            refuse(later_turn, error or ErrorCode.GROUP_ID_NOT_FOUND, message)

        self.when_committed(turn, self.deletions_end, send_group_not_found)

    def session_expired(self, member: ClassicMember, turn: Turn) -> None:
        rebalance.session_expired(self, member, turn)

    def deadline_missed(self, deadline: MemberDeadline, turn: Turn) -> None:
        fence = partial(transitions.fence_late_member, self, deadline)
        self.decisions.run(turn, deadline.group.id, fence)

    def _renew_classic_sessions(self, turn: Turn) -> None:
        """Restart the session timeouts of the members of all classic groups."""
        for group in self.classic_groups():
            for member in group.members.values():
                if not member.is_new:
                    rebalance.renew_session(self, member, turn)

    def topics_changed(self, topics: set[str], *, affects_patterns: bool = True) -> None:
        """Mark the groups that subscribe to changed topics, so that they check their assignment.
        `affects_patterns` says that topics were created or deleted; groups with patterns are then
        marked too."""
        for group in self.consumer_groups():
            may_match = affects_patterns and group.stored_state.patterns
            if may_match or not topics.isdisjoint(group.watched_topics()):
                group.is_stale = True
        if self.shares is not None:
            self.shares.topics_changed()

    # --- offsets and expiry ---------------------------------------------------------------

    def commit_offsets(
        self,
        turn: Turn,
        group: AnyGroup,
        entries: dict[TopicAndPartition, OffsetAndMetadata],
        done: OnAppended,
        producer: ProducerIdAndEpoch | None = None,
    ) -> None:
        """Commit offsets, or add them to the transaction of a producer. Raises ApiError."""
        if not entries:
            done(turn, ErrorCode.NONE)
            return
        batch = [
            records.offset_record(group.id, partition, entry, turn.wall_ms)
            for partition, entry in entries.items()
        ]
        if producer is not None and self._pending_offsets >= LIMITS.pending_offsets_per_shard:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "too many offsets in transactions")
        self.log.note_committing_groups([group.id])
        base_offset = self.append(turn, batch, done, producer)
        for index, (partition, entry) in enumerate(entries.items()):
            written = msgspec.structs.replace(entry, log_offset=base_offset + index)
            if producer is None:
                group.offsets.replay(partition, written, self.log.high_watermark)
            else:
                self.add_pending_offset(producer.id, group, partition, written)

    def delete_offsets(
        self,
        turn: Turn,
        group: AnyGroup,
        partitions: Sequence[TopicAndPartition],
        done: OnAppended | None,
    ) -> None:
        """Delete offsets. Raises ApiError; if they need several batches, some may be deleted."""

        def forget_offset(index: int, offset: int) -> None:
            group.offsets.delete(partitions[index], offset, self.log.high_watermark)

        tombstones = records.offset_tombstones(group.id, partitions, turn.wall_ms)
        self.append_in_batches(turn, tombstones, forget_offset)
        if done is not None:
            self.when_committed(turn, self.log.log_end_offset, done)

    def delete_group(self, turn: Turn, group: AnyGroup, done: OnAppended | None) -> None:
        """Delete a group and its offsets, in one batch if they fit. Otherwise the offsets are
        deleted first, and the group stays unless all are. Raises ApiError, like
        `delete_offsets`."""
        if isinstance(group, ConsumerGroup):
            entries = record_codec_of(group.TYPE).group_tombstones(group)
            group_tombstones = encode_records(entries, turn.wall_ms)
        else:
            group_tombstones = [records.group_tombstone(group.id, turn.wall_ms)]
        partitions = group.offsets.partitions()
        self.decisions.count_work(turn, DELETION_WORK + len(partitions))
        batch = records.offset_tombstones(group.id, partitions, turn.wall_ms) + group_tombstones
        if not self.fits_one_batch(batch):
            self.delete_offsets(turn, group, partitions, None)
            partitions = []
            batch = group_tombstones
        base_offset = self.append(turn, batch, done)
        for offset, partition in enumerate(partitions, start=base_offset):
            group.offsets.delete(partition, offset, self.log.high_watermark)
        end_offset = self.deletions_end = base_offset + len(batch)
        if isinstance(group, ConsumerGroup):
            unload_consumer_group(self, group)
        else:
            for pending in group.pending.values():
                self.deadlines.remove(pending)
            group.transition_to(ClassicGroupState.DEAD, turn.wall_ms)
        # Keep the offsets until the deletion is committed, because clients see them until then.
        rest = self.groups[group.id] = ClassicGroup(group.id)
        rest.offsets = group.offsets
        self.log.when_committed(turn, end_offset, lambda _, error: self.forget_if_unused(rest))
        turn.trace(traces.GroupDeleted(group.id))

    def expire_offsets_and_groups(self, turn: Turn) -> bool:
        """Delete expired offsets, and groups without members and offsets. Returns whether there may
        be more; the caller should then call this again soon."""
        if self.phase is not ShardPhase.ACTIVE:
            return False
        self._purge_deleted_topic_offsets(turn)
        touched = 0
        for group in list(self.groups.values()):
            if touched >= EXPIRED_PER_TURN:
                return True
            if group.is_unused:
                self.forget_if_unused(group)
                continue
            due = self._expired_partitions(group, turn.wall_ms)
            try:
                if due:
                    self.delete_offsets(turn, group, due, None)
                    touched += 1
                    turn.trace(traces.OffsetsExpired(group.id, len(due)))
                is_pending = isinstance(group, ClassicGroup) and bool(group.pending)
                if group.is_empty and not is_pending and not group.offsets:
                    self.delete_group(turn, group, None)
                    touched += 1
            except ApiError:
                # The deletion is tried again in the next round.
                continue
        return False

    def _expired_partitions(self, group: AnyGroup, wall_ms: int) -> list[TopicAndPartition]:
        # The group's own rule needs the subscriptions of all members, which a classic group has to
        # decode. It is not needed while no offset is old enough.
        by_age_alone = OffsetExpiryRule(subscribed=set(), since_ms=-1)
        if not group.offsets.expired_partitions(by_age_alone, wall_ms, self.settings):
            return []
        return group.offsets.expired_partitions(group.offset_expiry_rule(), wall_ms, self.settings)

    def topics_deleted(self, turn: Turn, topics: set[str]) -> None:
        """Delete the offsets of deleted topics. Otherwise they would also apply to new topics with
        the same names."""
        end_offset = self.log.log_end_offset
        self._deleted_topics.update((topic, end_offset) for topic in sorted(topics))
        self._purge_deleted_topic_offsets(turn)

    def _purge_deleted_topic_offsets(self, turn: Turn) -> None:
        if not self._deleted_topics or self.phase is not ShardPhase.ACTIVE:
            return
        is_complete = True
        for group in list(self.groups.values()):
            removed_partitions = [
                partition
                for partition in group.offsets.partitions()
                if group.offsets.last_commit_record_offset(partition)
                < self._deleted_topics.get(partition[0], -1)
            ]
            try:
                self.delete_offsets(turn, group, removed_partitions, None)
            except ApiError:
                # The deletion is tried again with the next expiry.
                is_complete = False
        if is_complete:
            self._deleted_topics.clear()
