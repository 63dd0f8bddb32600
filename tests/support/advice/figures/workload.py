"""Writes to each partition at a steady rate, and runs a group of each kind."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from tests.support.advice.clients import PARTITIONS, close_producer
from tests.support.waiting import TIMEOUT_S, wait_until

BACKLOG = 2_000
WRITES_PER_S = 12
"""Both are records for each partition."""
STEP_S = 0.25
VALUE = bytes(600)
PAID = "paid"
"""The topic with a committed transaction, an aborted one, and one that stays open in `paid-0`."""
TRANSACTIONAL_ID = "till"


class Habit(NamedTuple):
    topics: list[str]
    records_per_s: float
    """How fast the member works through each partition, and commits."""
    only_partition: int | None = None
    reset: str = "earliest"


HABITS = {
    # Its lag falls in the one partition that it has reached, and rises in total.
    "new": Habit(["three"], 2 * WRITES_PER_S, only_partition=0),
    "slow": Habit(["one", "three"], WRITES_PER_S / 3),
    "gaining": Habit(["three"], 2 * WRITES_PER_S),
    "quick": Habit(["one", "three"], math.inf),
    "at-end": Habit(["three", PAID], math.inf, reset="latest"),
    # It commits only in a transaction.
    "transactional": Habit([PAID], 0),
}
GROUPS = [*HABITS, "stopped"]


def topic_partition(name: str, *offset: int) -> TopicPartition:
    topic, _, index = name.rpartition("-")
    return TopicPartition(topic, int(index), *offset)


class _Member:
    """Fetches all that it can, and commits as far as its habit has let it work."""

    def __init__(self, config: dict[str, Any], group: str, habit: Habit) -> None:
        self._habit = habit
        own = {"group.id": group, "client.id": group, "auto.offset.reset": self._habit.reset}
        self.consumer = Consumer(config | own | {"enable.auto.commit": False})
        self.consumer.subscribe(self._habit.topics)
        self.fetched: dict[str, int] = {}
        self._done: dict[str, float] = {}

    def fetch(self, received_bytes: Counter[str]) -> None:
        for message in self.consumer.consume(10_000, 0):
            if message.error() is None:
                name = f"{message.topic()}-{message.partition()}"
                received_bytes[name] += len(message)
                if self._habit.only_partition in (None, message.partition()):
                    self.fetched[name] = message.offset() + 1

    def work(self, seconds: float) -> None:
        count = self._habit.records_per_s * seconds
        for name, end in self.fetched.items():
            self._done[name] = min(end, self._done.get(name, 0) + count)
        if offsets := [topic_partition(name, int(at)) for name, at in self._done.items() if at]:
            self.consumer.commit(offsets=offsets)


class Workload:
    habits = HABITS

    def __init__(self, config: dict[str, Any]) -> None:
        self.is_resting = False
        """While this is set, nobody writes or commits, and the members stay in their groups."""
        self.written_at_s = 0.0
        self.acknowledged_at_s: dict[str, float] = {}
        self.acknowledged_ends: dict[str, int] = {}
        self.received_bytes = Counter(dict.fromkeys(PARTITIONS, 0))
        self.transaction_begun_s: tuple[float, ...] = ()
        """The times before and after all transactions: a power failure can reopen any of them."""
        # The short timeouts let a client leave a broker that does not respond.
        self._config = config | {
            "socket.timeout.ms": 5_000,
            "topic.metadata.refresh.interval.ms": 2_000,
        }
        self._members: dict[str, _Member] = {}
        self._producers: dict[str, Producer] = {}
        self._is_over = threading.Event()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            stack.callback(self._close)
            self._prepare()
            future = stack.enter_context(ThreadPoolExecutor()).submit(self._run)
            stack.callback(future.result)
            stack.callback(self._is_over.set)
            yield

    def _close(self) -> None:
        while self._producers:
            close_producer(self._producers.popitem()[1])
        with ThreadPoolExecutor(len(HABITS)) as pool:
            list(pool.map(lambda member: member.consumer.close(), self._members.values()))

    def _prepare(self) -> None:
        self._producers["steady"] = Producer(self._config | {"batch.size": 100_000})
        self._write(BACKLOG)
        assert self._producers["steady"].flush(TIMEOUT_S) == 0
        own = {"transactional.id": TRANSACTIONAL_ID, "transaction.timeout.ms": 600_000}
        till = Producer(self._config | own)
        self._producers[TRANSACTIONAL_ID] = till
        before_s = time.time()
        till.init_transactions(TIMEOUT_S)
        self._begin_transaction(partitions=3)
        till.abort_transaction(TIMEOUT_S)
        self._begin_transaction(partitions=3)
        till.commit_transaction(TIMEOUT_S)
        for group, habit in self.habits.items():
            self._members[group] = _Member(self._config, group, habit)
        with contextlib.closing(Consumer(self._config | {"group.id": "stopped"})) as stopped:
            offsets = [topic_partition(name, BACKLOG - 50) for name in PARTITIONS]
            stopped.commit(offsets=offsets, asynchronous=False)
        wait_until(self._have_all_joined, "each member has its partitions")
        till.begin_transaction()
        self._commit_with_offsets()
        self._begin_transaction(partitions=1)
        self.transaction_begun_s = (before_s, time.time())

    def _commit_with_offsets(self) -> None:
        till = self._producers[TRANSACTIONAL_ID]
        consumer = self._members["transactional"].consumer
        positions = consumer.position(consumer.assignment())
        till.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), TIMEOUT_S)
        till.commit_transaction(TIMEOUT_S)

    def _timestamp_ms(self) -> int:
        return int(time.time() * 1000)

    def _continue_transactions(self) -> None:
        """Leave the last transaction open."""

    def _have_all_joined(self) -> bool:
        for member in self._members.values():
            member.fetch(self.received_bytes)
        has_read = len(self._members["transactional"].fetched) == 3
        return has_read and all(member.consumer.assignment() for member in self._members.values())

    def _begin_transaction(self, *, partitions: int, records: int = 40) -> None:
        till = self._producers[TRANSACTIONAL_ID]
        till.begin_transaction()
        for index in list(range(partitions)) * records:
            till.produce(PAID, VALUE, partition=index, timestamp=self._timestamp_ms())
        assert till.flush(TIMEOUT_S) == 0

    def _run(self) -> None:
        worked_s = time.time()
        self.written_at_s = worked_s
        while not self._is_over.wait(STEP_S):
            now_s = time.time()
            self._producers["steady"].poll(0)
            for member in self._members.values():
                member.fetch(self.received_bytes)
            self._continue_transactions()
            if self.is_resting:
                continue
            self._write(round((now_s - self.written_at_s) * WRITES_PER_S))
            self.written_at_s = now_s
            if now_s - worked_s >= 1:
                for member in self._members.values():
                    member.work(now_s - worked_s)
                worked_s = now_s

    def _write(self, count: int) -> None:
        producer = self._producers["steady"]
        for topic, index in list(PARTITIONS.values()) * count:
            producer.produce(
                topic,
                VALUE,
                partition=index,
                timestamp=self._timestamp_ms(),
                on_delivery=self._on_delivery,
            )

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            name = f"{message.topic()}-{message.partition()}"
            self.acknowledged_at_s[name] = time.time()
            self.acknowledged_ends[name] = message.offset() + 1


class StreamWorkload(Workload):
    """Commits several transactions a second, and gives all records another time than the present.
    When it rests, no transaction is open, and two groups have read `paid` to its end."""

    habits = HABITS | {"at-end": Habit([PAID], math.inf)}

    def __init__(self, config: dict[str, Any], shift_s: int) -> None:
        super().__init__(config)
        self._shift_s = shift_s
        self._is_open = True

    def _timestamp_ms(self) -> int:
        return super()._timestamp_ms() + self._shift_s * 1000

    def _continue_transactions(self) -> None:
        if not self._is_open:
            self._producers[TRANSACTIONAL_ID].begin_transaction()
        self._commit_with_offsets()
        self._members["at-end"].work(STEP_S)
        self._is_open = not self.is_resting
        if self._is_open:
            before_s = time.time()
            self._begin_transaction(partitions=3, records=2)
            self.transaction_begun_s = (before_s, time.time())
