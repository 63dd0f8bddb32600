"""The leader's side of replication: it pushes new batches to each follower broker.

    OutgoingStreams
      peers       broker id -> FollowerBroker: unacknowledged bytes, streams by id
                  FollowerBroker.queue   streams with something to push, served in turn

At the end of a turn, each follower broker gets at most *one* `Push` message, with batches of many
partitions. Batches of this turn are taken from memory if the follower has all earlier ones,
otherwise from the log's file. Only batches that the leader has written itself are pushed (REP-1):
`LeaderState.tail` and `position` change only after the writes. A broker may have at most
`LIMITS.follower_credit_bytes` unacknowledged, which limits the memory that a slow follower costs.
`throttle.py` may limit the pushes to replicas that are not in sync further.

Each push carries the high watermark and the log start offset. If no new records come, they are
pushed alone (REP-4): with the next probes, or after `URGENT_MS` when somebody waits for them. If
all consumers read from the leader, nobody waits for a high watermark, and the next records mostly
come sooner. Followers of Apache Kafka learn of it with their next Fetch, up to 500 ms later
(KAFKA-9952).

No batch is repeated by a timer. When a push is lost, the next one shows the follower that records
are missing, and it opens a new stream. When there is no next push, the leader sends a probe, which
is a push without records. The follower then either notices what is missing, or repeats its
acknowledgement, if the acknowledgement was lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core.replication.leader import JOINED_BYTES, LeaderState
from kcluster.core.replication.push_stream import FollowerBroker, PushStream
from kcluster.core.replication.throttle import Throttles
from kcluster.core.turn import Buffer, Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.bus.servers import (
    ABANDONED,
    AckEntry,
    CopyCause,
    Diverge,
    DivergeEntry,
    OpenStreamEntry,
    Push,
    PushEntry,
    Refuse,
    RefusedStream,
)
from kcluster.wire.records.batch_rewriting import is_empty_batch_before, trim_empty_batch

if TYPE_CHECKING:
    from kcluster.core.log.partition_log import PartitionLog
    from kcluster.core.replication.replica import Replica

WAIT_PER_CREDIT_MS: Final = 200
CREDITS_MAX: Final = 16
"""A leader with a slow disk pushes once for each wait, and reads the acknowledgement two waits
later. So each `WAIT_PER_CREDIT_MS` of its last waits adds one credit, up to this number. Its
followers would otherwise fall behind at a few MB/s."""

URGENT_MS: Final = 10
PROBE_MS: Final = 500
"""How long the last push of a stream may be unacknowledged before the leader sends a probe."""


class OutgoingStreams:
    """All streams from this broker to its followers."""

    def __init__(
        self,
        max_read_bytes: int,
        on_corrupt_log: Callable[[Replica, CorruptLogError], object],
        *,
        are_followers_read: bool = False,
    ) -> None:
        """Create the leader's side of replication. `max_read_bytes` limits how much of one
        partition is read from its file for one push. `on_corrupt_log(replica, error)` is called
        when a log's file is found to be damaged. `are_followers_read` says whether consumers may
        read from followers (KIP-392)."""
        self._are_followers_read = are_followers_read
        self._damaged = on_corrupt_log
        self._max_read_bytes = max(1, max_read_bytes)
        self.credit_bytes = LIMITS.follower_credit_bytes
        """How many bytes each follower broker may have unacknowledged."""
        self.pushed_bytes = 0
        """The size of all record batches that this broker has pushed to followers."""
        self.throttles = Throttles()
        self._is_throttle_armed = False
        self.peers: dict[int, FollowerBroker] = {}
        self._unsent_watermarks: dict[PushStream, None] = {}
        """Streams whose watermarks have changed, and that had no records to push."""
        self._is_armed = False

    # --- opening and closing --------------------------------------------------------------

    def open(
        self, source: int, incarnation: int, entry: OpenStreamEntry, replica: Replica, turn: Turn
    ) -> None:
        """Open the stream that a follower has requested at its position. Tell the follower where to
        truncate if the logs differ, otherwise begin to push.

        The caller has checked the entry's leader epoch, and that `source` is a follower.
        """
        existing_peer = self.peers.get(source)
        if existing_peer is not None and incarnation < existing_peer.incarnation:
            # A late message from an incarnation that has exited.
            return
        leader = replica.leader
        assert leader is not None and entry.leader_epoch == leader.leader_epoch
        progress = leader.followers[source]
        if (incarnation, entry.stream) == progress.newest_stream and progress.stream is None:
            # The follower still waits, so `Diverge` may be lost. Let it ask with a new stream id.
            turn.send(
                source, Refuse([RefusedStream(entry.stream, ErrorCode.NOT_LEADER_OR_FOLLOWER)])
            )
            return
        if (incarnation, entry.stream) <= progress.newest_stream:
            # Late or repeated: stream ids rise within an incarnation (REP-3). If the stream is open
            # and its first push was lost, a probe follows.
            return
        progress.newest_stream = (incarnation, entry.stream)
        if progress.stream is not None:
            self.close(progress.stream)
        peer = self._get_or_create_peer(source, incarnation)
        # The offsets and epochs of a log that needs a copy may stand for other records than here.
        diverges = None if entry.needs_copy else self._find_divergence(replica, entry)
        if diverges is None and (copy_cause := _cause_to_copy_again(replica, source, entry)):
            diverges = _diverge_to_log_start(entry.stream, replica.log, copy_cause)
        if diverges is not None:
            later = (epoch for epoch in replica.log.epochs.epochs if epoch > entry.last_epoch)
            next_epoch = min(later, default=leader.leader_epoch)
            turn.send(source, Diverge([msgspec.structs.replace(diverges, next_epoch=next_epoch)]))
            return
        assert entry.log_end_offset <= replica.log.log_end_offset, f"REP-2: {entry} is ahead"
        progress.on_stream_open(incarnation, entry.log_end_offset, leader.position, turn.now_ms)
        stream = PushStream(
            id=entry.stream,
            peer=peer,
            replica=replica,
            leader=leader,
            progress=progress,
            pushed_end=progress.log_end,
            opened_log_start=entry.log_start_offset,
            removed_end=entry.removed_end,
        )
        progress.stream = stream
        peer.streams[entry.stream] = stream
        self._enqueue(stream)

    def _find_divergence(self, replica: Replica, entry: OpenStreamEntry) -> DivergeEntry | None:
        """Where the follower must truncate; None when its log is a prefix of this one."""
        log = replica.log
        log_end = entry.log_end_offset
        if log_end < log.log_start_offset:
            # REP-4: the records after the follower's log end were deleted here, so the follower
            # begins at our log start.
            return _diverge_to_log_start(entry.stream, log)
        has_deleted_all = log.log_start_offset < entry.log_start_offset == log_end
        if entry.last_epoch < 0 or has_deleted_all:
            # An empty log differs from ours only if it lies beyond our end.
            is_ahead = log_end > log.log_end_offset
            return _diverge_to_log_start(entry.stream, log) if is_ahead else None
        # REP-2 (KIP-279): find the largest epoch not above the follower's last, and its end here.
        epoch, end_offset = log.end_offset_for_epoch(entry.last_epoch)
        if epoch < 0:
            return _diverge_to_log_start(entry.stream, log)
        if epoch < entry.last_epoch or end_offset < log_end:
            return DivergeEntry(entry.stream, epoch, end_offset)
        return None

    def _get_or_create_peer(self, broker_id: int, incarnation: int) -> FollowerBroker:
        peer = self.peers.get(broker_id)
        if peer is not None and peer.incarnation < incarnation:
            self.drop_peer(broker_id)
            peer = None
        if peer is None:
            peer = self.peers[broker_id] = FollowerBroker(broker_id, incarnation)
        return peer

    def close(self, stream: PushStream) -> None:
        """Stop pushing on this stream. The acknowledged position of the follower is kept."""
        peer = stream.peer
        if peer.streams.get(stream.id) is stream:
            del peer.streams[stream.id]
        peer.unacknowledged_bytes -= sum(size for _, size in stream.in_flight)
        stream.in_flight.clear()
        if stream.is_queued:
            peer.queue.remove(stream)
            stream.is_queued = False
        self._unsent_watermarks.pop(stream, None)
        if stream.progress.stream is stream:
            stream.progress.stream = None

    def close_partition(self, leader: LeaderState) -> None:
        """Close all streams of one partition."""
        for progress in leader.followers.values():
            if progress.stream is not None:
                self.close(progress.stream)

    def drop_peer(self, broker_id: int) -> None:
        """Close the streams to a follower broker whose process has exited."""
        peer = self.peers.pop(broker_id, None)
        if peer is not None:
            for stream in list(peer.streams.values()):
                self.close(stream)
            assert not peer.unacknowledged_bytes, "a closed stream has not returned its credit"

    # --- acknowledgements -----------------------------------------------------------------

    def on_ack(
        self, source: int, incarnation: int, entries: Iterable[AckEntry], turn: Turn
    ) -> list[Replica]:
        """Process the log end offsets that a follower has acknowledged. Return the replicas whose
        high watermark or ISR may change as a result."""
        peer = self.peers.get(source)
        moved: list[Replica] = []
        unknown: list[RefusedStream] = []
        for entry in entries:
            stream = peer.streams.get(entry.stream) if peer is not None else None
            if stream is None or stream.peer.incarnation != incarnation:
                # REP-3. Tell the follower, which may still use a stream that was closed here.
                unknown.append(RefusedStream(entry.stream, ErrorCode.NOT_LEADER_OR_FOLLOWER))
                continue
            if entry.log_end_offset == ABANDONED:
                self.close(stream)
                moved.append(stream.replica)
                continue
            if entry.log_end_offset > stream.pushed_end:
                self.close(stream)
                unknown.append(RefusedStream(entry.stream, ErrorCode.OFFSET_OUT_OF_RANGE))
                continue
            stream.acked_high_watermark = max(stream.acked_high_watermark, entry.high_watermark)
            stream.acked_log_start = max(stream.acked_log_start, entry.log_start_offset)
            progress = stream.progress
            if entry.log_end_offset < progress.log_end:
                # Late or repeated: within one stream, positions only rise.
                continue
            leader = stream.leader
            progress.on_ack(entry.log_end_offset, leader.position, turn.now_ms)
            in_flight = stream.in_flight
            while in_flight and in_flight[0][0] <= entry.log_end_offset:
                stream.peer.unacknowledged_bytes -= in_flight.popleft()[1]
            if not leader.waits_for_other_follower(progress):
                moved.append(stream.replica)
        if unknown:
            turn.send(source, Refuse(unknown))
        return moved

    # --- pushing --------------------------------------------------------------------------

    def queue_pushes(self, leader: LeaderState, turn: Turn) -> None:
        """Queue the streams of a partition whose position or watermarks may have changed."""
        position = leader.position
        log = leader.log
        high_watermark = log.high_watermark
        log_start = log.log_start_offset
        for progress in leader.followers.values():
            stream = progress.stream
            if stream is None:
                continue
            if stream.pushed_end < position:
                if not stream.is_queued:
                    self._enqueue(stream)
            elif stream.sent_high_watermark != high_watermark or stream.sent_log_start != log_start:
                self._unsent_watermarks[stream] = None
                # DeleteRecords waits until the followers have the new log start offset.
                is_urgent = self._are_followers_read or stream.sent_log_start != log_start
                if is_urgent and not self._is_armed:
                    self._is_armed = True
                    turn.call_later(URGENT_MS, self._on_watermarks_due)

    def _on_watermarks_due(self, turn: Turn) -> None:
        """Push the high watermarks and log start offsets that no new records have taken along."""
        self._is_armed = False
        self._queue_watermark_pushes()

    def _queue_watermark_pushes(self) -> None:
        for stream in self._unsent_watermarks:
            if stream.has_unsent_watermarks:
                stream.needs_push = True
                self._enqueue(stream)
        self._unsent_watermarks.clear()

    def queue_empty_pushes(self, now_ms: int) -> None:
        """Queue pushes without records: for followers that lack the current high watermark or log
        start offset, and as a probe for followers that have not acknowledged their last push within
        `PROBE_MS`."""
        self._queue_watermark_pushes()
        for peer in self.peers.values():
            for stream in peer.streams.values():
                if now_ms - stream.pushed_ms >= PROBE_MS and not stream.is_fully_acknowledged:
                    stream.needs_push = True
                    self._enqueue(stream)

    def _enqueue(self, stream: PushStream) -> None:
        if not stream.is_queued:
            stream.is_queued = True
            stream.peer.queue.append(stream)

    def push(self, peer: FollowerBroker, turn: Turn) -> None:
        """Send a follower broker the batches and watermarks of its queued streams, in at most one
        message and within the flow control and throttling limits. `BrokerCore.after_writes` calls
        this for each follower broker with queued streams."""
        entries: list[PushEntry] = []
        frames: list[Buffer] = []
        size = 0
        queue = peer.queue
        throttles = self.throttles
        credits = _count_credits(turn) if turn.long_turns else 1
        read_bytes_max = credits * self._max_read_bytes
        for _ in range(len(queue)):
            credit = credits * self.credit_bytes - peer.unacknowledged_bytes
            stream = queue[0]
            limits = throttles.buckets_for(stream.leader, peer.broker_id) if throttles.is_on else ()
            for limit in limits:
                credit = min(credit, limit.available_bytes(turn.now_ms))
                if credit <= 0:
                    self._arm_throttle_timer(turn, limit.wait_ms())
            if credit <= 0 and not stream.needs_push:
                queue.rotate(-1)
                continue
            queue.popleft()
            stream.is_queued = False
            log = stream.replica.log
            if stream.pushed_end < log.removed_end and stream.removed_end < log.removed_end:
                # A compaction has overtaken the follower since it opened the stream (REP-15).
                self._let_follower_start_over(stream, turn, CopyCause.MISSED_REMOVALS)
                continue
            before = len(frames)
            try:
                taken_bytes = self._collect_batches(stream, credit, read_bytes_max, entries, frames)
                size += taken_bytes
                for limit in limits:
                    limit.take(taken_bytes)
            except CorruptLogError as error:
                # Damaged batches are never replicated (C3).
                self.close(stream)
                self._damaged(stream.replica, error)
                continue
            except ApiError:
                # The follower's position is below the log start now, so it begins there (REP-4).
                self._let_follower_start_over(stream, turn)
                continue
            if len(frames) == before and stream.needs_push:
                entries.append(self._build_push_entry(stream, stream.pushed_end, 0))
            stream.needs_push = False
            stream.pushed_ms = turn.now_ms
            if stream.pushed_end < stream.leader.position:
                self._enqueue(stream)
        if entries:
            self.pushed_bytes += size
            if len(frames) > 1 and size < JOINED_BYTES:
                frames = [b"".join(frames)]
            turn.send(peer.broker_id, Push(entries), frames)

    def _let_follower_start_over(
        self, stream: PushStream, turn: Turn, copy_cause: str = ""
    ) -> None:
        self.close(stream)
        restart = _diverge_to_log_start(stream.id, stream.replica.log, copy_cause)
        turn.send(stream.peer.broker_id, Diverge([restart]))

    def _arm_throttle_timer(self, turn: Turn, wait_ms: int) -> None:
        if not self._is_throttle_armed:
            self._is_throttle_armed = True
            turn.call_later(wait_ms, self._on_throttle_due)

    def _on_throttle_due(self, turn: Turn) -> None:
        """Record that the throttle timer has fired, so that a new one can be started. The throttled
        streams are pushed afterwards by `BrokerCore.after_writes`, as usual."""
        self._is_throttle_armed = False

    def _build_push_entry(self, stream: PushStream, base_offset: int, size: int) -> PushEntry:
        log = stream.replica.log
        high_watermark = log.high_watermark
        log_start = log.log_start_offset
        stream.sent_high_watermark = high_watermark
        stream.sent_log_start = log_start
        compacted_end = log.compacted_end if base_offset < log.compacted_end.offset else None
        return PushEntry(stream.id, base_offset, size, high_watermark, log_start, compacted_end)

    def _collect_batches(
        self,
        stream: PushStream,
        credit: int,
        read_bytes_max: int,
        entries: list[PushEntry],
        frames: list[Buffer],
    ) -> int:
        """Add the batches that may be pushed on this stream now. Returns their size in bytes."""
        leader = stream.leader
        taken_bytes = 0
        if credit <= 0 or stream.pushed_end >= leader.position:
            return 0
        if stream.pushed_end == leader.tail_base:
            for end, buffer in leader.written_cached_batches():
                size = len(buffer)
                # A batch that is larger than the whole credit is pushed alone.
                if size > credit - taken_bytes and stream.peer.unacknowledged_bytes:
                    break
                self._add_to_push(stream, end, buffer, entries, frames)
                taken_bytes += size
            if taken_bytes:
                return taken_bytes
        data, end = stream.replica.log.read_bytes(
            stream.pushed_end, min(read_bytes_max, credit), leader.position
        )
        if data:
            if is_empty_batch_before(data, stream.pushed_end):
                # Compaction has merged batches, and the follower has the first part of this batch.
                data = trim_empty_batch(data, stream.pushed_end)
            self._add_to_push(stream, end, data, entries, frames)
        return len(data)

    def _add_to_push(
        self,
        stream: PushStream,
        end: int,
        buffer: Buffer,
        entries: list[PushEntry],
        frames: list[Buffer],
    ) -> None:
        size = len(buffer)
        entries.append(self._build_push_entry(stream, stream.pushed_end, size))
        frames.append(buffer)
        stream.pushed_end = end
        stream.in_flight.append((end, size))
        stream.peer.unacknowledged_bytes += size


def _count_credits(turn: Turn) -> int:
    waited_ms = turn.add_own_waits(PROBE_MS) - PROBE_MS
    return min(1 + waited_ms // WAIT_PER_CREDIT_MS, CREDITS_MAX)


def _cause_to_copy_again(replica: Replica, follower: int, entry: OpenStreamEntry) -> str:
    """Return the `CopyCause` for which a follower has to discard its log, or an empty string if it
    may keep the log."""
    if entry.needs_copy:
        return CopyCause.DAMAGED_FILES
    if max(entry.log_end_offset, entry.removed_end) < replica.log.removed_end:
        return CopyCause.MISSED_REMOVALS
    if replica.is_in_isr_or_elr(follower):
        # This follower may be elected at any time, so it has to keep its committed records.
        return ""
    if replica.follower_starts_later(entry.log_start_offset):
        return CopyCause.LACKS_START
    if not replica.has_records_up_to(entry.compacted_end):
        return CopyCause.LOST_COMPACTED
    return ""


def _diverge_to_log_start(stream: int, log: PartitionLog, copy_cause: str = "") -> DivergeEntry:
    """Build the entry that tells a follower to discard its log and start again at this log's start
    offset. It includes the state of the producers, which the follower cannot derive from the
    earlier batches."""
    start_offset = log.log_start_offset
    return DivergeEntry(
        stream=stream,
        epoch=-1,
        end_offset=start_offset,
        producers=log.producers.state_below(start_offset).encode(),
        removed_end=log.removed_end,
        copy_cause=copy_cause,
    )
