"""The metrics do not wait for a group coordinator while a broker is down."""

from __future__ import annotations

import time
import urllib.request

import pytest
from confluent_kafka import Consumer, TopicPartition

from kcluster import Cluster
from kcluster.client.admin import GROUPS_MS
from kcluster.observe.metrics_server import serve_metrics
from kcluster.observe.watch import ClusterWatch
from tests.support.commands import kcluster

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]

COMMITTED = 'current_offset{consumergroup="billing",partition="0",topic="orders"} 0.0'


def first_scrape(cluster: Cluster) -> str:
    """`metrics --once` prints what the first scrape returns."""
    start_s = time.monotonic()
    with serve_metrics(cluster.name, 0) as (url, _), urllib.request.urlopen(url) as response:
        assert time.monotonic() - start_s < 0.9 * GROUPS_MS / 1000
        return str(response.read().decode())


def total(metrics: str, name: str) -> float:
    lines = [line for line in metrics.splitlines() if f"_{name}{{" in line]
    assert lines
    return sum(float(line.split()[-1]) for line in lines)


def commit_an_offset(cluster: Cluster) -> None:
    cluster.topic("orders")
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    consumer.close()


def test_a_dead_broker_delays_no_metrics_of_a_cluster_without_groups(live_home: object) -> None:
    with Cluster(3) as cluster:
        cluster.topic("orders", num_partitions=3, config={"min.insync.replicas": "2"})
        cluster.topic("strict", num_partitions=2, config={"min.insync.replicas": "3"})
        cluster.kill(2)
        metrics = first_scrape(cluster)
    assert total(metrics, "atminisrpartitioncount") == 3
    assert total(metrics, "underminisrpartitioncount") == 2


def test_groups_are_reported_as_long_as_they_have_a_coordinator(live_home: object) -> None:
    with Cluster(3) as cluster:
        commit_an_offset(cluster)
        cluster.kill(2)
        assert COMMITTED in first_scrape(cluster)
        cluster.kill(controller=True)
        assert COMMITTED in first_scrape(cluster)
        # Without the controller, no broker takes over the groups of broker 1.
        cluster.pause(1)
        assert 'kcluster_process_up{process="broker-1"} 0.0' in first_scrape(cluster)
        result = kcluster("metrics", "--once", "-c", cluster.name)
        assert result.returncode == 0
        assert "the metrics of consumer groups are missing" in result.stderr


def test_the_first_metrics_wait_for_the_election_of_a_coordinator(live_home: object) -> None:
    config = {"broker.session.timeout.ms": "2000", "broker.heartbeat.interval.ms": "500"}
    with Cluster(3, config=config) as cluster:
        commit_an_offset(cluster)
        cluster.pause(2)
        assert COMMITTED in first_scrape(cluster)


def test_the_first_metrics_have_the_partitions_without_the_controller(
    live_home: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    request_image = ClusterWatch._request_image_from_brokers

    def request_after_the_pushes(watch: ClusterWatch, now_s: float) -> None:
        if watch._sources and all(source.expected for source in watch._sources.values()):
            request_image(watch, now_s)

    monkeypatch.setattr(ClusterWatch, "_request_image_from_brokers", request_after_the_pushes)
    with Cluster(3) as cluster:
        cluster.topic("orders", num_partitions=3)
        cluster.kill(controller=True)
        assert total(first_scrape(cluster), "leadercount") == 3
