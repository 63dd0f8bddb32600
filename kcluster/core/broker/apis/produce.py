"""Produce (key 0): append record batches to partitions that this broker leads.

    acks=1   the response is sent when the leader has written the batch to its own log
    acks=-1  the response is sent when the high watermark has passed the batch: every replica that
             may be in the ISR (INV-4) has it
    acks=0   no response is sent, so an error closes the connection

When the ISR is too small, the request is refused with NOT_ENOUGH_REPLICAS before anything is
appended. When the ISR becomes too small afterwards, the high watermark stands still: the batch is
committed as soon as there are enough replicas again, or the request times out, which means that
the outcome is unknown (INV-6). So Kafka's NOT_ENOUGH_REPLICAS_AFTER_APPEND is never returned.

A repeated batch of an idempotent producer waits until the original is committed (REP-5). When
another broker leads the partition, the response names that broker (KIP-951). Clients may not write
to internal topics, which belong to the coordinators: INVALID_TOPIC_EXCEPTION.

The first batch of a transaction waits until the transaction coordinator has said that the partition
is in the transaction (TXN-6): see `transactional_produce.py`.

Versions 3-13. The response to ApiVersions says 0-13, because librdkafka before 2.8 otherwise sends
records uncompressed (KAFKA-18659).

This is the hot path: a batch takes about 25 us between the socket and the response. So the
response is not built before it is due, and the fast path encodes it without building it.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core.broker import replica_lookup
from kcluster.core.broker.advertised_addresses import leader_endpoints
from kcluster.core.ledger.rows import Acknowledgement
from kcluster.core.log.partition_log import LogAppendInfo
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, ErrorCode, InvalidRecords
from kcluster.wire.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)

if TYPE_CHECKING:
    from kcluster.basics.partitions import TopicPartition
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.replication.replica import Replica
    from kcluster.core.turn import Turn

ALL: Final = -1
_VALID_ACKS: Final = (ALL, 1, 0)
RECORD_ERRORS_MAX: Final = 1000
"""How many invalid records of one batch a response lists; further ones are left out."""
ADMIN_CLIENT_ID: Final = "__admin_client"
"""The only client id that may write to internal topics, as in Kafka. A record that a group
coordinator cannot read makes the whole partition of the internal topic unusable."""
_ZSTD: Final = 4
_CODEC_AT: Final = 22
"""Position in a record batch of the byte that names the compression."""


class DelayedProduce(Waiter):
    """A Produce request whose batches are appended, and which waits for the outcome of each. The
    batches are numbered from 0, in the order of the request."""

    broker: BrokerContext
    call: Call
    request: ProduceRequest
    """The request without its records, so that its frame does not stay in memory."""
    respond: Respond
    outcomes: dict[int, LogAppendInfo | PartitionProduceResponse] = msgspec.field(
        default_factory=dict
    )
    """For each batch whose outcome is known, its offsets or the response that refuses it."""
    waiting: dict[int, LogAppendInfo] = msgspec.field(default_factory=dict)
    """The offsets of the other batches."""
    acknowledgements: dict[int, Acknowledgement] = msgspec.field(default_factory=dict)
    """For each batch that is in the log, what the ledger gets if its outcome is a success."""

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        waiting = self.waiting
        if index not in waiting:
            # The request has timed out. Its entries stay in the queues until their offset is
            # reached, which is now.
            return
        self.outcomes[index] = _refusal(error) if error else waiting[index]
        del waiting[index]
        if not waiting:
            self.broker.deadlines.remove(self)
            self.respond(self, turn)

    def expire(self, turn: Turn) -> None:
        for index in self.waiting:
            self.outcomes[index] = _refusal(ErrorCode.REQUEST_TIMED_OUT)
        self.waiting.clear()
        self.respond(self, turn)


Respond = Callable[[DelayedProduce, "Turn"], None]
"""Sends the response to a request when the outcomes of all its batches are known."""


def respond(delayed: DelayedProduce, turn: Turn) -> None:
    call = delayed.call
    fault = call.faulty_response
    call.acknowledgements = [
        acknowledgement
        for index, acknowledgement in delayed.acknowledgements.items()
        if type(delayed.outcomes[index]) is LogAppendInfo
        if fault is None or not fault.error_for(*acknowledgement.tp)
    ]
    response = _build_response(delayed)
    if call.header.api_version >= 10:
        _add_current_leaders(delayed.broker, call, response)
    call.respond(turn, response)


def handle(
    broker: BrokerContext,
    call: Call,
    request: ProduceRequest,
    turn: Turn,
    respond: Respond = respond,
) -> None:
    """Append the batches of a Produce request, and respond as its `acks` demands. The fast path
    has a `respond` of its own.

    Every Produce request passes this function exactly once, also on the fast path, unless ACLs or
    an injected fault have refused all of it."""
    delayed = DelayedProduce(broker, call, request, respond)
    if request.transactional_id is None:
        _append_batches(delayed, turn)
    else:
        append = functools.partial(_append_batches, delayed)
        broker.transactional_produce.verify_and_append(call, request, append, turn)


def _append_batches(
    delayed: DelayedProduce, turn: Turn, unverified: Mapping[TopicPartition, ApiError] | None = None
) -> None:
    """Append the batches of a request, and respond or wait. `unverified` has the errors of
    partitions that are not in the request's transaction."""
    broker = delayed.broker
    call = delayed.call
    request = delayed.request
    acks = request.acks
    has_topic_ids = call.header.api_version >= 13
    first_batches = broker.refused_first_batches
    index = 0
    for topic in request.topic_data:
        name = topic.name
        if has_topic_ids:
            name = broker.state.image.topic_names.get(topic.topic_id, "")
        for data in topic.partition_data:
            try:
                if name in INTERNAL_TOPICS and call.header.client_id != ADMIN_CLIENT_ID:
                    raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION)
                if acks not in _VALID_ACKS:
                    raise ApiError(ErrorCode.INVALID_REQUIRED_ACKS)
                replica = broker.state.replicas.get((name, data.index))  # type: ignore[call-overload]
                if replica is None:
                    if has_topic_ids and not name:
                        raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
                    code = replica_lookup.missing_replica_error(broker.state, name, data.index)
                    raise ApiError(code)
                if unverified and replica.tp in unverified:
                    raise unverified[replica.tp]
                if first_batches.refused and replica.leader is not None:
                    first_batches.check_order(topic, data, replica.log, turn.now_ms)
                _append_batch(replica, data.records, acks, delayed, index, turn)
            except InvalidRecords as error:
                part = _refusal(error.code, error.message)
                part.record_errors = [
                    BatchIndexAndErrorMessage(batch_index=record, batch_index_error_message=why)
                    for record, why in error.records[:RECORD_ERRORS_MAX]
                ]
                delayed.outcomes[index] = part
            except ApiError as error:
                delayed.outcomes[index] = _refusal(error.code, error.message)
                first_batches.on_batch_refused(topic, data, error.code, turn.now_ms)
            data.records = None
            index += 1
    if not acks:
        if all(type(outcome) is LogAppendInfo for outcome in delayed.outcomes.values()):
            call.end_without_response(turn)
        else:
            call.fail_without_response(turn, _build_response(delayed))
    elif not delayed.waiting:
        delayed.respond(delayed, turn)
    elif acks == ALL:
        if broker.deadlines.is_full:
            delayed.expire(turn)
        else:
            broker.deadlines.add(turn, request.timeout_ms, delayed)


def _append_batch(
    replica: Replica,
    records: memoryview | None,
    acks: int,
    delayed: DelayedProduce,
    index: int,
    turn: Turn,
) -> None:
    """Append the batch with the number `index`, and let it wait if `acks` demands that. Raises
    ApiError."""
    leader = replica.leader
    if leader is None:
        raise ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR if replica.offline else ErrorCode.NOT_LEADER_OR_FOLLOWER
        )
    if acks == ALL and not leader.accepts_acks_all:
        text = f"the ISR has {len(leader.isr)} members, but {leader.effective_min_isr} are required"
        raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, text)
    if not records:
        text = "a partition's data must be exactly one record batch"
        raise ApiError(ErrorCode.INVALID_RECORD, text)
    version = delayed.call.header.api_version
    if version < 7 and len(records) > _CODEC_AT and records[_CODEC_AT] & 7 == _ZSTD:
        text = "zstd requires Produce version 7 or later"
        raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, text)
    is_transactional = delayed.request.transactional_id is not None
    appended = replica.log.append_as_leader(turn, records, leader.leader_epoch, is_transactional)
    end_offset = appended.last_offset + 1
    if not appended.is_duplicate:
        pending_work = delayed.broker.pending_work
        pending_work.on_leader_append(replica, appended.base_offset, end_offset, records)
    row = replica.log.ledger_row
    assert row is not None
    high_watermark = replica.log.high_watermark
    delayed.acknowledgements[index] = Acknowledgement(
        row,
        replica.tp,
        appended.base_offset,
        end_offset,
        acks == ALL,
        appended.is_duplicate,
        high_watermark,
    )
    if acks == ALL and end_offset > high_watermark:
        leader.waiting_for_commit.add(end_offset, delayed, index)
        delayed.waiting[index] = appended
    elif acks == 1 and end_offset > leader.position:
        leader.waiting_for_write.add(end_offset, delayed, index)
        delayed.waiting[index] = appended
    else:
        delayed.outcomes[index] = appended


def _refusal(code: ErrorCode, message: str | None = None) -> PartitionProduceResponse:
    message = None if message == code.name else message
    return PartitionProduceResponse(error_code=code, base_offset=-1, error_message=message)


def _build_response(delayed: DelayedProduce) -> ProduceResponse:
    topics: list[TopicProduceResponse] = []
    index = 0
    for topic in delayed.request.topic_data:
        parts: list[PartitionProduceResponse] = []
        topics.append(TopicProduceResponse(topic.name, topic.topic_id, partition_responses=parts))
        for data in topic.partition_data:
            part = delayed.outcomes[index]
            if isinstance(part, LogAppendInfo):
                part = PartitionProduceResponse(
                    base_offset=part.base_offset,
                    log_append_time_ms=part.log_append_time,
                    log_start_offset=part.log_start_offset,
                )
            part.index = data.index
            parts.append(part)
            index += 1
    return ProduceResponse(responses=topics)


def _add_current_leaders(broker: BrokerContext, call: Call, response: ProduceResponse) -> None:
    """Add the current leaders of partitions that this broker does not lead, and their addresses
    (KIP-951)."""
    leaders: set[int] = set()
    for topic in response.responses:
        for part in topic.partition_responses:
            if part.error_code in replica_lookup.MOVED:
                name = topic.name or broker.state.image.topic_names.get(topic.topic_id, "")
                leader, epoch = broker.peers.current_leader(name, part.index)
                if leader >= 0:
                    part.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
                    leaders.add(leader)
    origin = call.connection.origin
    response.node_endpoints = leader_endpoints(broker.state, origin, leaders, NodeEndpoint)
