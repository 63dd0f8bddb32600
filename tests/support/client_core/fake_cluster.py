"""A simulated cluster for tests of the client's state machines. Its logs are lists in memory.

Leaders can move, and requests and responses can be lost. As in a real cluster, an idempotent batch
is appended once and in the order of its sequence numbers. The test advances the time.
"""

from __future__ import annotations

import random
import struct
import zlib
from dataclasses import dataclass, field
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.exchange import BrokerExchange, OutgoingRequest, broker_of_connection
from kcluster.errors import ErrorCode
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages import fetch, init_producer_id, list_offsets, metadata, produce
from kcluster.wire.messages.describe_cluster import DescribeClusterBroker, DescribeClusterResponse
from kcluster.wire.records.batches import (
    Record,
    build_batch,
    patch_header,
    read_header,
    read_records,
)

BROKERS = (1, 2, 3)


@dataclass
class Log:
    leader: int
    leader_epoch: int = 0
    batches: list[bytearray] = field(default_factory=list)
    log_start_offset: int = 0
    end_offset: int = 0
    sequences: dict[tuple[int, int], int] = field(default_factory=dict)
    """The next sequence number, by producer id and epoch."""
    offsets: dict[tuple[tuple[int, int], int], int] = field(default_factory=dict)
    """The base offset of each batch, by producer and base sequence."""

    def append(self, records: memoryview) -> tuple[ErrorCode, int]:
        header = read_header(records)
        if header.producer_id >= 0:
            producer = header.producer_id, header.producer_epoch
            earlier_offset = self.offsets.get((producer, header.base_sequence))
            if earlier_offset is not None:
                return ErrorCode.NONE, earlier_offset
            if self.sequences.get(producer, 0) != header.base_sequence:
                return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1
            self.sequences[producer] = header.base_sequence + header.record_count
            self.offsets[producer, header.base_sequence] = self.end_offset
        batch = bytearray(records)
        patch_header(batch, 0, self.end_offset, self.leader_epoch)
        self.batches.append(batch)
        self.end_offset += header.last_offset_delta + 1
        return ErrorCode.NONE, read_header(batch).base_offset

    def add(self, *records: Record) -> None:
        self.append(memoryview(build_batch(records)))

    def truncate(self, end_offset: int) -> None:
        """Remove the batches from this offset on. The next ones have a new leader epoch."""
        self.batches = [b for b in self.batches if read_header(b).base_offset < end_offset]
        self.end_offset = end_offset
        self.leader_epoch += 1

    def end_of_epoch(self, epoch: int) -> tuple[int, int]:
        """(largest epoch <= `epoch`, its exclusive end)"""
        headers = [read_header(batch) for batch in self.batches]
        upto = [header for header in headers if header.leader_epoch <= epoch]
        return upto[-1].leader_epoch, upto[-1].last_offset + 1

    def has_diverged(self, epoch: int, offset: int) -> bool:
        """Whether the log lacks records that a client has read up to `offset` in `epoch`."""
        return epoch >= 0 and self.end_of_epoch(epoch) < (epoch, offset)

    def records(self) -> list[Record]:
        return [record for batch in self.batches for record in read_records(batch)]


DELETED = Log(leader=-1)


def old_message(offset: int, value: bytes) -> bytes:
    """A message of magic 1 without a key, as Kafka 0.10 stores it."""
    body = struct.pack(">bbqii", 1, 0, 0, -1, len(value)) + value
    return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body


class FakeCluster:
    def __init__(self, seed: int = 0) -> None:
        self.rng = random.Random(seed)
        self.logs: dict[TopicPartition, Log] = {}
        self.down: set[int] = set()
        self.paused: set[int] = set()
        """Brokers that do not answer, and keep their connections."""
        self.without_end: set[TopicPartition] = set()
        """Partitions whose new leader does not know the high watermark yet (KIP-207)."""
        self.loss = 0.0
        """Probability that a request is lost, and that a response is lost, with its connection."""
        self.lost_responses: list[str] = []
        """The names of requests, such as EndTxn, that are carried out and whose response is lost.
        Each is lost once."""
        self.refusals: list[ErrorCode] = []
        """Error codes for the next Produce requests."""
        self.batch_bytes_max = 1 << 20
        self.tells_leader = True
        self.now_ms = 0
        self.served_requests: list[OutgoingRequest] = []
        self._next_producer_id = 100

    def create(self, topic: str, partitions: int) -> None:
        """Create this topic, or add partitions to it."""
        for partition in range(partitions):
            leader = BROKERS[partition % 3]
            self.logs.setdefault(TopicPartition(topic, partition), Log(leader))

    def delete(self, topic: str) -> None:
        self.logs = {tp: log for tp, log in self.logs.items() if tp.topic != topic}

    def move_leaders(self) -> None:
        for log in self.logs.values():
            choices = [id for id in BROKERS if id != log.leader and id not in self.down]
            log.leader = self.rng.choice(choices)
            log.leader_epoch += 1

    def kill(self, broker_id: int) -> None:
        self.down.add(broker_id)
        for log in self.logs.values():
            if log.leader == broker_id:
                log.leader = self.rng.choice([id for id in BROKERS if id not in self.down])
                log.leader_epoch += 1

    def carry(self, exchange: BrokerExchange) -> None:
        """Deliver all requests that wait to be sent, and their responses."""
        outgoing = exchange.outgoing
        exchange.outgoing = []
        for outgoing_request in outgoing:
            self._serve(exchange, outgoing_request)

    def step(self, core: Any) -> None:
        """Deliver requests if there are any. Otherwise advance the time to the next deadline."""
        if core.exchange.outgoing:
            self.carry(core.exchange)
            return
        deadline = core.next_deadline()
        self.now_ms = max(self.now_ms + 1, deadline if deadline is not None else 0)
        core.tick(self.now_ms)

    def _serve(self, exchange: BrokerExchange, outgoing_request: OutgoingRequest) -> None:
        self.served_requests.append(outgoing_request)
        if broker_of_connection(outgoing_request.broker_id) in self.paused:
            return
        is_lost = self.rng.random() < self.loss
        broker = broker_of_connection(outgoing_request.broker_id)
        if broker in self.down or is_lost:
            exchange.on_connection_lost(outgoing_request.broker_id, self.now_ms)
            return
        request = decode(
            type(outgoing_request.request),
            encode(outgoing_request.request, outgoing_request.version),
            outgoing_request.version,
        )
        response = getattr(self, "_" + type(request).__name__)(broker, request)
        name = type(request).__name__.removesuffix("Request")
        if self.rng.random() < self.loss or name in self.lost_responses:
            if name in self.lost_responses:
                self.lost_responses.remove(name)
            exchange.on_connection_lost(outgoing_request.broker_id, self.now_ms)
        elif outgoing_request.response is not None:
            message = decode(
                outgoing_request.response,
                encode(response, outgoing_request.version),
                outgoing_request.version,
            )
            exchange.on_response(outgoing_request.correlation, message, self.now_ms)

    def _MetadataRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        topics = []
        names = sorted({tp.topic for tp in self.logs})
        if request.topics is not None:
            names = [topic.name for topic in request.topics]
        for name in names:
            logs = {tp: log for tp, log in self.logs.items() if tp.topic == name}
            topics.append(
                metadata.MetadataResponseTopic(
                    error_code=0 if logs else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                    name=name,
                    is_internal=name.startswith("__"),
                    partitions=[
                        metadata.MetadataResponsePartition(
                            partition_index=tp.partition,
                            leader_id=log.leader,
                            leader_epoch=log.leader_epoch,
                        )
                        for tp, log in logs.items()
                    ],
                )
            )
        return metadata.MetadataResponse(
            brokers=[
                metadata.MetadataResponseBroker(node_id=id) for id in BROKERS if id not in self.down
            ],
            topics=topics,
        )

    def _DescribeClusterRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        brokers = [DescribeClusterBroker(broker_id=id) for id in BROKERS if id not in self.down]
        return DescribeClusterResponse(brokers=brokers)

    def _InitProducerIdRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        self._next_producer_id += 1
        return init_producer_id.InitProducerIdResponse(
            producer_id=self._next_producer_id, producer_epoch=0
        )

    def _ProduceRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        responses = []
        for topic in request.topic_data:
            partition_responses = []
            for data in topic.partition_data:
                log = self.logs[TopicPartition(topic.name, data.index)]
                response = produce.PartitionProduceResponse(index=data.index)
                if log.leader != broker:
                    response.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
                    if self.tells_leader:
                        response.current_leader = produce.LeaderIdAndEpoch(
                            leader_id=log.leader, leader_epoch=log.leader_epoch
                        )
                elif self.refusals:
                    response.error_code = self.refusals.pop(0)
                elif len(data.records) > self.batch_bytes_max:
                    response.error_code = ErrorCode.MESSAGE_TOO_LARGE
                else:
                    response.error_code, response.base_offset = log.append(data.records)
                partition_responses.append(response)
            responses.append(
                produce.TopicProduceResponse(
                    name=topic.name, partition_responses=partition_responses
                )
            )
        return produce.ProduceResponse(responses=responses)

    def _ListOffsetsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        topics = []
        for topic in request.topics:
            responses = []
            for request_partition in topic.partitions:
                tp = TopicPartition(topic.name, request_partition.partition_index)
                log = self.logs.get(tp, DELETED)
                response = list_offsets.ListOffsetsPartitionResponse(
                    partition_index=request_partition.partition_index
                )
                if log.leader != broker:
                    response.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
                elif request_partition.timestamp == -1 and tp in self.without_end:
                    response.error_code = ErrorCode.OFFSET_NOT_AVAILABLE
                elif request_partition.timestamp == -1:
                    response.offset = log.end_offset
                elif request_partition.timestamp == -2:
                    response.offset = log.log_start_offset
                else:
                    later = [
                        r.offset
                        for r in log.records()
                        if r.timestamp >= request_partition.timestamp
                    ]
                    response.offset = min(later, default=-1)
                responses.append(response)
            topics.append(
                list_offsets.ListOffsetsTopicResponse(name=topic.name, partitions=responses)
            )
        return list_offsets.ListOffsetsResponse(topics=topics)

    def _FetchRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        responses = []
        size = 0
        for topic in request.topics:
            partitions = []
            for request_partition in topic.partitions:
                log = self.logs.get(
                    TopicPartition(topic.topic, request_partition.partition), DELETED
                )
                data = fetch.PartitionData(partition_index=request_partition.partition)
                if log.leader != broker:
                    data.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
                elif log.has_diverged(
                    request_partition.last_fetched_epoch, request_partition.fetch_offset
                ):
                    epoch_end = log.end_of_epoch(request_partition.last_fetched_epoch)
                    data.diverging_epoch = fetch.EpochEndOffset(
                        epoch=epoch_end[0], end_offset=epoch_end[1]
                    )
                elif not log.log_start_offset <= request_partition.fetch_offset <= log.end_offset:
                    data.error_code = ErrorCode.OFFSET_OUT_OF_RANGE
                else:
                    data.high_watermark = log.end_offset
                    later_batches = (
                        batch
                        for batch in log.batches
                        if read_header(batch).last_offset >= request_partition.fetch_offset
                    )
                    batch = bytes(next(later_batches, b""))
                    # As in Kafka, only the first batch of a response may exceed the limit.
                    if not size or size + len(batch) <= request.max_bytes:
                        data.records = batch
                        size = size + len(batch)
                partitions.append(data)
            responses.append(fetch.FetchableTopicResponse(topic=topic.topic, partitions=partitions))
        if not any(data.records or data.error_code for r in responses for data in r.partitions):
            self.now_ms += request.max_wait_ms
        return fetch.FetchResponse(responses=responses)
