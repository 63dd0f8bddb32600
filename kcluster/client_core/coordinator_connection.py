"""Finds the coordinator of a group or of a transactional id, and sends requests to it.

When the coordinator is lost, or says that it is no longer the coordinator, it is looked up again
with FindCoordinator. The sender of a request gets the error, or None, and repeats the request
itself. Consumers use the second connection of the broker (`second_connection_id`), so that a
heartbeat does not wait behind a Fetch.

A coordinator that hangs keeps its connections, and may hold the response of a JoinGroup for minutes
anyway. So the sender of such a request calls `send_find_coordinator` from time to time: by then,
the cluster may have another coordinator.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kcluster.client_core.exchange import TRANSIENT, BrokerExchange, second_connection_id
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.find_coordinator import (
    Coordinator,
    FindCoordinatorRequest,
    FindCoordinatorResponse,
)

FIND_COORDINATOR_VERSION: Final = 4
GROUP = 0
"""The key type of FindCoordinator for a group."""
TRANSACTION = 1
"""The key type of FindCoordinator for a transactional id."""

TOPICS: Final = {GROUP: "__consumer_offsets", TRANSACTION: "__transaction_state"}
"""The internal topic for each key type. The leaders of its partitions are the coordinators."""

ELSEWHERE: Final = frozenset({ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE})
"""Errors after which the coordinator is looked up again."""

NOT_YET: Final = TRANSIENT
"""Errors of a coordinator that may be temporary."""


def find_coordinator_request(key_type: int, keys: list[str]) -> FindCoordinatorRequest:
    """Build a request for the coordinators of these keys. Versions below 4 carry only the first
    key (KIP-699)."""
    return FindCoordinatorRequest(key=keys[0], key_type=key_type, coordinator_keys=keys)


class CoordinatorConnection:
    def __init__(
        self, exchange: BrokerExchange, key: str, kind: int = GROUP, *, has_fetches: bool = True
    ) -> None:
        """Prepare to find the coordinator of `key`, which is a group id or a transactional id.
        `has_fetches` says whether this client also sends Fetch requests; it then uses a second
        connection to the coordinator."""
        self.exchange = exchange
        self.key = key
        self.name = f"group {key}" if kind == GROUP else f"transactional id {key}"
        """The group or the transactional id, as messages name it."""
        self.role = "group coordinator" if kind == GROUP else "transaction coordinator"
        self.broker: int | None = None
        """Broker id of the coordinator; None while it is not known."""
        self.problem: ApiError | None = None
        """The permanent error with which FindCoordinator was refused, if any."""
        self.on_found: Callable[[int], None] = lambda now_ms: None
        """Called with now_ms when the coordinator has been found, or `problem` is set."""
        self._kind = kind
        self._has_fetches = has_fetches
        self._is_finding = False
        self._found_ms = -(1 << 62)
        self._retry_at_ms = -(1 << 62)
        """After a failed lookup, the next one waits until this time."""

    @property
    def is_known(self) -> bool:
        return self.broker is not None

    def send_request(
        self,
        request: Message,
        version: int,
        done: Callable[[Any, int], None],
        *,
        now_ms: int,
        timeout_ms: int | None = None,
        uses_fetch_connection: bool = False,
    ) -> None:
        """Send a request to the coordinator, which must be known.

        `done(response, now_ms)` is called with None when there is no response. With
        `uses_fetch_connection`, the request uses the connection of the fetches, so that it does not
        wait behind a pending JoinGroup, but at most behind a Fetch."""
        broker = self.broker
        assert broker is not None

        def on_response(response: Any, now_ms: int) -> None:
            if response is None:
                self.on_coordinator_lost(broker, now_ms)
            done(response, now_ms)

        connection = broker if uses_fetch_connection else self._connection_id(broker)
        self.exchange.send_request(
            connection, request, version, on_response, now_ms=now_ms, timeout_ms=timeout_ms
        )

    def _connection_id(self, broker: int) -> int:
        return second_connection_id(broker) if self._has_fetches else broker

    def on_error(self, code: ErrorCode, now_ms: int) -> None:
        """Handle an error response of the coordinator: look the coordinator up again if that may
        help."""
        if code in ELSEWHERE and self.broker is not None:
            self.on_coordinator_lost(self.broker, now_ms)

    def on_coordinator_lost(self, broker: int, now_ms: int) -> None:
        """Look up the coordinator again, because this broker has lost that role or does not
        respond."""
        if self.broker != broker:
            return
        self.broker = None
        pause_ms = self.exchange.timeouts.backoff_ms
        if now_ms - self._found_ms >= pause_ms:
            self.find_if_unknown(now_ms)
        else:
            # The coordinator was found only just now. An immediate FindCoordinator would return it
            # again.
            self.exchange.call_at(now_ms + pause_ms, self.find_if_unknown)

    def find_if_unknown(self, now_ms: int) -> None:
        """Look up the coordinator, unless it is known, or a lookup is under way or planned."""
        if self.broker is None and self.problem is None and now_ms >= self._retry_at_ms:
            self.send_find_coordinator(now_ms)

    def send_find_coordinator(self, now_ms: int) -> None:
        """Look up the coordinator even if it is known.

        `broker` changes if the response names another coordinator."""
        if self._is_finding:
            return
        self._is_finding = True
        self.exchange.send_to_any(
            find_coordinator_request(self._kind, [self.key]),
            FIND_COORDINATOR_VERSION,
            self._handle_find_response,
            now_ms=now_ms,
            brokers=map(self._connection_id, self.exchange.all_brokers()),
        )

    def _handle_find_response(self, response: FindCoordinatorResponse | None, now_ms: int) -> None:
        self._is_finding = False
        result: Coordinator | FindCoordinatorResponse | None = response
        if response is not None and response.coordinators:
            result = response.coordinators[0]
        if result is not None and result.error_code == ErrorCode.NONE:
            self.broker = result.node_id
            self._found_ms = now_ms
            self.exchange.waits.end(self.name)
            self.on_found(now_ms)
            return
        code = ErrorCode(result.error_code) if result is not None else ErrorCode.NONE
        if code and code not in NOT_YET:
            why = result.error_message if result is not None else ""
            self.problem = ApiError(code, f"{self.name}: {why or code.name}")
            self.on_found(now_ms)
            return
        reason = ""
        if code is ErrorCode.COORDINATOR_NOT_AVAILABLE:
            topic = TOPICS[self._kind]
            reason = f"{self.name} has no {self.role}: its partition of {topic} has no leader"
        waited_ms = self.exchange.waits.record_failure(self.name, now_ms, code, reason)
        self.exchange.try_another_broker()
        self._retry_at_ms = now_ms + self.exchange.timeouts.pause_ms(waited_ms)
        self.exchange.call_at(self._retry_at_ms, self.find_if_unknown)
