"""TLS handshakes: they turn new TCP connections into a `TlsStream` each.

A step of a handshake takes 0.4 ms of processor time, and 4 ms when the client prefers the curve
P-384. So a thread does the steps, one after another, and connected clients are not delayed when
many others connect at once. OpenSSL does not hold the lock of the interpreter meanwhile. For the
same reason, the event loop looks at all other sockets again after each handshake that it has begun
or closed.

A connection gets memory for its handshake when its first bytes have arrived. There are three
limits: `LIMITS.handshake_ms` for the time from the connection to the end of the handshake,
`LIMITS.handshakes` for the number of clients that have begun and not finished one, and
`LIMITS.handshake_bytes` for what a client may send in it.

The certificate is read again when its file has changed, for all later connections.
"""

from __future__ import annotations

import os
import socket
import ssl
from collections import deque
from collections.abc import Callable
from itertools import takewhile
from pathlib import Path
from queue import SimpleQueue
from threading import Thread
from typing import Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core.turn import RequestOrigin
from kcluster.world.epoll_loop import Loop
from kcluster.world.tcp.tls_stream import RECEIVED_BYTES, RECORD_BYTES, TlsStream

HANDSHAKE_RECORD: Final = 22
"""The first byte of every handshake (RFC 8446, section 5.1)."""

CLIENT_AUTH: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}
"""The verify modes of `ssl`, by the values of Kafka's `ssl.client.auth`."""


class BrokerTlsConfig:
    """The TLS settings of a broker, with its current certificate."""

    def __init__(self, directory: Path, client_auth: str = "none") -> None:
        """Load broker.pem from `directory`. Raises OSError when there is no valid certificate."""
        self._directory = directory
        self._path = str(directory / "broker.pem")
        self._client_auth = CLIENT_AUTH[client_auth]
        self._version = self._file_version()
        self._context = self._load_context()

    def context(self) -> ssl.SSLContext:
        """Return the SSL context for a new connection, and reload the certificate if its file has
        changed."""
        try:
            version = self._file_version()
            if version != self._version:
                self._context = self._load_context()
                self._version = version
        except OSError:
            # The file is damaged, or was deleted. The next connection tries again.
            pass
        return self._context

    def _file_version(self) -> tuple[int, int]:
        status = os.stat(self._path)  # noqa: PTH116 - for each connection
        return status.st_ino, status.st_mtime_ns

    def _load_context(self) -> ssl.SSLContext:
        """Create a new SSL context from the certificate files.

        The old context is not reused, because its sessions would continue without a check of the
        new certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        key = self._directory / "broker.key"
        # Without `password`, OpenSSL would prompt for that of an encrypted key (Python's `ssl`).
        context.load_cert_chain(self._path, key if key.exists() else None, password="")
        context.verify_mode = self._client_auth
        if self._client_auth != ssl.CERT_NONE:
            context.load_verify_locations(self._directory / "ca.pem")
        context.options |= ssl.OP_NO_RENEGOTIATION
        # Continuing a session would save a client 0.1 ms, and each ticket costs as much.
        context.num_tickets = 0
        return context


class Handshake(msgspec.Struct, eq=False):
    """A connection whose handshake is not complete."""

    sock: socket.socket
    origin: RequestOrigin
    since: float
    tls: ssl.SSLObject | None = None
    """None until the client has sent something."""
    incoming: ssl.MemoryBIO = msgspec.field(default_factory=ssl.MemoryBIO)
    outgoing: ssl.MemoryBIO = msgspec.field(default_factory=ssl.MemoryBIO)
    received: int = 0
    """How many bytes the client has sent."""
    is_queued: bool = False


class HandshakeRunner(msgspec.Struct, eq=False):
    """Runs the TLS handshakes of a broker's new connections."""

    _certificates: BrokerTlsConfig
    _loop: Loop
    _on_opened: Callable[[TlsStream, RequestOrigin], None]
    """Gets each connection when it can be used."""
    _on_failed: Callable[[RequestOrigin, str], None]
    """Gets the cause when a handshake has failed."""
    _on_closed: Callable[[str, str], None]
    """Gets the client's address and the cause of each connection that the broker closes."""
    _user_of: Callable[[bytes], str]
    """Returns the user that a certificate (in DER) names, or raises ValueError."""
    _received: memoryview = msgspec.field(
        default_factory=lambda: memoryview(bytearray(RECEIVED_BYTES))
    )
    _unfinished: dict[int, Handshake] = {}
    """All unfinished handshakes by file descriptor, the oldest first."""
    _begun: dict[int, Handshake] = {}
    """The handshakes that have memory for their handshake, the oldest first."""
    _queue: deque[Handshake] = msgspec.field(default_factory=deque)
    """The handshakes whose clients have sent something, or have closed their connection."""
    _is_busy: bool = False
    """Whether the thread has work, or the loop will call `_begin_step`."""
    _work: SimpleQueue[Handshake | None] = msgspec.field(default_factory=SimpleQueue)
    _thread: Thread | None = None

    def __len__(self) -> int:
        return len(self._unfinished)

    def begin(self, sock: socket.socket, origin: RequestOrigin) -> None:
        handshake = Handshake(sock, origin, self._loop.time())
        self._unfinished[sock.fileno()] = handshake
        self._await_client(handshake)

    def _await_client(self, handshake: Handshake) -> None:
        self._loop.add_reader(handshake.sock.fileno(), self._on_readable, handshake)

    def _on_readable(self, handshake: Handshake) -> None:
        self._loop.remove_reader(handshake.sock.fileno())
        handshake.is_queued = True
        if handshake.tls is None:
            self._queue.append(handshake)
        else:  # finishing it is quick, and frees memory
            self._queue.appendleft(handshake)
        self._schedule_step()

    def _schedule_step(self) -> None:
        """Schedule the next step of a queued TLS handshake on the event loop, unless one is under
        way."""
        if self._queue and not self._is_busy:
            self._is_busy = True
            self._loop.call_soon(self._begin_step)

    def _begin_step(self) -> None:
        self._is_busy = False
        if self._queue:  # otherwise the broker ends
            handshake = self._queue.popleft()
            handshake.is_queued = False
            self._read_client_bytes(handshake)
            self._schedule_step()

    def _read_client_bytes(self, handshake: Handshake) -> None:
        """Read what the client has sent, and pass the handshake to the thread for its next step."""
        try:
            size = handshake.sock.recv_into(self._received[:RECORD_BYTES])
        except BlockingIOError:
            self._await_client(handshake)
            return
        except OSError:
            size = 0
        handshake.received += size
        if not size:
            self._abort_handshake(handshake, cause="")
            return
        if handshake.received > LIMITS.handshake_bytes:
            cause = f"its TLS handshake has more than {LIMITS.handshake_bytes} bytes"
            self._abort_handshake(handshake, cause)
            return
        if handshake.tls is None:
            if self._received[0] != HANDSHAKE_RECORD:
                cause = "it does not use TLS"
                self._on_failed(handshake.origin, cause)
                self._abort_handshake(handshake, cause)
                return
            self._create_tls_object(handshake)
        handshake.incoming.write(self._received[:size])
        handshake.is_queued = self._is_busy = True
        self._work.put(handshake)

    def _run_handshake_thread(self) -> None:
        """Run handshake steps in the thread.

        It uses nothing but the `SSLObject` of a handshake, which nobody else uses at that time."""
        while (handshake := self._work.get()) is not None:
            assert handshake.tls is not None
            problem = None
            try:
                handshake.tls.do_handshake()
            except ssl.SSLError as error:
                problem = error
            self._loop.call_soon_threadsafe(self._on_step_done, handshake, problem)

    def _on_step_done(self, handshake: Handshake, problem: ssl.SSLError | None) -> None:
        handshake.is_queued = self._is_busy = False
        is_failed = problem is not None and not isinstance(problem, ssl.SSLWantReadError)
        if handshake.sock.fileno() < 0:
            return  # the broker ends
        if problem is not None and is_failed:
            self._on_failed(handshake.origin, describe_tls_error(problem))
        # After a failure, these bytes are the alert that tells the client.
        if self._send_handshake_bytes(handshake):
            if problem is not None and is_failed:
                self._abort_handshake(handshake, describe_tls_error(problem))
            elif problem is None:
                self._complete_handshake(handshake)
            else:
                self._await_client(handshake)
        self._schedule_step()

    def _create_tls_object(self, handshake: Handshake) -> None:
        if len(self._begun) >= LIMITS.handshakes:
            for other in self._begun.values():
                if not other.is_queued:
                    # Its client has been silent for longest.
                    self._abort_handshake(other, "too many TLS handshakes are under way")
                    break
        if self._thread is None:
            self._thread = Thread(target=self._run_handshake_thread, name="handshakes", daemon=True)
            self._thread.start()
        self._begun[handshake.sock.fileno()] = handshake
        handshake.tls = self._certificates.context().wrap_bio(
            handshake.incoming, handshake.outgoing, server_side=True
        )

    def _send_handshake_bytes(self, handshake: Handshake) -> bool:
        """Send our part of the handshake.

        Aborts the handshake when the socket does not take all bytes, because a new socket has room
        for these few KiB."""
        data = handshake.outgoing.read()
        try:
            if not data or handshake.sock.send(data) == len(data):
                return True
        except OSError:
            pass
        self._abort_handshake(handshake, "it does not read the broker's part of the TLS handshake")
        return False

    def _complete_handshake(self, handshake: Handshake) -> None:
        tls = handshake.tls
        assert tls is not None
        origin = handshake.origin
        certificate = tls.getpeercert(binary_form=True)
        if certificate is not None:
            try:
                origin = msgspec.structs.replace(origin, user=self._user_of(certificate))
            except ValueError as error:
                self._on_failed(origin, str(error))
                self._abort_handshake(handshake, str(error))
                return
        self._forget_handshake(handshake)
        stream = TlsStream(
            handshake.sock, self._loop, tls, handshake.incoming, handshake.outgoing, self._received
        )
        self._on_opened(stream, origin)

    def _forget_handshake(self, handshake: Handshake) -> None:
        fd = handshake.sock.fileno()
        del self._unfinished[fd]
        self._begun.pop(fd, None)

    def _abort_handshake(self, handshake: Handshake, cause: str) -> None:
        """Close the connection. `cause` is empty if the client has left, or the broker ends."""
        if cause:
            self._on_closed(handshake.origin.client, cause)
        self._forget_handshake(handshake)
        self._loop.remove_reader(handshake.sock.fileno())
        handshake.sock.close()

    def expire(self) -> None:
        """Close the connections whose clients have taken too long."""
        oldest = self._loop.time() - LIMITS.handshake_ms / 1000
        timed_out = takewhile(
            lambda handshake: handshake.since <= oldest, self._unfinished.values()
        )
        self._abort_timed_out(deque(timed_out))

    def _abort_timed_out(self, timed_out: deque[Handshake]) -> None:
        """Close the first of these connections that still waits for its client.

        The next iteration of the loop closes the next one."""
        while timed_out:
            handshake = timed_out.popleft()
            is_pending = self._unfinished.get(handshake.sock.fileno()) is handshake
            if is_pending and not handshake.is_queued:
                self._abort_handshake(handshake, "its TLS handshake has timed out")
                self._loop.call_soon(self._abort_timed_out, timed_out)
                return

    def close(self) -> None:
        self._queue.clear()
        self._work.put(None)
        for handshake in list(self._unfinished.values()):
            self._abort_handshake(handshake, cause="")


_CAUSES: Final = {
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it says that the broker's certificate has expired",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the CA of the broker's certificate",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it refuses the broker's certificate, which may be for another "
    "host",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it refuses the broker's certificate",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has shown no certificate, and "
    "ssl.client.auth=required",
    "UNSUPPORTED_PROTOCOL": "it offers only versions of TLS before 1.2",
}
"""The explanations of failed handshakes, by the names that OpenSSL has for errors."""


def describe_tls_error(error: ssl.SSLError) -> str:
    """Why a handshake has failed, as a clause about the client."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not valid: {error.verify_message}"
    name = error.reason or str(error)
    return _CAUSES.get(name) or f"its TLS handshake has failed: {name.lower().replace('_', ' ')}"
