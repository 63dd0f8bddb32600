"""Brokers with a `__transaction_state` topic for tests of transactions, and their requests."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import Any

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.metadata import records as r
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from kcluster.wire.messages.end_txn import EndTxnRequest
from kcluster.wire.messages.init_producer_id import InitProducerIdRequest
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness

STATE_ID = bytes(range(32, 48))
STATE = TopicPartition(TRANSACTIONS_TOPIC, 0)
ID = "pay"
TIMEOUT_MS = 10_000
NOBODY = ProducerIdAndEpoch(-1, -1)
"""Sent by a producer that does not go on after an error."""


class Transactions:
    """Brokers with `orders` of two partitions, led by the first and the last broker, and one
    partition of `__transaction_state`."""

    def __init__(self, brokers: int = 1, *, coordinator: int = 1, **settings: str) -> None:
        self.harness = BrokerHarness(brokers, **settings)
        self.replicas = list(range(1, brokers + 1))
        self.epoch = 0
        self.numbers = count(1)
        self.first_producer_id = 1000
        self.harness.commit_metadata(
            r.TopicCreated("orders", TOPIC_ID),
            *[
                r.PartitionChanged(
                    topic_id=TOPIC_ID,
                    partition=index,
                    replicas=self.replicas,
                    isr=self.replicas,
                    leader=leader,
                    leader_epoch=0,
                    partition_epoch=0,
                )
                for index, leader in enumerate((1, brokers))
            ],
            r.TopicCreated(TRANSACTIONS_TOPIC, STATE_ID, r.GroupHashScheme.ABSOLUTE_HASH),
        )
        self.coordinate(coordinator)

    def coordinate(self, leader: int, *, isr: Sequence[int] = ()) -> None:
        """Elect a new leader for `__transaction_state`."""
        in_sync = list(isr) or self.replicas
        self.harness.commit_metadata(
            r.PartitionChanged(
                topic_id=STATE_ID,
                partition=0,
                replicas=self.replicas,
                isr=in_sync,
                leader=leader,
                leader_epoch=self.epoch,
                partition_epoch=self.epoch,
            )
        )
        self.epoch += 1
        self.settle()

    def settle(self) -> None:
        self.harness.deliver()
        self.harness.wait(1)
        self.harness.deliver()

    def ask(self, request: Message, version: int, *, to: int = 1) -> Any:
        """Send a request, and return its answer when all messages that it needs are delivered."""
        number = next(self.numbers)
        self.harness[to].send_request(request, version, number, number)
        self.settle()
        for allocation in self.harness[to].take_messages(bus.AllocateProducerIds):
            block = bus.ProducerIdBlock(allocation.request, self.first_producer_id, 10)
            self.harness[to].receive(COORDINATOR, block)
        self.settle()
        return self.harness[to].answer()

    def begin(self, *, to: int = 1) -> ProducerIdAndEpoch:
        """A new producer with one transaction in both partitions."""
        initialized = self.ask(initialize(), 5, to=to)
        assert initialized.error_code == 0
        producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
        assert errors(self.ask(add(producer, 0, 1), 3, to=to)) == [0, 0]
        return producer

    def state(self, id: int = 1) -> str:
        """The state of the transactional id, as its coordinator knows it."""
        [shard] = self.harness[id].core.context.transactions.shards.values()
        return str(shard.entries[ID].transaction.state.name)


def initialize(producer: ProducerIdAndEpoch = NOBODY) -> InitProducerIdRequest:
    return InitProducerIdRequest(
        transactional_id=ID,
        transaction_timeout_ms=TIMEOUT_MS,
        producer_id=producer.id,
        producer_epoch=producer.epoch,
    )


def add(
    producer: ProducerIdAndEpoch, *indexes: int, topic: str = "orders", verifies: bool = False
) -> AddPartitionsToTxnRequest:
    """`verifies` counts from version 4 on."""
    topics = [AddPartitionsToTxnTopic(name=topic, partitions=list(indexes))]
    return AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=ID,
        v3_and_below_producer_id=producer.id,
        v3_and_below_producer_epoch=producer.epoch,
        v3_and_below_topics=topics,
        transactions=[
            AddPartitionsToTxnTransaction(ID, producer.id, producer.epoch, verifies, topics)
        ],
    )


def end(producer: ProducerIdAndEpoch, *, commits: bool = True) -> EndTxnRequest:
    return EndTxnRequest(
        transactional_id=ID,
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        committed=commits,
    )


def errors(response: Any) -> list[int]:
    """The errors of the partitions of an AddPartitionsToTxn response."""
    return [
        part.partition_error_code
        for topics in (
            response.results_by_topic_v3_and_below,
            *(result.topic_results for result in response.results_by_transaction),
        )
        for topic in topics
        for part in topic.results_by_partition
    ]
