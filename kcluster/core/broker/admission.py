"""Decides when a request is served: at once, when the broker is ready, or later if it is large.

    frame -> is the broker ready? -> does it name few topics and partitions? -> its handler
                 | no                              | no
                 `-> waits until it is             `-> large: served one at a time, with a pause
                                                       after each one that took long

The time to handle a request grows with the number of topics and partitions that it names, up to 25
or 70 ms for the largest allowed requests, and all other requests wait meanwhile. No client needs to
name many more topics and partitions than exist. So requests that name many more are served with
pauses between them, even when each one arrives on its own connection. The first large request does
not wait.

Requests that follow a waiting request on the same connection are served after it, as in Kafka.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Final

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.access_events import AccessFailureReporter
from kcluster.core.broker import requests
from kcluster.core.broker.connection import OTHER_BROKER, Connection
from kcluster.core.turn import (
    ON_THE_BUS,
    ConnectionClosed,
    ConnectionFailed,
    ConnectionRefused,
    EventHandlers,
    MessageHandlers,
    MessageReceived,
    Request,
    Turn,
)
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.faults import ClientFault, SetFaults
from kcluster.wire.bus.request_fault import RequestFault

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.quotas.quotas import Stopwatch

HELD_REQUESTS: Final = 1000
"""How many requests may wait here. When one more arrives, its connection is closed."""

NS_PER_MS: Final = 1_000_000

HARMLESS_NS: Final = NS_PER_MS // 2
"""A large request that takes at most this long causes no pause."""

PAUSE_FACTOR: Final = 200
"""After a large request that took longer than `HARMLESS_NS`, the next one waits for the excess time
multiplied by this factor."""


class RequestAdmission:
    def __init__(self, broker: BrokerContext, stopwatch: Stopwatch, random: Random) -> None:
        self._broker = broker
        self._random = random
        self.stopwatch = stopwatch
        self._early: dict[Connection, None] = {}
        """Connections whose requests arrived before this broker was ready, the oldest first."""
        self._large: dict[Connection, None] = {}
        """Connections whose first waiting request is large. The one that has waited longest is
        first.
        """
        self._postponed: dict[Connection, None] = {}
        """Connections whose next request is being delayed by an injected fault."""
        self._free_at_ms = 0
        """The time at which the next large request may be served."""
        self._is_armed = False
        """The timer for the next large request is running."""
        self._numbers: dict[int, int] = {}
        """The highest number of a request from each other broker, by broker id."""

    @property
    def events(self) -> EventHandlers:
        connections = self._broker.connections
        failures = AccessFailureReporter()
        return {
            Request: lambda event, turn: self.serve_or_hold(
                connections.get_or_create(event.connection, event.origin), event.frame, turn
            ),
            ConnectionClosed: self._on_connection_closed,
            ConnectionRefused: lambda event, turn: connections.log_close(
                event.address, event.cause, turn
            ),
            ConnectionFailed: lambda event, turn: failures.report_failed_authentication(
                "", event.address, "", event.cause, turn
            ),
        }

    @property
    def messages(self) -> MessageHandlers:
        return {bus.KafkaRequest: self.on_bus_request, SetFaults: self._set_faults}

    def on_bus_request(
        self, message: bus.KafkaRequest, received: MessageReceived, turn: Turn
    ) -> None:
        """Serve a request that has arrived over ZeroMQ, from a client or another broker."""
        broker = self._broker
        source = received.source
        if not received.payload or source in (SUPERVISOR, COORDINATOR):
            return
        if source < 0:
            broker.connections.record_bus_client(source, turn.now_ms)
            connection = broker.connections.get_or_create(source)
        elif not broker.state.may_serve or message.number <= self._numbers.get(source, -1):
            return
        else:
            self._numbers[source] = message.number
            # Each request of a broker has its own connection, so that no response has to wait for
            # the responses to earlier requests.
            connection = Connection(OTHER_BROKER, ON_THE_BUS, bus_id=source)
        # The log writes offsets into batches, and ZeroMQ's buffers are not writable.
        self.serve_or_hold(connection, memoryview(bytearray(received.payload[0])), turn)

    def serve_or_hold(self, connection: Connection, frame: memoryview, turn: Turn) -> None:
        """Serve one request frame, now or later. The frame must be writable, and must not change
        until the broker's current turn (one pass of its event loop) ends."""
        broker = self._broker
        if not connection.held:
            if not broker.state.may_serve:
                # The broker has no metadata yet, or its metadata may be outdated (INV-19).
                self._early[connection] = None
            elif (
                (connection.gate is not None and not connection.gate.admit_request(frame, turn))
                or requests.serve_on_fast_path(broker, connection, frame, turn)
                or requests.serve(
                    broker, connection, frame, turn, max_objects=self._max_ordinary_elements()
                )
            ):
                return
            else:
                self._large[connection] = None
                self._schedule_large_request(turn)
        if self._can_hold_request(len(frame)):
            # Copy the frame, because the received one is valid only during its turn.
            connection.held.append(memoryview(bytearray(frame)))
        else:
            self.on_disconnect(connection)
            cause = "the broker cannot serve its request yet, and has no room to keep it"
            broker.connections.close(turn, connection, cause)

    def serve_early_requests(self, turn: Turn) -> None:
        """Serve the requests that waited for the broker to become ready."""
        early = self._early
        self._early = {}
        for connection in early:
            self._serve_held_requests(connection, turn)
        self._schedule_large_request(turn)

    def postpone(self, call: Call, frame: memoryview) -> Callable[[Turn], None]:
        """Hold back a request that has just arrived, and all later ones of its connection, until
        the returned function is called."""
        connection = call.connection
        connection.calls.remove(call)
        connection.held.append(memoryview(bytearray(frame)))
        self._postponed[connection] = None

        def serve_postponed(turn: Turn) -> None:
            if connection in self._postponed:
                del self._postponed[connection]
                self._serve_held_requests(connection, turn)

        return serve_postponed

    def _serve_large_request(self, turn: Turn) -> None:
        self._is_armed = False
        if not self._large or not self._broker.state.may_serve:
            return
        connection = next(iter(self._large))
        del self._large[connection]
        large = connection.held.pop(0)
        begun_ns = self.stopwatch()
        requests.serve(self._broker, connection, large, turn, max_objects=LIMITS.request_objects)
        took_ns = self.stopwatch() - begun_ns
        excess_ns = max(took_ns - HARMLESS_NS, 0)
        self._free_at_ms = turn.now_ms + excess_ns * PAUSE_FACTOR // NS_PER_MS
        self._serve_held_requests(connection, turn)
        self._schedule_large_request(turn)

    def on_disconnect(self, connection: Connection) -> None:
        """Drop the waiting requests of a closed connection."""
        connection.held.clear()
        self._early.pop(connection, None)
        self._large.pop(connection, None)
        self._postponed.pop(connection, None)

    def _on_connection_closed(self, event: ConnectionClosed, turn: Turn) -> None:
        broker = self._broker
        connection = broker.connections.on_disconnect(event.connection, turn.now_ms)
        if connection is None:
            broker.connections.log_close(event.address, event.cause, turn)
        else:
            cause = connection.close_cause or event.cause
            broker.connections.log_close(event.address, cause, turn, connection.client_id)
            self.on_disconnect(connection)
            broker.read_positions.on_disconnect(connection, turn.now_ms)
        if broker.used_shares is not None:
            broker.used_shares.on_disconnect(event.connection, turn)

    def _set_faults(self, message: SetFaults, received: MessageReceived, turn: Turn) -> None:
        broker = self._broker
        faults = {
            number: fault
            for number, fault in message.faults.items()
            if isinstance(fault, RequestFault)
        }
        broker.connections.has_client_fault = ClientFault in map(type, message.faults.values())
        request_faults = broker.request_faults
        if request_faults is None and faults:
            from kcluster.core.broker.request_faults import (  # noqa: PLC0415 - rarely needed
                RequestFaults,
            )

            request_faults = RequestFaults(
                _state=broker.state,
                _peers=broker.peers,
                _deadlines=broker.deadlines,
                _random=self._random,
                _first_batches=broker.refused_first_batches,
                _sessions=broker.fetch_sessions,
                _postpone=self.postpone,
            )
        broker.request_faults = request_faults if faults else None
        if request_faults is not None:
            request_faults.set_faults(faults, turn)

    def _serve_held_requests(self, connection: Connection, turn: Turn) -> None:
        held_requests = connection.held
        connection.held = []
        for frame in held_requests:
            self.serve_or_hold(connection, frame, turn)

    def _schedule_large_request(self, turn: Turn) -> None:
        if self._large and not self._is_armed:
            self._is_armed = True
            turn.call_later(max(self._free_at_ms - turn.now_ms, 0), self._serve_large_request)

    def _can_hold_request(self, size: int) -> bool:
        waiting = itertools.chain(self._early, self._large, self._postponed)
        sizes = [len(frame) for connection in waiting for frame in connection.held]
        return len(sizes) < HELD_REQUESTS and sum(sizes) + size <= LIMITS.held_request_bytes

    def _max_ordinary_elements(self) -> int:
        """Return how many array elements and tagged fields a request may have without being large:
        enough to name every topic and partition of the cluster, and some more."""
        image = self._broker.state.image
        topics_and_partitions = len(image.topics) + image.partition_count
        return min(LIMITS.ordinary_objects + 2 * topics_and_partitions, LIMITS.request_objects)
