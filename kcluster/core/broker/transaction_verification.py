"""Asks the transaction coordinator whether partitions are in a transaction (TXN-6).

    leader      guard in the log --AddPartitionsToTxn--> coordinator: are the partitions in it?
    marker      removes the guard
    leader      response, and the guard still stands: batches may be appended until the marker

Without the request, a batch that arrives after the end of its transaction would open another
transaction, which nobody ends: consumers with read_committed would read no further (KAFKA-12671).
Without the guard, the same could happen when the marker arrives before the response (KAFKA-14884).

A transaction that was open at an unclean election of the partition takes no more batches (TXN-15).
The log may have lost its abort marker, and the producer's next commit would then commit the aborted
records too. The refusal makes the producer abort, which ends the old transaction as well. Some
clients would commit all the same, so the transaction coordinator learns of the refusal first.

Sources: KIP-890, Kafka's AddPartitionsToTxnManager and VerificationGuard.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

import msgspec

from kcluster.basics.partitions import NO_LEADER, TopicPartition, partitions_by_topic
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)

if TYPE_CHECKING:
    from kcluster.core.broker.inter_broker_client import InterBrokerClient
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.transactions import TransactionCoordinator
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
    from kcluster.core.log.unfinished_transactions import VerificationGuard
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Turn

OnVerified = Callable[["Turn", dict[TopicPartition, ErrorCode]], None]
"""(turn, errors): the result for those partitions that are not in the transaction, or about which
the coordinator cannot tell. Batches may be appended to the others from now on."""

UNCERTAIN = frozenset(
    {
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
        # The coordinator may not know a new topic yet.
        ErrorCode.OPERATION_NOT_ATTEMPTED,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
)
"""Errors that say nothing about the transaction. The client has to repeat its request."""

OnResults = Callable[["Turn", dict[TopicPartition, ErrorCode]], None]
"""(turn, results): the transaction coordinator's error code for each partition, also NONE."""

LOST_MARKER = ErrorCode.UNKNOWN_PRODUCER_ID
"""The result for a transaction that TXN-15 refuses. The coordinator never responds with this error.
Each API turns it into an error after which its client aborts, and goes on."""


class TransactionVerifier(msgspec.Struct, eq=False):
    _state: BrokerState
    _transactions: TransactionCoordinator
    _bus_requests: InterBrokerClient

    def is_needed(self, tp: TopicPartition, producer: ProducerIdAndEpoch, *, adds: bool) -> bool:
        """Return whether the transaction coordinator must confirm that the partition is in the
        producer's transaction before its next batch is appended. For `adds`, see `verify`."""
        replica = self._state.replicas.get(tp)
        if replica is None or replica.leader is None:
            return False
        if _may_have_lost_marker(replica, producer.id):
            return True
        if replica.log.producers.has_verified_transaction(*producer):
            return False
        return adds or self._state.settings.bool("transaction.partition.verification.enable")

    def verify(
        self,
        turn: Turn,
        id: str,
        producer: ProducerIdAndEpoch,
        partitions: Collection[TopicPartition],
        done: OnVerified,
        *,
        adds: bool,
    ) -> None:
        """Ask whether these partitions, which this broker leads, are in the current transaction of
        a producer. `is_needed` says for each partition whether asking is necessary.

        With `adds`, missing partitions are added to the transaction, which may begin it. `adds` is
        for clients with version 2 of the protocol, which do not add partitions themselves.

        `done` is called once, in a later turn. Raises ApiError when there is no coordinator."""
        coordinator = self._coordinator_of(id)
        # With version 2 of the protocol, the marker of a transaction has the next epoch. A marker
        # with this epoch belongs to the transaction before.
        end_epoch = producer.epoch + adds
        guards = {
            tp: self._state.replicas[tp].log.producers.transactions.get_or_create_guard(
                producer.id, producer.epoch, end_epoch
            )
            for tp in partitions
        }

        transaction = AddPartitionsToTxnTransaction(
            transactional_id=id,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            verify_only=not adds,
        )

        def resolve(later_turn: Turn, results: dict[TopicPartition, ErrorCode]) -> None:
            errors: dict[TopicPartition, ErrorCode] = {}
            for tp, guard in guards.items():
                if error := self._resolve_guard(tp, producer.id, guard, results[tp]):
                    errors[tp] = error
            done(later_turn, errors)

        def on_results(later_turn: Turn, results: dict[TopicPartition, ErrorCode]) -> None:
            refused = [
                tp
                for tp, guard in guards.items()
                if self._final_error(tp, producer.id, guard, results[tp]) == LOST_MARKER
            ]
            if refused:
                self._forbid_commit(later_turn, coordinator, transaction, refused, results, resolve)
            else:
                resolve(later_turn, results)

        self._ask(turn, coordinator, transaction, guards, on_results)

    def _forbid_commit(
        self,
        turn: Turn,
        coordinator: int,
        transaction: AddPartitionsToTxnTransaction,
        refused: Collection[TopicPartition],
        results: dict[TopicPartition, ErrorCode],
        resolve: OnResults,
    ) -> None:
        """Have the coordinator store that the transaction must abort. `resolve` then gets `results`
        with the new ones for the refused partitions, whose guards stay until then.

        The first request cannot do this. Until its response, the records that are open in the log
        may be those of the previous transaction, whose marker is still under way.

        With version 1 of the protocol, the next transaction has the same epoch. So a late request
        can hit it, if the producer has aborted meanwhile. That costs one more abort."""

        def on_results(later_turn: Turn, new_results: dict[TopicPartition, ErrorCode]) -> None:
            resolve(later_turn, results | new_results)

        forbidding = msgspec.structs.replace(transaction, verify_only=True, must_abort=True)
        self._ask(turn, coordinator, forbidding, refused, on_results)

    def _ask(
        self,
        turn: Turn,
        coordinator: int,
        transaction: AddPartitionsToTxnTransaction,
        partitions: Collection[TopicPartition],
        on_results: OnResults,
    ) -> None:
        """Send a request about these partitions. `on_results` gets an error code for each."""

        def on_response(later_turn: Turn, response: AddPartitionsToTxnResponse | None) -> None:
            unknown = dict.fromkeys(partitions, ErrorCode.COORDINATOR_NOT_AVAILABLE)
            on_results(later_turn, unknown | _partition_errors(response))

        topics = [
            AddPartitionsToTxnTopic(name=topic, partitions=indexes)
            for topic, indexes in partitions_by_topic(partitions).items()
        ]
        transactions = [msgspec.structs.replace(transaction, topics=topics)]
        request = AddPartitionsToTxnRequest(transactions=transactions)
        self._bus_requests.send(turn, coordinator, request, on_response)

    def _coordinator_of(self, id: str) -> int:
        partition = self._transactions.partition_of(id)
        if partition is not None:
            state = self._state.image.partition(TopicPartition(self._transactions.name, partition))
            if state is not None and state.leader != NO_LEADER:
                return state.leader
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    def _final_error(
        self, tp: TopicPartition, producer_id: int, guard: VerificationGuard, error: ErrorCode
    ) -> ErrorCode:
        """Return what the transaction coordinator's result for one partition means for the write.
        It is CONCURRENT_TRANSACTIONS if the coordinator agreed, but the guard has been removed."""
        if error:
            return error
        if self._guards_of(tp).get(producer_id) is not guard:
            # The transaction has ended, or the log was truncated. When the client repeats its
            # request, the result is certain.
            return ErrorCode.CONCURRENT_TRANSACTIONS
        if _may_have_lost_marker(self._state.replicas[tp], producer_id):
            # The coordinator has the partition in the transaction, so the abort will reach it.
            return LOST_MARKER
        return ErrorCode.NONE

    def _resolve_guard(
        self, tp: TopicPartition, producer_id: int, guard: VerificationGuard, error: ErrorCode
    ) -> ErrorCode:
        """Return the final error code for one partition, and verify or remove its guard."""
        error = self._final_error(tp, producer_id, guard, error)
        guards = self._guards_of(tp)
        if not error:
            guard.is_verified = True
        elif guards.get(producer_id) is guard:
            del guards[producer_id]
        return error

    def _guards_of(self, tp: TopicPartition) -> dict[int, VerificationGuard]:
        replica = self._state.replicas.get(tp)
        return replica.log.producers.transactions.guards if replica is not None else {}


def _may_have_lost_marker(replica: Replica, producer_id: int) -> bool:
    """Whether the producer's open transaction has records from before an unclean election."""
    election = replica.state.last_unclean_election if replica.state is not None else None
    log = replica.log
    first_offset = log.producers.transactions.open.get(producer_id)
    if election is None or first_offset is None:
        return False
    return log.epochs.epoch_of(max(first_offset, log.log_start_offset)) < election.leader_epoch


def _partition_errors(
    response: AddPartitionsToTxnResponse | None,
) -> dict[TopicPartition, ErrorCode]:
    if response is None:
        return {}
    return {
        TopicPartition(topic.name, part.partition_index): ErrorCode(part.partition_error_code)
        for result in response.results_by_transaction
        for topic in result.topic_results
        for part in topic.results_by_partition
    }
