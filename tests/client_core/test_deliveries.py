"""Batches that a broker refuses as too large (KIP-126)."""

from __future__ import annotations

import pytest

from kcluster.client_core.producer import Delivery, FailedBatch
from kcluster.errors import ErrorCode
from kcluster.wire.records.compression import Compression
from tests.support.client_core.fake_cluster import FakeCluster, Log
from tests.support.client_core.producing import finish, producer, send


@pytest.fixture
def cluster() -> FakeCluster:
    cluster = FakeCluster()
    cluster.create("orders", 1)
    cluster.batch_bytes_max = 1_000
    return cluster


@pytest.fixture
def log(cluster: FakeCluster) -> Log:
    [log] = cluster.logs.values()
    return log


@pytest.mark.parametrize("compression", [Compression.NONE, Compression.LZ4])
@pytest.mark.parametrize("loss", [0.0, 0.2])
def test_a_batch_that_is_too_large_is_split(
    cluster: FakeCluster, log: Log, compression: Compression, loss: float
) -> None:
    cluster.loss = loss
    core = producer(cluster, compression=compression, delivery_timeout_ms=10_000_000)
    called: list[Delivery] = []
    noise = cluster.rng.randbytes(60)
    sent = [
        send(
            cluster,
            core,
            b"%d" % i + noise,
            key=b"k",
            headers=[("h", None)],
            on_delivery=called.append if i % 2 else None,
        )
        for i in range(200)
    ]
    finish(cluster, core)
    records = log.records()
    assert [record.value for record in records] == [b"%d" % i + noise for i in range(200)]
    assert {(record.key, record.timestamp, *record.headers) for record in records} == {
        (b"k", 1_000, ("h", None))
    }
    assert [delivery.offset for delivery in sent] == list(range(200))
    for callback, delivery in core.callbacks:
        callback(delivery)
    assert called == sent[1::2]
    assert core.buffered_bytes == 0


def test_only_the_record_that_is_too_large_fails(cluster: FakeCluster, log: Log) -> None:
    core = producer(cluster)
    sent = [send(cluster, core, b"%d" % i * (2_000 if i == 5 else 1)) for i in range(10)]
    finish(cluster, core)
    codes = [delivery.error and delivery.error.code for delivery in sent]
    assert codes == [None] * 5 + [ErrorCode.MESSAGE_TOO_LARGE] + [None] * 4
    assert [record.value for record in log.records()] == [b"%d" % i for i in range(10) if i != 5]
    assert [delivery.offset for delivery in sent] == [0, 1, 2, 3, 4, -1, 5, 6, 7, 8]
    assert [event.count for event in core.events if isinstance(event, FailedBatch)] == [1]


def test_after_a_split_the_batches_of_the_topic_are_smaller(cluster: FakeCluster, log: Log) -> None:
    core = producer(cluster)
    for _ in range(2):
        cluster.served_requests.clear()
        log.batches.clear()
        for _ in range(200):
            send(cluster, core, b"x" * 100)
        finish(cluster, core)
    assert len(cluster.served_requests) == len(log.batches)
    assert min(len(batch) for batch in log.batches) > 500


def test_the_parts_of_a_batch_keep_its_deadline(cluster: FakeCluster) -> None:
    core = producer(cluster, delivery_timeout_ms=1_000)
    sent = [send(cluster, core, b"x" * 600) for _ in range(2)]
    cluster.refusals = [ErrorCode.NOT_ENOUGH_REPLICAS] * 10 + [ErrorCode.MESSAGE_TOO_LARGE]
    cluster.refusals += [ErrorCode.NOT_ENOUGH_REPLICAS] * 1_000
    finish(cluster, core)
    assert all(delivery.error for delivery in sent)
    assert 1_000 <= cluster.now_ms < 1_100
