"""Tests of the service with a real cluster, in which brokers are killed.

pip install pytest confluent-kafka git+ADDRESS    # the address of this repository
pytest examples/billing
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster

SERVICE = Path(__file__).with_name("billing.py")


@pytest.fixture(autouse=True)
def billing(kcluster: Cluster) -> Iterator[None]:
    """The service runs while a test runs, and uses the cluster of the test."""
    kcluster.topic("orders", num_partitions=3)
    kcluster.topic("invoices")
    environment = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": kcluster.bootstrap}
    with subprocess.Popen([sys.executable, SERVICE], env=environment) as service:
        yield
        service.terminate()


def test_an_order_gets_an_invoice(kcluster: Cluster) -> None:
    kcluster.topic("orders").send("book")
    [invoice] = kcluster.topic("invoices").records(count=1)
    assert invoice.value == b"invoice for book"


def test_orders_get_their_invoices_while_brokers_die(kcluster: Cluster) -> None:
    orders = kcluster.topic("orders")
    orders.send("book")
    kcluster.wait_for_group("billing")
    kcluster.kill(leader_of="invoices-0")
    orders.send("lamp")
    kcluster.start()
    kcluster.kill(coordinator_of="billing")
    orders.send("chair")
    invoices = kcluster.topic("invoices").records(count=3, timeout=30)
    assert {invoice.value for invoice in invoices} == {
        b"invoice for book",
        b"invoice for lamp",
        b"invoice for chair",
    }


def test_no_order_is_left_out_during_a_scenario(kcluster: Cluster) -> None:
    orders = kcluster.topic("orders")
    kcluster.wait_for_group("billing")
    count = 0
    with kcluster.chaos("kill-leader", min_faults=2) as chaos:
        while chaos.faults_struck < 2:
            orders.send(str(count))
            count += 1
            kcluster.wait_for_records("invoices", count)
    assert chaos.report["verdict"] == "ok"
    kcluster.wait_for_no_lag("billing")
    invoices = {invoice.value for invoice in kcluster.topic("invoices").records()}
    assert invoices == {f"invoice for {number}".encode() for number in range(count)}
