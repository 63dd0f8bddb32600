"""Runs the state machine of a consumer against a fake cluster."""

from __future__ import annotations

from kcluster.client_core.consumer import ConsumerCore, ConsumerSettings
from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.wire.records.batches import Record
from tests.support.client_core.fake_cluster import FakeCluster


def filled(partitions: int = 1, batches: int = 10, seed: int = 0) -> FakeCluster:
    """A cluster with records in `orders`: three in each batch, with the timestamp 100 * offset."""
    cluster = FakeCluster(seed)
    cluster.create("orders", partitions)
    for log in cluster.logs.values():
        for _ in range(batches):
            first = log.end_offset
            log.add(*(Record(b"%d" % i, timestamp=i * 100) for i in range(first, first + 3)))
    return cluster


def consumer(**settings: int) -> ConsumerCore:
    return ConsumerCore(
        BrokerExchange([1, 2, 3], Timeouts(topic_ms=500)), ConsumerSettings(**settings)
    )


def read(cluster: FakeCluster, core: ConsumerCore, steps: int = 2000) -> list[int]:
    """Read to the end, and return the offsets in the order in which they were returned."""
    out: list[int] = []
    for _ in range(steps):
        cluster.step(core)
        out += [consumed.record.offset for consumed in core.take_records()]
        if not core.has_records and (core.problems or core.is_at_end()):
            return out
    raise AssertionError("the consumer never came to the end")
