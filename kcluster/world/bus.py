"""ZeroMQ sockets between the processes of a cluster.

    ROUTER  bound to the endpoint of this process       <- DEALERs of all peers, control connections
    DEALER  one for each peer, connected to its ROUTER  -> that peer

**Incarnations.** Each incarnation of a process has its own endpoint, and its peers open a new
DEALER to it. Messages that ZeroMQ still holds for the previous incarnation are dropped with the old
DEALER (LINGER 0). The receiver also drops messages that name another incarnation of itself, or that
come from an outdated incarnation of the sender (INV-10).

**Senders.** A server process identifies itself as `p<id>.<incarnation>`. Any other connection is a
*control connection*, as of a command line. It gets a negative id, to which replies are sent, and
may send only the messages in `CLIENT_REQUESTS`. There is no password: the permissions of the
directory with the sockets decide who can connect, and the identity of a connection is trusted.

**Sending never blocks.** A message that a socket does not accept is dropped and counted. All users
of the bus must expect lost messages anyway.

ZeroMQ's file descriptor is edge-triggered, and any call on the ROUTER may consume its signal, so
`poll_missed_messages` looks for more messages after a turn that has sent something with it. The
sockets are called through `zmq.backend`, which takes 0.9 us for a frame, against 2 us through
pyzmq's own classes. ZeroMQ's heartbeats are off: the supervisor detects dead processes by pidfd,
and the controller detects silent ones by its own heartbeats. The connections of a paused process
have to stay open.
"""

from __future__ import annotations

import contextlib
import os
import re
import threading
import time
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import msgspec
import zmq
from zmq.backend import Socket as Raw
from zmq.backend import zmq_poll

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.turn import Buffer, Event, MessageReceived, OutgoingMessage
from kcluster.wire.bus.faults import ClientFault, LinkFault, SetFaults
from kcluster.wire.bus.servers import (
    ALIVE_STATES,
    CLIENT_REQUESTS,
    DECODER,
    JOINED,
    REQUIRED_SENDER,
    Announce,
    Envelope,
    Heartbeat,
    KafkaRequest,
    KafkaResponse,
    ProcessState,
    StillRunning,
    encode,
    join_frames,
    split_frame,
)
from kcluster.world.bus_admission import BusAdmission
from kcluster.world.epoll_loop import Loop

if TYPE_CHECKING:
    from kcluster.world.bus_faults import BusFaults, Outgoing

FIRST_CONTROL_ID = min(SUPERVISOR, COORDINATOR) - 1
"""The id of the first control connection. Later ones get lower ids."""

CONTROL_CONNECTIONS = 1000
"""How many control connections are remembered. The connection that has been silent for longest is
forgotten first."""

ZERO_COPY_BYTES = 256 << 10
"""Frames of at least this size are sent from our memory, without a copy. At this size, that gives
4.2 GB/s in place of 3.1; below it, the copy costs nothing."""

VIEW_BYTES = 16 << 10
"""Received payload frames of at least this size are passed on as views of ZeroMQ's memory. Smaller
ones are sent in one frame with their message."""

MESSAGES_PER_WAKE = 256
BYTES_PER_WAKE = 8 << 20

WAKE_INTERVAL_S = 0.05
"""For each such time since the socket was last read, `MESSAGES_PER_WAKE` further messages are read.
A broker with a slow disk has few turns, and would otherwise read the acknowledgements of its
followers ever later, behind their pushes."""

RECONNECT_FIRST_MS = 2
RECONNECT_LAST_MS = 100
HANDSHAKE_MS = 3000

IDENTITIES_KEPT = 256
"""More than there are processes in a cluster."""


_recv: Final[Callable[..., Any]] = Raw.recv
_send: Final[Callable[..., Any]] = Raw.send
# Plain integers, because enum members cost an attribute access and a conversion for each call.
_POLLIN: Final = int(zmq.POLLIN)
_NOW: Final = int(zmq.DONTWAIT)
_MORE: Final = int(zmq.SNDMORE | zmq.DONTWAIT)

_JOINED: Final = bytes([JOINED])

_PEER_IDENTITY = re.compile(rb"p(-?[0-9]{1,9})\.([0-9]{1,18})")


def endpoint_exists(endpoint: str) -> bool:
    """Whether processes can connect to the endpoint.

    The file of an ipc endpoint may have been deleted."""
    path = endpoint.removeprefix("ipc://")
    return path == endpoint or os.path.exists(path)  # noqa: PTH110 - once a second for each process


@lru_cache(maxsize=IDENTITIES_KEPT)
def peer_identity(id: int, incarnation: int) -> bytes:
    """The ZeroMQ identity of a server process's DEALER."""
    return b"p%d.%d" % (id, incarnation)


class DroppedMessageCounts(msgspec.Struct, kw_only=True):
    """The number of dropped messages for each reason, for `kcluster status` and tests."""

    malformed: int = 0
    """Received messages that could not be decoded."""
    misdirected: int = 0
    """Received messages for another process or incarnation, or with a wrong sender."""
    stale: int = 0
    """Received messages from an incarnation that has been replaced."""
    oversized: int = 0
    """Received messages with too many frames or bytes."""
    unreachable: int = 0
    """Messages to a process that does not run."""
    overflowed: int = 0
    """Messages to a socket whose queue is full."""


class _Peer(msgspec.Struct):
    incarnation: int
    endpoint: str
    dealer: zmq.Socket[bytes] | None
    """None while the process is known not to run."""


class SentHeartbeat(msgspec.Struct, frozen=True):
    """A heartbeat that the event loop has sent. `HeartbeatThread` acts when the next is overdue."""

    broker_epoch: int
    sent_s: float
    """When it was sent, by the monotonic clock."""


class Bus:
    """The ZeroMQ sockets of one process."""

    def __init__(
        self,
        id: int,
        incarnation: int,
        endpoint: str,
        loop: Loop,
        *,
        supervisor: ProcessState | None = None,
    ) -> None:
        """Bind `endpoint`. `self.endpoint` is the result, with the port in place of `*`.

        Raises ZMQError when the endpoint is in use. An `Announce` from the supervisor updates the
        peers, and is also passed to the state machine. No announcement contains the supervisor
        itself, so other processes pass it as `supervisor`, with the id SUPERVISOR. The supervisor
        calls `update_peers` for its own bus."""
        self.id = id
        self.incarnation = incarnation
        self.counts = DroppedMessageCounts()
        self.on_faults: Callable[[SetFaults], None] = lambda message: None
        """Called when the supervisor sends other faults for this process."""
        self._faults: BusFaults | None = None
        """The faults that affect messages; None while there are none."""
        self.last_heartbeat: SentHeartbeat | None = None
        self._loses_heartbeats = False
        """Whether a fault drops messages to the coordinator."""
        self._peers_lock = threading.RLock()
        """Held while a socket to a peer is used or closed, because of `send_from_thread`."""
        self._loop = loop
        self._post: Callable[[Event], None] | None = None
        self._is_armed = False
        self._read_s = time.monotonic()
        """When `_drain_router` last began to read."""
        self.may_have_missed = True
        """Whether the ROUTER was used since `_drain_router` has last found no more messages."""
        self._peers: dict[int, _Peer] = {}
        self._control_ids: dict[bytes, int] = {}
        """The id of each control connection, by its ZeroMQ identity. The connection that has been
        silent for longest comes first."""
        self._control_identities: dict[int, bytes] = {}
        self._next_control_id = FIRST_CONTROL_ID
        self._context: zmq.Context[Any] = zmq.Context()
        self._router = self._context.socket(zmq.ROUTER)
        self._set_socket_options(self._router)
        self._router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self._router.setsockopt(zmq.ROUTER_HANDOVER, 1)
        self._admission = BusAdmission(self._router, loop)
        try:
            self._router.bind(endpoint)
        except zmq.ZMQError:
            self._admission.close()
            self._context.destroy(linger=0)
            raise
        self.endpoint: str = self._router.getsockopt_string(zmq.LAST_ENDPOINT)
        self._fd = int(self._router.getsockopt(zmq.FD))
        self._watched = [(self._router, _POLLIN)]
        """For `zmq_poll`, which says whether there are messages. `getsockopt(EVENTS)` does so too,
        and costs more in a process that has slept."""
        if supervisor is not None:
            self._connect_peer(supervisor)

    def start(self, post: Callable[[Event], None]) -> None:
        self._post = post
        self._loop.add_reader(self._fd, self._drain_router)
        self.poll_missed_messages()

    def close(self, linger_ms: int = 0) -> None:
        """Close all sockets, after waiting up to `linger_ms` for queued messages to be sent.

        May be called twice."""
        if not self._context.closed:
            self._loop.remove_reader(self._fd)
            self._admission.close()
            self._post = None
            # Destroy the context before the references to its sockets are dropped: a socket that is
            # garbage collected closes without sending its queued messages.
            with self._peers_lock:
                self._context.destroy(linger=linger_ms)
                self._peers.clear()

    def rebind_if_socket_deleted(self) -> None:
        """Bind the endpoint again if its file was deleted.

        The old listener stays, because ZeroMQ would close all connections that it has accepted."""
        if not endpoint_exists(self.endpoint):
            with contextlib.suppress(zmq.ZMQError):  # The directory is missing: try again later.
                self._router.bind(self.endpoint)

    # --- peers ----------------------------------------------------------------------------

    def update_peers(self, processes: Sequence[ProcessState]) -> None:
        """Connect to and disconnect from other processes according to this complete list.

        Nothing is sent any more to a process that has exited or is not in the list."""
        announced = {process.id: process for process in processes}
        for id, peer in self._peers.items():
            if id not in announced and id != SUPERVISOR:
                self._disconnect_peer(peer)
        for id, process in announced.items():
            if id == self.id:
                continue
            known = self._peers.get(id)
            if known is not None and known.incarnation > process.incarnation:
                continue
            if process.state not in ALIVE_STATES or not process.endpoint:
                if known is not None:
                    self._disconnect_peer(known)
                self._peers[id] = _Peer(process.incarnation, process.endpoint, None)
            elif (
                known is None
                or known.dealer is None
                or known.incarnation != process.incarnation
                or known.endpoint != process.endpoint
            ):
                self._connect_peer(process)

    def _connect_peer(self, process: ProcessState) -> None:
        known = self._peers.get(process.id)
        if known is not None:
            self._disconnect_peer(known)
        dealer = self._context.socket(zmq.DEALER)
        self._set_socket_options(dealer)
        dealer.setsockopt(zmq.ROUTING_ID, peer_identity(self.id, self.incarnation))
        dealer.setsockopt(zmq.RECONNECT_IVL, RECONNECT_FIRST_MS)
        dealer.setsockopt(zmq.RECONNECT_IVL_MAX, RECONNECT_LAST_MS)
        dealer.connect(process.endpoint)
        self._peers[process.id] = _Peer(process.incarnation, process.endpoint, dealer)

    def _disconnect_peer(self, peer: _Peer) -> None:
        if peer.dealer is not None:
            with self._peers_lock:
                peer.dealer.close(linger=0)
                peer.dealer = None

    def _set_socket_options(self, socket: zmq.Socket[bytes]) -> None:
        socket.setsockopt(zmq.LINGER, 0)
        socket.setsockopt(zmq.SNDHWM, LIMITS.send_queue_max)
        socket.setsockopt(zmq.RCVHWM, LIMITS.send_queue_max)
        socket.setsockopt(zmq.MAXMSGSIZE, LIMITS.bus_message_bytes)
        socket.setsockopt(zmq.HANDSHAKE_IVL, HANDSHAKE_MS)

    # --- out ------------------------------------------------------------------------------

    def send(self, sends: Sequence[OutgoingMessage]) -> None:
        with self._peers_lock:
            self._send_messages(sends)

    def send_from_thread(self, message: StillRunning) -> None:
        """Send a message to the coordinator. Any thread may call this, so the faults that need the
        event loop do not apply: the message is never delayed."""
        with self._peers_lock:
            peer = self._peers.get(COORDINATOR)
            if peer is not None and peer.dealer is not None and not self._loses_heartbeats:
                envelope = Envelope(
                    self.id, self.incarnation, COORDINATOR, peer.incarnation, message
                )
                self._send_frames(peer.dealer, None, encode(envelope), (), {})

    def _send_messages(self, sends: Sequence[OutgoingMessage]) -> None:
        shared: dict[int, zmq.Frame] = {}
        """Large payload frames by their `id`. Several peers get the same frame without a copy."""
        faults = self._faults
        identity: bytes | None
        for send in sends:
            target = send.target
            message = send.message
            payload = send.payload
            if target == self.id:
                # A broker also sends requests to the partitions that it leads itself.
                if self._post is not None:
                    self._post(MessageReceived(target, self.incarnation, message, payload))
                continue
            if type(message) is Heartbeat:
                self.last_heartbeat = SentHeartbeat(message.broker_epoch, time.monotonic())
            peer = self._peers.get(target)
            if peer is not None and peer.dealer is not None:
                socket = peer.dealer
                identity = None
                incarnation = peer.incarnation
            elif target in self._control_identities:
                socket = self._router
                identity = self._control_identities[target]
                incarnation = 0
            else:
                self.counts.unreachable += 1
                continue
            head = encode(Envelope(self.id, self.incarnation, target, incarnation, message))
            # On control connections, faults affect only Kafka responses.
            if (
                faults is None
                or (identity is not None and type(message) is not KafkaResponse)
                or not faults.intercept_send(target, (socket, identity, head, payload))
            ):
                self._send_frames(socket, identity, head, payload, shared)

    def _send_frames(
        self,
        socket: zmq.Socket[bytes],
        identity: bytes | None,
        head: bytes,
        payload: Sequence[Buffer],
        shared: dict[int, zmq.Frame],
    ) -> None:
        try:
            if identity is not None:
                self.may_have_missed = True
                _send(socket, identity, _MORE)
            if not payload:
                _send(socket, head, _NOW)
                return
            if len(payload) == 1 and identity is None and len(payload[0]) < VIEW_BYTES:
                _send(socket, join_frames(head, payload[0]), _NOW)
                return
            _send(socket, head, _MORE)
            last = len(payload) - 1
            for index, part in enumerate(payload):
                flags = _NOW if index == last else _MORE
                if len(part) < ZERO_COPY_BYTES:
                    _send(socket, part, flags)
                    continue
                # ZeroMQ keeps a reference to our memory, so that an arena is not used again before
                # the last socket has sent the frame (see `receive_arenas.py`).
                frame = shared.get(id(part))
                if frame is None:
                    frame = shared[id(part)] = zmq.Frame(part, copy=False)
                _send(socket, frame, flags, False)
        except zmq.Again:
            self.counts.overflowed += 1
        except zmq.ZMQError as error:
            if error.errno != zmq.EHOSTUNREACH:
                raise
            self.counts.unreachable += 1

    def set_faults(self, links: Sequence[LinkFault], clients: Sequence[ClientFault]) -> None:
        """Replace the faults that affect messages to other processes and messages of clients."""
        if self._faults is None:
            from kcluster.world.bus_faults import BusFaults  # noqa: PLC0415 - rarely needed

            self._faults = BusFaults(self.id, self._loop, self._send_delayed, self._receive_delayed)
        self._loses_heartbeats = any(
            link.drops_messages and link.affects(self.id, COORDINATOR) for link in links
        )
        self._faults.set(links, clients)
        if not links and not clients:
            self._faults = None

    def _send_delayed(self, message: Outgoing) -> None:
        """Send a message that a fault has held back, unless its receiver has exited."""
        if not message[0].closed:
            with self._peers_lock:
                self._send_frames(*message, {})
            self.poll_missed_messages()

    def _receive_delayed(self, request: MessageReceived) -> None:
        if self._post is not None:
            self._post(request)

    # --- in -------------------------------------------------------------------------------

    def poll_missed_messages(self) -> None:
        """Schedule a read if messages wait on the ROUTER socket.

        A send may have consumed the edge-triggered signal of its file descriptor, so this is called
        after each batch of events while `may_have_missed` is set."""
        self.may_have_missed = False
        if not self._is_armed and self._post is not None and zmq_poll(self._watched, 0):
            self._is_armed = True
            self._loop.call_soon(self._run_scheduled_drain)

    def _run_scheduled_drain(self) -> None:
        self._is_armed = False
        self._drain_router()

    def _drain_router(self) -> None:
        """Receive waiting messages from the ROUTER socket and post them as events.

        Their number is limited, so that the Kafka connections are served as well."""
        router = self._router
        post = self._post
        if post is None or router.closed:
            return
        now_s = time.monotonic()
        intervals = int((now_s - self._read_s) / WAKE_INTERVAL_S)
        self._read_s = now_s
        messages_max = min((1 + intervals) * MESSAGES_PER_WAKE, LIMITS.send_queue_max)
        messages = 0
        size = 0
        while True:
            # The first message is received without a poll, which would cost as much as a failed
            # receive: the descriptor rarely signals anything but a message.
            if messages and not zmq_poll(self._watched, 0):
                return
            if messages >= messages_max or size >= BYTES_PER_WAKE:
                if not self._is_armed:
                    self._is_armed = True
                    self._loop.call_soon(self._run_scheduled_drain)
                return
            messages += 1
            try:
                identity = _recv(router, _NOW)
            except zmq.Again:
                return
            head = _recv(router, _NOW, False)
            payload: list[Buffer] = []
            frame = head
            bytes_left = LIMITS.bus_message_bytes
            is_oversized = False
            while frame.more:
                frame = _recv(router, _NOW, False)
                length = len(frame)
                size += length
                bytes_left -= length
                if bytes_left < 0 or len(payload) >= LIMITS.bus_frames:
                    # Receive the rest too. Otherwise the next message would begin in its middle.
                    is_oversized = True
                    payload.clear()
                elif not is_oversized:
                    payload.append(frame.bytes if length < VIEW_BYTES else frame.buffer)
            if is_oversized:
                self.counts.oversized += 1
                continue
            envelope = head.bytes
            if envelope[:1] == _JOINED:
                envelope, joined = split_frame(envelope)
                payload = [joined]
            event = self._decode_and_validate(identity, envelope, payload)
            if event is not None:
                post(event)

    def _decode_and_validate(
        self, identity: bytes, head: bytes, payload: list[Buffer]
    ) -> MessageReceived | None:
        try:
            envelope = DECODER.decode(head)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            self.counts.malformed += 1
            return None
        if envelope.target != self.id or envelope.target_epoch not in (0, self.incarnation):
            self.counts.misdirected += 1
            return None
        source = envelope.source
        incarnation = envelope.source_epoch
        if identity != peer_identity(source, incarnation):
            if _PEER_IDENTITY.fullmatch(identity) or type(envelope.message) not in CLIENT_REQUESTS:
                self.counts.misdirected += 1
                return None
            received = MessageReceived(self._client_id_for(identity), 0, envelope.message, payload)
            if (
                self._faults is not None
                and type(envelope.message) is KafkaRequest
                and self._faults.intercept_request(received)
            ):
                return None
            return received
        # An incarnation that is newer than the known incarnation is accepted: its announcement may
        # arrive later.
        known = self._peers.get(source)
        if known is not None and incarnation < known.incarnation:
            self.counts.stale += 1
            return None
        if source == SUPERVISOR and (known is None or incarnation != known.incarnation):
            # The supervisor has no later incarnation, because all processes end with it.
            self.counts.misdirected += 1
            return None
        message = envelope.message
        if REQUIRED_SENDER.get(type(message), source) != source:
            self.counts.misdirected += 1
            return None
        if type(message) is Announce:
            self.rebind_if_socket_deleted()
            self.update_peers(message.processes)
        elif type(message) is SetFaults:
            self.on_faults(message)
        return MessageReceived(source, incarnation, message, payload)

    def _client_id_for(self, identity: bytes) -> int:
        id = self._control_ids.pop(identity, None)
        if id is None:
            if len(self._control_ids) >= CONTROL_CONNECTIONS:
                oldest = next(iter(self._control_ids))
                del self._control_identities[self._control_ids.pop(oldest)]
            id = self._next_control_id
            self._next_control_id -= 1
            self._control_identities[id] = identity
        self._control_ids[identity] = id
        return id
