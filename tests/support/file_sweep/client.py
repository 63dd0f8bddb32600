"""A client that sends the requests of the sweep to the leaders, and repeats them as Kafka's clients
do. Each topic has one partition, so the name of a topic stands for its partition."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from kcluster.basics.partitions import TRANSACTIONS_TOPIC
from kcluster.client_core.exchange import metadata_request
from kcluster.errors import RETRIABLE, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import elect_leaders, incremental_alter_configs, produce
from kcluster.wire.messages.end_txn import EndTxnRequest
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from kcluster.wire.messages.metadata import MetadataResponsePartition
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch
from tests.support.file_sweep.cluster import SweptCluster

INTACT_BROKER = 2
"""The broker that gets the requests that any broker can serve."""

TRANSACTION_TIMEOUT_MS = 86_400_000
TOPIC_RESOURCE = 2


class SweepFailure(AssertionError):
    """A client has not got what it should get."""


@dataclass(slots=True)
class Producer:
    """The state of an idempotent producer that writes to one topic."""

    topic: str
    transactional_id: str | None
    id: int
    epoch: int
    next_sequence: int = 0


@dataclass(frozen=True, slots=True)
class WrittenBatch:
    """An acknowledged batch, with the request that sends it again."""

    request: produce.ProduceRequest
    base_offset: int


class SweepClient:
    def __init__(self, cluster: SweptCluster) -> None:
        self.cluster = cluster
        self._leaders: dict[str, int] = {}

    def wait_until[T](self, find: Callable[[], T], goal: str) -> T:
        """Return the first result of `find` that is true. Raises SweepFailure."""
        for _ in self.cluster.attempts():
            if found := find():
                return found
        raise SweepFailure(f"not in time: {goal}")

    def ask(
        self,
        topic: str | None,
        request: Message,
        version: int,
        result_of: Callable[[Any], Any] = lambda response: response,
        *,
        allowed: Iterable[ErrorCode] = (),
    ) -> Any:
        """Send a request to the leader of a topic, or to any broker, until its result has no
        retriable error. `result_of` finds the part of the response that has the error code.

        Returns that part. Raises SweepFailure for an error that is not `allowed`."""
        problem = ""
        for _ in self.cluster.attempts():
            broker = INTACT_BROKER if topic is None else self._find_leader(topic)
            response = None if broker is None else self.cluster.ask(broker, request, version)
            if response is None:
                problem = "no leader" if broker is None else "no response"
            else:
                result = result_of(response)
                error = ErrorCode(result.error_code)
                if error == ErrorCode.NONE or error in allowed:
                    return result
                problem = error.name
                if error not in RETRIABLE:
                    break
            self._leaders.clear()
        raise SweepFailure(f"{type(request).__name__} for {topic or 'the cluster'}: {problem}")

    # --- leaders --------------------------------------------------------------------------

    def partitions(self) -> dict[str, MetadataResponsePartition]:
        """Return the partition of each topic, or nothing while the broker does not respond."""
        response = self.cluster.ask(INTACT_BROKER, metadata_request(None), 12)
        topics = response.topics if response else []
        partitions = {topic.name: topic.partitions[0] for topic in topics if topic.partitions}
        self._leaders = {
            name: partition.leader_id
            for name, partition in partitions.items()
            if partition.leader_id >= 0
        }
        return partitions

    def _find_leader(self, topic: str) -> int | None:
        if topic not in self._leaders:
            self.partitions()
        return self._leaders.get(topic)

    def try_to_elect(self, broker: int, topics: Iterable[str]) -> list[str]:
        """Request a preferred election where `broker` is in the ISR and does not lead. Return the
        topics that it did not lead before this request."""
        partitions = self.partitions()
        not_led = [topic for topic in topics if self._leaders.get(topic) != broker]
        electable = [
            elect_leaders.TopicPartitions(topic=topic, partitions=[0])
            for topic in not_led
            if topic in partitions and broker in partitions[topic].isr_nodes
        ]
        if electable:
            request = elect_leaders.ElectLeadersRequest(topic_partitions=electable, timeout_ms=1000)
            self.cluster.ask(INTACT_BROKER, request, 2)
        return not_led

    # --- changes --------------------------------------------------------------------------

    def configure(self, topic: str, name: str, value: str) -> None:
        resource = incremental_alter_configs.AlterConfigsResource(
            resource_type=TOPIC_RESOURCE,
            resource_name=topic,
            configs=[incremental_alter_configs.AlterableConfig(name=name, value=value)],
        )
        request = incremental_alter_configs.IncrementalAlterConfigsRequest(resources=[resource])
        self.ask(None, request, 1, lambda response: response.responses[0])

    def new_producer(self, topic: str, transactional_id: str | None = None) -> Producer:
        request = InitProducerIdRequest(
            transactional_id=transactional_id, transaction_timeout_ms=TRANSACTION_TIMEOUT_MS
        )
        response = self.ask(TRANSACTIONS_TOPIC if transactional_id else None, request, 5)
        return Producer(topic, transactional_id, response.producer_id, response.producer_epoch)

    def write(self, producer: Producer, *records: Record) -> WrittenBatch:
        """Write one batch with acks=all. It begins a transaction if the producer needs one."""
        batch = build_batch(
            records,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            base_sequence=producer.next_sequence,
            attributes=TRANSACTIONAL if producer.transactional_id else 0,
        )
        producer.next_sequence += len(records)
        partition = produce.PartitionProduceData(index=0, records=bytes(batch))
        request = produce.ProduceRequest(
            transactional_id=producer.transactional_id,
            acks=-1,
            timeout_ms=1000,
            topic_data=[produce.TopicProduceData(name=producer.topic, partition_data=[partition])],
        )
        return WrittenBatch(request, self.send_batch(request))

    def send_batch(self, request: produce.ProduceRequest) -> int:
        """Return the base offset with which the batch is acknowledged."""
        result = self.ask(
            request.topic_data[0].name,
            request,
            12,
            lambda response: response.responses[0].partition_responses[0],
        )
        return int(result.base_offset)

    def end_transaction(self, producer: Producer, *, commits: bool) -> None:
        request = EndTxnRequest(
            transactional_id=producer.transactional_id,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            committed=commits,
        )
        producer.epoch = self.ask(TRANSACTIONS_TOPIC, request, 5).producer_epoch
        producer.next_sequence = 0
