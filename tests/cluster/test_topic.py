"""`Topic.send` writes JSON, and `Topic.records` never returns aborted records in silence."""

from __future__ import annotations

import asyncio
import threading
import time
import warnings
from functools import partial, reduce
from typing import Any

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.cluster import ClusterTimeout, Topic
from kcluster.errors import ArgumentError, InvalidInput

pytestmark = [pytest.mark.live, pytest.mark.filterwarnings("error:records")]


def values(topic: Topic, **options: Any) -> list[bytes | None]:
    return sorted(record.value or b"" for record in topic.records(**options))


def test_a_dict_or_a_list_is_sent_as_json(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    orders.send({"item": "Bücher", "tags": [1, None]}, key={"id": 7})
    orders.send([])
    assert [(record.key, record.value) for record in orders.records()] == [
        (b'{"id":7}', '{"item":"Bücher","tags":[1,null]}'.encode()),
        (None, b"[]"),
    ]


@pytest.mark.parametrize("value", [{"photo": b"\xff"}, {"euros": float("nan")}, {(1, 2): 3}, 5])
def test_what_json_cannot_express_is_refused(cluster: Cluster, value: Any) -> None:
    with pytest.raises(ArgumentError, match="send: value"):
        cluster.topic("orders").send(value)


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"timeout": "3"}, "timeout must be a number"),
        ({"timeout": float("inf")}, "timeout must be at most"),
        ({"value": 5}, "a dict, a list or None, not int"),
        ({"value": "\ud800"}, "value cannot be encoded as UTF-8"),
        ({"value": reduce(lambda inner, _: [inner], range(100_000), list[Any]())}, "as JSON"),
        ({"partition": -1}, "partition must be from 0"),
        ({"timestamp_ms": -5}, "timestamp_ms must be from 0"),
        ({"timestamp_ms": 10**30}, "timestamp_ms must be from 0"),
    ],
)
def test_a_wrong_argument_is_refused_before_the_record_is_written(
    cluster: Cluster, wrong: dict[str, Any], message: str
) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    arguments: dict[str, Any] = {"value": "refused", **wrong}
    with pytest.raises(ArgumentError, match=message):
        orders.send(**arguments)
    orders.send("written", timeout=None)
    assert values(orders) == [b"written"]


def test_each_line_that_awaits_a_method_gets_its_own_warning(cluster: Cluster) -> None:
    cluster.topic("orders", num_partitions=1)

    async def warn_four_times(same: AsyncCluster) -> None:
        inject = partial(same.fault.request, "Produce", delay=0.001, topic="orders-7")
        await inject()
        await inject()
        await asyncio.gather(inject(), inject())

    with AsyncCluster.of(cluster) as same, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("default", UserWarning)
        asyncio.run(warn_four_times(same))
    assert [warning.filename for warning in caught[:2]] == [__file__] * 2
    assert len(caught) == 4


def test_a_timeout_without_a_count_waits_for_the_first_record(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=3)
    began = time.monotonic()
    assert orders.records(timeout=1) == []
    assert time.monotonic() - began >= 0.99

    late = threading.Timer(0.3, orders.send, ["late"])
    late.start()
    assert values(orders, timeout=3_600) == [b"late"]
    late.join()


def test_a_partition_that_fails_during_the_wait_does_not_count_as_empty(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kcluster.cluster.topic.RECORDS_S", 0.3)
    orders = cluster.topic("orders", num_partitions=2, replication_factor=1)
    monkeypatch.setattr(orders, "_await_record", lambda *_: cluster.kill(orders.leader))
    with pytest.raises(ClusterTimeout, match="not read to its end"):
        orders.records(timeout=30)


def test_an_unknown_isolation_level_is_refused(cluster: Cluster) -> None:
    with pytest.raises(InvalidInput, match="isolation_level cannot be 'committed'"):
        cluster.topic("orders").records(isolation_level="committed")


def test_none_means_no_headers(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    with cluster.producer() as producer:
        # The first record waits for metadata, and text takes the path that converts arguments.
        for value in (b"first", b"later", "text"):
            producer.wait(producer.send("orders", value, headers=None))
    orders.send("book", headers=None)

    async def send() -> None:
        with AsyncCluster.of(cluster) as async_cluster:
            async with async_cluster.producer() as producer:
                await producer.send("orders", b"async", headers=None)

    asyncio.run(send())
    assert [list(record.headers) for record in orders.records()] == [[]] * 5


def test_an_empty_topic_is_watched_for_the_whole_duration(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=3)
    began = time.monotonic()
    orders.assert_stays_empty(duration=0.5)
    assert time.monotonic() - began >= 0.49


def test_a_late_or_an_earlier_record_fails_the_assertion(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=3)
    with cluster.producer(linger_ms=300) as producer:
        producer.send(orders, "late", partition=2)
        for duration in (3600, 0):
            with pytest.raises(AssertionError, match=r"orders is not empty.*b'late'"):
                orders.assert_stays_empty(duration)


def test_an_aborted_record_fails_the_assertion_by_default(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    with (
        cluster.producer(transactional_id="shop") as producer,
        producer.transaction() as transaction,
    ):
        producer.wait(producer.send(orders, "aborted"))
        transaction.abort()
    orders.assert_stays_empty(0.1, isolation_level="read_committed")
    with pytest.raises(AssertionError, match="aborted"):
        orders.assert_stays_empty(0.1)


def test_records_behind_an_open_transaction_are_noted(cluster: Cluster, caplog) -> None:
    orders = cluster.topic("orders")
    orders.assert_stays_empty(0, isolation_level="read_committed")
    assert "transaction" not in caplog.text
    with cluster.producer(transactional_id="shop") as producer, producer.transaction():
        producer.wait(producer.send(orders, "open"))
        orders.assert_stays_empty(0, isolation_level="read_committed")
    assert "while a transaction was open" in caplog.text


def test_a_topic_that_cannot_be_read_does_not_count_as_empty(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kcluster.cluster.topic.RECORDS_S", 0.3)
    orders = cluster.topic("orders", num_partitions=2, replication_factor=1)
    orders.send("hidden", partition=0)
    cluster.kill(orders.leader)
    with pytest.raises(ClusterTimeout, match="not read to its end"):
        orders.assert_stays_empty(0.1)
