"""Produce requests of transactions, which wait until the coordinator knows their partitions.

    request --> is it the first one of the transaction in a partition?
                  | no                    | yes: ask the coordinator (`transaction_verification.py`)
                  v                       v
                append <-- the response, or the error for this partition

From Produce 12 on, the request also adds the partition to the transaction.

Clients have several requests in flight. While one request waits, the requests behind it from the
same producer wait as well, so that all are appended in the order of their arrival. (Kafka serves
one request of a connection at a time.) Other producers are not held up.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.transaction_verification import LOST_MARKER, UNCERTAIN
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.batches import HEADER_BYTES, read_header

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.transaction_verification import TransactionVerifier
    from kcluster.core.turn import Turn
    from kcluster.wire.messages.produce import ProduceRequest

ABORTABLE_VERSION = 11
"""The first version of Produce with TRANSACTION_ABORTABLE."""

ADDING_VERSION = 12
"""The first version of Produce whose clients leave it to the broker to add partitions to their
transaction (version 2 of the protocol, KIP-890)."""

LOST_MARKER_ERRORS = {
    "apache-kafka-java": ErrorCode.INVALID_PRODUCER_EPOCH,
    "librdkafka": ErrorCode.UNKNOWN_PRODUCER_ID,
    "confluent-kafka": ErrorCode.UNKNOWN_PRODUCER_ID,
}
"""The error for a write that TXN-15 refuses, by the beginning of the client's software name
(KIP-511). Other clients get TRANSACTION_ABORTABLE. No single error lets all clients go on:

- Kafka Streams ends after TRANSACTION_ABORTABLE (`RecordCollectorImpl.recordSendError`), and Java's
  producer repeats a batch after UNKNOWN_PRODUCER_ID (`TransactionManager.canRetry`).
- librdkafka ends after INVALID_PRODUCER_EPOCH. The refused batch leaves a gap in its sequence
  numbers, which it closes with a new epoch only after UNKNOWN_PRODUCER_ID
  (`rd_kafka_handle_idempotent_Produce_error`).
- After either of these two, kafka-python 3.0 drops the transaction, and its commit still returns
  without an error (`TransactionManager.classify_batch_error`)."""

Append = Callable[["Turn", dict[TopicPartition, ApiError]], object]
"""(turn, refused): appends the batches of a request and responds to it. `refused` has the errors of
partitions whose batches must not be appended."""

Key = tuple[str, ProducerIdAndEpoch]
"""(transactional id, producer)"""


class PendingProduce(msgspec.Struct, eq=False):
    """A Produce request that is not appended yet, and what is known about its partitions."""

    call: Call
    request: ProduceRequest
    append: Append
    producer_id: int
    sequences: dict[TopicPartition, int]
    """The first sequence number in each partition with a transactional batch."""
    adds: bool
    errors: dict[TopicPartition, ErrorCode] = {}
    """The errors of the partitions that could not be verified. See
    `transaction_verification.OnVerified`."""
    size: int = 0

    def copy_batches(self) -> None:
        """Copy the batches, because the received frame is valid only during its turn."""
        for topic in self.request.topic_data:
            for data in topic.partition_data:
                data.records = memoryview(bytearray(data.records or b""))
                self.size += len(data.records)


class TransactionalProduceQueue:
    """All Produce requests of transactions that a broker has not appended yet."""

    def __init__(self, state: BrokerState, verifier: TransactionVerifier) -> None:
        self._state = state
        self._verification = verifier
        self._waiting: dict[Key, deque[PendingProduce]] = {}
        """In the order of arrival. The first request waits for the coordinator."""
        self._count = 0
        self._bytes = 0

    def verify_and_append(
        self, call: Call, request: ProduceRequest, append: Append, turn: Turn
    ) -> None:
        """Call `append`, now or later, once the request's partitions have been checked to be in the
        producer's transaction. The connection is closed instead if the broker may no longer serve
        clients by then."""
        assert request.transactional_id is not None
        producers, sequences = self._producers_and_sequences(request)
        producer = next(iter(producers), ProducerIdAndEpoch(-1, -1))
        adds = call.header.api_version >= ADDING_VERSION
        arrived = PendingProduce(call, request, append, producer.id, sequences, adds)
        if len(producers) != 1:
            # There is nothing to verify, or the request is refused as by Kafka's ReplicaManager.
            arrived.errors = dict.fromkeys(sequences, ErrorCode.INVALID_PRODUCER_ID_MAPPING)
            self._append_request(turn, arrived)
            return
        key = request.transactional_id, producer
        queue = self._waiting.get(key)
        if queue is None and not self._unverified_partitions(key, arrived):
            self._append_request(turn, arrived)
        elif self._count >= LIMITS.unverified_requests or self._bytes >= LIMITS.unverified_bytes:
            arrived.errors = dict.fromkeys(sequences, ErrorCode.COORDINATOR_NOT_AVAILABLE)
            self._append_request(turn, arrived)
        else:
            arrived.copy_batches()
            self._count += 1
            self._bytes += arrived.size
            if queue is not None:
                queue.append(arrived)
            else:
                self._waiting[key] = deque([arrived])
                self._serve_queue(turn, key)

    def _producers_and_sequences(
        self, request: ProduceRequest
    ) -> tuple[set[ProducerIdAndEpoch], dict[TopicPartition, int]]:
        """Return the producers of a request's transactional batches, and the first sequence number
        in each partition that has such a batch."""
        producers: set[ProducerIdAndEpoch] = set()
        sequences: dict[TopicPartition, int] = {}
        for topic in request.topic_data:
            name = topic.name or self._state.image.topic_names.get(topic.topic_id, "")
            for data in topic.partition_data:
                if data.records is None or len(data.records) < HEADER_BYTES:
                    continue
                header = read_header(data.records)
                if header.is_transactional and header.producer_id >= 0:
                    producers.add(ProducerIdAndEpoch(header.producer_id, header.producer_epoch))
                    sequences[TopicPartition(name, data.index)] = header.base_sequence
        return producers, sequences

    def _unverified_partitions(
        self, key: Key, pending_produce: PendingProduce
    ) -> list[TopicPartition]:
        """Return the partitions of a request for which the transaction coordinator still has to
        confirm that they are in the transaction."""
        _, producer = key
        return [
            tp
            for tp in pending_produce.sequences
            if tp not in pending_produce.errors
            and self._verification.is_needed(tp, producer, adds=pending_produce.adds)
        ]

    def _serve_queue(self, turn: Turn, key: Key) -> None:
        """Append a producer's waiting Produce requests in order. Stop at the first one with
        unverified partitions, and ask the transaction coordinator about them."""
        queue = self._waiting[key]
        while queue:
            waiting = queue[0]
            if self._unverified_partitions(key, waiting):
                # librdkafka sends a request for each partition, so ask about the partitions of the
                # later requests as well.
                partitions = {
                    tp: None for queued in queue for tp in self._unverified_partitions(key, queued)
                }
                try:
                    self._request_verification(turn, key, list(partitions), adds=waiting.adds)
                    return
                except ApiError as error:
                    self._set_errors(key, dict.fromkeys(partitions, error.code))
            queue.popleft()
            self._count -= 1
            self._bytes -= waiting.size
            self._append_request(turn, waiting)
        del self._waiting[key]

    def _request_verification(
        self, turn: Turn, key: Key, partitions: list[TopicPartition], *, adds: bool
    ) -> None:
        """Ask the transaction coordinator about these partitions, and continue with the queue when
        it responds. Raise ApiError when there is no coordinator."""

        def on_verified(later_turn: Turn, errors: dict[TopicPartition, ErrorCode]) -> None:
            self._set_errors(key, errors)
            self._serve_queue(later_turn, key)

        id, producer = key
        self._verification.verify(turn, id, producer, partitions, on_verified, adds=adds)

    def _set_errors(self, key: Key, errors: dict[TopicPartition, ErrorCode]) -> None:
        """Add verification errors to all Produce requests of this producer that are waiting now.
        Requests that arrive later are verified again."""
        for waiting in self._waiting[key]:
            waiting.errors |= errors

    def _require_first_sequence_zero(self, pending_produce: PendingProduce) -> None:
        """Set OUT_OF_ORDER_SEQUENCE_NUMBER for each partition in which a new producer's first batch
        does not have sequence 0. Version 2 of the transaction protocol requires that, so that no
        later batch overtakes the first (KAFKA-18202)."""
        for tp, sequence in pending_produce.sequences.items():
            replica = self._state.replicas.get(tp)
            if replica is None or replica.leader is None:
                continue
            is_first = pending_produce.producer_id not in replica.log.producers
            if sequence and is_first and tp not in pending_produce.errors:
                pending_produce.errors[tp] = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER

    def _append_request(self, turn: Turn, pending_produce: PendingProduce) -> None:
        call = pending_produce.call
        if pending_produce.adds:
            self._require_first_sequence_zero(pending_produce)
        if self._state.may_serve:
            refused = {
                tp: _verification_error(code, call) for tp, code in pending_produce.errors.items()
            }
            pending_produce.append(turn, refused)
        else:
            # Another broker may lead the partitions by now (INV-19). The client tries again.
            call.close_connection(turn, "the broker may no longer lead the partitions")


def _verification_error(error: ErrorCode, call: Call) -> ApiError:
    """Convert an error of a transaction's verification to the error for the Produce response, as in
    Kafka's AddPartitionsToTxnManager and ReplicaManager."""
    if error in UNCERTAIN:
        # Clients repeat the request after this error, and do not look for another leader.
        return ApiError(
            ErrorCode.NOT_ENOUGH_REPLICAS,
            "Unable to verify the partition has been added to the transaction. "
            f"Underlying error: {error.name}",
        )
    if error == LOST_MARKER:
        for software, code in LOST_MARKER_ERRORS.items():
            if call.connection.software.startswith(software):
                return ApiError(code, "The transaction was open at an unclean election.")
        error = ErrorCode.TRANSACTION_ABORTABLE
    if error == ErrorCode.PRODUCER_FENCED:
        return ApiError(ErrorCode.INVALID_PRODUCER_EPOCH)
    if error == ErrorCode.TRANSACTION_ABORTABLE and call.header.api_version < ABORTABLE_VERSION:
        return ApiError(ErrorCode.INVALID_TXN_STATE, "Partition was not added to the transaction")
    return ApiError(error)
