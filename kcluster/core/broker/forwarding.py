"""Forwards requests to the controller and passes on its responses (KIP-590).

A request may be lost with the controller's process, and so may its response. So the broker sends it
again when the controller has restarted, and when the response is overdue. The controller carries
out each request once (REP-13, see `core/metadata/response_cache.py`). Without a response in time,
the client gets REQUEST_TIMED_OUT.

The broker decodes each request before it forwards it. So the controller never receives malformed
bytes, and the broker can return an error for each resource in the request.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Buffer, Turn
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.bus.servers import Forward, Forwarded
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.error_responses import error_response

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.state import BrokerState

OnResponse = Callable[[Turn, int, memoryview | None], None]
"""(turn, error, response body). There is a body only when the error is 0."""

GRACE_MS: Final = 1500
"""Added to the request's own timeout. The controller may wait 1 s until the brokers have applied a
change (REP-10), and its response is more precise than a timeout."""

UNTIMED_MS: Final = 5000
"""The timeout of requests that have no field for one."""

LONGEST_MS: Final = 300_000
"""Longer timeouts of clients are reduced to this."""

OVERDUE_MS: Final = 2000
"""How long the broker waits for a response before it resends a request to the same controller
process. The response may take 1 s, until the brokers have applied a change (REP-10)."""


def forward(forwards: RequestForwarder, call: Call, request: Message, turn: Turn) -> None:
    """Forward a client's request to the controller, and pass the controller's response on to the
    client."""
    key = call.header.api_key
    version = call.header.api_version
    client_id = call.header.client_id

    def decode_response(body: memoryview) -> Message:
        # The controller's response needs no limit: each element has at least one byte.
        return decode(APIS[key].response_class, body, version, max_objects=len(body))

    def on_controller_response(later_turn: Turn, error: int, body: memoryview | None) -> None:
        if body is None:
            call.respond(later_turn, error_response(key, request, error, _error_message(error)))
        elif call.needs_decoded_response:
            call.respond(later_turn, decode_response(body))
        else:
            if call.is_response_recorded:
                call.record_response(later_turn, decode_response(body))
            call.respond_encoded(later_turn, [bytes(body)])

    timeout_ms = min(getattr(request, "timeout_ms", UNTIMED_MS), LONGEST_MS)
    forwards.send(
        turn=turn,
        api_key=key,
        api_version=version,
        body=call.body,
        client_id=client_id,
        timeout_ms=timeout_ms,
        done=on_controller_response,
    )


def _error_message(error: int) -> str:
    if error == ErrorCode.REQUEST_TIMED_OUT:
        return "the coordinator did not respond in time, so the request may or may not take effect"
    return ErrorCode(error).name


class ForwardedRequest(Waiter):
    forwards: RequestForwarder
    message: Forward
    body: bytes
    done: OnResponse
    sent_ms: int = 0

    def expire(self, turn: Turn) -> None:
        self.forwards.drop(self.message.correlation)
        self.done(turn, ErrorCode.REQUEST_TIMED_OUT, None)


class RequestForwarder:
    def __init__(self, state: BrokerState, deadlines: Deadlines) -> None:
        self._deadlines = deadlines
        self._pending: dict[int, ForwardedRequest] = {}
        """By correlation id, in ascending order."""
        self._pending_bytes = 0
        self._next = state.first_number
        self._controller = 0
        """The incarnation of the controller that has last responded to a heartbeat."""

    def send(
        self,
        turn: Turn,
        api_key: int,
        api_version: int,
        body: Buffer,
        client_id: str | None,
        timeout_ms: int,
        done: OnResponse,
    ) -> None:
        """Forward a request. `done` is called once, in a later turn."""
        correlation = self._next
        self._next += 1
        timeout_ms = max(timeout_ms, 0)
        message = Forward(correlation, api_key, api_version, client_id, timeout_ms)
        # Copy the body: it is part of a frame that is valid only during this turn.
        pending = ForwardedRequest(self, message, bytes(body), done)
        is_full = self._deadlines.is_full or self._pending_bytes > LIMITS.held_request_bytes
        self._pending[correlation] = pending
        self._pending_bytes += len(pending.body)
        if is_full:
            # The controller has been unreachable for a long time. The request ends without having
            # been sent.
            self._deadlines.add(turn, 1, pending)
            return
        self._deadlines.add(turn, timeout_ms + GRACE_MS, pending)
        self._send(turn, pending)

    def _send(self, turn: Turn, pending: ForwardedRequest) -> None:
        pending.sent_ms = turn.now_ms
        first_open = next(iter(self._pending))
        message = msgspec.structs.replace(pending.message, first_open=first_open)
        turn.send(COORDINATOR, message, [pending.body])

    def resend_pending(self, turn: Turn, incarnation: int) -> None:
        """Resend the forwarded requests that the controller may not have received: all of them if
        it has restarted, otherwise the overdue ones. Call this when the controller has responded to
        a heartbeat, which shows that it is reachable. `incarnation` identifies its process."""
        is_new = incarnation != self._controller
        self._controller = incarnation
        for pending in self._pending.values():
            if is_new or turn.now_ms - pending.sent_ms >= OVERDUE_MS:
                self._send(turn, pending)

    def on_response(self, message: Forwarded, body: memoryview | None, turn: Turn) -> None:
        pending = self.drop(message.correlation)
        if pending is not None:
            self._deadlines.remove(pending)
            if message.error == ErrorCode.NONE and body is None:
                pending.done(turn, ErrorCode.UNKNOWN_SERVER_ERROR, None)
            else:
                pending.done(turn, message.error, body)

    def drop(self, correlation: int) -> ForwardedRequest | None:
        pending = self._pending.pop(correlation, None)
        if pending is not None:
            self._pending_bytes -= len(pending.body)
        return pending
