"""The TCP connection of one client: cuts the received bytes into requests, and sends responses.

**Receiving.** Bytes are received into the loop's current arena. Complete frames are posted from
there, without a copy. The rest moves to a buffer of the connection, which grows as bytes arrive:
an incomplete frame, or frames beyond the limit of open requests. The remaining bytes of such a
frame are received into that buffer, and the bytes after it into the arena, with one system call.

**Sending.** The parts of a reply are sent in order. When the socket is full, sending continues once
it is writable. Until then nothing is read, so a client that does not read its replies cannot send
more requests.

The bytes themselves pass through a `ByteStream` (`socket_stream.py`).
"""

from __future__ import annotations

import errno
import mmap
import os
import struct
import time
from collections import deque
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import FileSpan, Request, RequestOrigin, ResponsePart
from kcluster.world.tcp.large_reads import ITERATION_BYTES
from kcluster.world.tcp.muting import MuteState
from kcluster.world.tcp.socket_stream import ByteStream, FileRange, Parts

if TYPE_CHECKING:
    from kcluster.wire.bus.faults import ClientFault
    from kcluster.world.tcp.kafka_server import KafkaServer

PRODUCE = 0
"""The API key of Produce, the only API whose frames may be large."""

TLS_BEGIN = 0x1603
"""The first two bytes of a client that uses TLS. As the size of a request, they would be 352 MiB or
more."""

FIRST_BYTES = 64 << 10
"""How much of a new frame is read after large frames have used up the limit of an iteration."""

READ_BYTES = 16 << 10
"""Replies up to this size are sent from memory, with one system call. The records of larger ones
are sent from their files."""

SLOW_READER = "it reads its responses too slowly"
UNREADABLE_FILE = "the records of its response could not be read from their segment file"

_length_at = struct.Struct(">i").unpack_from
_api_key_at = struct.Struct(">h").unpack_from


class TcpConnection:
    __slots__ = (
        "_buffer",
        "_end",
        "_has_framed",
        "_is_queued",
        "_muting",
        "_out",
        "_request_starts",
        "_server",
        "_since",
        "_start",
        "_stream",
        "_view",
        "deadline",
        "id",
        "in_flight",
        "is_closed",
        "is_closing",
        "is_paused",
        "needs",
        "opened_at",
        "origin",
        "out_bytes",
        "paused_at",
        "request_bytes_max",
    )  # fmt: skip

    def __init__(
        self, id: int, stream: ByteStream, origin: RequestOrigin, server: KafkaServer, now: float
    ) -> None:
        self.id = id
        self.origin = origin
        self._stream = stream
        self._server = server
        self._buffer: bytearray | mmap.mmap | None = None
        """The connection's own buffer. It has an incomplete frame, or frames that wait until
        earlier requests have their responses, from `_start` to `_end` (exclusive). An incomplete
        frame always starts at 0."""
        self._view = memoryview(b"")
        self._start = 0
        self._end = 0
        self.needs = 0
        """The size of the incomplete frame with its length prefix; 0 while it is not known."""
        self.in_flight: deque[int] = deque()
        """The sizes of the open requests, in order. 0 for a request that the broker has handled and
        whose reply waits for something."""
        self._request_starts: deque[tuple[int, int]] = deque()
        """For each open request: (API key, time of arrival in ns)."""
        self._out: Parts = deque()
        self.out_bytes = 0
        """The size of the buffers in `_out`. Parts that lie in files take no memory."""
        self._has_framed = False
        self._since = now
        """When the incomplete frame began, plus the time for which the connection was paused."""
        self.paused_at = now
        self.opened_at = now
        self.request_bytes_max = server.request_bytes_max
        if server.has_authentication:
            self.request_bytes_max = min(self.request_bytes_max, server.authentication_bytes_max)
        self.deadline = now + server.idle_s
        """When the connection expires, by the loop's clock, unless the client sends or reads."""
        self._is_queued = False
        """Whether the connection waits in `LargeReadQueue` for its turn to read a large frame."""
        self._muting: MuteState | None = None
        self.is_paused = False
        """Whether nothing is read because the process has too many bytes of requests."""
        self.is_closing = False
        self.is_closed = False
        self.read_if_allowed()

    @property
    def has_partial_frame(self) -> bool:
        """Whether the connection waits for the rest of an incomplete frame."""
        return self._buffer is not None and not self._is_at_request_limit

    @property
    def _is_at_request_limit(self) -> bool:
        in_flight = len(self.in_flight)
        return in_flight >= LIMITS.requests_in_flight or (
            self._muting is not None and self._muting.blocks_requests(in_flight)
        )

    def mark_authenticated(self) -> None:
        """Lift the limits for unauthenticated clients, because the client has authenticated."""
        self.request_bytes_max = self._server.request_bytes_max
        self._server.silent.pop(self.id, None)

    def mute(self, seconds: float) -> None:
        """Handle no requests for `seconds`. Replies are still sent."""
        self._muting = self._muting or MuteState(self._server.loop, self.process_buffered_and_read)
        self._muting.mute_for(seconds)
        if self._server.incomplete.pop(self.id, None) is not None:
            self.deadline = self._server.loop.time() + self._server.idle_s

    def set_faults(self, faults: Sequence[ClientFault]) -> None:
        """Replace the faults that affect the bytes of this connection."""
        from kcluster.world.tcp.faulty_stream import with_faults  # noqa: PLC0415 - rarely needed

        before = self._stream
        self._stream = with_faults(before, faults, self._server.loop)
        if self._stream is not before:
            is_writing = before.is_writing
            before.stop_reading()
            before.stop_writing()
            self.read_if_allowed()
            if is_writing:
                self._stream.start_writing(self._on_writable)

    # --- in -------------------------------------------------------------------------------

    def read_if_allowed(self) -> None:
        """Start reading from the socket, unless the connection is paused, closing, at its request
        limit, or waiting to read or write. Such a reason is usually gone soon, so reading is
        stopped only when bytes arrive in the meantime (`_on_readable`)."""
        if not self._stream.is_reading and self._may_read:
            self._stream.start_reading(self._on_readable)

    @property
    def _may_read(self) -> bool:
        return not (
            self.is_closing
            or self.is_paused
            or self._is_queued
            or self._out
            or ((self.in_flight or self._muting) and self._is_at_request_limit)
        )

    def pause(self, now: float) -> None:
        self.is_paused = True
        self.paused_at = now
        self._stream.stop_reading()

    def unpause(self, now: float) -> None:
        """Resume reading after a pause for lack of memory.

        The client could not send during the pause, so its deadlines are extended by that time."""
        self.is_paused = False
        self.deadline += now - self.paused_at
        self._since += now - self.paused_at
        self.process_buffered_and_read()

    def is_request_arriving_slowly(self, now: float) -> bool:
        """Whether the incomplete frame arrives more slowly than `slow_frame_bytes_per_s`."""
        if not self.has_partial_frame:
            return False
        had_s = (self.paused_at if self.is_paused else now) - self._since
        return (
            had_s * 1000 >= LIMITS.slow_frame_ms
            and self._end < had_s * LIMITS.slow_frame_bytes_per_s
        )

    def _on_readable(self) -> None:
        if not self._may_read:
            self._stream.stop_reading()
        elif self._buffer is not None and self.needs > self._server.large_bytes:
            self._is_queued = True
            self._stream.stop_reading()
            self._server.large_reads.enqueue(self._read_large)
        else:
            self._read()

    def _read_large(self) -> None:
        self._is_queued = False
        if self._may_read:
            self._read()
            self.read_if_allowed()

    def _read(self) -> None:
        server = self._server
        if server.queued_bytes and server.is_over_memory_limit(self):
            server.pause(self)
            return
        arenas = server.arenas
        arenas.make_room()
        missing = 0
        try:
            if self._buffer is None:
                bytes_max = FIRST_BYTES if server.large_reads.is_spent else len(arenas.view)
                size = self._stream.receive(arenas.view[arenas.end : arenas.end + bytes_max])
            else:
                room = len(self._buffer) - self._end
                if self.needs > server.large_bytes:
                    room = min(room, ITERATION_BYTES)
                missing = self.needs - self._end
                if 0 < missing <= room:
                    tail = self._view[self._end : self._end + missing]
                    size = self._stream.receive_scatter(tail, arenas.view[arenas.end :])
                else:
                    missing = room
                    size = self._stream.receive(self._view[self._end : self._end + room])
        except BlockingIOError, InterruptedError:
            return
        except OSError as error:
            self.close(_describe_socket_error(error))
            return
        if not size:
            self.close(cause="")
            return
        if self._buffer is not None:
            frame_part = min(size, missing)
            server.large_reads.count_read_bytes(frame_part)
            self._end += frame_part
            server.queued_bytes += frame_part
            size -= frame_part
            self._parse_buffered()
            if self.is_closed:
                return
        if size:
            start = arenas.end
            end = start + size
            position = self._post_complete_frames(arenas.data, arenas.view, start, end)
            arenas.end = position
            if position < end and not self.is_closed:
                self._buffer_remainder(arenas.view[position:end])

    def process_buffered_and_read(self) -> None:
        """Parse the buffered requests and continue to read, after a request has got its response or
        memory has become free."""
        if self._buffer is not None and not self._is_at_request_limit and not self.is_closing:
            self._parse_buffered()
        self.read_if_allowed()

    def _parse_buffered(self) -> None:
        buffer = self._buffer
        assert buffer is not None, "a frame's bytes came for a buffer that is gone"
        before = self._start
        position = self._post_complete_frames(buffer, self._view, before, self._end)
        if self.is_closed:
            return
        self._start = position
        self._server.queued_bytes -= position - before
        if position > before:
            # The incomplete frame was completed.
            self._server.incomplete.pop(self.id, None)
        if position == self._end:
            self._drop_buffer()
        elif not self._is_at_request_limit:
            if position or self._end == len(buffer):
                # Posted frames still use the start of the buffer, or the buffer is full.
                rest = self._view[position : self._end]
                self._drop_buffer()
                self._buffer_remainder(rest)
            else:
                self._start_frame_deadline()

    def _post_complete_frames(
        self, data: bytearray | mmap.mmap, view: memoryview, position: int, end: int
    ) -> int:
        """Post the complete frames from `position` on.

        Returns the start of the first frame that was not posted."""
        server = self._server
        first = position
        self.needs = 0
        while end - position >= 4 and not self.is_closing:
            length = _length_at(data, position)[0]
            if not 0 < length <= self.request_bytes_max:
                self._refuse_length(length)
                return end
            if (
                length > LIMITS.other_request_bytes
                and end - position >= 6
                and _api_key_at(data, position + 4)[0] != PRODUCE
            ):
                self.close(
                    f"its request has {length} bytes, and only Produce may have more than"
                    f" {LIMITS.other_request_bytes}"
                )
                return end
            frame_end = position + 4 + length
            if frame_end > end:
                self.needs = 4 + length
                break
            if (self.in_flight or self._muting) and self._is_at_request_limit:
                break
            server.post(Request(self.id, view[position + 4 : frame_end], self.origin))
            self.in_flight.append(length)
            api = _api_key_at(data, position + 4)[0] if length >= 2 else -1
            self._request_starts.append((api, time.perf_counter_ns()))
            server.queued_bytes += length
            position = frame_end
        if position > first:
            server.unhandled[self.id] = self
            if not self._has_framed:
                self._has_framed = True
                if not server.has_authentication:
                    del server.silent[self.id]
            self.deadline = server.loop.time() + server.idle_s
        return position

    def _refuse_length(self, length: int) -> None:
        """Close the connection, because no request on it may have this length."""
        server = self._server
        if length >> 16 == TLS_BEGIN and not self._has_framed:
            cause = "it uses TLS, and this cluster does not"
            server.post_connection_failure(self.origin, cause)
        elif self.request_bytes_max < min(length, server.request_bytes_max):
            cause = (
                f"its request has {length} bytes, and sasl.server.max.receive.size allows"
                f" {self.request_bytes_max} before authentication"
            )
            server.post_connection_failure(self.origin, cause)
        elif length > 0:
            cause = (
                f"its request has {length} bytes, and socket.request.max.bytes allows"
                f" {server.request_bytes_max}"
            )
        else:
            cause = f"its request has the invalid length {length}"
        self.close(cause)

    def _buffer_remainder(self, rest: memoryview) -> None:
        """Copy `rest` to the start of a new buffer of the connection."""
        size = len(rest)
        server = self._server
        self._buffer = server.pool.acquire_buffer(max(self.needs, size), size)
        server.large_reads.count_read_bytes(size)
        self._view = memoryview(self._buffer)
        self._view[:size] = rest
        self._start = 0
        self._end = size
        server.queued_bytes += size
        if not self._is_at_request_limit:
            self._start_frame_deadline()

    def _start_frame_deadline(self) -> None:
        """Start the deadline of an incomplete frame, if it does not run yet."""
        server = self._server
        if self.id not in server.incomplete:
            server.incomplete[self.id] = self
            self._since = server.loop.time()
            limit_ms = LIMITS.frame_ms if self._has_framed else LIMITS.first_frame_ms
            self.deadline = self._since + limit_ms / 1000

    def _drop_buffer(self) -> None:
        if self._buffer is not None:
            self._server.queued_bytes -= self._end - self._start
            self._server.pool.release_buffer(self._buffer)
            self._buffer = None
            self._view = memoryview(b"")
            self._start = self._end = 0

    def release_request_memory(self) -> None:
        """Record that the broker has handled all posted requests.

        Requests that are still open no longer need their frames."""
        waiting = len(self.in_flight)
        if waiting:
            self._server.queued_bytes -= sum(self.in_flight)
            self.in_flight = deque([0] * waiting)

    # --- out ------------------------------------------------------------------------------

    def queue_response(self, parts: list[ResponsePart]) -> None:
        """Queue the response to the oldest open request. `flush` sends it."""
        if self.in_flight:
            self._server.queued_bytes -= self.in_flight.popleft()
            api, begun_ns = self._request_starts.popleft()
            self._server.meter.record_request_time(api, time.perf_counter_ns() - begun_ns)
        for part in parts:
            if type(part) is FileSpan:
                try:
                    file = self._server.disk.open(part.path)
                    if self.out_bytes + part.size > READ_BYTES:
                        self._out.append(FileRange(file, part.position, part.size))
                        continue
                    size = part.size
                    part = os.pread(file.fd, part.size, part.position)
                except OSError:
                    size = -1
                    part = b""
                if len(part) != size:
                    # The size in the reply's header is wrong.
                    self.close(UNREADABLE_FILE)
                    return
            if part:
                self._out.append(part)  # type: ignore[arg-type]
                size = len(part)  # type: ignore[arg-type]
                self.out_bytes += size
                self._server.reply_bytes += size

    def flush(self) -> None:
        if self._stream.is_writing or self.is_closed:
            # `_on_writable` sends the rest.
            if self.out_bytes > LIMITS.reply_queue_bytes:
                self.close(SLOW_READER)
            return
        self._write()
        if not self.is_closed and (self._buffer is not None or not self._stream.is_reading):
            self.process_buffered_and_read()

    def _on_writable(self) -> None:
        self._write()
        if not self.is_closed and not self._out:
            self.process_buffered_and_read()

    def _write(self) -> None:
        out = self._out
        stream = self._stream
        budget = stream.turn_bytes
        try:
            while out and budget > 0:
                if type(out[0]) is FileRange:
                    size = stream.send_file(out, budget)
                    if not size:
                        # The file is shorter than the size in the reply's header.
                        self.close(UNREADABLE_FILE)
                        return
                else:
                    size = stream.send(out)
                    self.out_bytes -= size
                    self._server.reply_bytes -= size
                budget -= size
        except BlockingIOError, InterruptedError:
            pass
        except OSError as error:
            self.close(_describe_socket_error(error))
            return
        if budget != stream.turn_bytes and (self._buffer is None or not self.has_partial_frame):
            self.deadline = self._server.loop.time() + self._server.idle_s
        if out:
            if self.out_bytes > LIMITS.reply_queue_bytes:
                self.close(SLOW_READER)
            elif not stream.is_writing:
                stream.start_writing(self._on_writable)
            return
        if stream.is_writing:
            stream.stop_writing()
        if self.is_closing:
            stream.discard_unread()
            self.close(cause="")

    # --- the end --------------------------------------------------------------------------

    def close_when_sent(self) -> None:
        """Read no more requests, and close the connection when all responses are sent."""
        self.is_closing = True
        if self._out and not self.is_closed:
            self._stream.stop_reading()
        else:
            self._stream.discard_unread()
            self.close(cause="")

    def close(self, cause: str) -> None:
        """Close the connection at once, and post `ConnectionClosed` with this cause."""
        if self.is_closed:
            return
        self.is_closed = self.is_closing = True
        self._drop_buffer()
        self._server.incomplete.pop(self.id, None)
        self._server.queued_bytes -= sum(self.in_flight)
        self.in_flight.clear()
        self._out.clear()
        self._server.reply_bytes -= self.out_bytes
        self.out_bytes = 0
        self._stream.close()
        self._server.on_connection_closed(self, cause)

    def close_if_client_idle(self, now: float) -> None:
        """Handle a passed deadline: close the connection, unless the client waits for this
        broker."""
        if self.is_paused and not self._out:
            return
        if self.in_flight and not self.has_partial_frame and not self._out:
            self.deadline = now + self._server.idle_s
        elif self._out:
            self.close(SLOW_READER)
        elif self.has_partial_frame:
            self.close("the rest of its request did not arrive in time")
        else:
            self.close("it was idle for longer than connections.max.idle.ms")


def _describe_socket_error(error: OSError) -> str:
    """Return why a connection has failed, or "" if its client has closed it."""
    # After a reset, `sendfile` of macOS fails with ENOTCONN (xnu: uipc_syscalls.c).
    if isinstance(error, ConnectionResetError | BrokenPipeError) or error.errno == errno.ENOTCONN:
        return ""
    return f"its connection has failed: {error.strerror or error}"
