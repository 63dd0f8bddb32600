"""Requests of transactional producers, which wait while their transactional id is busy.

    request --> is it the first one of its id? --> shard of the id --> response
                  | no                               | CONCURRENT_TRANSACTIONS
                  `-> waits for the others           `-> waits until the id is idle, is tried again

A transactional id is busy while its last record is being replicated, and until a decided
transaction has its markers. That takes a few milliseconds. Kafka refuses requests meanwhile, and
clients repeat them after 20 to 500 ms, which is most of the time of a short transaction. So a
request waits here for up to `BUSY_MS` before it is refused. With `--like-kafka`, only the requests
of brokers wait, because Kafka's brokers repeat them (`add.partitions.to.txn.retry.backoff.max.ms`).

The requests for an id are served in the order of their arrival. librdkafka may abort a transaction
before it knows whether a partition was added. If the abort came first, it would be refused with
INVALID_TXN_STATE, which is a fatal error there (librdkafka issue 4849).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.transactions import TransactionCoordinator
    from kcluster.core.coordinators.transactions.shard import TransactionShard
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch

BUSY_MS: Final = 1_000

Respond = Callable[["Turn", ErrorCode, "ProducerIdAndEpoch | None"], None]
ShardHandler = Callable[["Turn", "TransactionShard", "TransactionalRequest"], None]
"""(turn, shard, request): tries to carry out the request, and calls `request.respond_or_retry`
with the result. It may raise ApiError instead."""


class TransactionalRequest(Waiter):
    """A request for a transactional id, until it gets a response."""

    _requests: TransactionalRequests
    _id: str
    _queue: deque[TransactionalRequest]
    """All requests for this id that have no response yet."""
    _handler: ShardHandler
    _respond: Respond
    _until_ms: int
    _has_responded: bool = False

    def enqueue(self, turn: Turn) -> None:
        self._queue.append(self)
        if self._queue[0] is self:
            self.serve(turn)
        elif self._requests.deadlines.is_full:
            self.expire(turn)
        else:
            self._requests.deadlines.add(turn, BUSY_MS, self)

    def serve(self, turn: Turn) -> None:
        """Try to carry out this request, which is now first in the queue of its transactional
        id."""
        if self._has_responded:
            return
        self._requests.deadlines.remove(self)
        self._requests.transactions.run_on_shard(
            turn,
            self._id,
            lambda later_turn, shard: self._handler(later_turn, shard, self),
            self.respond_or_retry,
        )

    def respond_or_retry(
        self, turn: Turn, error: ErrorCode, producer: ProducerIdAndEpoch | None = None
    ) -> None:
        shard = self._requests.transactions.shard_of(self._id)
        left_ms = self._until_ms - turn.now_ms
        is_busy = error == ErrorCode.CONCURRENT_TRANSACTIONS
        if not is_busy or shard is None or left_ms <= 0 or self._requests.deadlines.is_full:
            self._finish(turn, error, producer)
            return
        self._requests.deadlines.add(turn, left_ms, self)
        shard.when_idle(self._id, lambda later_turn: later_turn.call_later(0, self.serve))

    def expire(self, turn: Turn) -> None:
        self._finish(turn, ErrorCode.CONCURRENT_TRANSACTIONS, None)

    def _finish(self, turn: Turn, error: ErrorCode, producer: ProducerIdAndEpoch | None) -> None:
        self._has_responded = True
        queue = self._queue
        is_first = queue[0] is self
        queue.remove(self)
        if not queue:
            del self._requests.by_id[self._id]
        elif is_first:
            # Retry in a separate turn, because many requests may wait for the same id.
            turn.call_later(0, queue[0].serve)
        self._respond(turn, error, producer)


class TransactionalRequests:
    """The requests of transactional producers that this broker has not responded to yet, queued by
    transactional id."""

    def __init__(self, transactions: TransactionCoordinator, deadlines: Deadlines) -> None:
        self.transactions = transactions
        self.deadlines = deadlines
        self.by_id: dict[str, deque[TransactionalRequest]] = {}
        """By transactional id, in the order of arrival."""

    def serve(
        self,
        call: Call,
        turn: Turn,
        id: str,
        fenced_version: int,
        handler: ShardHandler,
        respond: Respond,
        *,
        is_from_client: bool = True,
    ) -> None:
        """Serve the request of a transactional producer.

        `fenced_version` is the first version of its API with PRODUCER_FENCED. In earlier versions,
        the error is INVALID_PRODUCER_EPOCH (KIP-588)."""

        def respond_in_version(
            later_turn: Turn, error: ErrorCode, producer: ProducerIdAndEpoch | None
        ) -> None:
            if error == ErrorCode.PRODUCER_FENCED and call.header.api_version < fenced_version:
                error = ErrorCode.INVALID_PRODUCER_EPOCH
            respond(later_turn, error, producer)

        queue = self.by_id.setdefault(id, deque())
        wait_ms = 0 if is_from_client and self.transactions.is_like_kafka else BUSY_MS
        until_ms = turn.now_ms + wait_ms
        TransactionalRequest(self, id, queue, handler, respond_in_version, until_ms).enqueue(turn)
