"""Produce (0): append record batches to partitions. The response has their offsets.

Versions 3-13, flexible from 9. Brokers advertise 0-13, because librdkafka before 2.8 does not
compress if the old versions are missing (KAFKA-18659).

A request has exactly one batch of magic 2 for each partition. With `acks` 0 there is no response,
not even for an error. The records of a decoded request are views of its frame.

  5   log_start_offset in the response
  7   batches may be compressed with zstd (KIP-110)
  8   record_errors and error_message name the records that were refused (KIP-467)
  10  current_leader and node_endpoints, so that a client finds the new leader at once (KIP-951)
  11  the same layout; a transactional producer adds partitions to the transaction itself (KIP-890)
  12  the broker can add partitions to the transaction (KIP-890)
  13  topics by id instead of name (KIP-516)

Sources: KIP-98, KIP-467, KIP-890, KIP-951.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import (
    ZERO_UUID,
    Int16,
    Int32,
    Int64,
    Records,
    String,
    Uuid,
    versions,
)


class PartitionProduceData(Struct):
    index: Annotated[Int32, versions("0+")] = 0
    records: Annotated[Records, versions("0+", nullable="0+")] = None


class TopicProduceData(Struct):
    name: Annotated[String, versions("0-12")] = ""
    topic_id: Annotated[Uuid, versions("13+")] = ZERO_UUID
    partition_data: Annotated[list[PartitionProduceData], versions("0+")] = []


class ProduceRequest(ApiMessage):
    transactional_id: Annotated[String | None, versions("3+", nullable="3+")] = None
    acks: Annotated[Int16, versions("0+")] = 0
    """The replicas that must store the records before the response: 1 the leader, -1 all in the
    ISR; 0 for no response."""
    timeout_ms: Annotated[Int32, versions("0+")] = 0
    """How long the leader waits for the ISR."""
    topic_data: Annotated[list[TopicProduceData], versions("0+")] = []


class BatchIndexAndErrorMessage(Struct):
    batch_index: Annotated[Int32, versions("8+")] = 0
    """Position of the record in its batch, from 0 on."""
    batch_index_error_message: Annotated[String | None, versions("8+", nullable="8+")] = None


class LeaderIdAndEpoch(Struct):
    leader_id: Annotated[Int32, versions("10+")] = -1
    leader_epoch: Annotated[Int32, versions("10+")] = -1


class PartitionProduceResponse(Struct):
    index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    base_offset: Annotated[Int64, versions("0+")] = 0
    """Offset of the first record of the batch; -1 if the batch was refused."""
    log_append_time_ms: Annotated[Int64, versions("2+")] = -1
    """-1 unless the topic has `message.timestamp.type=LogAppendTime`."""
    log_start_offset: Annotated[Int64, versions("5+")] = -1
    record_errors: Annotated[list[BatchIndexAndErrorMessage], versions("8+")] = []
    error_message: Annotated[String | None, versions("8+", nullable="8+")] = None
    current_leader: Annotated[LeaderIdAndEpoch, versions("10+", tag=0, tagged="10+")] = (
        msgspec.field(default_factory=LeaderIdAndEpoch)
    )


class TopicProduceResponse(Struct):
    name: Annotated[String, versions("0-12")] = ""
    topic_id: Annotated[Uuid, versions("13+")] = ZERO_UUID
    partition_responses: Annotated[list[PartitionProduceResponse], versions("0+")] = []


class NodeEndpoint(Struct):
    node_id: Annotated[Int32, versions("10+")] = 0
    host: Annotated[String, versions("10+")] = ""
    port: Annotated[Int32, versions("10+")] = 0
    rack: Annotated[String | None, versions("10+", nullable="10+")] = None


class ProduceResponse(ApiMessage):
    responses: Annotated[list[TopicProduceResponse], versions("0+")] = []
    throttle_time_ms: Annotated[Int32, versions("1+")] = 0
    node_endpoints: Annotated[list[NodeEndpoint], versions("10+", tag=0, tagged="10+")] = []
    """The addresses of the leaders in `current_leader`."""
