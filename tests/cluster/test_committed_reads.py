"""Each of our readers returns committed records by default, and no open transaction shortens its
result in silence."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from kcluster import AsyncConsumer, Cluster, ClusterTimeout, TimedOut
from kcluster.client import ConsumerSettings
from tests.support.commands import kcluster
from tests.support.live.transactional_clients import ConfluentKafka
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.filterwarnings("error::UserWarning")]

Reader = Callable[[Cluster, str | None], set[bytes]]
"""Reads the topic `orders` to its end, with this isolation level or without one."""


def level_option(level: str | None) -> dict[str, str]:
    return {} if level is None else {"isolation_level": level}


def with_records(cluster: Cluster, level: str | None) -> set[bytes]:
    return {record.value for record in cluster.topic("orders").records(**level_option(level))}


def with_consumer(cluster: Cluster, level: str | None, **options) -> set[bytes]:
    with cluster.consumer("orders", **level_option(level), **options) as consumer:
        return {record.value for record in consumer.read_to_end()}


def with_member(cluster: Cluster, level: str | None) -> set[bytes]:
    return with_consumer(cluster, level, group_id=f"group-{level}")


def with_settings(cluster: Cluster, level: str | None) -> set[bytes]:
    return with_consumer(cluster, None, settings=ConsumerSettings(**level_option(level)))


def with_async_consumer(cluster: Cluster, level: str | None) -> set[bytes]:
    async def read() -> set[bytes]:
        async with AsyncConsumer(cluster.bootstrap, "orders", **level_option(level)) as consumer:
            return {record.value async for record in consumer.read_to_end()}

    return asyncio.run(read())


def with_command(cluster: Cluster, level: str | None) -> set[bytes]:
    options = [] if level is None else ["--isolation-level", level]
    done = kcluster("consume", "orders", "--from", "start", "-e", "-c", cluster.name, *options)
    if done.returncode == TimedOut.exit_code:
        raise TimedOut(done.stderr)
    assert done.returncode == 0, done.stderr
    return set(done.stdout.encode().split())


READERS = [
    with_records,
    with_consumer,
    with_member,
    with_settings,
    with_async_consumer,
    with_command,
]


@pytest.fixture
def billing(cluster: Cluster) -> Iterator[ConfluentKafka]:
    """A producer that has committed and aborted a transaction, and has a third one open. A record
    without a transaction follows."""
    orders = cluster.topic("orders", num_partitions=2)
    producer = ConfluentKafka(cluster.bootstrap, "billing")
    for value, commits in ((b"committed", True), (b"aborted", False)):
        producer.begin("orders", [value])
        producer.end(commits=commits)
    producer.begin("orders", [b"open"])
    orders.send("behind", partition=0)
    yield producer
    del producer.producer


def test_an_explicit_level_does_not_wait(cluster: Cluster, billing: ConfluentKafka) -> None:
    everything = {b"committed", b"aborted", b"open", b"behind"}
    for read in READERS:
        assert read(cluster, "read_committed") == {b"committed"}, read
        assert read(cluster, "read_uncommitted") == everything, read


@pytest.mark.parametrize("commits", [True, False])
def test_the_default_waits_for_an_open_transaction(
    cluster: Cluster, billing: ConfluentKafka, commits: bool
) -> None:
    def count_readers() -> int:
        clients = [client for of_broker in cluster.clients().values() for client in of_broker]
        return sum(bool(client.isolation_level) for client in clients)

    with ThreadPoolExecutor(len(READERS)) as threads:
        results = [threads.submit(read, cluster, None) for read in READERS]
        wait_until(lambda: count_readers() >= 3, "consumers fetch")
        billing.end(commits=commits)
    expected = {b"committed", b"behind", *[b"open"] * commits}
    assert [result.result() for result in results] == [expected] * len(READERS)


@pytest.mark.extended
def test_the_default_fails_and_names_a_transaction_that_stays_open(
    cluster: Cluster, billing: ConfluentKafka
) -> None:
    with ThreadPoolExecutor(len(READERS)) as threads:
        results = [threads.submit(read, cluster, None) for read in READERS]
    for result in results:
        with pytest.raises(TimedOut, match="transaction of billing is still open at offset 4 of"):
            result.result()


def test_a_consumer_reads_on_after_the_error(
    cluster: Cluster, billing: ConfluentKafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kcluster.client_core.consumer.OPEN_TRANSACTION_MS", 1_000)
    with cluster.consumer("orders") as consumer:
        before = []
        with pytest.raises(TimedOut, match="billing"):
            before.extend(record.value for record in consumer.read_to_end())
        assert before == [b"committed"] * 2
        with pytest.raises(ClusterTimeout, match="billing"):
            cluster.topic("orders").records(timeout=50)
        billing.end(commits=True)
        monkeypatch.undo()
        assert {record.value for record in consumer.read_to_end()} == {b"open", b"behind"}


def test_a_transaction_that_begins_later_is_not_waited_for(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    orders.send("book")
    with cluster.consumer(orders) as consumer, cluster.producer(transactional_id="a") as producer:
        assert len(consumer.poll(timeout=30)) == 1
        with producer.transaction():
            producer.wait(producer.send(orders, "open"))
            assert list(consumer.read_to_end()) == []


def test_a_count_needs_committed_records(cluster: Cluster, billing: ConfluentKafka) -> None:
    orders = cluster.topic("orders")
    assert [record.value for record in orders.records(count=2)] == [b"committed"] * 2
    with pytest.raises(ClusterTimeout, match=r"has 2 records, not 3.*transaction of billing"):
        orders.records(count=3, timeout=2)


def test_a_reader_without_an_end_says_what_it_waits_for(
    cluster: Cluster, billing: ConfluentKafka, caplog: pytest.LogCaptureFixture
) -> None:
    with cluster.consumer("orders") as consumer:
        wait_until(
            lambda: "has an open transaction at offset 4" in caplog.text,
            pause=lambda _: consumer.poll(),
        )


def test_a_group_continues_at_an_offset_behind_an_open_transaction(
    cluster: Cluster, billing: ConfluentKafka
) -> None:
    """A consumer with read_uncommitted commits such offsets, and they are not out of range."""
    options = {"group_id": "shipping", "auto_offset_reset": "earliest"}
    assert len(with_consumer(cluster, "read_uncommitted", **options)) == 4
    assert with_consumer(cluster, None, **options) == set()


def test_kafkas_script_reads_all_records(cluster: Cluster, billing: ConfluentKafka) -> None:
    options = ["--topic", "orders", "--from-beginning", "--max-messages", "7"]
    done = kcluster("kafka-console-consumer", "--bootstrap-server", cluster.bootstrap, *options)
    assert set(done.stdout.split()) == {"committed", "aborted", "open", "behind"}
