"""Tests that there is one invoice for each order, whatever is killed.

pip install pytest git+ADDRESS    # the address of this repository
pytest examples/exactly_once
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from kcluster import Cluster

SERVICE = Path(__file__).with_name("invoices.py")


def start(kcluster: Cluster) -> subprocess.Popen[bytes]:
    environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": kcluster.bootstrap}
    return subprocess.Popen([sys.executable, SERVICE, "invoices-1"], env=environment)


def invoices(kcluster: Cluster, count: int) -> list[bytes]:
    """The values of the first `count` committed invoices, and of all that follow them now."""
    found: list[bytes] = []
    with kcluster.consumer("invoices", isolation_level="read_committed") as consumer:
        while len(found) < count or not consumer.is_at_end:
            found += [invoice.value or b"" for invoice in consumer.poll()]
    return found


def test_each_order_gets_one_invoice_whatever_is_killed(kcluster: Cluster) -> None:
    orders = kcluster.topic("orders", num_partitions=3)
    kcluster.topic("invoices")
    service = start(kcluster)
    try:
        orders.send("book")
        assert invoices(kcluster, 1) == [b"invoice for book"]
        service.kill()
        service.wait()
        orders.send("lamp")
        service = start(kcluster)
        assert len(invoices(kcluster, 2)) == 2
        kcluster.kill(leader_of="invoices-0")
        orders.send("chair")
        assert len(invoices(kcluster, 3)) == 3
        kcluster.start()
        kcluster.kill(coordinator_of="invoices")
        orders.send("table")
        assert sorted(invoices(kcluster, 4)) == [
            b"invoice for book",
            b"invoice for chair",
            b"invoice for lamp",
            b"invoice for table",
        ]
    finally:
        service.kill()
        service.wait()
