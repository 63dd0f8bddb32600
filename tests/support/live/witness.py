"""A producer and a consumer of confluent-kafka that note when each record is sent, acknowledged and
received. Tests compare the times that kcluster reports with theirs."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from tests.support.live.killing import BACK_OFFS

KEY = b"witness"

IMPATIENT = {"socket.timeout.ms": 1_000, "topic.metadata.refresh.interval.ms": 500, "log_level": 0}
"""With its defaults, librdkafka would wait for a paused broker long after it has been replaced."""


@dataclass
class Write:
    sent_s: float
    acknowledged_s: float | None = None
    received_s: float | None = None


class Witness(threading.Thread):
    """Writes to each partition, and reads it, within a `with` block."""

    round_s = 0.05
    """The time between two writes to a partition."""

    def __init__(self, bootstrap: str, topic: str, partitions: int) -> None:
        super().__init__(name="witness")
        self.writes: list[Write] = []
        self._topic = topic
        self._partitions = range(partitions)
        self._settings = {"bootstrap.servers": bootstrap, **BACK_OFFS, **IMPATIENT}
        self._stops = threading.Event()

    def __enter__(self) -> Witness:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stops.set()
        self.join()

    def longest_write_s(self, begin_s: float, end_s: float) -> float:
        """Return the longest time between these two in which a write had no acknowledgement."""
        return max(
            min(write.acknowledged_s or end_s, end_s) - max(write.sent_s, begin_s)
            for write in list(self.writes)
        )

    def longest_read_s(self, begin_s: float, end_s: float) -> float:
        """Return the longest time between these two in which an acknowledged record was unread."""
        return max(
            min(write.received_s or end_s, end_s) - max(write.acknowledged_s, begin_s)
            for write in list(self.writes)
            if write.acknowledged_s is not None
        )

    def is_served_since(self, since_s: float) -> bool:
        """Whether one whole round of records has been acknowledged and received since then."""
        writes = [write for write in list(self.writes) if write.sent_s >= since_s]
        first = writes[: len(self._partitions)]
        return len(writes) > len(first) and all(w.acknowledged_s and w.received_s for w in first)

    def run(self) -> None:
        producer = self._open_producer()
        consumer = self._open_consumer()
        try:
            while not self._stops.is_set():
                self._send_round(producer)
                for record in consumer.consume(10_000, self.round_s):
                    if not record.error() and record.key() == KEY:
                        self.writes[int(record.value())].received_s = time.monotonic()
        finally:
            producer.purge()
            consumer.close()

    def _open_producer(self) -> Producer:
        return Producer({**self._settings, "enable.idempotence": True})

    def _open_consumer(self) -> Consumer:
        consumer = Consumer(
            {
                **self._settings,
                "group.id": "witness",
                "enable.auto.commit": False,
                "fetch.error.backoff.ms": 50,
                "fetch.wait.max.ms": 50,
                "socket.timeout.ms": 1_050,
            }
        )
        consumer.assign(
            [TopicPartition(self._topic, number, OFFSET_BEGINNING) for number in self._partitions]
        )
        return consumer

    def _send_round(self, producer: Producer) -> None:
        def note_answer(write: Write, error: object, _: object) -> None:
            if error is None:
                write.acknowledged_s = time.monotonic()

        producer.poll(0)
        for partition in self._partitions:
            value = b"%d" % len(self.writes)
            self.writes.append(Write(time.monotonic()))
            on_delivery = partial(note_answer, self.writes[-1])
            producer.produce(self._topic, value, KEY, partition, on_delivery=on_delivery)
