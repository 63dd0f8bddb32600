"""Transactions of our client: the same over ZeroMQ, over TCP, and with Apache Kafka."""

from __future__ import annotations

import asyncio
import time

import pytest

from kcluster.client import (
    Admin,
    ApiError,
    AsyncConsumer,
    AsyncProducer,
    Consumer,
    ErrorCode,
    Producer,
    ProducerFenced,
    TopicPartition,
    TransactionAborted,
    transactions,
)
from kcluster.errors import UsageError
from tests.support.live.client_transports import WAIT_LIMIT_S, Way
from tests.support.live.clusters import LiveCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


class Broken(Exception):
    """Raised by a program in the middle of a transaction."""


def new_id() -> str:
    return f"id-{time.time_ns()}"


def read(way: Way, topic: str, isolation_level: str = "read_committed") -> list[int]:
    """All values, in the order of partitions and offsets."""
    [described] = way.admin.topics([topic])
    partitions = [TopicPartition(topic, partition.index) for partition in described.partitions]
    # A commit is acknowledged before the last marker is written.
    wait_until(
        lambda: (
            way.admin.offsets(partitions)
            == way.admin.offsets(partitions, isolation_level="read_committed")
        ),
        "all transactions have ended",
    )
    with Consumer(topics=topic, isolation_level=isolation_level, **way.where) as consumer:
        records = sorted(
            consumer.read_to_end(), key=lambda record: (record.partition, record.offset)
        )
    return [int(record.value or b"") for record in records]


def test_consumers_get_whole_transactions_or_nothing(way: Way) -> None:
    topic = way.topic(num_partitions=2)
    with Producer(**way.where, transactional_id=new_id()) as producer:
        with producer.transaction():
            producer.send(topic, b"1", partition=0)
            producer.send(topic, b"2", partition=1)
        with pytest.raises(Broken), producer.transaction():
            producer.wait(producer.send(topic, b"3", partition=0))
            raise Broken
        with producer.transaction() as transaction:
            producer.wait(producer.send(topic, b"4", partition=1))
            transaction.abort()
            with pytest.raises(UsageError, match="only in a transaction"):
                producer.send(topic, b"5", partition=1)
        with producer.transaction():
            producer.send(topic, b"6", partition=0)
    assert read(way, topic) == [1, 6, 2]
    assert read(way, topic, "read_uncommitted") == [1, 3, 6, 2, 4]


def test_a_member_of_a_group_reads_only_committed_records(way: Way) -> None:
    topic = way.topic()
    with Producer(**way.where, transactional_id=new_id()) as producer:
        for number in range(6):
            with producer.transaction() as transaction:
                producer.wait(producer.send(topic, b"%d" % number))
                if number % 2:
                    transaction.abort()
    numbers: list[int] = []
    with Consumer(
        topics=topic, group_id=topic, isolation_level="read_committed", **way.where
    ) as consumer:
        while len(numbers) < 3:
            numbers += [int(record.value or b"") for record in consumer.poll()]
    assert numbers == [0, 2, 4]


def test_a_second_producer_takes_the_id_and_ends_the_open_transaction(way: Way) -> None:
    topic = way.topic()
    id = new_id()
    with Producer(**way.where, transactional_id=id) as first:
        with pytest.raises(ProducerFenced, match="another producer has begun"), first.transaction():
            first.wait(first.send(topic, b"1"))
            with (
                Producer(**way.where, transactional_id=id) as second,
                second.transaction(),
            ):
                second.send(topic, b"2")
        with pytest.raises(ProducerFenced), first.transaction():
            pass
    assert read(way, topic) == [2]


def test_after_a_refused_record_the_same_producer_goes_on(way: Way) -> None:
    topic = way.topic(**{"max.message.bytes": "1000"})
    with Producer(**way.where, transactional_id=new_id()) as producer:
        with pytest.raises(ApiError) as raised, producer.transaction():
            producer.wait(producer.send(topic, b"1"))
            producer.send(topic, b"0" * 2_000)
        assert raised.value.code is ErrorCode.MESSAGE_TOO_LARGE
        assert not isinstance(raised.value, TransactionAborted)
        with producer.transaction():
            producer.send(topic, b"2")
    assert read(way, topic) == [2]


@pytest.mark.extended
@pytest.mark.parametrize("group_protocol", ["classic", "consumer", None])
def test_each_record_is_processed_once_although_transactions_are_aborted(
    way: Way, group_protocol: str | None
) -> None:
    """None: the consumer chooses its partitions, and uses the group only for offsets."""
    source = way.topic(num_partitions=2)
    target = way.topic()
    with Producer(**way.where) as producer:
        for number in range(40):
            producer.send(source, b"%d" % number, partition=number % 2)
    rounds = 0
    with (
        Producer(**way.where, transactional_id=new_id()) as producer,
        Consumer(
            topics=source if group_protocol else (),
            group_id=source,
            enable_auto_commit=False,
            group_protocol=group_protocol or "classic",
            **way.where,
        ) as consumer,
    ):
        if group_protocol is None:
            consumer.assign(source)
        processed_count = 0
        while processed_count < 40:
            records = consumer.poll(max_records=7)
            rounds += bool(records)
            try:
                with producer.transaction():
                    for record in records:
                        producer.send(target, record.value)
                    if rounds % 4 == 1:
                        raise Broken
                    producer.send_offsets(consumer)
                    if rounds % 4 == 2:
                        raise Broken
                processed_count += len(records)
            except Broken:
                rounds += 1
                consumer.rewind()
        ends = {TopicPartition(source, index): 20 for index in (0, 1)}
        assert consumer.committed(list(ends)) == ends
    assert sorted(read(way, target)) == list(range(40))


@pytest.mark.parametrize("abort_ms", [transactions.ABORT_MS, 0], ids=["awaited", "unfinished"])
def test_offsets_past_an_aborted_transaction_are_refused(
    way: Way, abort_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transactions, "ABORT_MS", abort_ms)
    source = way.topic()
    with Producer(**way.where) as producer:
        for number in range(3):
            producer.send(source, b"%d" % number)
    with (
        Producer(**way.where, transactional_id=new_id()) as producer,
        Consumer(topics=source, group_id=source, enable_auto_commit=False, **way.where) as consumer,
    ):

        def poll() -> list[bytes | None]:
            while not (records := consumer.poll(max_records=1)):
                pass
            return [record.value for record in records]

        assert poll() == [b"0"]
        with pytest.raises(Broken), producer.transaction():
            producer.wait(producer.send(source, b"aborted"))
            raise Broken
        assert poll() == [b"1"]
        with pytest.raises(UsageError, match="would be lost"), producer.transaction():
            producer.send_offsets(consumer)
        consumer.rewind()
        assert poll() == [b"0"]
        with producer.transaction():
            producer.send_offsets(consumer)
        assert poll() == [b"1"]


def test_a_consumer_that_commits_itself_cannot_take_part(way: Way) -> None:
    with (
        Producer(**way.where, transactional_id=new_id()) as producer,
        Consumer(topics=way.topic(), group_id="g", **way.where) as consumer,
        pytest.raises(UsageError, match="commits its offsets itself"),
        producer.transaction(),
    ):
        producer.send_offsets(consumer)


def test_transactions_with_asyncio(way: Way) -> None:
    topic = way.topic()

    async def main() -> list[int]:
        async with AsyncProducer(**way.where, transactional_id=new_id()) as producer:
            for number in range(4):
                async with producer.transaction() as transaction:
                    await producer.wait(await producer.send(topic, b"%d" % number))
                    if number == 1:
                        await transaction.abort()
            with pytest.raises(Broken):
                async with producer.transaction():
                    await producer.send(topic, b"4")
                    raise Broken
        numbers: list[int] = []
        async with AsyncConsumer(
            topics=topic, isolation_level="read_committed", **way.where
        ) as consumer:
            while len(numbers) < 3:
                numbers += [int(record.value or b"") for record in await consumer.poll()]
        return numbers

    assert asyncio.run(asyncio.wait_for(main(), WAIT_LIMIT_S)) == [0, 2, 3]


def test_each_record_is_processed_once_with_asyncio(way: Way) -> None:
    source = way.topic()
    target = way.topic()

    async def main() -> None:
        async with (
            AsyncProducer(**way.where, transactional_id=new_id()) as producer,
            AsyncConsumer(
                topics=source, group_id=source, enable_auto_commit=False, **way.where
            ) as consumer,
        ):
            async with producer.transaction():
                for number in range(10):
                    await producer.send(source, b"%d" % number)
            processed_count = 0
            has_failed = False
            while processed_count < 10:
                records = await consumer.poll(max_records=4)
                try:
                    async with producer.transaction():
                        for record in records:
                            await producer.send(target, record.value)
                        await producer.send_offsets(consumer)
                        if records and not has_failed:
                            has_failed = True
                            raise Broken
                    processed_count += len(records)
                except Broken:
                    consumer.rewind()

    asyncio.run(asyncio.wait_for(main(), WAIT_LIMIT_S))
    assert read(way, target) == list(range(10))


def test_a_transaction_survives_the_death_of_its_coordinator_and_of_a_leader(
    cluster: LiveCluster, topic: str
) -> None:
    id = new_id()
    with Producer(cluster=cluster.name, transactional_id=id) as producer:
        with producer.transaction():
            producer.send(topic, b"0")
        with Admin(cluster=cluster.name) as admin:
            [description] = admin.describe_transactions([id])
        with producer.transaction():
            producer.wait(producer.send(topic, b"1"))
            cluster.kill(description.coordinator)
            producer.send(topic, b"2")
        cluster.heal()
        with producer.transaction():
            producer.wait(producer.send(topic, b"3"))
            cluster.kill(cluster.leader(topic))
            producer.send(topic, b"4")
    for isolation_level in ("read_committed", "read_uncommitted"):
        with Consumer(cluster=cluster.name, isolation_level=isolation_level) as consumer:
            consumer.assign(topic)
            values: list[int] = []
            while len(values) < 5:
                values += [int(record.value or b"") for record in consumer.poll()]
        assert values == [0, 1, 2, 3, 4]
