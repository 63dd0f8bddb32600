"""Writes and reads with confluent-kafka, and keeps each record that was acknowledged."""

from __future__ import annotations

import contextlib
import itertools
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

from tests.support.waiting import wait_until

TOPICS = {"one": 1, "three": 3}
"""The replication factor of each topic. Each of the three brokers leads one of its partitions."""
PARTITIONS = {f"{topic}-{index}": (topic, index) for topic in TOPICS for index in range(3)}


class Request(NamedTuple):
    verb: str
    partition: str


REQUESTS = [Request(verb, name) for verb in ("write", "read") for name in PARTITIONS]


class Record(NamedTuple):
    topic: str
    partition: int
    offset: int
    value: bytes

    @classmethod
    def of(cls, message: Message) -> Record:
        return cls(message.topic(), message.partition(), message.offset(), message.value())


class Clients:
    """The clients of one cluster. They must be closed before the cluster gives up its ports."""

    def __init__(self, bootstrap: str) -> None:
        logger = logging.getLogger("librdkafka")
        logger.disabled = True
        self.config = {
            "bootstrap.servers": bootstrap,
            "logger": logger,
            # A client then does not wait for the one bootstrap broker that it has drawn.
            "enable.sparse.connections": False,
            "reconnect.backoff.max.ms": 500,
        }
        self._numbers = itertools.count()
        self._acknowledged: list[Record] = []
        self._lasting_producer = self._producer(is_idempotent=True)

    def close(self) -> None:
        close_producer(self._lasting_producer)
        del self._lasting_producer

    def write_without_waiting(self) -> None:
        """Write to `three` with the producer that lives through all faults, as a program does."""
        # The producer fails for good if the brokers lose its records.
        with contextlib.suppress(KafkaException, SystemError):
            for index in range(3):
                self._write(self._lasting_producer, f"three-{index}", set())
            self._lasting_producer.poll(0)

    @contextlib.contextmanager
    def trying(
        self, requests: set[Request], *, is_idempotent: bool
    ) -> Iterator[Callable[[], set[Request]]]:
        """Send these requests at once, with new clients. Yield a function that returns those which
        have succeeded so far."""
        if not requests:
            yield set
            return
        succeeded: set[Request] = set()
        producers = [self._producer(is_idempotent=is_idempotent)]
        names = [request.partition for request in requests if request.verb == "read"]
        with contextlib.closing(self._consumer(names)) as consumer:

            def poll() -> set[Request]:
                producers[0].poll(0)
                succeeded.update(_read_partitions(consumer.consume(1_000, 0)))
                return succeeded

            try:
                for request in requests:
                    if request.verb == "write":
                        self._write(producers[0], request.partition, succeeded)
                yield poll
            finally:
                close_producer(producers.pop())

    def lost_records(self, topics: list[str]) -> list[Record]:
        """Return the acknowledged records of these topics that are not at their offsets."""
        with contextlib.suppress(KafkaException, SystemError):
            self._lasting_producer.poll(0)
        expected = [record for record in self._acknowledged if record.topic in topics]
        assert {record.topic for record in expected} == set(topics), "nothing was acknowledged"
        messages: list[Message] = []
        with contextlib.closing(self._consumer(PARTITIONS)) as consumer:

            def has_read_all() -> bool:
                messages.extend(consumer.consume(1_000, 0))
                return len(_read_partitions(messages)) == len(PARTITIONS)

            wait_until(has_read_all, "a consumer reaches the end of each partition")
        stored = {Record.of(message) for message in messages if message.error() is None}
        return [record for record in expected if record not in stored]

    def _producer(self, *, is_idempotent: bool) -> Producer:
        return Producer(self.config | {"acks": "all", "enable.idempotence": is_idempotent})

    def _consumer(self, names: Iterable[str]) -> Consumer:
        config = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer(self.config | config | {"fetch.wait.max.ms": 100})
        consumer.assign([TopicPartition(*PARTITIONS[name], OFFSET_BEGINNING) for name in names])
        return consumer

    def _write(self, producer: Producer, name: str, succeeded: set[Request]) -> None:
        acknowledged = self._acknowledged

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                acknowledged.append(Record.of(message))
                succeeded.add(Request("write", name))

        topic, index = PARTITIONS[name]
        value = str(next(self._numbers)).encode()
        producer.produce(topic, value, partition=index, on_delivery=on_delivery)


def close_producer(producer: Producer) -> None:
    """Give up the records under way. The producer ends with its last reference."""
    producer.purge()
    with contextlib.suppress(KafkaException, SystemError):
        producer.poll(0)


def _read_partitions(messages: list[Message]) -> set[Request]:
    """Return a read for each partition whose end these messages report."""
    return {
        Request("read", f"{message.topic()}-{message.partition()}")
        for message in messages
        if message.error() is not None and message.error().code() == KafkaError._PARTITION_EOF
    }
