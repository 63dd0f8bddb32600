"""Connections over TCP with TLS, authentication, or both.

    accepted --TLS handshake--> encrypted --SaslHandshake, SaslAuthenticate--> requests can be sent

Requests wait until a new connection has taken all these steps. A SASL session can expire. When most
of its lifetime has passed, the client authenticates again on the same connection before the next
request (KIP-368). That request waits, while responses to earlier requests still arrive.

When a broker and this client do not accept each other, `wait` raises AuthenticationFailed, as
Java's client does.
"""

from __future__ import annotations

import errno
import random
import selectors
import ssl
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, cast

from kcluster.basics import clock
from kcluster.client.runners.driver import ConnectionLost, ResponseReceived
from kcluster.client.security.connection_security import ConnectionSecurity, authentication_error
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.tcp import CONNECT_S, Address, TcpConnection, TcpTransport
from kcluster.client.transport.tls_probe import speaks_tls
from kcluster.client_core.authentication import (
    CORRELATION_BYTES,
    SaslExchange,
    UnsupportedMechanism,
)
from kcluster.client_core.exchange import broker_of_connection
from kcluster.client_core.sasl_mechanisms import SaslRefused
from kcluster.errors import RemoteProtocolError, UsageError

SECURE_S: Final = 10.0
"""How long the TLS handshake and authentication of a connection may take together."""

SESSION_PART: Final = (0.85, 0.95)
"""The client authenticates again after a random fraction of the session's lifetime in this range,
as Java's does, so that not all clients do it at the same time."""


@dataclass(slots=True)
class _SecureConnection(TcpConnection):
    is_shaking_hands: bool = False
    """The TLS handshake has begun, and is not complete."""
    wants_to_write: bool = False
    """Whether the TLS handshake waits for the socket to become writable, instead of readable."""
    sasl: SaslExchange | None = None
    """Set while the client authenticates, for the first time or again."""
    held: deque[memoryview] | None = field(default_factory=deque)
    """The requests that wait for the TLS handshake and authentication. None once they can be
    sent."""
    again_s: float | None = None
    """The monotonic time from which the client authenticates again before the next request."""

    def unsent_requests(self) -> deque[memoryview]:
        """Return the unsent requests of a connection that is not ready for them."""
        is_connecting = not self.is_shaking_hands and self.sasl is None
        return deque([*(self.unsent if is_connecting else ()), *(self.held or ())])


class SecureTcpTransport(TcpTransport):
    _connection = _SecureConnection

    def __init__(self, bootstrap: Iterable[Address], security: ClientSecurity) -> None:
        super().__init__(bootstrap)
        self._connection_security = ConnectionSecurity(security)
        self._silent_address: Address | None = None
        """A broker that has closed a connection without TLS before its first response."""

    def send(self, broker_id: int, frame: bytes | memoryview) -> bool:
        connection = cast("_SecureConnection | None", self._open.get(broker_id))
        if connection is None:
            return super().send(broker_id, frame)
        if connection.again_s is not None and clock.monotonic() >= connection.again_s:
            connection.again_s = None
            connection.held = deque()
            self._begin_authentication(connection, is_first=False)
        if connection.held is not None:
            connection.held.append(memoryview(frame))
            return True
        return super().send(broker_id, frame)

    def wait_until_connected(self, timeout_s: float = CONNECT_S + SECURE_S) -> bool:
        is_reached = super().wait_until_connected(timeout_s)
        if not is_reached and self._silent_address is not None and speaks_tls(self._silent_address):
            self._on_tls_detected(self._silent_address)
        return is_reached

    # --- the steps of a new connection

    def _on_connected(self, connection: TcpConnection) -> None:
        assert isinstance(connection, _SecureConnection)
        connection.held = connection.unsent_requests()
        connection.unsent = deque()
        connection.connecting_until = clock.monotonic() + SECURE_S
        if self._connection_security.is_encrypted:
            host, _ = self._addresses[broker_of_connection(connection.broker_id)]
            try:
                connection.socket = self._connection_security.wrap_socket(connection.socket, host)
            except OSError:
                # The broker has just reset the connection. `ssl` then raises ECONNRESET on Linux,
                # and EINVAL on macOS (xnu: `getpeername` in uipc_syscalls.c).
                self._on_connect_failed(connection, errno.ECONNRESET)
                return
            connection.is_shaking_hands = connection.wants_to_write = True
        else:
            self._begin_authentication(connection)

    def _continue_handshake(self, connection: _SecureConnection) -> None:
        try:
            cast("ssl.SSLSocket", connection.socket).do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as want:
            connection.wants_to_write = isinstance(want, ssl.SSLWantWriteError)
            self._update_selector(connection)
        except ssl.SSLEOFError, ConnectionError:
            # The broker may have failed, so the client tries again.
            self._on_disconnect(connection)
        except OSError as error:
            self._fail_authentication(connection, error)
        else:
            connection.is_shaking_hands = False
            self._begin_authentication(connection)
            self._flush(connection)

    def _begin_authentication(
        self, connection: _SecureConnection, *, is_first: bool = True
    ) -> None:
        try:
            sasl = self._connection_security.sasl_exchange()
        except UsageError as error:
            self._fail_authentication(connection, error)
            return
        if sasl is None:
            self._queue_held_requests(connection)
            return
        connection.sasl = sasl
        first = sasl.first_frame() if is_first else sasl.handshake_frame()
        connection.unsent.append(memoryview(first))
        if not is_first:
            self._update_selector(connection)

    def _continue_authentication(self, connection: _SecureConnection, frame: Any) -> None:
        assert connection.sasl is not None
        try:
            request = connection.sasl.on_response(frame)
        except UnsupportedMechanism as other:
            if self._connection_security.switch_mechanism(other):
                self._reconnect(connection)
            else:
                self._fail_authentication(connection, other)
        except (SaslRefused, RemoteProtocolError) as error:
            self._fail_authentication(connection, error)
        else:
            if request is not None:
                connection.unsent.append(memoryview(request))
            else:
                if connection.sasl.lifetime_ms > 0:
                    part = random.uniform(*SESSION_PART)
                    lifetime_s = connection.sasl.lifetime_ms / 1000
                    connection.again_s = clock.monotonic() + lifetime_s * part
                self._queue_held_requests(connection)
            self._flush(connection)

    def _queue_held_requests(self, connection: _SecureConnection) -> None:
        """Queue the requests that were held back during the handshake and authentication."""
        assert connection.held is not None
        connection.unsent.extend(connection.held)
        connection.sasl = connection.held = None
        if connection.connecting_until is not None:
            super()._on_connected(connection)

    def _reconnect(self, connection: _SecureConnection) -> None:
        """Open another connection to the same broker, because the broker closes `connection`."""
        broker_id = connection.broker_id
        requests = connection.unsent_requests()
        self._close_connection(connection)
        is_begun = self._connect(broker_id)
        if not is_begun or not all(self.send(broker_id, frame) for frame in requests):
            self._report_connect_failure(broker_id)

    def _on_connect_failed(self, connection: TcpConnection, error_number: int) -> None:
        assert isinstance(connection, _SecureConnection)
        connection.unsent = connection.unsent_requests()
        super()._on_connect_failed(connection, error_number)

    def _fail_authentication(self, connection: TcpConnection, error: Exception) -> None:
        """Record that TLS or authentication has failed, and close the connection. Other addresses
        of the host are not tried, because they would lead to the same broker."""
        broker_id = broker_of_connection(connection.broker_id)
        self.failure = authentication_error(
            self._addresses[broker_id], error, self._connection_security.user
        )
        self._why[broker_id] = f"{self.failure.what}: {self.failure.why}"
        self._close_connection(connection)
        self._report_connect_failure(connection.broker_id)

    def _on_disconnect(self, connection: TcpConnection) -> None:
        problem = getattr(connection.socket, "problem", None)
        if problem is not None:
            self._fail_authentication(connection, problem)
        else:
            super()._on_disconnect(connection)

    def _diagnose_disconnect(self, connection: TcpConnection) -> None:
        assert isinstance(connection, _SecureConnection)
        broker_id = broker_of_connection(connection.broker_id)
        if connection.is_shaking_hands:
            self._why[broker_id] += " during the TLS handshake: it may not speak TLS"
        elif self._connection_security.is_encrypted and not connection.has_versions:
            self._why[broker_id] += " after the TLS handshake: it may want a client certificate"
        else:
            super()._diagnose_disconnect(connection)
            if not connection.has_versions:
                self._silent_address = self._addresses[broker_id]

    # --- bytes

    def _update_selector(self, connection: TcpConnection) -> None:
        assert isinstance(connection, _SecureConnection)
        if connection.is_shaking_hands:
            is_writing = connection.wants_to_write
            event_mask = selectors.EVENT_WRITE if is_writing else selectors.EVENT_READ
            self._selector.modify(connection.socket, event_mask, connection)
        else:
            super()._update_selector(connection)

    def _on_writable(self, connection: TcpConnection) -> None:
        assert isinstance(connection, _SecureConnection)
        if connection.is_shaking_hands:
            self._continue_handshake(connection)
        elif connection.sasl is not None:
            self._flush(connection)
        else:
            super()._on_writable(connection)

    def _flush(self, connection: TcpConnection) -> None:
        if self._is_open(connection):
            super()._flush(connection)

    def _on_readable(
        self, connection: TcpConnection, events: list[ResponseReceived | ConnectionLost]
    ) -> None:
        assert isinstance(connection, _SecureConnection)
        if connection.is_shaking_hands:
            self._continue_handshake(connection)
            return
        # Bytes that are already decrypted do not make the socket readable.
        while self._is_open(connection):
            super()._on_readable(connection, events)
            if not self._connection_security.is_encrypted or not self._has_decrypted_bytes(
                connection
            ):
                break

    def _has_decrypted_bytes(self, connection: TcpConnection) -> bool:
        opened = cast("ssl.SSLSocket", connection.socket)
        return self._is_open(connection) and opened.pending() > 0

    def _extract_frames(
        self, connection: TcpConnection, events: list[ResponseReceived | ConnectionLost]
    ) -> None:
        assert isinstance(connection, _SecureConnection)
        if connection.sasl is None:
            super()._extract_frames(connection, events)
            return
        arrived: list[ResponseReceived | ConnectionLost] = []
        super()._extract_frames(connection, arrived)
        for event in arrived:
            if isinstance(event, ConnectionLost) or event.frame[:4] != CORRELATION_BYTES:
                events.append(event)
            elif self._is_open(connection):
                self._continue_authentication(connection, event.frame)
