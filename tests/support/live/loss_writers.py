"""Producers of confluent-kafka whose delivery reports and a final read say which records are lost.

Each topic has one partition and a producer of its own, which has one record under way at a time. So
the order of its records is that of their offsets, and each request without a response belongs to a
known record. Only the debug log of librdkafka names such a request if the record is sent again.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

from tests.support.live.killing import BACK_OFFS
from tests.support.waiting import wait_until

VALUE_BYTES = 4096
"""Each record fills a page, so a power loss is all but certain to damage one."""
KEYS = 5
TRANSACTION_RECORDS = 8
FIRST_RECORDS = 40
"""So many records are written without a pause."""
PAUSE_S = 0.03
POLL_S = 0.2
GIVE_UP_S = 10
"""A writer that is stopped gives up a record that has had no report for so long."""

SETTINGS = {
    **BACK_OFFS,
    "linger.ms": 0,
    "topic.metadata.refresh.interval.ms": 1_000,
    "enable.sparse.connections": False,
    "allow.auto.create.topics": False,
}

NO_RESPONSE = "encountered error: Local:"
"""The debug log has these words when a request has ended without a response."""


class Stream(NamedTuple):
    """A topic, and how its producer writes."""

    mode: Literal["acks1", "all", "transactions"]
    replicas: int

    @property
    def topic(self) -> str:
        return f"{self.mode}.r{self.replicas}"

    @property
    def can_outrun_followers(self) -> bool:
        """Whether any change of the leader may lose acknowledged records."""
        return self.mode == "acks1" and self.replicas > 1


STREAMS = tuple(
    Stream(mode, replicas) for mode in ("acks1", "all", "transactions") for replicas in (1, 2, 3)
)


@dataclass
class Write:
    key: bytes
    value: bytes
    is_reported: bool = False
    offset: int | None = None
    """The acknowledged offset; None if the write has failed."""
    unanswered: int = 0
    """How many requests with this record have got no response."""


class Writer(threading.Thread):
    """Writes to one topic until it is stopped. Only a transactional producer retries."""

    def __init__(self, bootstrap: str, stream: Stream) -> None:
        super().__init__(name=f"writer of {stream.topic}")
        self.stream = stream
        self.writes: list[Write] = []
        self.last_error = ""
        self.stops = threading.Event()
        self._servers = bootstrap

    @property
    def acknowledged(self) -> list[Write]:
        return [write for write in self.writes if write.offset is not None]

    def run(self) -> None:
        while not self.stops.is_set():
            producer = self._new_producer()
            try:
                if self.stream.mode == "transactions":
                    self._write_transactions(producer)
                while not self.stops.is_set():
                    self._write(producer)
            except KafkaException as error:
                # A loss may have taken the sequence numbers or the state of the transaction.
                self.last_error = str(error)
                self.stops.wait(PAUSE_S)
            finally:
                del producer  # This closes it.

    def _new_producer(self) -> Producer:
        settings = {"bootstrap.servers": self._servers, "debug": "msg", **SETTINGS}
        if self.stream.mode == "transactions":
            settings["transactional.id"] = f"{self.stream.topic}-{self.ident}-{len(self.writes)}"
        else:
            settings |= {"acks": 1 if self.stream.mode == "acks1" else "all", "retries": 0}
        return Producer(settings, logger=self)

    def log(self, _level: int, template: str, *arguments: object) -> None:
        """Take a line of the producer's log. It arrives before the delivery report that follows."""
        if NO_RESPONSE in template % arguments:
            self.writes[-1].unanswered += 1

    def _write_transactions(self, producer: Producer) -> None:
        self._complete(producer.init_transactions)
        while not self.stops.is_set():
            producer.begin_transaction()
            for _ in range(TRANSACTION_RECORDS):
                if not self.stops.is_set():
                    self._write(producer)
            self._complete(producer.commit_transaction)

    def _complete(self, call: Callable[[float], None]) -> None:
        while not self.stops.is_set():
            try:
                call(POLL_S)
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
            else:
                return

    def _write(self, producer: Producer) -> None:
        number = len(self.writes)
        write = Write(b"%d" % (number % KEYS), (b"%d" % number).ljust(VALUE_BYTES))
        self.writes.append(write)

        def note_report(error: KafkaError | None, message: Message) -> None:
            write.is_reported = True
            if error is None:
                write.offset = message.offset()
                assert write.offset is not None, "an acknowledgement has no offset"
            else:
                self.last_error = str(error)

        producer.produce(self.stream.topic, write.value, write.key, 0, on_delivery=note_report)
        deadline_s = time.monotonic() + GIVE_UP_S
        while not write.is_reported:
            with suppress(KafkaException):  # After a fatal error, the next call raises it again.
                producer.poll(POLL_S)
                if self.stops.is_set() and time.monotonic() > deadline_s:
                    producer.purge()
        if number >= FIRST_RECORDS or write.offset is None:
            self.stops.wait(PAUSE_S)


class Writers:
    """Writes to these streams until `stop` is called."""

    def __init__(self, bootstrap: str, streams: Iterable[Stream]) -> None:
        self.by_stream = {stream: Writer(bootstrap, stream) for stream in streams}
        self.is_stopped = False
        for writer in self.by_stream.values():
            writer.start()

    def wait_for_acknowledgements(self, more: int = 2, streams: Iterable[Stream] = ()) -> None:
        """Wait until each of these streams, or each of all, has so many further ones."""
        writers = [self.by_stream[stream] for stream in streams or self.by_stream]
        goals = {writer: len(writer.acknowledged) + more for writer in writers}

        def stalled() -> dict[str, str]:
            behind = (it for it, goal in goals.items() if len(it.acknowledged) < goal)
            return {writer.stream.topic: writer.last_error for writer in behind}

        wait_until(lambda: not stalled(), lambda: f"writes to {stalled()}")

    def stop(self) -> None:
        self.is_stopped = True
        for writer in self.by_stream.values():
            writer.stops.set()
        for writer in self.by_stream.values():
            writer.join()


class StoredRecord(NamedTuple):
    key: bytes
    value: bytes
    leader_epoch: int


def read_logs(bootstrap: str, topics: Iterable[str]) -> dict[str, dict[int, StoredRecord]]:
    """Return all records by topic and offset, including those of open and aborted transactions.

    A last record with acks=all raises the high watermark above all records with acks=1."""
    settings = {"bootstrap.servers": bootstrap, "log_level": 0}
    logs: dict[str, dict[int, StoredRecord]] = {topic: {} for topic in topics}
    producer = Producer(settings | SETTINGS)
    for topic in logs:
        producer.produce(topic, b"end", b"end", 0)
    assert producer.flush(30) == 0
    consumer = Consumer(
        settings
        | {
            "group.id": "final-read",
            "enable.auto.commit": False,
            "isolation.level": "read_uncommitted",
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 20,
        }
    )
    unfinished = set(logs)

    def read_more() -> bool:
        for message in consumer.consume(1_000, 0.02):
            assert message.error() is None, message.error()
            if message.value() == b"end":
                unfinished.discard(message.topic())
            record = StoredRecord(message.key(), message.value(), message.leader_epoch())
            logs[message.topic()][message.offset()] = record
        return not unfinished

    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in logs])
        wait_until(read_more, lambda: f"the ends of {unfinished}")
    finally:
        consumer.close()
    return logs
