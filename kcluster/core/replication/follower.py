"""The follower's side of replication: one stream for each partition that another broker leads.

            +------------- missing records, unknown stream, bad bytes ------------+
            v                                                                     |
    idle -> opening --Push--> streaming --> append --> written --> Ack -----------+
            ^  |  `--Diverge--> truncate (in this turn), open again
            |  `--Refuse------> waiting --(backoff)--+
            `----------------------------------------+

Only the follower changes its log; the leader learns of it from positions. The follower never
truncates at its own high watermark (INV-8), but asks the leader where an epoch ends (REP-2). It
truncates to the lower of that offset and its own end of the epoch, and asks again until both agree.
But it keeps records that it knows to be committed, and reports the leader that lacks them (INV-23).

An `Ack` is sent when the bytes are written (with `flush.messages=1`: synced). Each leader gets one
message per turn. Lost messages are made up for by sending again: an `Open` without a response is
repeated. It keeps its stream id, because the response may only be slow: with a new id, the follower
would ignore the push that is under way, and the leader would send the same records again, for ever.
On an idle stream, the follower sends its position from time to time; if the leader has closed that
stream, it responds with `Refuse`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.core.log.producers import ProducerStates
from kcluster.core.replication.follower_state import FollowerPhase
from kcluster.core.turn import Buffer, MessageHandlers, Turn
from kcluster.errors import CorruptLogError
from kcluster.wire.bus.servers import (
    ABANDONED,
    Ack,
    AckEntry,
    DivergeEntry,
    Open,
    OpenStreamEntry,
    Push,
    PushEntry,
    Refuse,
    RefusedStream,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from kcluster.core.replication.replica import Replica

OPEN_RETRY_MS: Final = 500
"""How long to wait for a response to `Open` before it is sent again."""

IDLE_MS: Final = 5000
"""When nothing was pushed on a stream for this time, the follower sends its position again. The
same message has the positions of the streams that are idle for half of this time."""

ENTRIES_PER_OPEN: Final = 1000
"""Maximum number of partitions in one `Open` message."""


class IncomingStreams:
    """All streams from other brokers to this one."""

    def __init__(
        self,
        backoff_ms: int,
        on_replica_changed: Callable[[Replica], None],
        on_records_refused: Callable[[Replica, Turn, str], None],
        on_leader_lacks_records: Callable[[Replica, Turn, DivergeEntry], None],
        first_stream: int,
    ) -> None:
        """Create the follower's side of replication. `on_replica_changed(replica)` is called when a
        push has changed a replica, which the broker must then process after the turn's writes.
        `on_records_refused(replica, turn, cause)` is called when the log has refused a push.
        `on_leader_lacks_records(replica, turn, entry)` is called when the leader's `entry` shows
        that it lacks committed records, before the follower keeps or truncates them.

        `first_stream` must be higher than all stream ids of this broker's earlier incarnations,
        because leaders may still send messages about those streams."""
        self._backoff_ms = max(1, backoff_ms)
        self._taken = on_replica_changed
        self._failed = on_records_refused
        self._on_leader_lacks_records = on_leader_lacks_records
        self._next_stream = first_stream
        self.received_bytes = 0
        """The size of all record batches that leaders have pushed to this broker."""
        self._replicas: dict[int, Replica] = {}
        """Replicas by the id of their stream, which is open or being opened."""
        self._unsettled: dict[Replica, None] = {}
        """Replicas in the phases WAITING and OPENING."""
        self.to_open: dict[Replica, None] = {}
        self.to_ack: dict[Replica, None] = {}
        self._is_armed = False
        self._idle_due_ms = 0
        """Before this time, no stream is idle for long enough."""

    # --- opening and closing --------------------------------------------------------------

    def follow(self, replica: Replica) -> None:
        """Open a stream to the leader that the replica's follower state names."""
        state = replica.follower
        assert state is not None and state.leader >= 0
        self.to_open[replica] = None

    def report_log_failure(self, replica: Replica, turn: Turn) -> None:
        """Tell the leader that this follower stops replicating a partition because its log has
        failed. The leader would otherwise wait for the follower as long as the follower counts as
        caught up."""
        state = replica.follower
        if state is not None and state.stream:
            turn.send(state.leader, Ack([AckEntry(state.stream, ABANDONED, -1, -1)]))

    def stop_following(self, replica: Replica) -> None:
        """Stop following the replica's leader. The caller then discards the follower state."""
        state = replica.follower
        if state is not None:
            self._replicas.pop(state.stream, None)
        self._unsettled.pop(replica, None)
        self.to_open.pop(replica, None)
        self.to_ack.pop(replica, None)

    def _reopen(self, replica: Replica, turn: Turn, delay_ms: int = 0) -> None:
        state = replica.follower
        assert state is not None
        self._replicas.pop(state.stream, None)
        state.stream = 0
        self.to_ack.pop(replica, None)
        if delay_ms:
            state.phase = FollowerPhase.WAITING
            state.due_ms = turn.now_ms + delay_ms
            self._unsettled[replica] = None
            self._start_retry_timer(turn)
        else:
            self.to_open[replica] = None

    def on_leader_died(self, broker_id: int, turn: Turn) -> None:
        """Open the streams from a leader again after its process has exited, in case the same
        broker leads after a restart."""
        for replica in list(self._replicas.values()):
            if replica.follower is not None and replica.follower.leader == broker_id:
                self._reopen(replica, turn, OPEN_RETRY_MS)

    # --- messages from leaders ------------------------------------------------------------

    @property
    def messages(self) -> MessageHandlers:
        return {
            Push: lambda m, r, turn: self.on_push(r.source, m.entries, r.payload, turn),
            Refuse: lambda m, r, turn: self.on_refuse(r.source, m.entries, turn),
        }

    def on_push(
        self, source: int, entries: Sequence[PushEntry], payload: Sequence[Buffer], turn: Turn
    ) -> None:
        frame_index = position = 0
        frame = memoryview(payload[0]) if payload else memoryview(b"")
        for entry in entries:
            size = entry.size
            data: memoryview | None = None
            if size:
                while position >= len(frame):
                    frame_index += 1
                    if frame_index >= len(payload):
                        return
                    frame = memoryview(payload[frame_index])
                    position = 0
                data = frame[position : position + size]
                position += size
                if len(data) != size:
                    return
                self.received_bytes += size
            replica = self._replicas.get(entry.stream)
            # REP-3: messages of other streams are ignored.
            if replica is None or replica.follower is None or replica.follower.leader != source:
                continue
            self._apply_push_entry(replica, entry, data, turn)

    def _apply_push_entry(
        self, replica: Replica, entry: PushEntry, data: memoryview | None, turn: Turn
    ) -> None:
        state = replica.follower
        assert state is not None
        log = replica.log
        if replica.offline or log.failure:
            # The log may have failed earlier in this turn.
            return
        if entry.base_offset > log.log_end_offset:
            # An earlier push was lost, or this push has overtaken it (REP-3).
            self._reopen(replica, turn)
            return
        if state.phase is not FollowerPhase.STREAMING:
            state.phase = FollowerPhase.STREAMING
            self._unsettled.pop(replica, None)
        state.last_push_ms = turn.now_ms
        if data is not None and entry.base_offset == log.log_end_offset:
            try:
                if log.log_end_offset == log.log_start_offset:
                    replica.start_empty_log_at_batch(turn, data)
                if entry.compacted_end is not None:
                    replica.adopt_compacted_end(turn, entry.compacted_end)
                log.append_as_follower(turn, data)
                self._taken(replica)
            except CorruptLogError as error:
                # The log has not accepted the batch. The leader will read it again from its file.
                self._failed(replica, turn, str(error))
                self._reopen(replica, turn, self._backoff_ms)
                return
        # Records below the log end are repeated; they are only acknowledged again.
        state.leader_high_watermark = max(state.leader_high_watermark, entry.high_watermark)
        state.leader_log_start = max(state.leader_log_start, entry.log_start_offset)
        self.to_ack[replica] = None

    def stop_repeating_open(self, source: int, stream: int) -> Replica | None:
        """Record that a leader has responded with `Diverge`, for which `on_diverge` may be called
        only later. Returns the replica of the stream, or None if the message is outdated."""
        replica = self._replicas.get(stream)
        if replica is None or replica.follower is None or replica.follower.leader != source:
            return None
        self._unsettled.pop(replica, None)
        return replica

    def on_diverge(self, source: int, entries: Sequence[DivergeEntry], turn: Turn) -> None:
        for entry in entries:
            replica = self._replicas.get(entry.stream)
            if replica is None or replica.follower is None or replica.follower.leader != source:
                continue
            if replica.offline or replica.log.failure:
                continue
            try:
                producers = ProducerStates.decode(entry.producers) if entry.producers else None
            except CorruptLogError:
                self._reopen(replica, turn, self._backoff_ms)
                continue
            if replica.would_lose_committed_records(entry):
                self._on_leader_lacks_records(replica, turn, entry)
                if not replica.is_loss_announced:
                    self._reopen(replica, turn, self._backoff_ms)
                    continue
            try:
                was_cut = replica.truncate_to_leader(turn, entry, producers)
            except CorruptLogError as error:
                replica.log.mark_failed(str(error), is_damage=True)
                self._taken(replica)
                continue
            # `send_acks_and_opens` opens the stream after the disk operations of this turn, so
            # after the truncate.
            self._reopen(replica, turn, 0 if was_cut else self._backoff_ms)

    def on_refuse(self, source: int, entries: Sequence[RefusedStream], turn: Turn) -> None:
        for entry in entries:
            replica = self._replicas.get(entry.stream)
            if replica is None or replica.follower is None or replica.follower.leader != source:
                continue
            was_streaming = replica.follower.phase is FollowerPhase.STREAMING
            # If the stream was open, the leader has closed it or has restarted: open it at once.
            self._reopen(replica, turn, 0 if was_streaming else self._backoff_ms)

    # --- messages to leaders --------------------------------------------------------------

    def queue_ack(self, replica: Replica) -> None:
        """Queue an acknowledgement for a replica that has stored more records safely than it has
        acknowledged."""
        state = replica.follower
        if state is not None and state.phase is FollowerPhase.STREAMING:
            self.to_ack[replica] = None

    def send_acks_and_opens(self, turn: Turn) -> None:
        """Send all due acknowledgements and `Open` messages, after the writes of this turn."""
        if self.to_ack:
            self._send_acks(turn)
        if self.to_open:
            self._send_opens(turn)

    def _send_acks(self, turn: Turn) -> None:
        acks: dict[int, list[AckEntry]] = {}
        for replica in self.to_ack:
            state = replica.follower
            if state is None or replica.offline or not state.stream:
                continue
            position = replica.adopt_leader_watermarks(turn)
            high_watermark = state.leader_high_watermark
            log_start = state.leader_log_start
            entry = AckEntry(state.stream, position, high_watermark, log_start)
            acks.setdefault(state.leader, []).append(entry)
        self.to_ack.clear()
        for leader, entries in acks.items():
            turn.send(leader, Ack(entries))

    def _send_opens(self, turn: Turn) -> None:
        opens: dict[int, list[OpenStreamEntry]] = {}
        to_open = self.to_open
        self.to_open = {}
        for replica in to_open:
            state = replica.follower
            if state is None or state.leader < 0 or replica.offline:
                continue
            if replica.log.syncs.of_truncation or not replica.ensure_flushed_for_ack(turn):
                # The leader relies on the position in `Open`. So wait until everything is synced
                # (flush.messages=1), and until truncated records cannot reappear after a crash.
                self.to_open[replica] = None
                continue
            is_repeated = state.phase is FollowerPhase.OPENING and state.stream
            if not is_repeated:
                self._replicas.pop(state.stream, None)
                state.stream = self._next_stream
                self._next_stream += 1
            state.phase = FollowerPhase.OPENING
            state.due_ms = turn.now_ms + OPEN_RETRY_MS
            state.last_push_ms = turn.now_ms
            state.leader_high_watermark = state.leader_log_start = -1
            self._replicas[state.stream] = replica
            self._unsettled[replica] = None
            log = replica.log
            entry = OpenStreamEntry(
                topic_id=replica.topic_id,
                partition=replica.tp.partition,
                stream=state.stream,
                leader_epoch=replica.leader_epoch,
                log_end_offset=log.log_end_offset,
                last_epoch=log.last_epoch,
                log_start_offset=log.log_start_offset,
                removed_end=log.removed_end,
                needs_copy=log.needs_copy,
                compacted_end=log.compacted_end,
            )
            opens.setdefault(state.leader, []).append(entry)
        for leader, entries in opens.items():
            for first in range(0, len(entries), ENTRIES_PER_OPEN):
                turn.send(leader, Open(entries[first : first + ENTRIES_PER_OPEN]))
        self._start_retry_timer(turn)

    # --- timers ---------------------------------------------------------------------------

    def retry_opens(self, turn: Turn) -> None:
        """Send `Open` again for streams that were refused or got no response."""
        self._is_armed = False
        for replica in list(self._unsettled):
            state = replica.follower
            if state is None or replica.offline:
                del self._unsettled[replica]
            elif turn.now_ms >= state.due_ms:
                self.to_open[replica] = None
        self._start_retry_timer(turn)

    def acknowledge_idle_streams(self, turn: Turn) -> None:
        """Acknowledge the follower's log end offset again on replication streams that have received
        nothing for a while, to find out whether the leader has closed them."""
        if turn.now_ms < self._idle_due_ms:
            return
        idle = []
        for replica in self._replicas.values():
            state = replica.follower
            if state is None or state.phase is not FollowerPhase.STREAMING:
                continue
            if turn.now_ms - state.last_push_ms >= IDLE_MS // 2:
                idle.append((replica, state))
        oldest_ms = min((state.last_push_ms for _, state in idle), default=turn.now_ms)
        if turn.now_ms - oldest_ms < IDLE_MS:
            return
        self._idle_due_ms = turn.now_ms + IDLE_MS // 2
        for replica, state in idle:
            state.last_push_ms = turn.now_ms
            self.queue_ack(replica)

    def _start_retry_timer(self, turn: Turn) -> None:
        if self._unsettled and not self._is_armed:
            self._is_armed = True
            turn.call_later(min(self._backoff_ms, OPEN_RETRY_MS) // 2 + 1, self.retry_opens)
