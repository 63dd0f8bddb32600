"""Tests of a user that pass. They run in this order, and use what those before have left."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.client import Producer

seen: list[Cluster] = []
left: list[Producer] = []


def test_a_cluster_is_broken(kcluster: Cluster, kcluster_bootstrap: str) -> None:
    assert kcluster_bootstrap == kcluster.bootstrap
    orders = kcluster.topic("orders", num_partitions=2)
    orders.send("book")
    kcluster.kill(leader_of="orders-0")
    kcluster.pause(follower_of="orders-1")
    seen.append(kcluster)


def test_the_next_test_has_the_same_cluster_repaired_and_empty(kcluster: Cluster) -> None:
    assert kcluster is seen[0]
    assert kcluster.status().is_healthy
    assert kcluster.topic("orders", num_partitions=3).records() == []


async def _use(cluster: AsyncCluster) -> None:
    orders = await cluster.topic("orders")
    sent = asyncio.create_task(orders.send("book"))
    assert [record.value for record in await orders.records(count=1)] == [b"book"]
    await sent


def test_an_event_loop_goes_on_during_calls(
    kcluster_async: AsyncCluster, kcluster: Cluster
) -> None:
    asyncio.run(_use(kcluster_async))
    assert len(kcluster.topic("orders").records()) == 1


@pytest.mark.kcluster(1)
class TestMarks:
    @pytest.mark.kcluster(config={"num.partitions": 7})
    def test_all_marks_apply(self, kcluster: Cluster) -> None:
        assert kcluster is not seen[0]
        assert len(kcluster.status().brokers) == 1
        assert kcluster.topic("orders").partitions == 7
        assert kcluster.topic("orders", config={"retention.ms": 1000})
        settings = {
            config.name: config.value for config in kcluster._own_admin.configs("1", "broker")
        }
        assert settings["log.retention.hours"] == "5"  # an ini option

    def test_a_test_has_clusters_of_its_own(
        self, kcluster_fresh: Cluster, kcluster_factory: Callable[..., Cluster]
    ) -> None:
        other = kcluster_factory(brokers=1)
        for cluster in (kcluster_fresh, other):
            with Producer(cluster.bootstrap) as producer:
                producer.send("orders", "book")
        seen.extend([kcluster_fresh, other])


def test_clusters_of_a_test_end_with_it(kcluster: Cluster) -> None:
    assert kcluster is seen[0]
    assert not any(cluster.directory.exists() for cluster in seen[1:])


def test_a_client_is_not_closed(kcluster: Cluster) -> None:
    producer = kcluster.producer()
    producer.wait(producer.send("orders", "book"))
    left.append(producer)


def test_all_clients_are_closed(kcluster: Cluster) -> None:
    with kcluster.producer() as producer:
        producer.send("orders", "book")
    assert len(kcluster.topic("orders").records(count=1)) == 1


def test_a_test_moves_the_clock(kcluster: Cluster) -> None:
    kcluster.advance(days=7)


def test_another_one_has_the_real_time(kcluster: Cluster) -> None:
    assert kcluster is not seen[0]
    assert kcluster.image().clock.ahead_ms == 0
    seen[0] = kcluster


def test_a_test_closes_the_shared_cluster(kcluster: Cluster) -> None:
    kcluster.close()


def test_another_one_is_started(kcluster: Cluster) -> None:
    assert kcluster is not seen[0]
