"""A TCP relay between the program and a database or an HTTP service, which fails on demand.

A failure of all requests needs no protocol: a *request* is then any bytes that the program sends,
and a *response* any bytes that it gets. So it also works with TLS. To fail only one request, the
relay tells them apart by their shapes. It listens on loopback, and connects to one address.
Only `postgres/redirect.py` and `postgres/sql_errors.py` change the bytes of a connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import math
import re
import socket
import struct
import threading
import time
import zlib
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Final

import msgspec

from kcluster.basics import open_files
from kcluster.tools.trials.dependency_addresses import LOOPBACK, DependencyAddress
from kcluster.tools.trials.postgres.redirect import (
    DatabaseRedirect,
    Redirector,
    RedirectRefusal,
)
from kcluster.tools.trials.postgres.sql_errors import SqlErrorInjector
from kcluster.tools.trials.program_checks.fault_points import Failure
from kcluster.tools.trials.proxies.request_selector import RequestSelector
from kcluster.tools.trials.request_shapes import Protocol, RequestShape, ShapeReader, Statement

CONNECTIONS_MAX: Final = 1000
"""A further connection is reset."""
CHUNK_BYTES: Final = 64 << 10
"""Each direction of a connection buffers a few times this much, and then stops reading."""
WATCHED_MAX: Final = 1000
"""The most requests that `watch` lists."""
REMEMBERED_MAX: Final = 10_000
"""After this many different requests, the relay forgets which ones it has seen."""
ERRORS_MAX: Final = 100
ERROR_CHARACTERS_MAX: Final = 200
"""The relay counts so many different errors of the server, each by the start of its text."""
ALWAYS_ASKED: Final = 8
"""`is_due` is asked for the responses to this many requests of one shape, and then each time their
number has doubled. Asking is slow, and a transaction may have hundreds of equal statements."""

_HTTP_REQUEST: Final = re.compile(rb"[A-Z]{3,7} (/|https?://)")
_UNAVAILABLE: Final = (
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
)


class _Link(msgspec.Struct):
    """What the two directions of one connection share."""

    task: asyncio.Task[Any]
    redirector: Redirector | None
    sql_errors: SqlErrorInjector
    shapes: ShapeReader = msgspec.field(default_factory=ShapeReader)
    response_failure: Failure | None = None
    """The failure of the next response, if a selector has picked its request."""
    may_be_due: bool = True
    """Whether `is_due` is asked for the responses to the last request."""


class TcpRelay:
    """Forwards TCP connections to one address, and makes them fail on demand. It runs in its own
    thread, and one other thread calls its public methods."""

    def __init__(
        self, address: DependencyAddress, port: int = 0, redirect: DatabaseRedirect | None = None
    ) -> None:
        """Listen on `port`, or on a free one, and forward to `address`. With a `redirect`, forward
        only connections to PostgreSQL that it leads to the copy. Raises OSError if it cannot
        listen."""
        self.address = address
        self.refusal = ""
        """The first thing that the redirect has refused, as a sentence without any password."""
        self.refusal_hint = ""
        """What the user can do about the refusal."""
        self.has_client_that_needs_tls = False
        """Whether the redirect has refused encryption, and no client has gone on without it since.
        It is also true for a moment while a client connects, so it only explains a failure."""
        self.peak_connection_count = 0
        """The most connections that the program has had open at once."""
        self.hit_count = 0
        """How many connections and requests have met the last failure."""
        self.requests = 0
        """How many requests the program has sent."""
        self.new_requests = 0
        """How many of them differed from all before, which a health check or a retry does not."""
        self.requested_s = -math.inf
        """The monotonic time of the last request."""
        self.is_http = False
        """Whether a connection has begun with a request of plain HTTP/1."""
        self.is_opaque = False
        """Whether a connection has requests that cannot be told apart, as with TLS."""
        self.protocols: frozenset[Protocol] = frozenset()
        """The protocols that were recognised in the connections."""
        self.server_errors: Counter[str] = Counter()
        """How often the server has returned each error. Another thread has to copy it first."""
        self.error = ""
        """Why the relay cannot connect to the address, if it never could."""
        self.lacks_descriptors = False
        """Whether a connection was reset because of the limit of open files."""
        self._redirect = redirect
        self._has_connected = False
        self._failure: Failure | None = None
        self._is_due: Callable[[], bool] | None = None
        self._selector: RequestSelector | None = None
        self._failed_digest: int | None = None
        self._undone_statements: set[int] = set()
        """The digests of the statements that a selected failure has kept from taking effect, and
        that have not come again."""
        self._watched: list[RequestShape] = []
        self._watched_statements: list[RequestShape] = []
        self._checksums: set[int] = set()
        self._shape_counts: Counter[int] = Counter()
        self._deciding = asyncio.Lock()
        self._held: dict[asyncio.Task[Any], asyncio.Event] = {}
        """The connections whose request waits, each with the event that releases it."""
        self._connections: set[asyncio.Task[Any]] = set()
        self._servers: list[asyncio.Server] = []
        self._bound = _bind_loopback_sockets(port)
        """While the port refuses connections, these sockets keep other programs from taking the
        port."""
        self.port: int = self._bound[0].getsockname()[1]
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="relay", daemon=True)
        self._thread.start()
        self.end_failure()

    @property
    def has_abandoned_request(self) -> bool:
        """Whether the relay has kept a selected request from the server, and has got no request of
        that shape since. The writes that PostgreSQL has rolled back with it count too."""
        return self._failed_digest is not None or bool(self._undone_statements)

    def watch(self) -> list[RequestShape]:
        """Return a list to which the relay adds the requests from now on, until the next call."""
        self._watched = []
        return self._watched

    def watch_statements(self) -> list[RequestShape]:
        """Like `watch`, but the list gets a `Statement` for each statement of PostgreSQL."""
        self._watched_statements = []
        return self._watched_statements

    def forget_requests(self) -> None:
        """Count each request as new again, as after a restart of the program."""
        self._checksums = set()

    @contextlib.contextmanager
    def inject_failure(
        self,
        failure: Failure,
        is_due: Callable[[], bool] | None = None,
        *,
        selector: RequestSelector | None = None,
    ) -> Iterator[None]:
        """Apply a failure during the `with` block.

        For a failure of responses, a response waits until `is_due` has said whether it fails; see
        ALWAYS_ASKED. Without `is_due`, the first response fails. With a `selector`, only the
        requests that the selector picks fail, and only their connections. An SQL error needs a
        selector, which then picks among statements.
        """
        self.hit_count = 0
        self._failed_digest = None
        self._undone_statements = set()
        self._is_due = is_due
        self._shape_counts = Counter()
        self._selector = selector
        self._failure = failure
        try:
            yield
            if failure.never_responds:
                self.reset_connections(only_held=True)
        finally:
            self.end_failure()

    def end_failure(self, still_held: int = 0) -> bool:
        """End the injected failure, and forward the requests that the relay has delayed, except for
        the first `still_held` of them. Return whether any request was forwarded."""

        async def release_requests() -> bool:
            self._failure = None
            others = list(self._held)[still_held:]
            if not (self._servers or self._bound):
                self._bound = _bind_loopback_sockets(self.port)
            while self._bound:
                server = await asyncio.start_server(self._serve_connection, sock=self._bound.pop())
                self._servers.append(server)
            for connection in others:
                self._held.pop(connection).set()
            return bool(others)

        return self._call_in_loop(release_requests())

    def reset_connections(self, *, only_held: bool = False) -> None:
        """Reset all connections, or with `only_held` the connections whose request the relay is
        delaying. The server's side is closed too, or an open transaction would keep its locks."""

        async def cancel_connections() -> None:
            for connection in (connections := list(self._held if only_held else self._connections)):
                connection.cancel()
            await asyncio.gather(*connections, return_exceptions=True)

        self._call_in_loop(cancel_connections())

    def close(self) -> None:
        for server in self._servers:
            self._loop.call_soon_threadsafe(server.close)
        self.reset_connections()
        self._call_in_loop(self._loop.shutdown_default_executor())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _call_in_loop[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    @property
    def _refuses_all(self) -> bool:
        """After the first reset, the port refuses connections, because clients such as ioredis
        begin to count their retries anew when they have connected."""
        return self._failure is Failure.REFUSE and self._selector is None

    async def _serve_connection(
        self, requests: asyncio.StreamReader, client: asyncio.StreamWriter
    ) -> None:
        connection = asyncio.current_task()
        sides = [client]
        assert connection is not None
        self._connections.add(connection)
        self.peak_connection_count = max(self.peak_connection_count, len(self._connections))
        try:
            if self._refuses_all or len(self._connections) > CONNECTIONS_MAX:
                self.hit_count += self._refuses_all
                raise _ResetConnection
            if open_files.is_reserved(client.get_extra_info("socket").fileno()):
                self.lacks_descriptors = True
                raise _ResetConnection
            # Otherwise, the second part of a response waits for the client's delayed ACK (RFC 1122,
            # 4.2.3.4). asyncio sets the option only on the sockets that it makes itself.
            client.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses, server = await self._connect()
            sides.append(server)
            link = self._make_link(connection)
            async with asyncio.TaskGroup() as directions:
                directions.create_task(self._forward_requests(link, requests, client, server))
                directions.create_task(self._forward_responses(link, responses, client))
        except* _ResetConnection, asyncio.CancelledError:
            for side in sides:
                _abort_with_reset(side)
            if self._refuses_all and self._servers:
                while self._servers:
                    self._servers.pop().close()
                # A child that another thread has just forked may still have the listening socket.
                with contextlib.suppress(OSError):
                    self._bound = _bind_loopback_sockets(self.port)
        except* OSError, RuntimeError, RedirectRefusal:
            pass  # One side has ended the connection, or the redirect has.
        finally:
            self._connections.discard(connection)
            self._held.pop(connection, None)
            for side in sides:
                side.close()

    def _make_link(self, connection: asyncio.Task[Any]) -> _Link:
        def failure_of(statement: Statement, content: bytes) -> Failure | None:
            if failure := self._note_statement(statement, content):
                self._undone_statements |= {statement.digest, *sql_errors.open_writes}
            return failure

        sql_errors = SqlErrorInjector(failure_of, self._note_server_error)
        redirector = Redirector(self._redirect) if self._redirect else None
        return _Link(task=connection, redirector=redirector, sql_errors=sql_errors)

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        try:
            streams = await asyncio.open_connection(self.address.host, self.address.port)
        except OSError as error:
            self.lacks_descriptors |= error.errno == errno.EMFILE
            if not self._has_connected:
                is_unknown = isinstance(error, socket.gaierror)
                self.error = "its host is unknown" if is_unknown else "no server listens there"
            raise
        self._has_connected = True
        self.error = ""
        return streams

    def _note_request(self, link: _Link, chunk: bytes) -> RequestShape | None:
        """Count a chunk that the program has sent, and return its shape if it begins a request."""
        shape = link.shapes.read_request(chunk)
        self.is_opaque |= link.shapes.is_opaque
        if link.shapes.protocol:
            self.protocols |= {link.shapes.protocol}
        self.requests += 1
        self.requested_s = time.monotonic()
        if len(self._checksums) >= REMEMBERED_MAX:
            self.forget_requests()
        checksum = zlib.crc32(chunk)
        self.new_requests += checksum not in self._checksums
        self._checksums.add(checksum)
        if shape and len(self._watched) < WATCHED_MAX:
            self._watched.append(shape)
        if shape and shape.digest == self._failed_digest:
            self._failed_digest = None
        if self._failure and (shape or link.shapes.is_opaque):
            kind = shape.digest if shape else len(chunk)  # With TLS, only the size is known.
            self._shape_counts[kind] += 1
            count = self._shape_counts[kind]
            link.may_be_due = count <= ALWAYS_ASKED or count.bit_count() == 1
        return shape

    def _note_server_error(self, error: bytes) -> None:
        text = error.decode(errors="replace").strip()
        if len(text) > ERROR_CHARACTERS_MAX:
            text = f"{text[:ERROR_CHARACTERS_MAX]}..."
        if text in self.server_errors or len(self.server_errors) < ERRORS_MAX:
            self.server_errors[text] += 1

    def _note_statement(self, statement: Statement, content: bytes) -> Failure | None:
        """Count a statement of PostgreSQL, and return its SQL error if it gets one."""
        if len(self._watched_statements) < WATCHED_MAX:
            self._watched_statements.append(statement)
        self._undone_statements.discard(statement.digest)
        if not (self._failure and self._failure.is_sql_error):
            return None
        assert self._selector is not None
        is_selected = self._selector.selects(statement, content)
        return self._failure if is_selected and statement.can_fail else None

    def _failure_of(self, shape: RequestShape | None, chunk: bytes) -> Failure | None:
        """Return the failure that applies to a chunk that the program has sent."""
        if self._failure and self._failure.is_sql_error:
            return None
        if self._failure is None or self._selector is None:
            return self._failure
        if not (shape and self._selector.selects(shape, chunk)):
            return None
        if not self._failure.is_of_response:
            self._failed_digest = shape.digest
        return self._failure

    async def _hold(self, link: _Link) -> None:
        await self._held.setdefault(link.task, asyncio.Event()).wait()

    async def _forward_requests(
        self,
        link: _Link,
        requests: asyncio.StreamReader,
        client: asyncio.StreamWriter,
        server: asyncio.StreamWriter,
    ) -> None:
        is_first = True
        while chunk := await requests.read(CHUNK_BYTES):
            self.is_http |= is_first and bool(_HTTP_REQUEST.match(chunk))
            is_first = False
            failure = self._failure_of(self._note_request(link, chunk), chunk)
            if failure and failure.is_of_response:
                link.response_failure = failure if self._selector else None
            elif failure:
                self.hit_count += 1
                self._undone_statements |= link.sql_errors.open_writes
            if failure in (Failure.HOLD, Failure.DROP):
                await self._hold(link)
            elif failure is Failure.UNAVAILABLE and _HTTP_REQUEST.match(chunk):
                client.write(_UNAVAILABLE)
                # A client may read the response only when it has sent its whole body.
                while await requests.read(CHUNK_BYTES):
                    pass
                break
            elif failure in (Failure.REFUSE, Failure.UNAVAILABLE):
                raise _ResetConnection
            if link.redirector:
                chunk = self._apply_redirect(link.redirector, chunk, client)
            server.write(link.sql_errors.read_request(chunk))
            await server.drain()
        server.write_eof()

    def _apply_redirect(
        self, redirector: Redirector, chunk: bytes, client: asyncio.StreamWriter
    ) -> bytes:
        """Return what the server gets in place of the chunk. Raises RedirectRefusal."""
        try:
            redirected = redirector.read_request(chunk)
        except RedirectRefusal as refusal:
            self.has_client_that_needs_tls = False
            if refusal.what and not self.refusal:
                self.refusal_hint = refusal.hint  # Another thread reads it once `refusal` is set.
                self.refusal = refusal.what
            client.write(refusal.response)
            raise
        if redirected.to_client or redirected.has_startup:
            self.has_client_that_needs_tls = not redirected.has_startup
            client.write(redirected.to_client)
        return redirected.to_server

    async def _is_response_due(self, link: _Link, failure: Failure) -> bool:
        """Whether this failure applies to any response now, and not only to a selected one."""
        if self._failure is not failure or self._selector is not None:
            return False
        return self._is_due is None or (link.may_be_due and await asyncio.to_thread(self._is_due))

    async def _forward_responses(
        self, link: _Link, responses: asyncio.StreamReader, client: asyncio.StreamWriter
    ) -> None:
        while chunk := await responses.read(CHUNK_BYTES):
            if error := link.shapes.read_response(chunk):
                self._note_server_error(error)
            self.is_opaque |= link.shapes.is_opaque
            failure = link.response_failure
            link.response_failure = None
            if await self._is_response_due(link, Failure.HOLD_RESPONSE):
                failure = Failure.HOLD_RESPONSE
            if failure and failure is self._failure:
                self.hit_count += 1
                if failure is Failure.LOSE_RESPONSE:
                    raise _ResetConnection
                await self._hold(link)
            async with self._deciding:
                if await self._is_response_due(link, Failure.LOSE_RESPONSE):
                    # The response to the write may come on another connection.
                    self._failure = None
                    self.hit_count = len(self._connections)
                    for connection in self._connections:
                        connection.cancel()
                    return
            errors_before = link.sql_errors.error_count
            chunk = link.sql_errors.read_response(chunk)
            self.hit_count += link.sql_errors.error_count - errors_before
            client.write(chunk)
            await client.drain()
        client.write_eof()


class _ResetConnection(Exception):
    """Ends a connection with a reset."""


def _abort_with_reset(side: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):  # The socket is closed already.
        no_lingering = struct.pack("ii", 1, 0)
        side.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_lingering)
    side.transport.abort()


def _bind_loopback_sockets(port: int) -> list[socket.socket]:
    """Take the port on both loopback addresses, because a client may resolve `localhost` to either.
    The sockets do not listen yet."""
    while True:
        first = _bind_socket(socket.AF_INET, LOOPBACK[0], port)
        try:
            return [first, _bind_socket(socket.AF_INET6, LOOPBACK[1], first.getsockname()[1])]
        except OSError as error:
            if error.errno != errno.EADDRINUSE:  # The machine has no IPv6.
                return [first]
            first.close()
            if port:
                raise


def _bind_socket(family: int, host: str, port: int) -> socket.socket:
    with contextlib.ExitStack() as unless_bound:
        bound = unless_bound.enter_context(socket.socket(family))
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((host, port))
        unless_bound.pop_all()
    return bound
