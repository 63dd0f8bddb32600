"""Tests of a user that `kcluster run` has started. They run in this order."""

from __future__ import annotations

import os

from kcluster import Cluster
from kcluster.client import Producer


def test_the_application_uses_the_same_cluster(kcluster: Cluster) -> None:
    with Producer(os.environ["KAFKA_BOOTSTRAP_SERVERS"]) as producer:
        producer.send("orders", "book")
    assert [record.value for record in kcluster.topic("orders").records(count=1)] == [b"book"]
    kcluster.kill(1)


def test_its_topics_are_there_and_empty(kcluster: Cluster) -> None:
    assert kcluster.status().is_healthy
    assert kcluster.topic("orders", num_partitions=2).records() == []
    kcluster.close()


def test_a_test_does_not_end_the_cluster(kcluster: Cluster) -> None:
    assert kcluster.bootstrap == os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    assert list(kcluster.image().topics) == ["orders"]
