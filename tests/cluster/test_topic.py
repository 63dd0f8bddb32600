"""`Topic.send` writes JSON, and `Topic.records` never returns aborted records in silence."""

from __future__ import annotations

import asyncio
import warnings
from functools import reduce
from typing import Any

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.cluster import Topic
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
    orders = cluster.topic("orders", partitions=1)
    arguments: dict[str, Any] = {"value": "refused", **wrong}
    with pytest.raises(ArgumentError, match=message):
        orders.send(**arguments)
    orders.send("written", timeout=None)
    assert values(orders) == [b"written"]


def test_each_line_that_awaits_records_gets_its_own_warning(cluster: Cluster) -> None:
    async def read_four_times(same: AsyncCluster) -> None:
        invoices = await same.topic("invoices")
        await invoices.records()
        await invoices.records()
        await asyncio.gather(invoices.records(), invoices.records())

    cluster.topic("invoices")
    with cluster.producer(transactional_id="billing") as producer, producer.transaction():
        producer.send("invoices", "open")
        producer.flush()
        with AsyncCluster.of(cluster) as same, warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("default", UserWarning)
            asyncio.run(read_four_times(same))
    assert [warning.filename for warning in caught[:2]] == [__file__] * 2
    assert len(caught) == 4


def test_aborted_records_are_left_out_or_cause_a_warning(cluster: Cluster) -> None:
    invoices = cluster.topic("invoices", partitions=2)
    with cluster.producer(transactional_id="billing") as producer:
        with producer.transaction():
            producer.send("invoices", "committed", partition=0)
        assert values(invoices) == [b"committed"]
        with producer.transaction() as transaction:
            producer.send("invoices", "aborted", partition=1)
            producer.flush()
            transaction.abort()
    with pytest.warns(UserWarning, match="invoices returns 1 record that") as caught:
        assert values(invoices) == [b"aborted", b"committed"]
    assert [warning.filename for warning in caught] == [__file__]
    assert values(invoices, isolation_level="read_uncommitted") == [b"aborted", b"committed"]
    assert values(invoices, isolation_level="read_committed") == [b"committed"]

    async def read_committed(same: AsyncCluster) -> int:
        topic = await same.topic("invoices")
        return len(await topic.records(isolation_level="read_committed"))

    with AsyncCluster.of(cluster) as same:
        assert asyncio.run(read_committed(same)) == 1


def test_records_of_an_open_transaction_cause_a_warning(cluster: Cluster) -> None:
    invoices = cluster.topic("invoices")
    with cluster.producer(transactional_id="billing") as producer, producer.transaction():
        producer.send("invoices", "open")
        producer.flush()
        with pytest.warns(UserWarning, match="aborted or open"):
            assert values(invoices) == [b"open"]
        assert values(invoices, isolation_level="read_committed") == []
    assert values(invoices, count=1, isolation_level="read_committed") == [b"open"]


def test_an_unknown_isolation_level_is_refused(cluster: Cluster) -> None:
    with pytest.raises(InvalidInput, match="isolation_level cannot be 'committed'"):
        cluster.topic("orders").records(isolation_level="committed")
