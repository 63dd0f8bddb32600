"""The share coordinator: the states of share-partitions in one partition of `__share_group_state`.

It decides nothing about records. It stores the snapshots that the leaders of data partitions send,
and refuses those that are outdated in one of three ways:

    FENCED_STATE_EPOCH        the state was initialized again since the leader read it (SHR-8)
    FENCED_LEADER_EPOCH       a leader with a higher epoch has read it (SHR-7)
    INVALID_UPDATE_VERSION    a later snapshot of the same leader is stored

A result is sent when everything that the shard has written until then is committed. Based on
KIP-932 and Kafka's ShareCoordinatorShard.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import NO_EPOCH, OFFSETS_TOPIC
from kcluster.core.coordinators.shard import Shard, ShardLog, ShardPhase
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.bus.share_commands import (
    Command,
    DecisionPosition,
    Delete,
    Initialize,
    Read,
    ShareCommandResult,
    ShareKey,
    Write,
)
from kcluster.wire.records import share_state_records as records
from kcluster.wire.records.batches import Record
from kcluster.wire.records.share_state_records import ShareSnapshotValue

if TYPE_CHECKING:
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.purgatory import Deadlines
    from kcluster.core.turn import Turn

SNAPSHOT_EPOCHS: Final = 1 << 31
"""Snapshot epochs are counted modulo this number."""

DELETIONS_MAX: Final = 10_000
"""How many deleted states a shard remembers."""


class ShareStateShard(Shard):
    def __init__(
        self,
        log: ShardLog,
        deadlines: Deadlines,
        write_timeout_ms: int,
        image: Callable[[], ClusterImage],
    ) -> None:
        super().__init__(log, deadlines)
        self._write_timeout_ms = write_timeout_ms
        self._image = image
        self.states: dict[ShareKey, ShareSnapshotValue] = {}
        self._deleted: OrderedDict[ShareKey, DecisionPosition] = OrderedDict()
        """The latest deletions, so that a late `Initialize` does not bring a state back (SHR-8)."""

    @property
    def commit_timeout_ms(self) -> int:
        return self._write_timeout_ms

    # --- loading and closing --------------------------------------------------------------

    def replay(self, key: bytes, value: bytes, offset: int, producer_id: int) -> None:
        decoded = records.decode_key(key)
        if decoded is not None:
            share_key = ShareKey(decoded.group_id, decoded.topic_id, decoded.partition)
            self.states[share_key] = records.decode_value(value)

    def on_loaded(self, turn: Turn, took_ms: int) -> None:
        """Do nothing, because the states need no timers."""

    def discard_state(self, turn: Turn) -> None:
        self.states.clear()

    # --- commands -------------------------------------------------------------------------

    def execute_commands(
        self,
        turn: Turn,
        commands: Sequence[Command],
        done: Callable[[Turn, list[ShareCommandResult]], None],
    ) -> None:
        """Execute commands on the states of share-partitions. `done` gets their results in the same
        order, once they are committed."""
        results = []
        for command in commands:
            try:
                snapshot = self._execute_command(turn, command)
                results.append(ShareCommandResult(ErrorCode.NONE, snapshot))
            except ApiError as error:
                results.append(ShareCommandResult(error.code))

        def deliver_results(later_turn: Turn, error: ErrorCode) -> None:
            done(later_turn, [ShareCommandResult(error)] * len(results) if error else results)

        self.when_committed(turn, self.log.log_end_offset, deliver_results)

    def _execute_command(self, turn: Turn, command: Command) -> ShareSnapshotValue | None:
        key = command.key
        stored = self.states.get(key)
        if isinstance(command, Initialize | Delete):
            last = self._deleted.get(key) if stored is None else _state_version(stored)
            if last is not None and last >= command.decision:
                return None  # the command is repeated, or late
            if isinstance(command, Initialize):
                self._store_snapshot(turn, key, self._initial_snapshot(turn, command, stored))
                return None
            if stored is not None:
                self._store_snapshot(turn, key, None)
            self._deleted[key] = command.decision
            if len(self._deleted) > DELETIONS_MAX:
                self._deleted.popitem(last=False)
            return None
        if stored is None:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
        if isinstance(command, Write):
            reject_stale_snapshot(stored, command.snapshot)
            self._store_snapshot(turn, key, command.snapshot)
            return None
        if isinstance(command, Read):
            self.fence_older_leaders(turn, key, stored, command.leader_epoch)
        return self.states[key]

    def _initial_snapshot(
        self, turn: Turn, command: Initialize, stored: ShareSnapshotValue | None
    ) -> ShareSnapshotValue:
        if command.key.topic_id not in self._image().topic_names:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        if stored is None and len(self.states) >= LIMITS.share_states_per_shard:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        if stored is None or command.is_reset:
            stored = ShareSnapshotValue(
                leader_epoch=stored.leader_epoch if stored is not None else NO_EPOCH,
                start_offset=command.start_offset,
                delivery_complete_count=0,
                create_timestamp=turn.wall_ms,
            )
        state_epoch, offset = command.decision
        return replace(stored, state_epoch=state_epoch, decision_offset=offset)

    def fence_older_leaders(
        self, turn: Turn, key: ShareKey, stored: ShareSnapshotValue, epoch: int
    ) -> None:
        """Store the epoch of a leader that reads a state.

        The epoch is also written when it is unchanged, because only a commit shows that this broker
        is still the coordinator."""
        if epoch < stored.leader_epoch:
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
        self._store_snapshot(turn, key, replace(stored, leader_epoch=epoch))

    def _store_snapshot(
        self, turn: Turn, key: ShareKey, snapshot: ShareSnapshotValue | None
    ) -> None:
        """Store a snapshot, or delete the state. Raises ApiError when nothing was changed."""
        value = None
        if snapshot is not None:
            snapshot = replace(snapshot, write_timestamp=turn.wall_ms)
            value = records.encode_value(snapshot)
        encoded = records.encode_key(records.ShareSnapshotKey(*key))
        self.append(turn, [Record(value, encoded, timestamp=turn.wall_ms)], None)
        if snapshot is None:
            del self.states[key]
        else:
            self.states[key] = snapshot

    def forget_deleted_topics(self, turn: Turn) -> None:
        """Delete the states of topics that no longer exist, so that the log stays bounded (SHR-12).

        Without `__consumer_offsets` no group exists, and all states are deleted. If the states
        cannot be deleted now, a later call deletes them."""
        if self.phase is not ShardPhase.ACTIVE:
            return
        image = self._image()
        topics = image.topic_names
        if OFFSETS_TOPIC not in image.topics:
            topics = {}
            self._deleted.clear()  # The decisions of a new topic begin at 0 again.
        for key in [key for key in self.states if key.topic_id not in topics]:
            with suppress(ApiError):
                self._store_snapshot(turn, key, None)


def _state_version(snapshot: ShareSnapshotValue) -> DecisionPosition:
    return snapshot.state_epoch, snapshot.decision_offset


def reject_stale_snapshot(stored: ShareSnapshotValue, snapshot: ShareSnapshotValue) -> None:
    """Raise ApiError if `snapshot` is outdated compared with the `stored` one."""
    if _state_version(snapshot) != _state_version(stored):
        raise ApiError(ErrorCode.FENCED_STATE_EPOCH)
    if snapshot.leader_epoch < stored.leader_epoch:
        raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
    ahead = (snapshot.snapshot_epoch - stored.snapshot_epoch) % SNAPSHOT_EPOCHS
    if not 0 < ahead < SNAPSHOT_EPOCHS // 2:
        raise ApiError(ErrorCode.INVALID_UPDATE_VERSION)
