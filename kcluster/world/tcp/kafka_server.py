"""The Kafka connections of a broker, and the limits that they share.

Each connection (`connection.py`) has a non-blocking socket (`socket_stream.py`). asyncio's own
transports are not faster, and cannot combine MSG_MORE and sendfile. This file limits the number of
connections, the memory for requests, and the time that a client may take.

**Memory for requests** (`queued.max.request.bytes`). It counts incomplete frames, and requests that
the broker has not handled yet. A request that was handled and waits for something holds no bytes of
its frame. Above the limit, no socket is read, with these exceptions:

- The connection with the oldest incomplete frame may finish it. Otherwise, incomplete frames that
  fill the memory together would wait for each other for ever.
- A quarter of the memory is reserved for connections without an incomplete large frame. So clients
  that send the start of a large frame, and then nothing, cannot block small requests.

While memory is short, connections whose frames arrive very slowly are closed.

**Number of connections** (`max.connections`, KIP-402). A connection that has never sent a request
may stay as long as any idle one, as in Kafka, because connection pools open some in advance. At the
limit, a new connection replaces the oldest connection that has sent no request for 10 seconds. With
authentication, it replaces the oldest connection whose client has not authenticated within that
time. If there is no such connection, the new connection is closed at once, so that its client
knows. Kafka leaves it in the backlog until the client gives up. With TLS, a connection counts from
the beginning of its handshake (`tls_handshakes.py`).

**Before authentication**, a request may have `sasl.server.max.receive.size` bytes. It counts as
memory for requests, like any other.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import (
    ConnectionClosed,
    ConnectionFailed,
    ConnectionRefused,
    Event,
    Reply,
    RequestOrigin,
)
from kcluster.wire.bus.faults import ClientFault
from kcluster.world.disk import RealDisk
from kcluster.world.epoll_loop import Cancellable, Loop
from kcluster.world.tcp.acceptor import NO_DESCRIPTOR, Acceptor, ListenAddress
from kcluster.world.tcp.connection import SLOW_READER, TcpConnection
from kcluster.world.tcp.large_reads import PAUSE_S, LargeReadQueue
from kcluster.world.tcp.receive_arenas import BufferPool, ReceiveArena
from kcluster.world.tcp.request_timing import RequestMeter
from kcluster.world.tcp.socket_stream import ByteStream, SocketStream

if TYPE_CHECKING:
    from kcluster.world.tcp.tls_handshakes import BrokerTlsConfig, HandshakeRunner

SWEEP_S = 1.0
"""How often deadlines are checked. A connection may expire this much too late."""

RELIEF_S = 0.1
"""How often slow frames are searched for while memory is short."""

CUTS_AT_ONCE = 2
"""How many connections with slow frames are closed before others get their turn. Freeing a megabyte
takes up to 300 us."""

UNPAUSED_AT_ONCE = 8
"""How many paused connections are resumed before others get their turn. Each takes about 50 us."""

FRESH_PART = 4
"""1/FRESH_PART of the memory is for connections without an incomplete large frame."""

SMALL_PART = 128
"""A frame is large when it needs more than 1/SMALL_PART of the memory."""


class KafkaServer:
    """Accepts the connections of Kafka clients, and passes their requests to the broker."""

    def __init__(
        self,
        binds: Sequence[ListenAddress],
        loop: Loop,
        disk: RealDisk,
        *,
        request_bytes_max: int = 104_857_600,
        queued_bytes_max: int = 268_435_456,
        connections_max: Callable[[], int] = lambda: 4000,
        descriptors_max: Callable[[], int] = lambda: 1 << 20,
        idle_ms: int = 600_000,
        has_authentication: bool = False,
        authentication_bytes_max: int = 524_288,
        write_log: Callable[[str], None] | None = None,
    ) -> None:
        """Bind all addresses (see `Acceptor`). Connections are accepted from `start` on.

        Replies may refer to files of `disk`. The limits are Kafka's `socket.request.max.bytes`,
        `queued.max.request.bytes`, `max.connections` and `connections.max.idle.ms`.
        `descriptors_max` is the number of connections that the process has descriptors for. The
        limits that are functions may change, and are called for each new connection. With
        `has_authentication`, a request may have only `authentication_bytes_max` until a reply has
        `is_authenticated`. `write_log` gets lines for the log file."""
        self.loop = loop
        self.disk = disk
        self.request_bytes_max = request_bytes_max
        self.has_authentication = has_authentication
        self.authentication_bytes_max = authentication_bytes_max
        self.queued_bytes_max = queued_bytes_max
        self.large_bytes = queued_bytes_max // SMALL_PART
        """Frames of more bytes are large: they wait in `large_reads`, and get less memory."""
        self.connections_max = connections_max
        self.descriptors_max = descriptors_max
        self.idle_s = idle_ms / 1000
        self.post: Callable[[Event], None] = _fail_before_start
        self.pool = BufferPool()
        self.arenas = ReceiveArena(self.pool)
        self.large_reads = LargeReadQueue(loop)
        self.meter = RequestMeter()
        self.connections: dict[int, TcpConnection] = {}
        self.silent: dict[int, TcpConnection] = {}
        """The connections that have never sent a complete frame, or whose clients have not
        authenticated, the oldest first."""
        self.incomplete: dict[int, TcpConnection] = {}
        """The connections with an incomplete frame, the longest waiting first."""
        self.queued_bytes = 0
        """The size of all incomplete frames and unhandled requests."""
        self.reply_bytes = 0
        """The size of all replies in memory that are not sent yet."""
        self.refused = 0
        """How many connections were closed because there were too many."""
        self.refused_at = -math.inf
        """When the last connection was refused, by the loop's clock."""
        self.cut_off = 0
        """How many connections were closed because their client sent or read too slowly for the
        memory that it used."""
        self.evicted = 0
        """How many connections without requests were closed to make room for a new one."""
        self._handshakes: HandshakeRunner | None = None
        """None when the bytes of connections are not encrypted."""
        self._faults: Sequence[ClientFault] = ()
        self._logged_counts = (0, 0, 0)
        self._write_log = write_log
        self.unhandled: dict[int, TcpConnection] = {}
        """The connections with requests in this turn."""
        self._relief_handle: Cancellable | None = None
        self._paused: dict[int, TcpConnection] = {}
        self._is_unpausing = False
        self._last_id = 0
        self._sweep_handle: Cancellable | None = None
        self.acceptor = Acceptor(binds, loop, self._admit_connection, self._count_refusal)
        self.port = self.acceptor.port
        self.absent = self.acceptor.absent
        """The configured addresses that this machine does not have."""

    def enable_tls(self, certificates: BrokerTlsConfig, user_of: Callable[[bytes], str]) -> None:
        """Use TLS for all connections. See `HandshakeRunner` for `user_of`."""
        from kcluster.world.tcp.tls_handshakes import HandshakeRunner  # noqa: PLC0415 - imports ssl

        self._handshakes = HandshakeRunner(
            certificates,
            self.loop,
            self._open_connection,
            self.post_connection_failure,
            self._post_refusal,
            user_of,
        )

    def start(self, post: Callable[[Event], None]) -> None:
        self.post = post
        self.acceptor.start()

    # --- World ----------------------------------------------------------------------------

    def reply(self, replies: Sequence[Reply], closes: Sequence[int]) -> None:
        """Send responses, then close the connections in `closes`.

        Each response belongs to the oldest open request of its connection."""
        touched: dict[int, TcpConnection] = {}
        for reply in replies:
            connection = self.connections.get(reply.connection)
            if connection is not None:
                connection.queue_response(reply.parts)
                if reply.is_authenticated:
                    connection.mark_authenticated()
                if reply.mute_ms:
                    connection.mute(reply.mute_ms / 1000)
                touched[reply.connection] = connection
        for connection in touched.values():
            connection.flush()
        if self.reply_bytes > LIMITS.all_replies_bytes:
            self._close_slow_readers()
        for id in closes:
            connection = self.connections.get(id)
            if connection is not None:
                connection.close_when_sent()
        if self._paused:
            self._schedule_unpause()

    def release_request_memory(self) -> None:
        """Free the memory of all requests that were passed to the broker, which has now handled
        them. This is called after each batch of events if `unhandled` is not empty."""
        self.arenas.mark_reusable()
        for connection in self.unhandled.values():
            connection.release_request_memory()
        self.unhandled.clear()
        if self._paused:
            self._schedule_unpause()

    def set_faults(self, faults: Sequence[ClientFault]) -> None:
        """Replace the faults that affect all connections, also later connections."""
        if faults or self._faults:
            self._faults = faults
            for connection in self.connections.values():
                connection.set_faults(faults)

    # --- connections ----------------------------------------------------------------------

    def is_over_memory_limit(self, connection: TcpConnection) -> bool:
        budget = self.queued_bytes_max
        if connection.has_partial_frame and connection.needs > self.large_bytes:
            budget -= budget // FRESH_PART
        if self.queued_bytes < budget:
            return False
        return connection is not next(iter(self.incomplete.values()), None)

    def longest_memory_pause_s(self) -> float:
        """For how many seconds connections have been paused for lack of memory; 0 if none is."""
        first = next(iter(self._paused.values()), None)
        return 0.0 if first is None else self.loop.time() - first.paused_at

    def pause(self, connection: TcpConnection) -> None:
        connection.pause(self.loop.time())
        self._paused[connection.id] = connection
        if self._relief_handle is None:
            self._relief_handle = self.loop.call_later(RELIEF_S, self._close_slow_senders)

    def on_connection_closed(self, connection: TcpConnection, cause: str) -> None:
        del self.connections[connection.id]
        self.silent.pop(connection.id, None)
        self._paused.pop(connection.id, None)
        self.unhandled.pop(connection.id, None)
        self.post(ConnectionClosed(connection.id, connection.origin.client, cause))
        if self._paused:
            self._schedule_unpause()

    def _schedule_unpause(self) -> None:
        """Schedule an attempt to resume the connections that were paused for lack of memory, at
        most once in each iteration of the loop."""
        if not self._is_unpausing:
            self._is_unpausing = True
            self.loop.call_soon(self._unpause)

    def _unpause(self) -> None:
        self._is_unpausing = False
        count = 0
        for connection in list(self._paused.values()):
            if connection.id not in self._paused or self.is_over_memory_limit(connection):
                continue
            if count == UNPAUSED_AT_ONCE:
                self._is_unpausing = True
                self.loop.call_later(PAUSE_S, self._unpause)
                return
            count += 1
            del self._paused[connection.id]
            connection.unpause(self.loop.time())

    def _close_slow_senders(self) -> None:
        """Close the connections whose requests arrive too slowly while memory is short.

        All of them are closed, a few at a time, and not only as many as are needed right now:
        otherwise the waiting connections would be delayed again and again."""
        now = self.loop.time()
        slow = [
            sender for sender in self.incomplete.values() if sender.is_request_arriving_slowly(now)
        ]
        for connection in slow[:CUTS_AT_ONCE]:
            self.cut_off += 1
            connection.close("it sends too slowly while queued.max.request.bytes is used up")
        if len(slow) > CUTS_AT_ONCE:
            self._relief_handle = self.loop.call_later(PAUSE_S, self._close_slow_senders)
        elif self._paused:
            self._relief_handle = self.loop.call_later(RELIEF_S, self._close_slow_senders)
        else:
            self._relief_handle = None

    def _close_slow_readers(self) -> None:
        by_size = sorted(self.connections.values(), key=lambda reader: reader.out_bytes)
        while self.reply_bytes > LIMITS.all_replies_bytes and by_size:
            self.cut_off += 1
            by_size.pop().close(SLOW_READER)

    def _admit_connection(self, accepted: socket.socket, origin: RequestOrigin) -> None:
        """Take a new connection, if there is room for it, or if an unused one can be closed."""
        self._sweep_later()
        now = self.loop.time()
        handshakes = self._handshakes
        count = len(self.connections) + (len(handshakes) if handshakes is not None else 0)
        if count >= min(self.connections_max(), self.descriptors_max()):
            is_at_setting = count >= self.connections_max()
            cause = "the broker has reached max.connections" if is_at_setting else NO_DESCRIPTOR
            oldest = next(iter(self.silent.values()), None)
            if oldest is None or now - oldest.opened_at < LIMITS.silent_ms / 1000:
                self._count_refusal(origin.client, cause)
                accepted.close()
                return
            self.evicted += 1
            oldest.close(f"it has not used its connection, and {cause}")
        if handshakes is None:
            self._open_connection(SocketStream(accepted, self.loop), origin)
        else:
            handshakes.begin(accepted, origin)

    def _open_connection(self, stream: ByteStream, origin: RequestOrigin) -> None:
        self._last_id += 1
        connection = TcpConnection(self._last_id, stream, origin, self, self.loop.time())
        self.connections[connection.id] = self.silent[connection.id] = connection
        if self._faults:
            connection.set_faults(self._faults)

    def post_connection_failure(self, origin: RequestOrigin, cause: str) -> None:
        """Tell the broker why a connection cannot be used, because its user may want to know."""
        self.post(ConnectionFailed(origin.client, cause))

    def _post_refusal(self, address: str, cause: str) -> None:
        self.post(ConnectionRefused(address, cause))

    def _count_refusal(self, address: str, cause: str) -> None:
        self._post_refusal(address, cause)
        self._sweep_later()
        self.refused += 1
        self.refused_at = self.loop.time()

    def _sweep_later(self) -> None:
        if self._sweep_handle is None:
            self._sweep_handle = self.loop.call_later(SWEEP_S, self._sweep_expired)

    def _sweep_expired(self) -> None:
        """Close expired connections and handshakes.

        Runs once a second while there is any connection."""
        self._sweep_handle = None
        now = self.loop.time()
        for connection in list(self.connections.values()):
            if connection.deadline < now:
                connection.close_if_client_idle(now)
        if self._handshakes is not None:
            self._handshakes.expire()
        counts = self.refused, self.evicted, self.cut_off
        if self._write_log is not None and counts != self._logged_counts:
            refused, evicted, cut_off = (
                now - before for now, before in zip(counts, self._logged_counts, strict=True)
            )
            self._logged_counts = counts
            self._write_log(
                f"connections: {refused} refused (max.connections is {self.connections_max()}, and "
                f"there are file descriptors for {self.descriptors_max()}), {evicted} without any "
                f"request closed to make room for new ones, {cut_off} closed because their clients "
                "were too slow for the memory that they used"
            )
        if self.connections or self._handshakes:
            self._sweep_later()

    # --- the end --------------------------------------------------------------------------

    def close(self) -> None:
        """Close everything at once, without events for the broker. May be called twice."""
        self.acceptor.close()
        if self._sweep_handle is not None:
            self._sweep_handle.cancel()
        if self._relief_handle is not None:
            self._relief_handle.cancel()
        self.post = lambda event: None
        if self._handshakes is not None:
            self._handshakes.close()
        for connection in list(self.connections.values()):
            connection.close(cause="")


def _fail_before_start(event: Event) -> None:
    raise AssertionError("an event came before the server was started")
