"""Runs a state machine of `client_core`: sends its requests, and gives it responses and the time.

    core.exchange.outgoing --frames--> transport --responses--> core.exchange.on_response
                         '-> VersionNegotiator chooses the version of each request

The transport reaches a broker by its id and reports lost connections. ZeroMQ and TCP differ in
nothing else. A broker may have a second connection, with an id made by `second_connection_id`.

Everything happens in the caller's thread, inside `step`. Only one thread at a time may call it.
Other threads can use the state machine while they hold `lock`, which `step` releases to wait.
"""

from __future__ import annotations

import logging
import threading
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from kcluster.basics import clock
from kcluster.client.read_only import require_read_only
from kcluster.client_core.exchange import BrokerExchange, OutgoingRequest
from kcluster.client_core.negotiation import CORRELATION, OnUnsupported, VersionNegotiator
from kcluster.client_core.wait_explainer import WaitExplainer
from kcluster.errors import ErrorCode, RemoteProtocolError
from kcluster.wire.codec.frame import parse_response_header, request_frame
from kcluster.wire.codec.message import decode
from kcluster.wire.messages.find_coordinator import FindCoordinatorResponse
from kcluster.wire.messages.metadata import MetadataResponse

CLIENT_ID = "kcluster"

LOGGER = "kcluster.client"
"""Name of the logger that gets a warning when the client has waited for over two seconds for the
same reason. When the program configures no handler, `logging` writes it to standard error."""

REASON_CHECK_MS = 250
"""How often the driver checks whether the client has been waiting so long that it should log
why."""

STEP_MS_MAX = 500
"""The longest time that `Driver.step` waits for a response, so that Ctrl-C and deadlines are
handled in time."""

RESPONSE_OBJECTS_MAX = 4_000_000
"""Most array elements in a response. Metadata has seven for each partition with three replicas."""


@dataclass(frozen=True, slots=True)
class ResponseReceived:
    """A response that a `Transport` has received. The frame has no length prefix."""

    broker_id: int
    frame: bytes | memoryview


@dataclass(frozen=True, slots=True)
class ConnectionLost:
    """The connection to a broker was lost. Outstanding responses will not arrive."""

    broker_id: int


@runtime_checkable
class Transport(Protocol):
    """Connections to the brokers of a cluster."""

    @property
    def is_ours(self) -> bool:
        """Whether all brokers are of the same kcluster release as this client, and were started
        without `--like-kafka`. Their versions are then known without an ApiVersions request."""
        ...

    def brokers(self) -> list[int]:
        """Return the ids of the bootstrap brokers, which are known before any Metadata response."""
        ...

    def learn(self, broker_id: int, host: str, port: int) -> None:
        """Set the address of a broker, as a Metadata or FindCoordinator response has it."""
        ...

    def send(self, broker_id: int, frame: bytes) -> bool:
        """Send a request frame with its length prefix. False when the broker cannot be reached."""
        ...

    def hang_up(self, broker_id: int) -> None:
        """Close the connection to this broker; the next `send` opens a new one. Responses on a
        closed connection are not reported."""
        ...

    def why_lost(self, broker_id: int) -> str:
        """Explain why `send` returned False or a connection was lost, in a text that names the
        address. It is empty when the reason is not known."""
        ...

    def wait(self, timeout_ms: int) -> list[ResponseReceived | ConnectionLost]:
        """Wait until a response arrives or a connection is lost, for up to `timeout_ms`."""
        ...

    def fileno(self) -> int:
        """For an event loop: a descriptor that is readable when `wait(0)` has something to do."""
        ...

    def next_deadline_s(self) -> float | None:
        """For an event loop: the monotonic time at which `wait(0)` has to be called even if the
        descriptor is not readable. None when there is no such time."""
        ...

    def close(self) -> None: ...


@runtime_checkable
class WakeableTransport(Transport, Protocol):
    """A transport whose client can be used by several threads, and in programs that fork. Programs
    may bring transports without these methods."""

    def wake(self) -> None:
        """Make the current or the next `wait` return at once. Any thread may call this."""
        ...

    def close_after_fork(self) -> None:
        """Close the inherited descriptors in a forked child process, without ending the parent's
        connections."""
        ...


class ClientStateMachine(Protocol):
    """A state machine of `client_core` that the driver can run."""

    exchange: BrokerExchange

    def tick(self, now_ms: int) -> None: ...

    def next_deadline(self) -> int | None: ...


class Driver:
    def __init__(
        self,
        core: ClientStateMachine,
        transport: Transport,
        *,
        on_unsupported: OnUnsupported | None = None,
        logs_waits: bool = True,
    ) -> None:
        """Prepare to run the state machine `core` over `transport`. `on_unsupported` is passed to
        `VersionNegotiator`. With `logs_waits`, long waits are logged to LOGGER."""
        self.client_id = CLIENT_ID
        self._logs_waits = logs_waits
        self.lock = threading.RLock()
        self._core = core
        self._exchange = core.exchange
        self._wait_explainer = WaitExplainer(core.exchange)
        self._transport = transport
        self._is_read_only = getattr(transport, "is_read_only", False)
        self._shared = transport if isinstance(transport, WakeableTransport) else None
        self._negotiator = None if transport.is_ours else VersionNegotiator(on_unsupported)
        self._in_flight: dict[tuple[int, int], OutgoingRequest] = {}
        """Requests without a response, by (broker id, correlation id)."""
        if hasattr(transport, "state_of"):
            self._exchange.state_of = transport.state_of
        if hasattr(transport, "controller_state"):
            self._exchange.controller_state = transport.controller_state
        self._next_reason_check_ms = 0
        self._logged_reasons: set[str] = set()
        """The reasons that were logged during the current wait."""

    def now_ms(self) -> int:
        return clock.monotonic_ns() // 1_000_000

    def next_deadline_ms(self) -> int | None:
        """Return when `step` has to be called at the latest, even if no response arrives."""
        return self._core.next_deadline()

    def wake(self) -> None:
        """Interrupt the wait for a response, if a thread is blocked in `step`."""
        if self._shared is not None:
            self._shared.wake()

    def close_after_fork(self) -> None:
        """Close the inherited connections of this driver in a forked child process."""
        if self._shared is not None:
            self._shared.close_after_fork()

    @property
    def has_unsent_requests(self) -> bool:
        """Whether the next step will send a request."""
        return bool(self._exchange.outgoing)

    @property
    def awaits_response(self) -> bool:
        """Whether a request has no response yet."""
        return bool(self._exchange.in_flight_count())

    def step(self, timeout_ms: int = STEP_MS_MAX) -> bool:
        """Send the state machine's pending requests, wait for a response or a deadline, and process
        it.

        Returns whether anything was received, or sent after waiting. An event loop then has to call
        `step` again: with ZeroMQ, a send can clear the descriptor's signal for a response that has
        already arrived."""
        with self.lock:
            self._send_outgoing()
            deadline = self._core.next_deadline()
        wait_ms = min(timeout_ms, STEP_MS_MAX)
        if deadline is not None:
            until_deadline_ms = max(0, deadline - self.now_ms())
            wait_ms = min(wait_ms, until_deadline_ms)
        events = self._transport.wait(wait_ms)
        with self.lock:
            return self._process_events(events)

    def _process_events(self, events: list[ResponseReceived | ConnectionLost]) -> bool:
        for event in events:
            if isinstance(event, ConnectionLost):
                self._on_connection_lost(event.broker_id)
            else:
                self._on_response(event)
        now_ms = self.now_ms()
        self._core.tick(now_ms)
        for broker_id in self._exchange.take_timed_out_connections():
            if not self._transport.is_ours:
                self._transport.hang_up(broker_id)
                self._on_connection_lost(broker_id, "it did not respond in time")
        if self._logs_waits and now_ms >= self._next_reason_check_ms:
            self._next_reason_check_ms = now_ms + REASON_CHECK_MS
            self._log_wait_reason(now_ms)
        return self._send_outgoing() or bool(events)

    def _send_outgoing(self) -> bool:
        negotiator = self._negotiator
        has_sent = False
        while self._exchange.outgoing:
            outgoing = self._exchange.outgoing
            self._exchange.outgoing = []
            if self._is_read_only:
                for request in outgoing:
                    require_read_only(request.request)
            if negotiator is not None:
                outgoing = [
                    ready
                    for request in outgoing
                    for ready in negotiator.set_version_or_queue(request)
                ]
            self._send(outgoing)
            has_sent = True
        return has_sent

    def _send(self, requests: list[OutgoingRequest]) -> None:
        unreachable: set[int] = set()
        for outgoing in requests:
            if outgoing.broker_id in unreachable:
                continue
            parts = request_frame(
                outgoing.request, outgoing.version, outgoing.correlation, self.client_id
            )
            if not self._transport.send(outgoing.broker_id, b"".join(parts)):
                unreachable.add(outgoing.broker_id)
            elif outgoing.response is not None:
                self._in_flight[outgoing.broker_id, outgoing.correlation] = outgoing
        for broker_id in unreachable:
            self._on_connection_lost(broker_id)

    def _log_wait_reason(self, now_ms: int) -> None:
        """Log why the client waits. Each reason is logged once, until the client has stopped
        waiting."""
        reason = self._wait_explainer.wait_reason(now_ms)
        if reason is not None and reason not in self._logged_reasons:
            self._logged_reasons.add(reason)
            logging.getLogger(LOGGER).warning("still waiting: %s", reason)
        elif reason is None and self._logged_reasons and not self._exchange.waits.open:
            self._logged_reasons.clear()

    def _on_connection_lost(self, broker_id: int, why: str = "") -> None:
        self._in_flight = {
            key: sent for key, sent in self._in_flight.items() if sent.broker_id != broker_id
        }
        if self._negotiator is not None:
            self._negotiator.forget_broker(broker_id)
        why = why or self._transport.why_lost(broker_id)
        self._exchange.on_connection_lost(broker_id, self.now_ms(), why)

    def _on_response(self, event: ResponseReceived) -> None:
        frame = memoryview(event.frame)
        if len(frame) < 4:
            what = f"broker {event.broker_id} sent a response of {len(frame)} bytes"
            raise RemoteProtocolError(f"{what}, too short for its header")
        correlation = int.from_bytes(frame[:4], "big", signed=True)
        sent = self._in_flight.pop((event.broker_id, correlation), None)
        if sent is None or sent.response is None:
            return
        _, position = parse_response_header(frame, sent.request.KEY, sent.version)
        if correlation == CORRELATION and self._negotiator is not None:
            released = self._negotiator.on_response(event.broker_id, frame[position:])
            # Requests that have timed out in the meantime are not sent: their senders repeat them.
            requests_to_send = [
                request
                for request in released
                if request.correlation == CORRELATION or self._exchange.is_still_wanted(request)
            ]
            self._send(requests_to_send)
            return
        response = decode(
            sent.response, frame, sent.version, position, max_objects=RESPONSE_OBJECTS_MAX
        )
        if isinstance(response, MetadataResponse):
            for broker in response.brokers:
                self._transport.learn(broker.node_id, broker.host, broker.port)
        elif isinstance(response, FindCoordinatorResponse):
            for coordinator in response.coordinators:
                if coordinator.error_code == ErrorCode.NONE:
                    self._transport.learn(coordinator.node_id, coordinator.host, coordinator.port)
            if not response.coordinators and response.error_code == ErrorCode.NONE:
                self._transport.learn(response.node_id, response.host, response.port)
        self._exchange.on_response(correlation, response, self.now_ms())
