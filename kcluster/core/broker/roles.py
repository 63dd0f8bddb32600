"""Applies metadata changes to this broker's replicas, and proposes changes of their ISRs.

    metadata changes    --> deleted topics, roles of replicas (leader or follower)
    Open, of a follower --> opens a stream for a partition that this broker leads
    positions           --> proposes that a follower joins the ISR
    time                --> proposes that a lagging follower leaves the ISR

A change may concern thousands of partitions, for example when a broker fails. It is then applied in
many turns, `PARTITIONS_PER_TURN` in each, so that requests and heartbeats are served in between.
The metadata (`BrokerState.image`) has the whole change at once. Until the change is applied to a
partition, the broker behaves as if the change had not arrived yet: it responds to requests for a
new partition with NOT_LEADER_OR_FOLLOWER, and keeps its role in an old one in the old leader epoch,
which other brokers fence. When all partitions are done, it reports to the controller that the
metadata is applied (`BrokerState.applied_offset`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.core import traces
from kcluster.core.ledger.rows import DeletedTopic, TopicName
from kcluster.core.log import damage
from kcluster.core.portions import Portions
from kcluster.core.replication.follower_progress import NEVER
from kcluster.core.replication.leader import LeaderState
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import MessageHandlers, MessageReceived, Turn
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus

if TYPE_CHECKING:
    from kcluster.core.broker.controller_channel import ControllerChannel
    from kcluster.core.broker.log_portions import LogPortions
    from kcluster.core.broker.peer_liveness import PeerProcesses
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.replicas import LocalReplicas
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.metadata.image import ImageDelta
    from kcluster.core.replication.follower import IncomingStreams
    from kcluster.core.replication.push_sessions import OutgoingStreams

PartitionKey = tuple[bytes, int]
"""(topic id, partition)."""

PARTITIONS_PER_TURN: Final = 20
"""How many changed partitions a broker applies in one turn. A new partition takes about 1 ms,
mostly for its directory and files."""

EARLY_OPENS: Final = 10_000
"""The maximum number of partitions for which early requests of followers (`EarlyFollowerRequest`)
are kept."""

EARLY_OPEN_MS: Final = 2000
"""How long an `EarlyFollowerRequest` is kept. The follower repeats its request anyway."""


class EarlyFollowerRequest(msgspec.Struct, frozen=True):
    """A follower wants to open a stream, but this broker does not know yet that it leads the
    partition: the new metadata has reached the follower first."""

    incarnation: int
    entry: bus.OpenStreamEntry
    until_ms: int


class ReplicaRoles(msgspec.Struct, eq=False, dict=True, kw_only=True):
    _state: BrokerState
    _pending_work: PendingWork
    _log_portions: LogPortions
    _peers: PeerProcesses
    _replica_set: LocalReplicas
    _outgoing: OutgoingStreams
    _incoming: IncomingStreams
    _channel: ControllerChannel
    _role_changed: Callable[[Replica, Turn], None]
    """Is called when this broker begins or ceases to lead a partition."""
    _early: dict[PartitionKey, dict[int, EarlyFollowerRequest]] = {}
    """By partition and follower."""
    _changed: dict[PartitionKey, None] = {}
    """Partitions whose newest state is not applied yet, in the order in which they will be
    applied."""
    deferred: list[tuple[TopicPartition, bytes]] = []
    """Replicas to create as soon as an old directory of the same name is renamed."""
    proposing: dict[Replica, None] = {}
    """Replicas with a proposed ISR change that the controller has not decided yet."""

    def __post_init__(self) -> None:
        self._portions = Portions(lambda: PARTITIONS_PER_TURN, self._apply_next_portion)

    @property
    def messages(self) -> MessageHandlers:
        return {
            bus.Open: self.open_follower_streams,
            bus.Ack: self._on_follower_ack,
            bus.Diverge: self._on_diverge,
            bus.PartitionAltered: self._on_isr_change_reply,
        }

    # --- metadata -------------------------------------------------------------------------

    def queue_changes(self, delta: ImageDelta, turn: Turn) -> None:
        """Take in a metadata change: remove the replicas of deleted topics at once, and queue the
        changed partitions for `apply_queued_changes`."""
        deleted = {topic_id for _, topic_id in delta.topics_deleted}
        if deleted:
            self._state.ledger.add_notes(DeletedTopic(id) for _, id in delta.topics_deleted)
            for replica in [r for r in self._state.replicas.values() if r.topic_id in deleted]:
                self.end_role(replica, turn)
                self._replica_set.delete(replica)
        self._replica_set.delete_strays_of_deleted_topics()
        # The newest changes come first, so that they do not wait for the rest of an earlier change.
        newest = sorted(delta.partitions, key=self._nonempty_first_key)
        self._changed = dict.fromkeys([*newest, *self._changed])

    def apply_queued_changes(self, turn: Turn) -> None:
        """Apply the queued metadata changes of up to `PARTITIONS_PER_TURN` partitions now, and
        schedule the rest, so that requests are served in between."""
        self._expire_early_requests(turn)
        self._apply_next_partitions(turn, self._portions.room(turn))

    def _nonempty_first_key(self, key: PartitionKey) -> tuple[bool, PartitionKey]:
        """A sort key: partitions with records come first, because clients may wait for their new
        leaders."""
        topic_id, partition = key
        name = self._state.image.topic_names.get(topic_id, "")
        replica = self._state.replicas.get(TopicPartition(name, partition))
        return replica is None or not replica.log.log_end_offset, key

    def _apply_next_portion(self, turn: Turn) -> None:
        if self._state.is_closing:
            return
        before = self._state.applied_offset
        self._apply_next_partitions(turn, self._portions.room(turn))
        if self._state.applied_offset > before:
            self._channel.report_offline_logs(turn, self.is_leader_or_in_isr)
            self._channel.send_heartbeat(turn)

    def apply_all_queued_changes(self, turn: Turn) -> None:
        """Apply the queued metadata changes of all partitions now. This is done before the logs are
        closed, because the controller expects these replicas to exist after the next start."""
        while self._changed or self._replica_set.has_dirs_to_purge:
            self._apply_next_partitions(turn, PARTITIONS_PER_TURN)

    def _apply_next_partitions(self, turn: Turn, room: int) -> None:
        replicas = self._replica_set
        keys = list(islice(self._changed, room))
        for key in keys:
            del self._changed[key]
            self._apply_partition(*key, turn)
            self._open_waiting_streams(key, turn)
        purged_count = replicas.purge_removed_dirs(turn, room - len(keys))
        self._portions.count(turn, len(keys) + purged_count)
        if not self._changed:
            self._state.applied_offset = self._state.image.next_offset
        if self._changed or replicas.has_dirs_to_purge:
            self._portions.resume_after(turn, pause_ms=0)

    def _apply_partition(self, topic_id: bytes, partition: int, turn: Turn) -> None:
        topic = self._state.image.topic_by_id(topic_id)
        state = topic.partitions.get(partition) if topic is not None else None
        if topic is None or state is None:
            return
        tp = TopicPartition(topic.name, partition)
        replica = self._state.replicas.get(tp)
        if self._state.broker_id not in state.replicas:
            if replica is not None:
                self.delete_reassigned(replica, turn)
            return
        if replica is None:
            if not self._replica_set.try_free_directory(turn, tp):
                self.deferred.append((tp, topic_id))
                return
            replica = self._replica_set.create(turn, tp, topic_id)
        assert replica.topic_id == topic_id
        if replica.offline:
            replica.state = state
            self._channel.on_log_failed(topic_id, partition)
            return
        if replica.apply_partition_state(
            turn, self._state.broker_id, state, self._incoming, self._outgoing
        ):
            if replica.leader is not None and replica.log.ledger_row is None:
                self._begin_ledger_row(replica)
            self.proposing.pop(replica, None)
            self._pending_work.mark_dirty(replica)
            self._role_changed(replica, turn)

    def _begin_ledger_row(self, replica: Replica) -> None:
        """Write down with which log this broker begins to lead the partition."""
        ledger = self._state.ledger
        log = replica.log
        ledger.add_notes([TopicName(replica.topic_id, replica.tp.topic)])
        log.ledger_row = ledger.new_row()
        log.ledger_row.begin(
            incarnation=self._state.incarnation,
            topic_id=replica.topic_id,
            partition=replica.tp.partition,
            leader_epoch=replica.leader_epoch,
            parent_epoch=log.last_epoch,
            offsets=range(log.log_start_offset, log.log_end_offset),
            compacted_end=log.compacted_end.offset,
            is_unsafe=replica.is_loss_announced,
        )

    def delete_reassigned(self, replica: Replica, turn: Turn) -> None:
        """Delete a replica whose partition was moved to other brokers, which have its records."""
        turn.trace(traces.ReplicaMovedAway(*replica.tp, replica.log.log_end_offset))
        self.end_role(replica, turn)
        self._replica_set.delete(replica)

    def create_deferred_replicas(self, turn: Turn) -> None:
        """Create the replicas whose names were taken by old directories, which are renamed now.

        Call this after the writes of a turn that has `deferred` any."""
        deferred = self.deferred
        self.deferred = []
        for tp, topic_id in deferred:
            if self._replica_set.try_free_directory(turn, tp):
                self._apply_partition(topic_id, tp.partition, turn)
                self._open_waiting_streams((topic_id, tp.partition), turn)
            else:
                text = f"{tp} cannot be created: an old directory could not be renamed"
                turn.trace(traces.Warned.about(tp, text))

    def end_role(self, replica: Replica, turn: Turn) -> None:
        """End the replica's role as a leader or follower."""
        replica.end_role(turn, self._incoming, self._outgoing, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        self.proposing.pop(replica, None)
        self._role_changed(replica, turn)

    # --- replication ----------------------------------------------------------------------

    def open_follower_streams(
        self, message: bus.Open, received: MessageReceived, turn: Turn
    ) -> None:
        """Open the replication streams that a follower requests for partitions that this broker
        leads, or refuse them."""
        refused: list[bus.RefusedStream] = []
        for entry in message.entries:
            error = self._open_stream(received.source, received.source_epoch, entry, turn)
            if error:
                refused.append(bus.RefusedStream(entry.stream, error))
        if refused:
            turn.send(received.source, bus.Refuse(refused))

    def _open_stream(
        self, source: int, incarnation: int, entry: bus.OpenStreamEntry, turn: Turn
    ) -> ErrorCode:
        """Open one replication stream for a follower, and return the error code. When the follower
        knows a newer leader epoch than this broker, its request is kept until the metadata arrives
        here."""
        name = self._state.image.topic_names.get(entry.topic_id, "")
        replica = self._state.replicas.get(TopicPartition(name, entry.partition))
        if replica is None or entry.leader_epoch > replica.leader_epoch:
            key = entry.topic_id, entry.partition
            if key in self._early or len(self._early) < EARLY_OPENS:
                early = EarlyFollowerRequest(incarnation, entry, turn.now_ms + EARLY_OPEN_MS)
                self._early.setdefault(key, {})[source] = early
                return ErrorCode.NONE
            return ErrorCode.UNKNOWN_LEADER_EPOCH
        if entry.leader_epoch < replica.leader_epoch:
            # The follower's metadata is older than this broker's (INV-7).
            return ErrorCode.FENCED_LEADER_EPOCH
        if replica.leader is None or source not in replica.leader.followers:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        is_proposed = source in replica.leader.maximal_isr and not replica.is_in_isr_or_elr(source)
        if is_proposed and replica.follower_starts_later(entry.log_start_offset):
            # The follower's log begins too late. It must not be emptied and filled again while the
            # controller may be adding it to the ISR. The follower will repeat its request.
            return ErrorCode.REPLICA_NOT_AVAILABLE
        committed_end = replica.log.high_watermark
        if entry.log_end_offset < committed_end and replica.is_in_isr_or_elr(source):
            self._channel.report_missing_records(turn, replica, source, entry.log_end_offset)
        self._outgoing.open(source, incarnation, entry, replica, turn)
        self._pending_work.mark_dirty(replica)
        return ErrorCode.NONE

    def _open_waiting_streams(self, key: PartitionKey, turn: Turn) -> None:
        """Open the streams that followers requested before this broker had applied the partition's
        metadata."""
        for source, open in self._early.pop(key, {}).items():
            error = self._open_stream(source, open.incarnation, open.entry, turn)
            if error:
                turn.send(source, bus.Refuse([bus.RefusedStream(open.entry.stream, error)]))
            elif key in self._early:
                self._early[key][source] = open

    def _expire_early_requests(self, turn: Turn) -> None:
        """Drop the followers' requests to open a stream that have waited for this broker's metadata
        for longer than `EARLY_OPEN_MS`."""
        for key, opens in list(self._early.items()):
            if all(turn.now_ms >= open.until_ms for open in opens.values()):
                del self._early[key]

    def _on_follower_ack(self, message: bus.Ack, received: MessageReceived, turn: Turn) -> None:
        moved = self._outgoing.on_ack(received.source, received.source_epoch, message.entries, turn)
        for replica in moved:
            self._pending_work.mark_dirty(replica)

    def _on_diverge(self, message: bus.Diverge, received: MessageReceived, turn: Turn) -> None:
        for entry in message.entries:
            replica = self._incoming.stop_repeating_open(received.source, entry.stream)
            if replica is not None:
                truncate = partial(self._incoming.on_diverge, received.source, [entry])
                self._log_portions.add(replica, truncate, turn)

    def on_leader_lacks_records(
        self, replica: Replica, turn: Turn, entry: bus.DivergeEntry
    ) -> None:
        """Report that this follower has committed records which its leader lacks (INV-23).

        After an election that was announced as unclean or lossy, the follower loses them. Otherwise
        it keeps them, and the controller deposes the leader."""
        assert replica.follower is not None
        leader_id = replica.follower.leader
        leader_end = replica.truncation_offset(entry)
        if not replica.is_loss_announced:
            self._channel.report_missing_records(
                turn, replica, leader_id, leader_end, first_epoch=entry.next_epoch
            )
        first_offset = max(leader_end, replica.log.log_start_offset)
        last_offset = replica.log.high_watermark - 1
        if last_offset < first_offset:
            # The records are deleted here already, so they are neither kept nor lost.
            return
        records = (
            f"the committed records from offset {first_offset} to {last_offset}, which leader "
            f"{leader_id} lacked"
        )
        warned = partial(
            traces.Warned,
            of_topic=replica.tp.topic,
            of_partition=replica.tp.partition,
            first_offset=first_offset,
            last_offset=last_offset,
        )
        if replica.is_loss_announced:
            lost = warned(f"{replica.tp}: lost {records}", traces.WarningKind.COMMITTED_TRUNCATED)
            self._replica_set.report_lost_records(turn, replica, lost)
        else:
            kept = warned(f"{replica.tp}: kept {records}", traces.WarningKind.COMMITTED_KEPT)
            self._replica_set.report_kept_records(turn, replica, kept)

    # --- the ISR --------------------------------------------------------------------------

    def expand_isr(self, replica: Replica, turn: Turn) -> None:
        """Propose that a follower joins the ISR, if any follower has caught up."""
        leader = replica.leader
        assert leader is not None
        if self._state.is_frozen or leader.proposal is not None:
            return
        for id, follower in leader.followers.items():
            may_join = id not in leader.isr and leader.may_join_isr(follower)
            if may_join and leader.propose_expansion(follower, turn.now_ms, self._peers):
                # From now on, the high watermark also waits for this follower (INV-4).
                self.proposing[replica] = None
                return

    def shrink_isrs(self, turn: Turn) -> None:
        """Propose that lagging followers leave the ISRs of the partitions that this broker
        leads. The time for which this broker has waited for its own disk is not their lag."""
        lag_max_ms = turn.add_own_waits(self._state.lag_max_ms)
        for replica in self._state.replicas.values():
            leader = replica.leader
            if leader is None:
                continue
            # The high watermark also waits for followers outside the ISR that keep up. When one of
            # them no longer keeps up, the high watermark may rise.
            self._pending_work.mark_dirty(replica)
            if self._state.is_frozen:
                continue
            lagging = leader.lagging_followers(turn.now_ms, lag_max_ms)
            if lagging and leader.propose_shrink(lagging, turn.now_ms, self._peers):
                self.proposing[replica] = None
                _trace_lagging_followers(turn, replica, leader, lagging)

    def send_isr_proposals(self, turn: Turn) -> None:
        """Send the proposed ISR changes that are due, and forget those that are decided."""
        self.proposing = {
            replica: None
            for replica in self.proposing
            if replica.leader is not None and replica.leader.proposal is not None
        }
        if not self._state.is_frozen:
            self._channel.send_isr_changes(turn, list(self.proposing))

    def _on_isr_change_reply(
        self, message: bus.PartitionAltered, _: MessageReceived, turn: Turn
    ) -> None:
        for replica in self._channel.on_isr_change_reply(message, turn):
            self._pending_work.mark_dirty(replica)

    # --- offline --------------------------------------------------------------------------

    def take_offline(self, replica: Replica, turn: Turn, cause: str) -> None:
        if replica.log.is_damaged and not replica.offline:
            # The next start must not trust this log, even after a clean shutdown.
            damage.mark_damaged(turn, replica.log.directory, cause)
        replica.log.mark_failed(cause)
        replica.go_offline(turn, self._incoming, self._outgoing, cause)
        self.proposing.pop(replica, None)
        self._role_changed(replica, turn)
        self._channel.on_log_failed(replica.topic_id, replica.tp.partition)
        self._channel.report_offline_logs(turn, self.is_leader_or_in_isr)

    def is_leader_or_in_isr(self, topic_id: bytes, partition: int) -> bool:
        """Whether this broker leads the partition or is in its ISR, according to the metadata."""
        topic = self._state.image.topic_by_id(topic_id)
        state = topic.partitions.get(partition) if topic is not None else None
        me = self._state.broker_id
        return state is not None and (state.leader == me or me in state.isr)


def _trace_lagging_followers(
    turn: Turn, replica: Replica, leader: LeaderState, lagging: Iterable[int]
) -> None:
    for id in lagging:
        follower = leader.followers[id]
        is_known = follower.caught_up_ms != NEVER
        behind_ms = turn.now_ms - follower.caught_up_ms if is_known else -1
        log_ends = follower.log_end, leader.position
        turn.trace(traces.FellBehind(*replica.tp, id, leader.leader_epoch, *log_ends, behind_ms))
