"""confluent-kafka writes one transaction after the other, while brokers are killed."""

from __future__ import annotations

import threading

import pytest
from confluent_kafka import KafkaException, Producer

from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.stock_clients import TIMEOUT_S
from tests.support.live.transactional_clients import committed

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]

RECORDS = 10
"""How many records a transaction has in each partition."""


class Writer(threading.Thread):
    """Writes rising numbers into both partitions of a topic. A transaction that has to be aborted
    is written again."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        super().__init__(name="writer")
        self.topic = topic
        self.commits = 0
        self.error: BaseException | None = None
        self.is_stopped = False
        self._committed = threading.Condition()
        self._producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})

    def run(self) -> None:
        try:
            self._producer.init_transactions(TIMEOUT_S)
            while not self.is_stopped:
                self._write(range(self.commits * RECORDS, (self.commits + 1) * RECORDS))
        except BaseException as error:
            self.error = error

    def _write(self, numbers: range) -> None:
        self._producer.begin_transaction()
        for number in numbers:
            for partition in (0, 1):
                self._producer.produce(self.topic, b"%d" % number, partition=partition)
        try:
            self._producer.commit_transaction(TIMEOUT_S)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            self._producer.abort_transaction(TIMEOUT_S)
            return
        with self._committed:
            self.commits += 1
            self._committed.notify_all()

    def await_commits(self, count: int) -> None:
        """Wait for so many more transactions."""
        with self._committed:
            target_count = self.commits + count
            is_done = self._committed.wait_for(lambda: self.commits >= target_count, TIMEOUT_S)
        assert is_done, self.error


def test_each_record_is_committed_once_while_coordinators_and_leaders_are_killed(
    cluster: LiveCluster,
) -> None:
    """TXN-1, TXN-2."""
    topic = cluster.topic(num_partitions=2)
    writer = Writer(cluster.bootstrap, topic)
    writer.start()
    try:
        for victim in (
            lambda: killing.coordinator_of(cluster.bootstrap, topic, key_type=killing.TRANSACTION),
            lambda: cluster.leader(topic, 0),
            lambda: cluster.leader(topic, 1),
        ):
            writer.await_commits(10)
            cluster.kill(victim())
            writer.await_commits(10)
            cluster.heal()
    finally:
        writer.is_stopped = True
        writer.join()
    assert writer.error is None
    values = [b"%d" % number for number in range(writer.commits * RECORDS)]
    assert committed(cluster.bootstrap, topic, values[-1]) == {0: values, 1: values}
