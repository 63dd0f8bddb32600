"""TxnOffsetCommit (key 28): commits offsets of a group together with a transaction.

Versions 0-6. The group coordinator writes the offsets to `__consumer_offsets` and responds when
their records are committed. The offsets count when the transaction's marker is there. Until then,
OffsetFetch with `require_stable` returns no offset for these partitions (TXN-12).

Before the first offsets of a transaction, the group coordinator asks the transaction coordinator
whether the group's partition is in the transaction (TXN-6). With version 5 the partition is added
if it is missing, so clients need no AddOffsetsToTxn (KIP-890).

From version 3 on, a request names the member of the group that has read the records, and its
generation (KIP-447). A member of an older generation is refused with ILLEGAL_GENERATION, because
another member may have read the same records (TXN-13).

Version 6 names topics by id. It reports a missing group as GROUP_ID_NOT_FOUND, and an old member
epoch as STALE_MEMBER_EPOCH, where earlier versions have ILLEGAL_GENERATION (KIP-1319).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.broker.apis.offset_commit import collect_valid_offsets
from kcluster.core.broker.transaction_verification import LOST_MARKER, UNCERTAIN
from kcluster.core.coordinators.groups import commits
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn

ABORTABLE_VERSION = 4
"""The first version with TRANSACTION_ABORTABLE."""

ADDING_VERSION = 5
"""The first version that adds the group's partition to the transaction."""

TOPIC_ID_VERSION = 6
"""The first version with topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH."""

LOADING_VERSION = 2
"""The first version with COORDINATOR_LOAD_IN_PROGRESS. Older clients do not try again after that
error (KAFKA-7296)."""


def handle(broker: BrokerContext, call: Call, request: TxnOffsetCommitRequest, turn: Turn) -> None:
    version = call.header.api_version
    group_id = request.group_id
    producer = ProducerIdAndEpoch(request.producer_id, request.producer_epoch)
    response = TxnOffsetCommitResponse()
    for topic in request.topics:
        indexes = [request_partition.partition_index for request_partition in topic.partitions]
        parts = [TxnOffsetCommitResponsePartition(partition_index=index) for index in indexes]
        response.topics.append(TxnOffsetCommitResponseTopic(topic.name, topic.topic_id, parts))
    by_id = version >= TOPIC_ID_VERSION
    entries = collect_valid_offsets(broker.state, request, response, turn, by_id=by_id)

    def respond(later_turn: Turn, error: ErrorCode) -> None:
        if error == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and version < LOADING_VERSION:
            error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        for topic in response.topics:
            for part in topic.partitions:
                part.error_code = part.error_code or error
        call.respond(later_turn, response)

    def on_verified(later_turn: Turn, errors: dict[TopicPartition, ErrorCode]) -> None:
        if errors:
            respond(later_turn, _verification_error(errors[tp], version))
        elif broker.state.may_serve:
            broker.groups.serve_group(later_turn, group_id, commit, respond)
        else:
            # Another broker may coordinate the group by now (INV-19). The client tries again.
            call.close_connection(later_turn, "the broker may no longer coordinate the group")

    def commit(later_turn: Turn, shard: GroupShard) -> None:
        commits.commit_in_transaction(
            shard,
            group_id,
            member_id=request.member_id,
            instance_id=request.group_instance_id,
            generation=request.generation_id,
            producer=producer,
            entries=entries,
            turn=later_turn,
            done=respond,
            has_exact_errors=by_id,
        )

    adds = version >= ADDING_VERSION
    tp = TopicPartition(OFFSETS_TOPIC, broker.groups.partition_of(group_id) or 0)
    if not group_id:
        respond(turn, ErrorCode.INVALID_GROUP_ID)
    elif not entries or not broker.transaction_verifier.is_needed(tp, producer, adds=adds):
        broker.groups.serve_group(turn, group_id, commit, respond)
    else:
        id = request.transactional_id
        try:
            broker.transaction_verifier.verify(turn, id, producer, [tp], on_verified, adds=adds)
        except ApiError as error:
            respond(turn, error.code)


def _verification_error(error: ErrorCode, version: int) -> ErrorCode:
    """Return the error code for the client when the transaction coordinator has not confirmed that
    the group's partition is in the transaction."""
    if error in UNCERTAIN:
        return ErrorCode.COORDINATOR_NOT_AVAILABLE
    if error == LOST_MARKER:
        # Clients abort after this error, and Kafka Streams joins its group again. It ends after
        # TRANSACTION_ABORTABLE (`StreamsProducer.commitTransaction`), and so does librdkafka after
        # INVALID_TXN_STATE (`rd_kafka_txn_handle_TxnOffsetCommit`).
        return ErrorCode.ILLEGAL_GENERATION
    if error == ErrorCode.PRODUCER_FENCED:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if error == ErrorCode.TRANSACTION_ABORTABLE and version < ABORTABLE_VERSION:
        return ErrorCode.INVALID_TXN_STATE
    return error
