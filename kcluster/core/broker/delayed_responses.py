"""Responses that wait: for a change of the metadata, such as a new topic or the end of an election
(REP-9), or until several partitions have reached an offset."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.wire.codec.message import Message

Condition = Callable[[], bool]
SendResponse = Callable[[Turn], None]


class DelayedResponse(Waiter):
    responses: DelayedResponses
    condition: Condition
    then: SendResponse

    def expire(self, turn: Turn) -> None:
        self.responses.drop(self)
        self.then(turn)


class DelayedResponses:
    """The responses of a broker that each wait until a condition is true, such as a topic having
    been created, or until a timeout."""

    def __init__(self, deadlines: Deadlines) -> None:
        self._deadlines = deadlines
        self._responses: dict[DelayedResponse, None] = {}

    def add(self, turn: Turn, wait_ms: int, condition: Condition, respond: SendResponse) -> None:
        """Call `respond` once: as soon as `condition()` is true, or after `wait_ms`. It is called
        at once when the condition is true already, or when too many requests wait."""
        if condition() or self._deadlines.is_full:
            respond(turn)
            return
        response = DelayedResponse(self, condition, respond)
        self._responses[response] = None
        self._deadlines.add(turn, wait_ms, response)

    def drop(self, response: DelayedResponse) -> None:
        self._responses.pop(response, None)

    def send_ready(self, turn: Turn) -> None:
        """Send the responses whose condition is true. Call this when the metadata has changed, or
        when another broker has replied to a probe."""
        for response in list(self._responses):
            if response in self._responses and response.condition():
                self.drop(response)
                self._deadlines.remove(response)
                response.then(turn)


class DelayedPartitionResults(Waiter):
    """A response with one result for each partition. It is sent when each partition has reached the
    offset that it waits for (see `OffsetWaitQueue`), or after a timeout."""

    deadlines: Deadlines
    call: Call
    response: Message
    open: dict[int, Any]
    """The results whose `error_code` is not known yet, by their index in the queues."""

    def add(self, result: Any) -> int:
        """Add the result of another partition that the response has to wait for, and return its
        index. Call this before `wait`."""
        index = len(self.open)
        self.open[index] = result
        return index

    def wait(self, turn: Turn, timeout_ms: int) -> None:
        """Send the response when all results are known, or after `timeout_ms`."""
        if not self.open or self.deadlines.is_full:
            self.expire(turn)
        else:
            self.deadlines.add(turn, timeout_ms, self)

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        # After a timeout, the entries stay in the queues until their offset is reached.
        if index in self.open:
            self.open.pop(index).error_code = error
            if not self.open:
                self.deadlines.remove(self)
                self.call.respond(turn, self.response)

    def expire(self, turn: Turn) -> None:
        for result in self.open.values():
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
        self.open.clear()
        self.call.respond(turn, self.response)
