"""The simulated World of one process incarnation: clock, disk, network, client connections, timers.

When the incarnation ends, its timers, syncs and replies end with it. To find more bugs, this world
is stricter than the real one: it overwrites the frames of requests after their turn, and it can
kill the process between any two operations of a turn.

A turn takes no simulated time, unless it writes to a slow disk. The state machine then still runs
to the end of the turn at once, but its messages and replies leave only when the delay is over.
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Protocol

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.traces import Trace
from kcluster.core.turn import (
    Append,
    AppendOwner,
    Buffer,
    DiskOperation,
    Event,
    FileSpan,
    MessageReceived,
    OutgoingMessage,
    Rename,
    Reply,
    Request,
    Sync,
    SyncCompleted,
    Timer,
)
from kcluster.sim.disk import PendingSync, SimDisk
from kcluster.sim.network import EncodedMessage, SimNetwork
from kcluster.sim.scheduler import MS, Scheduler, fast_randint
from kcluster.wire.bus import servers as bus

WALL_START_MS = 1_750_000_000_000
"""The wall time at the start of every simulation, in ms since the epoch."""


class KilledInTurn(BaseException):
    """Raised where the process is killed during a turn. It is a BaseException, so that no state
    machine catches it."""


class ResponseSink(Protocol):
    """The client connections of a simulated broker, to which it sends its responses."""

    def reply(self, connection: int, frame: bytes, after_us: int = 0) -> None:
        """Send a reply after this time. `frame` has no length prefix."""
        ...

    def close(self, connection: int) -> None: ...

    def mute(self, connection: int, ms: int) -> None:
        """Deliver no requests of this connection for `ms`."""
        ...


@dataclass(eq=False, repr=False, kw_only=True)
class SimWorld:
    """Carries out the turns of one process incarnation, and receives its messages and requests."""

    id: int
    incarnation: int
    scheduler: Scheduler
    disk: SimDisk
    network: SimNetwork
    connections: ResponseSink
    random: Random
    post: Callable[[Event], None]
    tell: Callable[[Trace], None]
    """Called with each trace."""
    on_replies: Callable[[Sequence[Reply]], None] = lambda replies: None
    """Called with the replies of a turn before the first is sent, and so before a kill."""
    is_alive: bool = True
    sync_us: tuple[int, int] = (200, 3000)
    write_delay_us: int = 0
    """How long the writes of a turn block the process, all together."""
    blocked_us: int = 0
    """How long the current turn has blocked the process. The process resets this after the turn."""
    wall_skew_ms: int = 0
    """How far the process's wall clock is ahead of the true time."""
    known_incarnations: dict[int, int] = field(default_factory=dict)
    """The newest incarnation of each process, from the supervisor's announcements."""
    operations: int = 0
    """The number of disk operations, messages and replies so far."""
    changed: set[str] = field(default_factory=set)
    """The directories in which the current turn has created, renamed or deleted files."""
    failed_appends: list[AppendOwner] = field(default_factory=list)
    """The logs whose appends have failed."""
    kill_at: int = -1
    """The value of `operations` at which the process is killed; -1 for never."""
    _syncing: dict[str, deque[Sync]] = field(default_factory=dict)
    _scribble: deque[memoryview] = field(default_factory=deque)

    # --- World ----------------------------------------------------------------------------

    def clock(self) -> tuple[int, int]:
        now_ms = (self.scheduler.now_us + self.blocked_us) // MS
        return now_ms, WALL_START_MS + now_ms + self.wall_skew_ms

    def perform(self, operation: DiskOperation) -> int:
        self._count_operation_or_crash()
        if not isinstance(operation, Sync):
            self.blocked_us = self.write_delay_us
            if not isinstance(operation, Append):
                path = operation.source if isinstance(operation, Rename) else operation.path
                self.changed.add(path.partition("/")[0])
            code = self.disk.perform(operation)
            if code and isinstance(operation, Append):
                self.failed_appends.append(operation.owner)
            return code
        if self.disk.size(operation.path) < 0:
            return errno.ENOENT
        waiting = self._syncing.get(operation.path)
        if waiting is not None:
            waiting.append(operation)
        else:
            self._syncing[operation.path] = deque()
            self._start_sync(operation)
        return 0

    def _start_sync(self, sync: Sync) -> None:
        begun = [self.disk.begin_sync(path) for path in (*sync.beside, sync.path)]
        delay_us = self.blocked_us + fast_randint(self.random, self.sync_us)
        self.scheduler.call_later(delay_us, lambda: self._end_sync(sync, begun))

    def _end_sync(self, sync: Sync, begun: Sequence[PendingSync | int]) -> None:
        if not self.is_alive:
            return
        code = 0
        for pending in begun:
            if isinstance(pending, int):
                code = pending
                break
            self.disk.end_sync(pending)
        waiting = self._syncing[sync.path]
        if waiting:
            self._start_sync(waiting.popleft())
        else:
            del self._syncing[sync.path]
        self.post(SyncCompleted(sync.path, sync.token, code))

    def send(self, sends: Sequence[OutgoingMessage]) -> None:
        for send in sends:
            self._count_operation_or_crash()
            target = send.target, self.known_incarnations.get(send.target, 0)
            if self.blocked_us:
                payload = [bytes(frame) for frame in send.payload]
                send_later = partial(self._send_if_alive, target, send.message, payload)
                self.scheduler.call_later(self.blocked_us, send_later)
            else:
                self._send_if_alive(target, send.message, send.payload)

    def _send_if_alive(
        self, target: tuple[int, int], message: bus.Message, payload: Sequence[Buffer]
    ) -> None:
        if self.is_alive:
            self.network.send((self.id, self.incarnation), target, message, payload)

    def reply(self, replies: Sequence[Reply], closes: Sequence[int]) -> None:
        self.on_replies(replies)
        for reply in replies:
            self._count_operation_or_crash()
            if reply.mute_ms:
                self.connections.mute(reply.connection, reply.mute_ms)
            if not reply.parts:
                # A request with acks=0 gets no reply.
                continue
            spans = (part for part in reply.parts if type(part) is FileSpan)
            if any(self.disk.size(span.path) < 0 for span in spans):
                # The same turn has deleted or moved the file. The real server closes the connection
                # as well.
                self.connections.close(reply.connection)
                continue
            frame = b"".join(self._read_response_part(part) for part in reply.parts)
            assert int.from_bytes(frame[:4], "big") == len(frame) - 4, "a wrong length prefix"
            self.connections.reply(reply.connection, frame[4:], self.blocked_us)
        for connection in closes:
            self.connections.close(connection)

    def _read_response_part(self, part: Buffer | FileSpan) -> bytes:
        if isinstance(part, FileSpan):
            data = self.disk.read(part.path, part.position, part.size)
            assert len(data) == part.size, f"{part.path} ends within a span that was promised"
            return data
        return bytes(part)

    def schedule(self, timers: Sequence[tuple[int, Timer]]) -> None:
        for due_ms, timer in timers:
            self.scheduler.call_at(due_ms * MS, lambda timer=timer: self._fire_timer(timer))  # type: ignore[misc]

    def _fire_timer(self, timer: Timer) -> None:
        if self.is_alive:
            self.post(timer)

    def trace(self, traces: Sequence[Trace]) -> None:
        for trace in traces:
            self.tell(trace)

    def release_buffers(self) -> None:
        for frame in self._scribble:
            frame[:] = b"\xdb" * len(frame)
        self._scribble.clear()

    # --- messages and requests for this process -------------------------------------------

    def decode_unless_stale(self, frames: EncodedMessage) -> MessageReceived | None:
        """Decode a message. Returns None when it is for another incarnation, or from an old one."""
        envelope = bus.decode(frames.envelope)
        if not bus.accepts_envelope(envelope, self.id, self.incarnation, self.known_incarnations):
            self.network.counts["stale"] += 1
            return None
        if envelope.source == SUPERVISOR and isinstance(envelope.message, bus.Announce):
            for process in envelope.message.processes:
                newest = max(process.incarnation, self.known_incarnations.get(process.id, 0))
                self.known_incarnations[process.id] = newest
        payload = tuple(memoryview(frame) for frame in frames.payload)
        return MessageReceived(envelope.source, envelope.source_epoch, envelope.message, payload)

    def make_request_event(self, connection: int, frame: bytes) -> Request:
        view = memoryview(bytearray(frame))
        self._scribble.append(view)
        return Request(connection, view)

    def _count_operation_or_crash(self) -> None:
        self.operations += 1
        if self.operations == self.kill_at:
            raise KilledInTurn
