"""Converts the state of a transactional id to a record of `__transaction_state`, and back."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition, partitions_by_topic
from kcluster.core.coordinators.transactions.transaction import (
    NO_PARTITIONS,
    ProducerIdAndEpoch,
    State,
    TransactionMetadata,
)
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batches import Record
from kcluster.wire.records.transaction_records import (
    PartitionsSchema,
    TransactionLogValue,
    decode_value,
    encode_key,
    encode_value,
)


def state_record(id: str, transaction: TransactionMetadata) -> Record:
    partitions = [
        PartitionsSchema(topic=topic, partition_ids=indexes)
        for topic, indexes in partitions_by_topic(transaction.partitions).items()
    ]
    value = TransactionLogValue(
        producer_id=transaction.producer.id,
        previous_producer_id=transaction.previous_producer_id,
        next_producer_id=transaction.next_producer_id,
        producer_epoch=transaction.producer.epoch,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_status=transaction.state,
        transaction_partitions=None if transaction.state is State.EMPTY else partitions,
        transaction_last_update_timestamp_ms=transaction.updated_ms,
        transaction_start_timestamp_ms=transaction.started_ms,
        client_transaction_version=transaction.version,
        must_abort=transaction.must_abort,
    )
    return Record(encode_value(value), encode_key(id), timestamp=transaction.updated_ms)


def tombstone(id: str, wall_ms: int) -> Record:
    return Record(None, encode_key(id), timestamp=wall_ms)


def decode_transaction(value_bytes: bytes) -> TransactionMetadata:
    """Decode the value of a `__transaction_state` record. Raises CorruptLogError."""
    value = decode_value(value_bytes)
    if not State.EMPTY <= value.transaction_status < State.DEAD:
        raise CorruptLogError(f"{value.transaction_status} is no stored state of a transaction")
    partitions = frozenset(
        TopicPartition(topic.topic, index)
        for topic in value.transaction_partitions or ()
        for index in topic.partition_ids
    )
    return TransactionMetadata(
        producer=ProducerIdAndEpoch(value.producer_id, value.producer_epoch),
        timeout_ms=value.transaction_timeout_ms,
        state=State(value.transaction_status),
        updated_ms=value.transaction_last_update_timestamp_ms,
        partitions=partitions or NO_PARTITIONS,
        started_ms=value.transaction_start_timestamp_ms,
        previous_producer_id=value.previous_producer_id,
        next_producer_id=value.next_producer_id,
        version=value.client_transaction_version,
        must_abort=value.must_abort,
    )
