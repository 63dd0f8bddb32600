"""Tests of a user that start, break and end clusters all the time."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kcluster import Cluster


@pytest.mark.parametrize("number", range(30))
def test_clusters(kcluster: Cluster, kcluster_factory: Callable[..., Cluster], number: int) -> None:
    kcluster.topic("orders", num_partitions=2).send("book")
    kcluster.kill(leader_of="orders-0")
    kcluster_factory(brokers=1).topic("orders").send("book")
