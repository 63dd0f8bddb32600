"""Keeps the open requests of clients, and sends the responses in order.

Each connection receives its responses in the order of its requests (Kafka's protocol guide,
"Network"). So a response that is ready waits until all earlier requests have their responses. A
waiting response must not refer to spans of files, which may be compacted or truncated meanwhile. So
Fetch reads only when `Call.is_next_to_respond`.

A connection is either a TCP connection, with a positive number, or one on the bus, with a negative
number. The same handlers serve both. On the bus, a response is one frame without a length prefix,
and contains the bytes of files instead of spans. A response without a frame tells the client that
its connection is closed. Nobody reports the end of a connection on the bus, so the connection's
state is dropped when all its requests have their responses.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from kcluster.basics.addresses import format_ip_like_java
from kcluster.core.broker import client_usage
from kcluster.core.broker.connection import AuthenticationGate, Connection, OpenRequest
from kcluster.core.turn import (
    ON_THE_BUS,
    Buffer,
    Files,
    FileSpan,
    RequestOrigin,
    ResponsePart,
    Turn,
)
from kcluster.errors import ErrorCode
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import RequestHeader, response_frame
from kcluster.wire.codec.message import Message, encode_parts
from kcluster.wire.messages.api_versions import ApiVersionsResponse

if TYPE_CHECKING:
    from kcluster.config import Settings
    from kcluster.core.broker.quotas.quotas import QuotaMeter
    from kcluster.core.broker.request_log import RequestLog
    from kcluster.core.broker.request_outcomes import RequestOutcomes
    from kcluster.core.ledger.rows import Acknowledgement

BUS_CLIENT_MS: Final = 10_000
"""How long a client on ZeroMQ counts as connected after its last request."""

BUS_CLIENTS_MAX: Final = 1_000
"""How many clients on ZeroMQ are counted.

When there are more, the client whose last request is oldest is forgotten."""

CLOSED_MAX: Final = 200
"""How many of the most recently closed producer connections are remembered."""

_LENGTH_PREFIX_BYTES: Final = 4
NO_BODY: Final = memoryview(b"")


class Call(msgspec.Struct, eq=False):
    """One request of a client or another broker, from its arrival until its response is sent."""

    _connections: ClientConnections
    connection: Connection
    header: RequestHeader
    body: memoryview
    """The encoded request without its header. Only the handler may use it: it is cleared
    afterwards, so that waiting requests do not keep their frames in memory."""
    parts: list[ResponsePart] | None = None
    """The response frame. None while there is no response, empty when there will be none."""
    acknowledgements: Collection[Acknowledgement] = ()
    """The batches that the response acknowledges. The ledger gets them only if it is sent."""
    when_next: Callable[[], None] | None = None
    """Called when all earlier requests of the connection have their responses."""
    is_withheld: bool = False
    """The records of a Fetch were left out, because the client has exceeded its quota."""
    session_id: int = 0
    """The fetch session that the request continues.

    A response without the records names this session."""
    mute_ms: int = 0
    """How long the broker stops reading from the connection after the response, to throttle the
    client."""
    faulty_response: FaultyResponse | None = None
    """The injected fault that will change the response to this request."""
    injected_error: int = 0
    """The error of the injected fault that this request has triggered; 0 for none."""
    refusal_cause: str = ""
    """Why the handler refuses the request for good, if the response has no field for a message."""
    response_filter: AclResponseFilter | None = None
    """The filter that applies the ACLs to the response to this request."""
    metered: QuotaMeter | None = None
    """The client's quotas, if it has any. Only then are the following fields used."""
    size: int = 0
    begun_ns: int = 0
    spent_ns: int = 0

    def start_quota_metering(self, meter: QuotaMeter, size: int) -> None:
        """Attach the client's quota meter and start timing this request, before it is handled.

        The client is throttled later, with the response. `size` is the size of the frame in
        bytes."""
        self.metered = meter
        self.size = size
        meter.start_timing(self)

    def limit_fetch_bytes(self, max_bytes: int, settings: Settings) -> int:
        """Limit the `max_bytes` of a fetch by the broker's setting and the client's quota."""
        size = min(max_bytes, settings.int("fetch.max.bytes"))
        if self.metered is not None and self.metered.fetch is not None:
            return int(min(size, self.metered.fetch.max_burst))
        return size

    @property
    def needs_decoded_response(self) -> bool:
        """Whether `respond` has to be called with a decoded response, because a quota, a fault or
        an ACL may change it."""
        modifiers = self.metered, self.faulty_response, self.response_filter
        return any(modifier is not None for modifier in modifiers)

    @property
    def is_response_recorded(self) -> bool:
        """Whether `record_response` does anything for this request."""
        return self.connection.is_tcp or self._connections.request_log is not None

    @property
    def is_next_to_respond(self) -> bool:
        """Whether all earlier requests of the connection have their responses, so that the response
        to this request would be sent at once."""
        calls = self.connection.calls
        return not calls or calls[0] is self

    @property
    def client_host(self) -> str:
        """The client's address in Java's notation. Clients on the bus run on this machine."""
        return f"/{format_ip_like_java(self.connection.origin.client or '127.0.0.1')}"

    def respond(self, turn: Turn, response: Message) -> None:
        """Respond with this message, in the version of the request. If the client has exceeded its
        quota, `mute_ms` is set, and the records of a Fetch may be left out."""
        faulty = self.faulty_response
        self.faulty_response = None
        if faulty is not None:
            changed = faulty.apply(self, response, turn)
            if changed is None:
                return
            response = changed
        if self.response_filter is not None:
            response = self.response_filter.apply(response)
        header = self.header
        version = header.api_version
        if isinstance(response, ApiVersionsResponse) and (
            response.error_code == ErrorCode.UNSUPPORTED_VERSION
            or not header.api.supports_version(version)
        ):
            # Only ApiVersions gets a response in a version that is not supported (KIP-511).
            version = 0
        if self.metered is not None:
            response = self.metered.throttle(self, response, turn.now_ms)
        error_codes: list[int] = []
        body = encode_parts(response, version, error_codes)
        if error_codes or self._connections.request_log is not None:
            self.record_response(turn, response)
        self.respond_encoded(turn, body)

    def record_response(self, turn: Turn, response: Message) -> None:
        """Let the broker remember the permanent errors in the response to a TCP client, and pass
        the response to the request log, if there is one."""
        if (request_log := self._connections.request_log) is not None:
            request_log.note_response(self.connection, self.header, response)
        if self.connection.is_tcp:
            self._connections.outcomes.record_errors(
                self.header,
                response,
                turn,
                injected_error=self.injected_error,
                cause=self.refusal_cause,
            )

    def respond_encoded(self, turn: Turn, body: list[ResponsePart]) -> None:
        """Respond with an encoded body."""
        header = self.header
        self.parts = response_frame(header.api_key, header.api_version, header.correlation_id, body)
        self._connections.send_ready_responses(turn, self)

    def end_without_response(self, turn: Turn) -> None:
        """End this request without a response (Produce with acks=0)."""
        if self.response_filter is not None:
            # ACLs have refused a part of the request. Their filter adds the errors.
            self.fail_without_response(turn, self.header.api.response_class())
            return
        if self.metered is not None:
            self.metered.throttle_without_response(self, turn.now_ms)
        self.parts = []
        self._connections.send_ready_responses(turn, self)

    def fail_without_response(self, turn: Turn, response: Message) -> None:
        """End a request that has the errors in `response`, but expects no response (Produce with
        acks=0). Only the end of the connection can tell the client."""
        if self.response_filter is not None:
            response = self.response_filter.apply(response)
        self.record_response(turn, response)
        self.close_connection(turn, "its Produce request with acks=0 has failed")

    def close_connection(self, turn: Turn, cause: str) -> None:
        """Close the connection instead of responding."""
        self._connections.close(turn, self.connection, cause)


class AclResponseFilter(Protocol):
    def apply(self, response: Message) -> Message:
        """Return a copy of the response without what ACLs hide from the client, and with the
        errors for the denied parts of its request."""


class FaultyResponse(Protocol):
    def apply(self, call: Call, response: Message, turn: Turn) -> Message | None:
        """Return the response with the fault's error, or None when nothing is sent now."""

    def error_for(self, topic: str, partition: int) -> int:
        """The error that this partition gets; 0 for none."""


class ClientConnections:
    """The connections of all clients that have sent a request."""

    def __init__(self, files: Files, outcomes: RequestOutcomes) -> None:
        self._files = files
        self.outcomes = outcomes
        self.request_log: RequestLog | None = None
        """None unless `kcluster logs --requests` runs."""
        self.by_number: dict[int, Connection] = {}
        self.gate_of: Callable[[Connection], AuthenticationGate] | None = None
        """Makes the gate of a new TCP connection. None when clients need not authenticate."""
        self.throttled = monitoring.ThrottleCounters()
        self.closed: deque[monitoring.ClientConnection] = deque(maxlen=CLOSED_MAX)
        self.has_client_fault = False
        """Whether a fault breaks the connections of this broker."""
        self._bus_clients: dict[int, int] = {}
        """The time of the last request of each client on ZeroMQ, the oldest first."""

    def get_or_create(self, number: int, origin: RequestOrigin = ON_THE_BUS) -> Connection:
        """The connection with this number. It is new when this is its first request."""
        connection = self.by_number.get(number)
        if connection is None:
            connection = self.by_number[number] = Connection(number, origin, number)
            if self.gate_of is not None and connection.is_tcp:
                connection.gate = self.gate_of(connection)
        return connection

    def send_ready_responses(self, turn: Turn, call: OpenRequest) -> None:
        """Send the response of `call`, and the responses that waited for it, unless an earlier
        request has no response yet."""
        connection = call.connection
        number = connection.number
        calls = connection.calls
        while calls:
            first = calls[0]
            parts = first.parts
            if parts is None:
                if first.when_next is not None:
                    first.when_next()
                return
            calls.popleft()
            if self.request_log is not None:
                self.request_log.end(first, turn, is_faulty=self.has_client_fault)
            if first.mute_ms:
                before = self.throttled
                self.throttled = monitoring.ThrottleCounters(
                    before.requests + 1, before.total_ms + first.mute_ms
                )
            if connection.is_tcp:
                # Reply also when there is no response, because the TCP server counts the requests
                # of a connection that have no response yet.
                turn.reply(number, parts, first.mute_ms)
                turn.acknowledgements += first.acknowledgements
            elif parts:
                for acknowledgement in first.acknowledgements:
                    acknowledgement.store()  # Messages are sent before the replies of a turn.
                turn.send(connection.bus_id, bus.KafkaResponse(), [self._join_frame(parts)])
        if not connection.is_tcp and not connection.held:
            self.by_number.pop(number, None)

    def close(self, turn: Turn, connection: Connection, cause: str) -> None:
        """Close a connection. Responses that were sent before still arrive, and requests that have
        no response yet never get one. The request log shows `cause`, a clause in which "it" is the
        client."""
        connection.close_cause = connection.close_cause or cause
        connection.calls.clear()
        connection.has_one_record = False
        if connection.is_tcp:
            turn.closes.append(connection.number)
        elif self.by_number.pop(connection.number, None) is not None:
            turn.send(connection.bus_id, bus.KafkaResponse())  # a response without a frame

    def log_close(self, address: str, cause: str, turn: Turn, client_id: str | None = None) -> None:
        """Tell the request log why the broker has closed a TCP connection. Without a cause, the
        client has closed it."""
        if cause and self.request_log is not None:
            self.request_log.note_close(client_id or "", address, cause, turn)

    def clear_fast_path_templates(self) -> None:
        """Drop the fast path's request templates of all connections, so that their next requests
        are decoded and authorized again."""
        for connection in self.by_number.values():
            connection.produce_templates.clear()
            connection.fetch_templates.clear()

    def record_bus_client(self, source: int, now_ms: int) -> None:
        """Note that a client on ZeroMQ has sent a Kafka request."""
        clients = self._bus_clients
        clients.pop(source, None)
        clients[source] = now_ms
        if len(clients) > BUS_CLIENTS_MAX:
            del clients[next(iter(clients))]

    def count_bus_clients(self, now_ms: int) -> int:
        """Return how many clients on ZeroMQ count as connected: those that have sent a request
        within the last `BUS_CLIENT_MS`."""
        clients = self._bus_clients
        while clients:
            oldest = next(iter(clients))
            if now_ms - clients[oldest] <= BUS_CLIENT_MS:
                break
            del clients[oldest]
        return len(clients)

    def on_disconnect(self, number: int, now_ms: int) -> Connection | None:
        """Forget a connection that has ended. Returns None if it has never sent a request."""
        connection = self.by_number.pop(number, None)
        if connection is not None:
            if connection.writes_to:
                is_broken = self.has_client_fault
                usage = client_usage.describe_closed(connection, now_ms, has_client_fault=is_broken)
                self.closed.append(usage)
            connection.calls.clear()
        return connection

    def _join_frame(self, parts: list[ResponsePart]) -> bytes:
        buffers: list[Buffer] = []
        for part in parts:
            if isinstance(part, FileSpan):
                buffers.append(self._files.read(part.path, part.position, part.size))
            else:
                buffers.append(part)
        return b"".join(buffers)[_LENGTH_PREFIX_BYTES:]
