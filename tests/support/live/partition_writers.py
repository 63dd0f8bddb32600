"""Producers of confluent-kafka that note when each partition takes no writes with acks=all.

Each partition has a producer of its own. A broker responds in the order of the requests of a
connection, so a stalled partition would hold up the other partitions of a shared producer.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable

from confluent_kafka import KafkaError, Message, Producer

from kcluster.basics.partitions import TopicPartition
from tests.support.live.killing import BACK_OFFS, read_all
from tests.support.live.witness import IMPATIENT, Write
from tests.support.waiting import wait_until

ROUND_S = 0.1
"""The shortest time between two writes to a partition."""

SETTINGS = {
    **BACK_OFFS,
    **IMPATIENT,
    "acks": "all",
    "linger.ms": 0,
    # A write may wait at a running leader for as long as the outage lasts.
    "socket.timeout.ms": 60_000,
    # A producer that has lost all its connections can need a second to find a running broker.
    "enable.sparse.connections": False,
}


class _Writer:
    """Sends the next record when the previous one is acknowledged, so a stall is one write."""

    def __init__(self, bootstrap: str, tp: TopicPartition) -> None:
        self.writes: list[Write] = []
        self.errors: list[KafkaError] = []
        self._producer = Producer({"bootstrap.servers": bootstrap, **SETTINGS})
        self._tp = tp

    def advance(self) -> None:
        self._producer.poll(0)
        if not self.writes or self.writes[-1].acknowledged_s is not None:
            value = b"%d" % len(self.writes)
            self.writes.append(Write(time.monotonic()))
            topic, partition = self._tp
            self._producer.produce(topic, value, partition=partition, on_delivery=self._note_answer)

    def close(self) -> None:
        """Free the producer, which the traceback of a failed test would keep running."""
        self._producer.purge()
        self._producer.flush(0)
        del self._producer

    def _note_answer(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.writes[-1].acknowledged_s = self.writes[-1].sent_s + message.latency()
        else:
            self.errors.append(error)


class PartitionWriters(threading.Thread):
    """Writes within a `with` block to the partitions that `add` has named."""

    def __init__(self, bootstrap: str) -> None:
        super().__init__(name="partition writers")
        self._servers = bootstrap
        self._writers: dict[TopicPartition, _Writer] = {}
        self._stops = threading.Event()

    def __enter__(self) -> PartitionWriters:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stops.set()
        self.join()
        for writer in self._writers.values():
            writer.close()

    def add(self, partitions: Iterable[TopicPartition]) -> None:
        self._writers = self._writers | {tp: _Writer(self._servers, tp) for tp in partitions}

    def wait_for_writes(self, but: Iterable[TopicPartition] = ()) -> None:
        """Wait until each partition but these has acknowledged a new record."""
        counts = {tp: len(self._writers[tp].writes) for tp in self._writers.keys() - set(but)}

        def stalled() -> dict[TopicPartition, list[KafkaError]]:
            writers = ((tp, self._writers[tp]) for tp in counts)
            return {tp: w.errors for tp, w in writers if len(w.writes) < counts[tp] + 2}

        wait_until(lambda: not stalled(), lambda: f"writes to {stalled()}", timeout_s=20)

    def stalls(self, since_s: float, least_s: float) -> dict[TopicPartition, list[Write]]:
        """Return the writes since then that have taken longer than `least_s`, or still wait."""
        now_s = time.monotonic()
        stalls: dict[TopicPartition, list[Write]] = {}
        for tp, writer in self._writers.items():
            assert not writer.errors, (tp, writer.errors)
            for write in list(writer.writes):
                waited_s = (write.acknowledged_s or now_s) - write.sent_s
                if write.sent_s >= since_s and waited_s > least_s:
                    stalls.setdefault(tp, []).append(write)
        return stalls

    def partitions_with_losses(self) -> set[TopicPartition]:
        """Return the partitions in which a consumer misses a record that was acknowledged."""
        missing = {
            (tp, number)
            for tp, writer in self._writers.items()
            for number, write in enumerate(list(writer.writes))
            if write.acknowledged_s is not None
        }
        for topic in {tp.topic for tp in self._writers}:
            for record in read_all(self._servers, topic):
                missing.discard((TopicPartition(topic, record.partition()), int(record.value())))
        return {tp for tp, _ in missing}

    def run(self) -> None:
        while not self._stops.wait(ROUND_S):
            for writer in self._writers.values():
                writer.advance()
