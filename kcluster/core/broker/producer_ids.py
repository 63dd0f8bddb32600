"""Gives producer ids to producers, from blocks that the controller allocates (KIP-730).

The broker requests another block when it has used all ids of the current one. When it exits, the
remaining ids of its block are never used. There are 2^63 of them, and none is given twice.

With `--like-kafka`, producers do not wait for the first block, but are refused meanwhile, as by
Kafka's RPCProducerIdManager. Kafka's manager requests each later block before it is needed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.state import BrokerState
from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.bus.servers import AllocateProducerIds, ProducerIdBlock

OnProducerId = Callable[[Turn, ErrorCode, int], None]
"""Called with the turn, an error code and the new producer id."""

ASK_AGAIN_MS: Final = 500
"""How long the broker waits for a block before it repeats its request."""
OUTSTANDING_MAX: Final = 100
"""How many unanswered requests are remembered. A response to an older request is ignored."""
WAIT_MS: Final = 5000
"""How long a producer waits for an id before it gets an error."""


class ProducerIdWaiter(Waiter):
    ids: ProducerIds
    done: OnProducerId

    def expire(self, turn: Turn) -> None:
        self.ids.drop(self)
        # Kafka's error while a broker has no block. Clients then try again.
        self.done(turn, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, -1)


class ProducerIds:
    def __init__(self, state: BrokerState, deadlines: Deadlines) -> None:
        self._state = state
        self._deadlines = deadlines
        self._next = 0
        self._end = 0
        self._first_valid = 0
        self._waiting: dict[ProducerIdWaiter, None] = {}
        self._request = state.first_number
        self._outstanding: set[int] = set()
        """Requests for blocks that have no response yet. Only the first response to each is used,
        because a repeated message would otherwise give ids twice."""
        self._asked_ms = -(1 << 62)

    def allocate(self, turn: Turn, done: OnProducerId) -> None:
        """Call `done` once with a new producer id or an error: at once if the current block has ids
        left, otherwise when the controller has sent another block or the wait has failed."""
        if self._next < self._end:
            self._next += 1
            done(turn, ErrorCode.NONE, self._next - 1)
        elif self._state.settings.like_kafka and not self._end:
            self._request_block(turn)
            done(turn, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, -1)
        elif self._deadlines.is_full:
            done(turn, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, -1)
        else:
            waiter = ProducerIdWaiter(self, done)
            self._waiting[waiter] = None
            self._deadlines.add(turn, WAIT_MS, waiter)
            self._request_block(turn)

    def skip_ids_below(self, producer_id: int) -> None:
        """Give out no lower id from now on, not even from a block that is still on its way."""
        self._first_valid = max(self._first_valid, producer_id)
        self._next = max(self._next, producer_id)

    def retry_block_request(self, turn: Turn) -> None:
        if self._waiting:
            self._request_block(turn)

    def _request_block(self, turn: Turn) -> None:
        """Request a block of producer ids from the controller, unless the last request was less
        than `ASK_AGAIN_MS` ago. If two blocks arrive because the first response was late, the
        second one is not used."""
        if turn.now_ms - self._asked_ms >= ASK_AGAIN_MS:
            self._asked_ms = turn.now_ms
            self._request += 1
            self._outstanding.add(self._request)
            self._outstanding.discard(self._request - OUTSTANDING_MAX)
            turn.send(COORDINATOR, AllocateProducerIds(self._state.broker_epoch, self._request))

    def on_block_response(self, message: ProducerIdBlock, turn: Turn) -> None:
        if message.request not in self._outstanding:
            return
        self._outstanding.discard(message.request)
        if message.error or self._next < self._end:
            return
        self._next = max(message.first, self._first_valid)
        self._end = message.first + message.count
        self._asked_ms = -(1 << 62)
        while self._waiting and self._next < self._end:
            request = next(iter(self._waiting))
            self.drop(request)
            self._deadlines.remove(request)
            self.allocate(turn, request.done)

    def drop(self, waiter: ProducerIdWaiter) -> None:
        self._waiting.pop(waiter, None)
