"""AddPartitionsToTxn (key 24): adds partitions to the transaction of a producer, or begins one.

Versions 0-5. A producer sends versions 0-3 before it produces to the partitions. If one of them
does not exist, none is added, and the others get OPERATION_NOT_ATTEMPTED. Up to version 1, a fenced
producer gets INVALID_PRODUCER_EPOCH in place of PRODUCER_FENCED.

Brokers send versions 4 and 5, with any number of transactions. Brokers also use these versions to
ask, with `verify_only`, whether partitions are in a transaction. Partitions that are not in it get
TRANSACTION_ABORTABLE, in version 4 INVALID_TXN_STATE (KIP-890; see
`core/broker/transaction_verification.py`). `must_abort` is kcluster's own tagged field (TXN-15).
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import TYPE_CHECKING

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.combined_response import CombinedResponse
from kcluster.core.broker.transactional_requests import TransactionalRequest
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.log.producers import EPOCH_FOR_EACH
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.errors import ErrorCode
from kcluster.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.transactions.shard import TransactionShard
    from kcluster.core.turn import Turn

FENCED_VERSION = 2
"""The first version with PRODUCER_FENCED."""

BROKER_VERSION = 4
"""The first version that only brokers send."""

ErrorOf = Callable[[TopicPartition], ErrorCode]


def handle(
    broker: BrokerContext, call: Call, request: AddPartitionsToTxnRequest, turn: Turn
) -> AddPartitionsToTxnResponse | None:
    def respond_to_broker(later_turn: Turn, results: list[AddPartitionsToTxnResult]) -> None:
        call.respond(later_turn, AddPartitionsToTxnResponse(results_by_transaction=results))

    if call.header.api_version >= BROKER_VERSION:
        combined = CombinedResponse(turn, len(request.transactions), respond_to_broker)
        for index, transaction in enumerate(request.transactions):
            _add_or_verify(broker, call, transaction, turn, combined.part_callback(index))
        return None
    transaction = AddPartitionsToTxnTransaction(
        transactional_id=request.v3_and_below_transactional_id,
        producer_id=request.v3_and_below_producer_id,
        producer_epoch=request.v3_and_below_producer_epoch,
        topics=request.v3_and_below_topics,
    )

    def respond(later_turn: Turn, result: AddPartitionsToTxnResult) -> None:
        call.respond(
            later_turn,
            AddPartitionsToTxnResponse(results_by_topic_v3_and_below=result.topic_results),
        )

    _add_or_verify(broker, call, transaction, turn, respond)
    return None


def _add_or_verify(
    broker: BrokerContext,
    call: Call,
    transaction: AddPartitionsToTxnTransaction,
    turn: Turn,
    reply: Callable[[Turn, AddPartitionsToTxnResult], None],
) -> None:
    """Add partitions to one transaction, or verify that they are in it."""
    id = transaction.transactional_id
    producer = ProducerIdAndEpoch(transaction.producer_id, transaction.producer_epoch)
    partitions = {
        TopicPartition(topic.name, index)
        for topic in transaction.topics
        for index in topic.partitions
    }

    def respond(later_turn: Turn, error_of: ErrorOf) -> None:
        results = [_topic_result(topic, error_of) for topic in transaction.topics]
        reply(later_turn, AddPartitionsToTxnResult(transactional_id=id, topic_results=results))

    if not id:
        respond(turn, lambda tp: ErrorCode.INVALID_REQUEST)
        return
    is_from_client = call.header.api_version < BROKER_VERSION
    refused = {
        tp: error for tp in partitions if (error := _partition_error(broker, tp, is_from_client))
    }
    if refused:
        respond(turn, lambda tp: refused.get(tp, ErrorCode.OPERATION_NOT_ATTEMPTED))
        return
    added: Set[TopicPartition] = partitions

    def add_or_verify(
        later_turn: Turn, shard: TransactionShard, pending_request: TransactionalRequest
    ) -> None:
        nonlocal added
        if transaction.verify_only:
            added = shard.partitions_of(id, producer)
            if transaction.must_abort and not added.isdisjoint(partitions):
                shard.forbid_commit(later_turn, id, pending_request.respond_or_retry)
            else:
                pending_request.respond_or_retry(later_turn, ErrorCode.NONE)
        else:
            version = 0 if is_from_client else EPOCH_FOR_EACH
            shard.add_partitions(
                turn=later_turn,
                id=id,
                producer=producer,
                partitions=partitions,
                done=pending_request.respond_or_retry,
                version=version,
            )

    def on_shard_result(later_turn: Turn, error: ErrorCode, _: ProducerIdAndEpoch | None) -> None:
        is_old = call.header.api_version <= BROKER_VERSION
        missing = ErrorCode.INVALID_TXN_STATE if is_old else ErrorCode.TRANSACTION_ABORTABLE
        respond(later_turn, lambda tp: error or (ErrorCode.NONE if tp in added else missing))

    broker.transactional_requests.serve(
        call=call,
        turn=turn,
        id=id,
        fenced_version=FENCED_VERSION,
        handler=add_or_verify,
        respond=on_shard_result,
        is_from_client=is_from_client,
    )


def _partition_error(broker: BrokerContext, tp: TopicPartition, is_from_client: bool) -> ErrorCode:
    if is_from_client and tp.topic in INTERNAL_TOPICS:
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    if broker.state.image.partition(tp) is None:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE


def _topic_result(
    topic: AddPartitionsToTxnTopic, error_of: ErrorOf
) -> AddPartitionsToTxnTopicResult:
    results = [
        AddPartitionsToTxnPartitionResult(
            partition_index=index, partition_error_code=error_of(TopicPartition(topic.name, index))
        )
        for index in topic.partitions
    ]
    return AddPartitionsToTxnTopicResult(name=topic.name, results_by_partition=results)
