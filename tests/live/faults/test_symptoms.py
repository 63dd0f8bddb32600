"""`kcluster status` reports what holds up replication, also where no process is down."""

from __future__ import annotations

import pytest
from confluent_kafka import Producer

from kcluster import Cluster
from tests.support import commands
from tests.support.advice.status import Status, arguments_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.usefixtures("live_home")]


def run(cluster: Cluster, line: str) -> str:
    result = commands.kcluster(*line.split(), "-c", cluster.name)
    assert result.returncode == 0, result.stderr
    return result.stdout


def read_status(cluster: Cluster) -> Status:
    result = commands.kcluster("status", "-c", cluster.name)
    return Status(result.stdout, result.returncode)


def test_a_producer_that_hangs_under_a_fault_shows_as_a_stall_with_exit_code_0() -> None:
    with Cluster(brokers=2) as cluster:
        run(cluster, "topic create orders -p 1 -r 2")
        [follower] = {1, 2} - {cluster.status().partition("orders", 0).leader}
        run(cluster, "fault link 1-2")
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        producer.produce("orders", b"x")
        stall = f"the high watermark of orders-0 is stalled, waiting for broker {follower}"
        wait_until(lambda: producer.flush(0.5) and stall in run(cluster, "status"))
        run(cluster, "heal")
        assert read_status(cluster).is_ok
        assert producer.flush(30) == 0
        assert "is stalled" not in run(cluster, "status")


def test_the_throttle_of_a_finished_reassignment_gets_a_step_that_works() -> None:
    with Cluster(brokers=3) as cluster:
        run(cluster, "topic create orders -p 1 -r 2")
        run(cluster, "reassign orders --to 1,2 --wait")
        run(cluster, "reassign orders --to 1,3 --throttle 1k")
        wait_until(lambda: cluster.status().partition("orders", 0).isr == [1, 3])
        assert read_status(cluster).steps == []
        run(cluster, "kill-broker 3")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.size": 20_000})
        for _ in range(300):
            producer.produce("orders", b"x" * 10_000)
        assert producer.flush(30) == 0
        run(cluster, "start-broker 3")
        [step] = wait_until(lambda: read_status(cluster).steps)
        assert commands.kcluster(*arguments_of(step)).returncode == 0
        run(cluster, "status --wait-healthy --timeout 30s")
