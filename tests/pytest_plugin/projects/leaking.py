"""Tests of a user that each leave a producer running."""

from __future__ import annotations

from pathlib import Path

import pytest
from confluent_kafka import Producer

from kcluster import Cluster

LEAKED: list[Producer] = []


@pytest.mark.parametrize("number", range(200))
def test_only_its_own_records_arrive(kcluster_fresh: Cluster, number: int) -> None:
    orders = kcluster_fresh.topic("orders", num_partitions=1)
    for earlier in LEAKED:
        earlier.produce("orders", b"foreign")
    producer = Producer({"bootstrap.servers": kcluster_fresh.bootstrap, "log_level": 0})
    LEAKED.append(producer)
    producer.produce("orders", str(number).encode())
    assert producer.flush(30) == 0
    assert [record.value for record in orders.records()] == [str(number).encode()]
    # A leaked producer may dial too late for this test, so the address must be new as well.
    Path(f"port-{kcluster_fresh.port}").touch(exist_ok=False)
