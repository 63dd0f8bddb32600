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

This is the hot path: a batch takes about 25 us between the socket and the response. So the loop in
`handle` uses local variables and creates only one response object for each partition.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core.broker import replica_lookup
from kcluster.core.broker.advertised_addresses import leader_endpoints
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, ErrorCode, InvalidRecords
from kcluster.wire.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceData,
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
RECORD_ERRORS_MAX: Final = 1000
"""How many invalid records of one batch a response lists; further ones are left out."""
ADMIN_CLIENT_ID: Final = "__admin_client"
"""The only client id that may write to internal topics, as in Kafka. A record that a group
coordinator cannot read makes the whole partition of the internal topic unusable."""
_ZSTD: Final = 4
_CODEC_AT: Final = 22
"""Position in a record batch of the byte that names the compression."""


class DelayedProduce(Waiter):
    """A Produce request whose batches are appended, and which waits for the outcome of each."""

    broker: BrokerContext
    call: Call
    response: ProduceResponse
    parts: list[PartitionProduceResponse | None] = msgspec.field(default_factory=list)
    """The responses of the waiting partitions, by their index in the queues; None once the outcome
    is known."""
    open: int = 0
    """How many partitions still wait."""
    is_done: bool = False

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        if self.is_done:
            # The request has timed out. Its entries stay in the queues until their offset is
            # reached, which is now.
            return
        part = self.parts[index]
        if part is None:
            return
        self.parts[index] = None
        self.open -= 1
        if error:
            set_error(part, error)
        if not self.open:
            self.broker.deadlines.remove(self)
            self._respond(turn)

    def expire(self, turn: Turn) -> None:
        for part in self.parts:
            if part is not None:
                set_error(part, ErrorCode.REQUEST_TIMED_OUT)
        self._respond(turn)

    def _respond(self, turn: Turn) -> None:
        self.is_done = True
        self.parts.clear()
        respond(self.broker, self.call, self.response, turn)


def handle(
    broker: BrokerContext,
    call: Call,
    request: ProduceRequest,
    turn: Turn,
    unverified: Mapping[TopicPartition, ApiError] | None = None,
) -> ProduceResponse | None:
    """Append the batches of a Produce request, and respond as its `acks` demands. `unverified` has
    the errors of partitions that are not in the transaction. It is None until
    `transactional_produce.py` has looked at the request.

    Most requests of a busy producer never get here. `fast_path/repeated_produce.py` serves those
    over TCP with acks=all, one partition and no transaction, after the first of their kind."""
    acks = request.acks
    version = call.header.api_version
    is_transactional = request.transactional_id is not None
    if is_transactional and unverified is None:
        append = functools.partial(handle, broker, call, request)
        broker.transactional_produce.verify_and_append(call, request, append, turn)
        return None
    refusal = ErrorCode.NONE if acks in (0, 1, ALL) else ErrorCode.INVALID_REQUIRED_ACKS
    topics: list[TopicProduceResponse] = []
    response = ProduceResponse(responses=topics)
    delayed = DelayedProduce(broker, call, response) if acks else None
    replicas = broker.state.replicas
    first_batches = broker.refused_first_batches
    for topic in request.topic_data:
        name = topic.name
        missing_error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if version >= 13:
            name = broker.state.image.topic_names.get(topic.topic_id, "")
            if not name:
                missing_error = ErrorCode.UNKNOWN_TOPIC_ID
        refused = refusal
        if name in INTERNAL_TOPICS and call.header.client_id != ADMIN_CLIENT_ID:
            refused = ErrorCode.INVALID_TOPIC_EXCEPTION
        parts: list[PartitionProduceResponse] = []
        topics.append(TopicProduceResponse(topic.name, topic.topic_id, partition_responses=parts))
        for data in topic.partition_data:
            part = PartitionProduceResponse(index=data.index)
            parts.append(part)
            if refused:
                set_error(part, refused)
                continue
            replica = replicas.get((name, data.index))  # type: ignore[call-overload]
            if replica is None:
                code = replica_lookup.missing_replica_error(broker.state, name, data.index)
                if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    code = missing_error
                set_error(part, code)
                first_batches.on_batch_refused(topic, data, part.error_code, turn.now_ms)
                continue
            try:
                if unverified and replica.tp in unverified:
                    raise unverified[replica.tp]
                if first_batches.refused and replica.leader is not None:
                    first_batches.check_order(topic, data, replica.log, turn.now_ms)
                _append_batch(
                    broker, replica, data, part, acks, version, delayed, turn, is_transactional
                )
            except InvalidRecords as error:
                set_error(part, error.code, error.message)
                part.record_errors = [
                    BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=why)
                    for index, why in error.records[:RECORD_ERRORS_MAX]
                ]
            except ApiError as error:
                set_error(part, error.code, error.message)
                first_batches.on_batch_refused(topic, data, error.code, turn.now_ms)
    if delayed is None:
        if any(part.error_code for topic in topics for part in topic.partition_responses):
            call.fail_without_response(turn, response)
        else:
            call.end_without_response(turn)
        return None
    if not delayed.open:
        respond(broker, call, response, turn)
    elif acks == ALL:
        if broker.deadlines.is_full:
            delayed.expire(turn)
        else:
            broker.deadlines.add(turn, max(request.timeout_ms, 0), delayed)
    return None


def _append_batch(
    broker: BrokerContext,
    replica: Replica,
    data: PartitionProduceData,
    part: PartitionProduceResponse,
    acks: int,
    version: int,
    delayed: DelayedProduce | None,
    turn: Turn,
    is_transactional: bool,
) -> None:
    leader = replica.leader
    if leader is None:
        raise ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR if replica.offline else ErrorCode.NOT_LEADER_OR_FOLLOWER
        )
    if acks == ALL and not leader.accepts_acks_all:
        text = f"the ISR has {len(leader.isr)} members, but {leader.effective_min_isr} are required"
        raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, text)
    records = data.records
    if not records:
        text = "a partition's data must be exactly one record batch"
        raise ApiError(ErrorCode.INVALID_RECORD, text)
    if version < 7 and len(records) > _CODEC_AT and records[_CODEC_AT] & 7 == _ZSTD:
        text = "zstd requires Produce version 7 or later"
        raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, text)
    appended = replica.log.append_as_leader(turn, records, leader.leader_epoch, is_transactional)
    part.base_offset = appended.base_offset
    part.log_append_time_ms = appended.log_append_time
    part.log_start_offset = appended.log_start_offset
    required = appended.last_offset + 1
    if not appended.is_duplicate:
        broker.pending_work.on_leader_append(replica, appended.base_offset, required, records)
    if delayed is None:
        return
    if acks == ALL:
        if required <= replica.log.high_watermark:
            return
        queue = leader.waiting_for_commit
    else:
        if required <= leader.position:
            return
        queue = leader.waiting_for_write
    queue.add(required, delayed, len(delayed.parts))
    delayed.parts.append(part)
    delayed.open += 1


def set_error(part: PartitionProduceResponse, code: ErrorCode, message: str | None = None) -> None:
    part.error_code = code
    part.base_offset = -1
    part.log_append_time_ms = -1
    part.log_start_offset = -1
    part.error_message = None if message == code.name else message


def respond(broker: BrokerContext, call: Call, response: ProduceResponse, turn: Turn) -> None:
    if call.header.api_version >= 10:
        _add_current_leaders(broker, call, response)
    call.respond(turn, response)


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
