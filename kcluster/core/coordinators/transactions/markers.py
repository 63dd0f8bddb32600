"""Ends decided transactions in the logs of their partitions, with WriteTxnMarkers.

    decided --> one request for each leader --> all partitions have a marker --> completed
       ^                    |
       '----RETRY_MS--------'  an error, no response, or no leader

Each partition of a transaction gets a *marker*, a record that says whether the transaction was
committed. A marker may be written twice, which changes nothing, so every error is retried until the
partition has one. Only a partition that was deleted needs none (KAFKA-5202).

A partition that refuses the producer epoch is *ahead*: it has later transactions, which
`__transaction_state` has lost. Nobody can commit them, so it gets an abort marker with the highest
epoch, and the transaction is completed with that epoch. Kafka stops sending, and leaves the
transaction incomplete (`TransactionMarkerRequestCompletionHandler`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from kcluster.basics.partitions import NO_LEADER, TopicPartition, partitions_by_topic
from kcluster.core.coordinators.transactions.transaction import State, TransactionMetadata
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

REQUESTS_MAX: Final = 500
"""How many requests of one shard may be without a response. Further transactions wait, but the
later portions of a transaction do not."""

PARTITIONS_PER_REQUEST: Final = 1000
"""A leader writes all markers of a request in one turn. So it gets those of further partitions only
when it has responded, or after `PORTION_MS` (INV-21). `Portions` cannot know when that is."""

PORTION_MS: Final = 500
"""How long the next portion of markers waits for the response to the previous one. A leader writes
a portion much sooner, but responds only when the followers of all its partitions have it too."""

RETRY_MS: Final = 100
"""How long a partition without a marker waits for the next attempt."""

OnResponse = Callable[[Turn, WriteTxnMarkersResponse | None], None]
Send = Callable[[Turn, int, WriteTxnMarkersRequest, OnResponse], None]
"""(turn, broker, request, done): sends a request to a broker. `done` is called once, with None when
there is no response."""


class DecidedTransaction(msgspec.Struct, eq=False):
    """A transaction whose outcome is stored, and the partitions that have no marker yet."""

    id: str
    transaction: TransactionMetadata
    unsent: set[TopicPartition]
    sent: set[TopicPartition] = set()
    """The partitions in requests that have no response yet, and those that wait for such a
    response."""
    ahead: set[TopicPartition] = set()
    """The partitions that have refused the producer epoch of the transaction."""


class MarkerSender(msgspec.Struct, eq=False, dict=True):
    _coordinator_epoch: int
    _image: Callable[[], ClusterImage]
    _send: Send
    _complete: Callable[[Turn, DecidedTransaction], None]
    """`_complete(turn, decided)` is called when all partitions have their marker. When it
    raises ApiError, it is called again later."""
    _deadlines: Deadlines
    _decided: dict[str, DecidedTransaction] = {}
    """The transactions that still need markers, by transactional id."""
    _due: dict[DecidedTransaction, None] = {}
    _later: dict[DecidedTransaction, None] = {}
    """The transactions that wait for the next attempt."""
    _requests: int = 0
    _is_closed: bool = False

    def __post_init__(self) -> None:
        self._retry = DelayedCall(self.retry)

    def write(self, turn: Turn, id: str, transaction: TransactionMetadata) -> None:
        """Write the markers of a transaction whose outcome is committed to this shard's log."""
        decided = DecidedTransaction(id, transaction, unsent=set(transaction.partitions))
        self._decided[id] = decided
        self._due[decided] = None
        self._send_due_markers(turn)

    def unmarked_partitions(self, id: str) -> frozenset[TopicPartition] | None:
        """Return the partitions of a transaction that have no marker yet, or None unless it is
        being ended."""
        decided = self._decided.get(id)
        return frozenset(decided.unsent | decided.sent) if decided is not None else None

    def close(self) -> None:
        """Stop sending transaction markers, because another broker coordinates these transactions
        now."""
        self._is_closed = True
        self._decided.clear()
        self._due.clear()
        self._later.clear()
        self._deadlines.remove(self._retry)

    def retry(self, turn: Turn) -> None:
        self._due |= self._later
        self._later.clear()
        self._send_due_markers(turn)

    def _send_due_markers(self, turn: Turn) -> None:
        while self._due and self._requests < REQUESTS_MAX:
            decided = next(iter(self._due))
            del self._due[decided]
            self._send_markers(turn, decided, sorted(decided.unsent))
            if not decided.sent:
                self._complete_or_retry(turn, decided)

    def _send_markers(
        self, turn: Turn, decided: DecidedTransaction, partitions: list[TopicPartition]
    ) -> None:
        """Send the markers of these unsent partitions to those leaders that are known."""
        image = self._image()
        requests: dict[tuple[int, bool], list[TopicPartition]] = {}
        for tp in partitions:
            state = image.partition(tp)
            if state is None:
                decided.unsent.discard(tp)
            elif state.leader != NO_LEADER:
                requests.setdefault((state.leader, tp in decided.ahead), []).append(tp)
        for (leader, _), led in requests.items():
            self._send_request(turn, decided, leader, led)

    def _send_request(
        self, turn: Turn, decided: DecidedTransaction, leader: int, partitions: list[TopicPartition]
    ) -> None:
        first = partitions[:PARTITIONS_PER_REQUEST]
        rest = partitions[PARTITIONS_PER_REQUEST:]

        def send_rest(later_turn: Turn) -> None:
            # `first` is still in `sent`, so its response finds out whether all have their marker.
            if not self._is_closed:
                decided.sent.difference_update(rest)
                decided.unsent.update(rest)
                self._send_markers(later_turn, decided, rest)

        def on_response(later_turn: Turn, response: WriteTxnMarkersResponse | None) -> None:
            if next_portion.due_ms:
                self._deadlines.remove(next_portion)
                send_rest(later_turn)
            self._handle_response(later_turn, decided, first, response)

        next_portion = DelayedCall(send_rest)
        if rest:
            self._deadlines.add(turn, PORTION_MS, next_portion)
        decided.unsent.difference_update(partitions)
        decided.sent.update(partitions)
        self._requests += 1
        is_ahead = decided.ahead.issuperset(partitions)
        transaction = decided.transaction.with_highest_epoch() if is_ahead else decided.transaction
        marker = WritableTxnMarker(
            producer_id=transaction.producer.id,
            producer_epoch=transaction.producer.epoch,
            transaction_result=transaction.state is State.PREPARE_COMMIT and not is_ahead,
            topics=[
                WritableTxnMarkerTopic(name=topic, partition_indexes=indexes)
                for topic, indexes in partitions_by_topic(first).items()
            ],
            coordinator_epoch=self._coordinator_epoch,
            transaction_version=transaction.version,
        )
        self._send(turn, leader, WriteTxnMarkersRequest(markers=[marker]), on_response)

    def _handle_response(
        self,
        turn: Turn,
        decided: DecidedTransaction,
        partitions: list[TopicPartition],
        response: WriteTxnMarkersResponse | None,
    ) -> None:
        self._requests -= 1
        if self._is_closed:
            return
        markers = response.markers if response is not None else ()
        errors = {
            TopicPartition(topic.name, part.partition_index): part.error_code
            for marker in markers
            for topic in marker.topics
            for part in topic.partitions
        }
        decided.sent.difference_update(partitions)
        decided.unsent.update(tp for tp in partitions if errors.get(tp) != ErrorCode.NONE)
        decided.ahead.update(tp for tp in errors if errors[tp] == ErrorCode.INVALID_PRODUCER_EPOCH)
        if not decided.sent:
            self._complete_or_retry(turn, decided)
        self._send_due_markers(turn)

    def _complete_or_retry(self, turn: Turn, decided: DecidedTransaction) -> None:
        """Complete a transaction whose marker requests all have their responses, or try again
        later."""
        if not decided.unsent:
            try:
                self._complete(turn, decided)
                del self._decided[decided.id]
                return
            except ApiError:
                # The coordinator's own log has refused the record.
                pass
        self._later[decided] = None
        if not self._retry.due_ms:
            self._deadlines.add(turn, RETRY_MS, self._retry)
