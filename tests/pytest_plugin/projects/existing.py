"""Tests of a user that run against an existing Kafka. Some of them need more than that."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kcluster import Cluster


@pytest.mark.parametrize("number", range(4))
def test_topics_are_those_of_the_test(kcluster: Cluster, number: int) -> None:
    orders = kcluster.topic("orders", num_partitions=number + 1)
    orders.send(str(number))
    assert [record.value for record in orders.records(count=1)] == [b"%d" % number]
    kcluster.wait_for_isr("orders")
    assert orders.leader in orders.isr


def test_other_topics_are_refused(kcluster: Cluster) -> None:
    kcluster.topic("payments")


def test_too_few_records(kcluster: Cluster) -> None:
    kcluster.topic("orders").records(count=1, timeout=0.1)


def test_a_broker_is_killed(kcluster: Cluster) -> None:
    kcluster.kill(leader_of=kcluster.topic("orders").name)


def test_events_are_read(kcluster: Cluster) -> None:
    kcluster.events()


@pytest.mark.kcluster(brokers=5)
def test_five_brokers(kcluster: Cluster) -> None:
    pass


def test_a_second_cluster(kcluster_factory: Callable[..., Cluster]) -> None:
    kcluster_factory()
