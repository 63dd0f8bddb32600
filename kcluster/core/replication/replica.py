"""A replica: one partition on one broker, with its log and its role.

              PartitionChanged: leader == me, higher epoch
    idle ------------------------------------------------> leader
      ^  `----> follower <---------------------------------'  |
      |            |            leader != me, higher epoch    |
      `-- offline <+------------------------------------------'
             an I/O error on its log: until the broker restarts (INV-15)

A role lasts for one leader epoch. Each new epoch creates a new `LeaderState` or `FollowerState`, so
that no state of an older epoch is used in a newer epoch (INV-7).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from kcluster.basics.partitions import NO_EPOCH, NO_LEADER, CompactedEnd, TopicPartition
from kcluster.core import traces
from kcluster.core.log.follower_validation import check_pushed_batches
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.retention import accept_missing_first_segments
from kcluster.core.replication.follower_state import FollowerState
from kcluster.core.replication.leader import LeaderState
from kcluster.core.turn import Buffer, Turn
from kcluster.errors import ErrorCode

if TYPE_CHECKING:
    from kcluster.core.metadata.records import PartitionChanged
    from kcluster.wire.bus.servers import DivergeEntry


BASE_OFFSET_BYTES: Final = 8
"""The size of the base offset, with which a batch begins."""


class IncomingStreamControl(Protocol):
    """What a replica uses of `IncomingStreams`."""

    def follow(self, replica: Replica) -> None: ...

    def stop_following(self, replica: Replica) -> None: ...

    def report_log_failure(self, replica: Replica, turn: Turn) -> None: ...


class OutgoingStreamControl(Protocol):
    """What a replica uses of `OutgoingStreams`."""

    def close_partition(self, leader: LeaderState) -> None: ...


class Replica(msgspec.Struct, eq=False):
    tp: TopicPartition
    topic_id: bytes
    log: PartitionLog
    state: PartitionChanged | None = None
    """The partition's state in the cluster's metadata."""
    me: int = -1
    """Id of this broker; -1 before the first role."""
    leader_epoch: int = NO_EPOCH
    """Leader epoch of the current role."""
    leader: LeaderState | None = None
    follower: FollowerState | None = None
    """Invariant: the replica has at most one of the two roles, and none while it is offline."""
    offline: str = ""
    """The reason why the replica is offline; empty when it is not."""
    is_dirty: bool = False
    """Whether `BrokerCore.after_writes` has to process this replica at the end of the turn."""
    kept_notice: traces.Warned | None = None
    """The notice in the broker's status which says that this replica has kept committed records;
    None when there is none."""

    def __repr__(self) -> str:
        return f"Replica({self.tp})"

    # --- the log --------------------------------------------------------------------------

    @property
    def is_in_sync(self) -> bool:
        """Whether this broker is in the ISR, according to the metadata."""
        return self.state is not None and self.me in self.state.isr

    def ensure_flushed_for_ack(self, turn: Turn) -> bool:
        """Return whether all records of the log are stored safely enough to be acknowledged to the
        leader. If not, start a flush."""
        if self.log.acknowledgeable_end == self.log.log_end_offset:
            return True
        self.log.syncs.flush(turn)
        return False

    # --- roles ----------------------------------------------------------------------------

    def apply_partition_state(
        self,
        turn: Turn,
        me: int,
        state: PartitionChanged,
        incoming: IncomingStreamControl,
        outgoing: OutgoingStreamControl,
    ) -> bool:
        """Apply the partition's new metadata: become its leader or follower in a new leader epoch,
        or update the leader's ISR. Return whether the role or the ISR has changed, so that
        `BrokerCore.after_writes` has to process the replica."""
        self.state = state
        self.me = me
        self.log.wake_watchers()  # A follower that is out of sync sends its consumers back.
        if self.offline:
            return False
        if state.leader_epoch > self.leader_epoch:
            self.end_role(turn, incoming, outgoing, ErrorCode.NOT_LEADER_OR_FOLLOWER)
            assert self.leader is None and self.follower is None, "INV-7: a role outlives its epoch"
            self.leader_epoch = state.leader_epoch
            if state.leader == me:
                self._become_leader(turn, me, state)
            else:
                self._become_follower(turn, state, incoming)
            return True
        if state.leader_epoch == self.leader_epoch and self.leader is not None:
            # Only the ISR may have changed, or replicas may have been added. The high watermark is
            # computed again after any such change (KAFKA-13091).
            self.leader.update_replicas(state.replicas)
            before = self.leader.isr
            if self.leader.commit_isr(tuple(state.isr), state.partition_epoch):
                self.trace_isr(turn, before)
                return True
        return False

    def _become_leader(self, turn: Turn, me: int, state: PartitionChanged) -> None:
        log = self.log
        if log.epochs.latest >= state.leader_epoch:
            # INV-13: this log already has this epoch, so an earlier incarnation of this broker led
            # it, and may have assigned offsets to records that it has lost since.
            summary = f"{self.tp}: this broker does not lead in epoch {state.leader_epoch}"
            text = f"{summary}, because its log already has records of that epoch"
            turn.trace(traces.Warned.about(self.tp, text))
            return
        if log.has_lost_start:
            accept_missing_first_segments(log)
        # No better copy could lead, so this log is the valid one, even if it is incomplete.
        log.needs_copy = False
        # The epoch starts at this offset, even if no record is ever written in it (INV-8).
        log.assign_epoch(turn, state.leader_epoch, log.log_end_offset)
        if max(log.compacted_end.offset, log.removed_end) > log.log_end_offset:
            # REP-16: this log lacks both the records that compaction has removed and those that
            # have replaced them. So it counts as compacted by the first record of this epoch, which
            # no other replica has, and all of them copy it again (REP-15).
            log.removed_end = log.log_end_offset + 1
            log.compacted_end = CompactedEnd(log.removed_end, state.leader_epoch)
            log.manifest.write(turn)
        self.leader = LeaderState(me, state, log, turn.now_ms)
        offsets = log.log_end_offset, log.high_watermark
        turn.trace(traces.BecameLeader(*self.tp, state.leader_epoch, *offsets))

    def _become_follower(
        self, turn: Turn, state: PartitionChanged, incoming: IncomingStreamControl
    ) -> None:
        self.follower = FollowerState(state.leader)
        if state.leader != NO_LEADER:
            incoming.follow(self)
        offsets = self.log.log_start_offset, self.log.log_end_offset
        turn.trace(traces.BecameFollower(*self.tp, state.leader_epoch, state.leader, *offsets))

    def trace_isr(self, turn: Turn, before: tuple[int, ...]) -> None:
        """Add a trace for the change from the ISR `before` to the committed ISR."""
        leader = self.leader
        assert leader is not None
        topic, partition, old, isr = *self.tp, list(before), list(leader.isr)
        if set(isr) - set(old):
            turn.trace(traces.IsrExpanded(topic, partition, old, isr))
        elif set(old) - set(isr):
            turn.trace(traces.IsrShrunk(topic, partition, old, isr, "granted by the controller"))

    def end_role(
        self,
        turn: Turn,
        incoming: IncomingStreamControl,
        outgoing: OutgoingStreamControl,
        error: ErrorCode,
    ) -> None:
        """Stop being the partition's leader or follower. Waiting Produce and DeleteRecords requests
        fail with `error`, and waiting fetches are woken."""
        self.log.wake_watchers()
        if self.follower is not None:
            incoming.stop_following(self)
            follower = self.follower
            self.follower = None
            for waiter in follower.take_waiting_fetches():
                waiter.wake()
        leader = self.leader
        if leader is not None:
            self.leader = None
            if self.log.ledger_row is not None:
                self.log.ledger_row.note_end()
                self.log.ledger_row = None
            outgoing.close_partition(leader)
            leader.waiting_for_write.fail_all(turn, error)
            leader.waiting_for_commit.fail_all(turn, error)
            leader.deletions.fail_all(turn, error)
            for waiter in leader.resign():
                waiter.wake()

    def go_offline(
        self,
        turn: Turn,
        incoming: IncomingStreamControl,
        outgoing: OutgoingStreamControl,
        cause: str,
    ) -> None:
        """Take the replica offline after a disk error. It appends and serves nothing until the
        broker restarts (INV-15)."""
        if self.offline:
            return
        self.offline = cause
        incoming.report_log_failure(self, turn)
        self.end_role(turn, incoming, outgoing, ErrorCode.KAFKA_STORAGE_ERROR)
        turn.trace(traces.LogOffline(*self.tp, cause))

    # --- as a leader ----------------------------------------------------------------------

    def follower_starts_later(self, log_start_offset: int) -> bool:
        """For a leader: whether a follower's log, which begins at `log_start_offset`, lacks earlier
        records that this log has. A power failure may destroy a log's first segment and leave the
        second, which looks the same as if retention had deleted the first."""
        return self.log.log_start_offset < log_start_offset

    def has_records_up_to(self, compacted_end: CompactedEnd) -> bool:
        """For a leader: whether this log has, or has deleted, the records in whose favour a
        follower's log was compacted (REP-16)."""
        log = self.log
        if compacted_end.offset <= log.log_start_offset or compacted_end == log.compacted_end:
            return True
        epoch = log.epochs.epoch_of(compacted_end.offset - 1)
        return compacted_end.offset <= log.log_end_offset and epoch == compacted_end.leader_epoch

    def is_in_isr_or_elr(self, follower: int) -> bool:
        """For a leader: whether the follower is in the ISR or ELR, so that it is expected to have
        all committed records."""
        assert self.leader is not None and self.state is not None
        return follower in self.leader.isr or follower in self.state.elr

    # --- as a follower --------------------------------------------------------------------

    def truncation_offset(self, entry: DivergeEntry) -> int:
        """Return the offset at which this log would end after the leader's `Diverge` message."""
        if entry.epoch < 0:
            return entry.end_offset
        # If this log has only later epochs, `own_end` is -1, and all its records are removed.
        _, own_end = self.log.end_offset_for_epoch(entry.epoch)
        return max(min(entry.end_offset, own_end), self.log.log_start_offset)

    @property
    def is_loss_announced(self) -> bool:
        """Whether the election was announced as unclean or lossy. The leader's log is then the
        valid one, even if it lacks committed records (INV-23)."""
        assert self.state is not None
        return self.state.recovering

    def would_lose_committed_records(self, entry: DivergeEntry) -> bool:
        """Whether the leader's `Diverge` message shows that it lacks records below this replica's
        high watermark (INV-23)."""
        if entry.copy_cause:
            return False
        # Without its first segments, a log has a high watermark that no leader has told it.
        has_no_records_known = self.log.high_watermark == self.log.log_start_offset
        if self.log.has_lost_start and has_no_records_known:
            return False
        return self.truncation_offset(entry) < self.log.high_watermark

    def truncate_to_leader(
        self, turn: Turn, entry: DivergeEntry, producers: ProducerStates | None = None
    ) -> bool:
        """Truncate after a `Diverge` message from the leader (REP-2).

        If the message has no epoch, this log starts again at the leader's log start (REP-4), with
        the leader's `producers`, so that it recognizes repeated batches (INV-14).

        Returns whether anything was removed. If not, the leader's response contradicts this log."""
        log = self.log
        before = log.log_end_offset
        target = self.truncation_offset(entry)
        # The logs differ if the leader's log starts within this log and they share no epoch.
        starts_within = log.log_start_offset <= target < before
        has_diverged = entry.epoch >= 0 or (starts_within and not entry.copy_cause)
        if entry.epoch < 0:
            log.truncate_fully(turn, target, producers, removed_end=entry.removed_end)
        elif target < before:
            log.truncate_to(turn, target)
        else:
            return False
        if has_diverged:
            turn.trace(traces.Truncated(*self.tp, before, log.log_end_offset))
        elif before or target:
            turn.trace(traces.LogReset(*self.tp, before, target, entry.copy_cause))
        # INV-5 is about leaders: a follower's high watermark may fall, but not below the log start
        # (KAFKA-9491).
        bounded = min(max(log.high_watermark, log.log_start_offset), log.log_end_offset)
        log.set_high_watermark(bounded)
        return True

    def start_empty_log_at_batch(self, turn: Turn, pushed: Buffer) -> None:
        """Let the log, which is empty, begin at the batch that contains the leader's log start
        offset. That offset may lie within a batch, because DeleteRecords deletes single records
        (KIP-107), but only whole batches are pushed.

        Raises CorruptLogError when the batches are damaged; then nothing has changed."""
        log = self.log
        base_offset = int.from_bytes(pushed[:BASE_OFFSET_BYTES], "big")
        if base_offset < log.log_end_offset:
            # INV-4: the leader takes the log's end for this follower's position. The end may only
            # fall if the batches that raise it again will be accepted.
            check_pushed_batches(self.tp, pushed, base_offset, NO_EPOCH)
            producers = log.producers.state_below(base_offset)
            log.truncate_fully(turn, base_offset, producers, removed_end=log.removed_end)
            log.set_high_watermark(base_offset)

    def adopt_compacted_end(self, turn: Turn, compacted_end: CompactedEnd) -> None:
        """Store how far the leader's log is compacted, before batches of that part are appended."""
        if compacted_end.offset > self.log.compacted_end.offset:
            self.log.compacted_end = compacted_end
            self.log.manifest.write(turn)

    def adopt_leader_watermarks(self, turn: Turn) -> int:
        """Adopt the leader's high watermark and log start offset, as far as this follower's log
        reaches.

        Returns the end offset to acknowledge to the leader."""
        state = self.follower
        log = self.log
        assert state is not None
        position = log.acknowledgeable_end
        high_watermark = min(state.leader_high_watermark, position)
        if high_watermark > log.high_watermark:
            log.set_high_watermark(high_watermark)
            for waiter in state.fetches:
                waiter.wake()
        log_start = min(state.leader_log_start, log.high_watermark)
        if log_start > log.log_start_offset:
            log.advance_log_start(turn, log_start)
        if log.has_lost_start and state.leader_log_start >= log.log_start_offset:
            accept_missing_first_segments(log)
        return position
