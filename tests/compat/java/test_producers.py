"""The Python producer of kcluster and Java's, with the same trouble on the same cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from kcluster.cluster import Cluster
from tests.compat.java import tools

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

RECORDS = 2_000

Write = Callable[[Cluster, str, int], None]
"""Writes RECORDS records of 100 bytes without a key to a topic, with this batch size."""


def by_java(cluster: Cluster, topic: str, batch_size: int) -> None:
    shape = ["--topic", topic, "--num-records", str(RECORDS), "--record-size", "100"]
    config = ["acks=all", f"batch.size={batch_size}", f"bootstrap.servers={cluster.bootstrap}"]
    out = tools.run(
        "ProducerPerformance", *shape, "--throughput", "-1", "--command-property", *config
    )
    assert f"{RECORDS} records sent" in out


def by_python(cluster: Cluster, topic: str, batch_size: int) -> None:
    with cluster.producer(batch_size=batch_size) as producer:
        for _ in range(RECORDS):
            producer.send(topic, b"x" * 100)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(brokers=3) as cluster:
        yield cluster


@pytest.fixture(params=[by_java, by_python])
def write(request: pytest.FixtureRequest) -> Write:
    wanted: Write = request.param
    return wanted


def counts(cluster: Cluster, topic: str) -> Counter[int]:
    """The number of records in each partition."""
    with cluster.consumer(topic) as consumer:
        return Counter(record.partition for record in consumer.read_to_end())


def test_batches_that_are_too_large_are_split(
    cluster: Cluster, write: Write, request: pytest.FixtureRequest
) -> None:
    topic = f"small-{write.__name__}"
    cluster.topic(topic, num_partitions=1, config={"max.message.bytes": "2000"})
    write(cluster, topic, 16_384)
    assert counts(cluster, topic) == {0: RECORDS}


def test_a_partition_without_a_leader_gets_no_records(cluster: Cluster, write: Write) -> None:
    topic = f"lone-{write.__name__}"
    cluster.topic(topic, num_partitions=3, replication_factor=1)
    dead = cluster.kill(leader_of=f"{topic}-1")
    # Java draws a partition at random after one or two batches (KIP-794, `BuiltInPartitioner`).
    # With small batches, it draws too often to miss a partition by chance.
    write(cluster, topic, 1_024)
    cluster.start(dead)
    cluster.wait_for_leader(f"{topic}-1")
    partition_counts = counts(cluster, topic)
    assert partition_counts.total() == RECORDS
    assert partition_counts[1] == 0 and min(partition_counts[0], partition_counts[2]) > 0
