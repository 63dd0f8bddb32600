"""Stock clients consume, transform and produce in transactions, on a real cluster."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest

from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.stock_clients import TIMEOUT_S
from tests.support.live.transactional_clients import AioKafka, KafkaPython, committed

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

RECORDS = 12


class Copier:
    """Copies records from one topic to another, four in each transaction."""

    def __init__(self, cluster: LiveCluster, protocol: str) -> None:
        from confluent_kafka import Consumer, Producer

        self.source = cluster.topic()
        self.target = cluster.topic(num_partitions=2)
        servers = self.servers = {"bootstrap.servers": cluster.bootstrap}
        writer = Producer(servers)
        for number in range(RECORDS):
            writer.produce(self.source, b"%d" % number)
        writer.flush(TIMEOUT_S)
        self.consumer = Consumer(
            servers
            | {
                "group.id": self.source,
                "group.protocol": protocol,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
            }
        )
        self.consumer.subscribe([self.source])
        self.start_producer()

    def start_producer(self) -> None:
        from confluent_kafka import Producer

        self.producer = Producer(self.servers | {"transactional.id": self.source})
        self.producer.init_transactions(TIMEOUT_S)

    def copy(self) -> None:
        """Begin a transaction with the next records and their offsets."""
        self.producer.begin_transaction()
        for _ in range(4):
            message: Any = self.consumer.poll(TIMEOUT_S)
            assert message is not None
            assert message.error() is None, message.error()
            for partition in (0, 1):
                self.producer.produce(self.target, message.value(), partition=partition)
        self.producer.send_offsets_to_transaction(
            self.consumer.position(self.consumer.assignment()),
            self.consumer.consumer_group_metadata(),
            TIMEOUT_S,
        )

    def go_back(self) -> None:
        """After an abort, go on from the committed offset."""
        for place in self.consumer.committed(self.consumer.assignment(), TIMEOUT_S):
            place.offset = max(place.offset, 0)
            self.consumer.seek(place)


@pytest.mark.extended
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_each_record_is_copied_once(cluster: LiveCluster, protocol: str) -> None:
    """TXN-11, TXN-12. A transaction is aborted, and the group coordinator is killed in another."""
    copier = Copier(cluster, protocol)
    with contextlib.closing(copier.consumer):
        copier.copy()
        copier.producer.commit_transaction(TIMEOUT_S)
        copier.copy()
        copier.producer.abort_transaction(TIMEOUT_S)
        copier.go_back()
        copier.copy()
        cluster.kill(killing.coordinator_of(cluster.bootstrap, copier.source))
        copier.producer.commit_transaction(TIMEOUT_S)
        # The old one may wait forever for the dead broker (librdkafka issue 5511).
        copier.start_producer()
        copier.copy()
        copier.producer.commit_transaction(TIMEOUT_S)
        [place] = copier.consumer.committed(copier.consumer.assignment(), TIMEOUT_S)
        assert place.offset == RECORDS
    values = [b"%d" % number for number in range(RECORDS)]
    assert committed(cluster.bootstrap, copier.target, values[-1]) == {0: values, 1: values}


def send_offset(client: KafkaPython | AioKafka, topic: str, offset: int) -> None:
    """Add an offset of the group that has the name of the topic."""
    if isinstance(client, KafkaPython):
        from kafka import TopicPartition
        from kafka.structs import OffsetAndMetadata

        offsets = {TopicPartition(topic, 0): OffsetAndMetadata(offset, "", -1)}
        client.producer.send_offsets_to_transaction(offsets, topic)
    else:
        from aiokafka import TopicPartition as Place

        sending = client.producer.send_offsets_to_transaction({Place(topic, 0): offset}, topic)
        client.loop.run_until_complete(sending)


@pytest.mark.parametrize("client", [KafkaPython, AioKafka])
def test_offsets_of_an_aborted_transaction_do_not_count(cluster: LiveCluster, client: Any) -> None:
    """TXN-11."""
    from confluent_kafka import Consumer, TopicPartition

    topic = cluster.topic(num_partitions=2)
    with contextlib.closing(client(cluster.bootstrap, topic)) as producer:
        for offset, commits in ((1, True), (2, False)):
            producer.begin(topic, [b"v"])
            send_offset(producer, topic, offset)
            producer.end(commits=commits)
    reader = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})
    with contextlib.closing(reader):
        [place] = reader.committed([TopicPartition(topic, 0)], TIMEOUT_S)
        assert place.offset == 1
