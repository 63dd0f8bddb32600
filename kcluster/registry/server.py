"""The HTTP server of the registry, with one thread for each connection."""

from __future__ import annotations

import contextlib
import http.server
import io
import logging
import re
import selectors
import socket
import ssl
import threading
import time
from collections.abc import Callable, Collection, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, NoReturn

import msgspec

from kcluster.basics import open_files
from kcluster.client.runners.runner import Deadline
from kcluster.registry.config_settings import log_ignored_settings
from kcluster.registry.errors import RegistryError, RegistryErrorCode
from kcluster.registry.formats.schema import TEXT_BYTES_MAX
from kcluster.registry.request import RestRequest
from kcluster.registry.routes import SchemasTopicAccess, find_route
from kcluster.registry.store import SchemaStore
from kcluster.world.host_header import may_be_dns_rebinding
from kcluster.world.http_body import MalformedBodyError, read_body_parts
from kcluster.world.tcp.accept import accept_connection

if TYPE_CHECKING:
    from kcluster.client.transport.connect import ConnectionTarget

CONTENT_TYPE: Final = "application/vnd.schemaregistry.v1+json"

CONNECTIONS_MAX: Final = 500
"""A further connection waits in the listener's queue until another connection has ended."""

IDLE_MS: Final = 60_000
"""How long the server waits for the whole of the next request, or until the client has read a
response."""

HEAD_BYTES_MAX: Final = 64 << 10
BODY_BYTES_MAX: Final = 4 * TEXT_BYTES_MAX

SMALL_BODY_BYTES: Final = 64 << 10
LARGE_BODIES_MAX: Final = 4
"""How many bodies above SMALL_BODY_BYTES are in memory at a time. Other requests wait."""

AuthenticateRequest = Callable[[str | None, bool, socket.socket], None]
Tls = Callable[[], ssl.SSLContext]

_log = logging.getLogger("kcluster.registry")


def serve(
    listeners: Sequence[socket.socket],
    connect: Callable[[], ConnectionTarget],
    *,
    tls: Tls | None = None,
    authenticate: AuthenticateRequest | None = None,
    names: Collection[str] = (),
    on_ready: Callable[[], object] = lambda: None,
) -> NoReturn:
    """Serve requests on sockets that listen already.

    `connect` returns the cluster that has `_schemas`. `tls` returns the settings for each new
    connection. `check(authorization, is_write, connection)` gets the Authorization header of each
    request, and raises RegistryError to refuse the request. Browsers may use the host names in
    `names`."""
    server = RegistryServer(SchemaStore(connect), tls, authenticate, names)
    # Half of the descriptors stay for the connections to the cluster.
    free = threading.Semaphore(max(open_files.count_fitting(CONNECTIONS_MAX, 2), 1))

    def serve_and_release(connection: socket.socket) -> None:
        try:
            server.serve_connection(connection)
        finally:
            free.release()

    selector = selectors.DefaultSelector()
    for listener in listeners:
        listener.setblocking(False)
        selector.register(listener, selectors.EVENT_READ, listener)
    on_ready()
    while True:
        for key, _ in selector.select():
            free.acquire()
            try:
                connection, _ = accept_connection(key.data)
                threading.Thread(target=serve_and_release, args=(connection,), daemon=True).start()
            except OSError, RuntimeError:
                # The client has left, or the process has no descriptor or thread to spare.
                free.release()
                time.sleep(0.01)


class RegistryServer:
    """The store, the TLS settings and the access check that all HTTP connections of the registry
    share."""

    def __init__(
        self,
        store: SchemaStore,
        tls: Tls | None,
        authenticate: AuthenticateRequest | None,
        names: Collection[str] = (),
    ) -> None:
        self.store = store
        self.tls = tls
        self.check = authenticate
        self.names = {name.strip().lower() for name in names}
        self.large_bodies = threading.Semaphore(LARGE_BODIES_MAX)
        self.logged: set[str] = set()
        """The ignored parameters about which a warning has been logged."""

    def serve_connection(self, connection: socket.socket) -> None:
        """Serve the requests of a connection until it ends, and close it."""
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            stack.enter_context(connection).settimeout(IDLE_MS / 1000)
            # Each TLS connection begins with a record of the type 22 (RFC 8446, 5.1).
            is_tls = connection.recv(1, socket.MSG_PEEK) == b"\x16"
            if is_tls:
                if self.tls is None:
                    return
                encrypted = self.tls().wrap_socket(connection, server_side=True)
                connection = stack.enter_context(encrypted)
            lacks_tls = self.tls is not None and not is_tls
            _RequestHandler(connection, self, lacks_tls=lacks_tls).handle()


class _LimitedSocketReader(io.RawIOBase):
    """Reads from a socket, within limits that hold for a whole request."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self.deadline = Deadline(IDLE_MS)
        self.head_bytes_left: int | None = None
        """The bytes that the path and the headers may still have; None while a body is read."""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self.deadline.is_over:
            raise TimeoutError
        if self.head_bytes_left is not None and self.head_bytes_left <= 0:
            message = f"The path and the headers have more than {HEAD_BYTES_MAX:,} bytes."
            raise RegistryError(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, message)
        self._connection.settimeout(max(self.deadline.left_ms, 1) / 1000)
        count = self._connection.recv_into(buffer)
        if self.head_bytes_left is not None:
            self.head_bytes_left -= count
        return count


class _RequestHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = default_request_version = "HTTP/1.1"
    raw_requestline: bytes

    def __init__(
        self, connection: socket.socket, server: RegistryServer, *, lacks_tls: bool
    ) -> None:
        self._socket = connection
        self._server = server
        self._lacks_tls = lacks_tls
        self._input = _LimitedSocketReader(connection)
        self.rfile = io.BufferedReader(self._input)
        self.wfile = connection.makefile("wb")

    def handle(self) -> None:
        self.close_connection = False
        with self.wfile:
            while not self.close_connection:
                self._input.deadline = Deadline(IDLE_MS)
                self._input.head_bytes_left = HEAD_BYTES_MAX
                self.command = ""
                self.requestline = ""
                self.request_version = self.protocol_version
                try:
                    self.handle_one_request()
                except RegistryError as error:
                    self.send_error(error.code, error.message)
                except MalformedBodyError as error:
                    self.send_error(HTTPStatus.BAD_REQUEST, str(error))

    def parse_request(self) -> bool:
        # curl sends UTF-8 without percent signs, which the base class would decode as Latin-1.
        line = self.raw_requestline
        self.raw_requestline = re.sub(rb"[\x80-\xff]", lambda high: b"%%%X" % ord(high[0]), line)
        return super().parse_request()

    def handle_expect_100(self) -> bool:
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Refuse a request that is not valid HTTP, and close the connection."""
        self.close_connection = True
        self._send_error_response(RegistryError(code, message or HTTPStatus(code).phrase))

    def log_message(self, format: str, *args: Any) -> None:
        """Requests are not logged."""

    def _handle_request(self) -> None:
        self._input.head_bytes_left = None
        with contextlib.ExitStack() as exit_stack:
            body = self._read_body(exit_stack)
            try:
                response = self._authorize_and_dispatch(body)
            except RegistryError as error:
                self._send_error_response(error)
            except Exception:
                _log.exception("the registry failed to respond to %r", self.requestline)
                message = "The registry has a bug. Its log has the details."
                self._send_error_response(RegistryError(500, message))
            else:
                self._send_http_response(HTTPStatus.OK, response)

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = do_PATCH = do_OPTIONS = _handle_request  # noqa: N815

    def _authorize_and_dispatch(self, body: bytes) -> bytes:
        if self._lacks_tls:
            raise RegistryError(HTTPStatus.BAD_REQUEST, "This registry uses TLS: use https://.")
        if may_be_dns_rebinding(self.headers, self._socket, self._server.names):
            raise RegistryError(
                RegistryErrorCode.NOT_PERMITTED,
                "A browser cannot use the registry under this host name. Use localhost, or start"
                " the cluster with -X schema.registry.allowed.hosts=NAME.",
            )
        takes_new = self.headers.get("Confluent-Accept-Unknown-Properties", "").lower() == "true"
        # confluent-kafka-python sends that header only with a body, but it always sends its own
        # version.
        takes_new |= "Confluent-Client-Version" in self.headers
        request = RestRequest.parse(self.path, body, takes_new_fields=takes_new)
        route = find_route("GET" if self.command == "HEAD" else self.command, request)
        is_write = route.needs is SchemasTopicAccess.WRITE
        # Browsers send Origin with each POST, PUT and DELETE. The registry has no pages, so every
        # origin is foreign, also an origin with the name in Host, which DNS rebinding can arrange.
        if is_write and "Origin" in self.headers:
            message = "A web page cannot change the registry, and this request has an Origin."
            raise RegistryError(RegistryErrorCode.NOT_PERMITTED, message)
        if self._server.check is not None:
            self._server.check(self.headers.get("Authorization"), is_write, self._socket)
        for name in set(request.ignored_parameters()) - self._server.logged:
            self._server.logged.add(name)
            _log.warning("the registry ignores the parameter %s, which a request has set", name)
        response = self._server.store.execute_request(
            route.needs, lambda subjects: route.run_handler(subjects, request)
        )
        # The store may run a handler several times, so the handler does not log.
        log_ignored_settings(request.settings)
        return response if isinstance(response, bytes) else msgspec.json.encode(response)

    def _read_body(self, exit_stack: contextlib.ExitStack) -> bytes:
        """Read the body of the request.

        A body above the limit is read to its end before it is refused, because a client that cannot
        send its whole body reports a broken connection, and not the response."""
        body = bytearray()
        size = 0
        for part in read_body_parts(self.headers, self.rfile):
            if size <= SMALL_BODY_BYTES < size + len(part):
                exit_stack.enter_context(self._server.large_bodies)
            size += len(part)
            if size <= BODY_BYTES_MAX:
                body += part
        if size > BODY_BYTES_MAX:
            raise RegistryError(
                HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
                f"The request has {size:,} bytes; the limit is {BODY_BYTES_MAX:,}, and that of a"
                f" schema is {TEXT_BYTES_MAX:,}.",
            )
        return bytes(body)

    def _send_error_response(self, error: RegistryError) -> None:
        # The message may quote half of a surrogate pair from a schema, which UTF-8 cannot have.
        message = error.message.encode(errors="backslashreplace").decode()
        fields = {"error_code": int(error.code), "message": message}
        self._send_http_response(error.http_status, msgspec.json.encode(fields))

    def _send_http_response(self, status: int, body: bytes) -> None:
        self._socket.settimeout(IDLE_MS / 1000)
        self.send_response_only(status)
        self.send_header("Content-Type", CONTENT_TYPE)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("X-Content-Type-Options", "nosniff")
        if status == HTTPStatus.UNAUTHORIZED:
            self.send_header("WWW-Authenticate", 'Basic realm="kcluster"')
        self.send_header("Connection", "close" if self.close_connection else "keep-alive")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
        self.wfile.flush()
