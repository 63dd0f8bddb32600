"""Runs a `ProducerCore` against a `FakeCluster`."""

from __future__ import annotations

import random

from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.client_core.producer import Delivery, ProducerCore, ProducerSettings
from tests.support.client_core.fake_cluster import FakeCluster


def producer(cluster: FakeCluster, seed: int = 1, **settings: object) -> ProducerCore:
    exchange = BrokerExchange([1, 2, 3], Timeouts(topic_ms=500))
    return ProducerCore(exchange, ProducerSettings(**settings), random.Random(seed))


def finish(cluster: FakeCluster, core: ProducerCore, steps: int = 20_000) -> None:
    core.flush(cluster.now_ms)
    for _ in range(steps):
        if core.is_idle:
            return
        cluster.step(core)
    raise AssertionError("the producer never came to an end")


def send(cluster: FakeCluster, core: ProducerCore, value: bytes, **more: object) -> Delivery:
    return core.send("orders", value, timestamp_ms=1_000, now_ms=cluster.now_ms, **more)
