"""A service that writes an invoice for each order.

KAFKA_BOOTSTRAP_SERVERS=localhost:19092 python examples/billing/billing.py
"""

from __future__ import annotations

import os

from confluent_kafka import Consumer, Producer


def main() -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    orders = Consumer(
        {"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest"}
    )
    invoices = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    orders.subscribe(["orders"])
    while True:
        order = orders.poll(1)
        if order is not None and not order.error():
            invoices.produce("invoices", b"invoice for " + (order.value() or b""), order.key())
            invoices.flush()


if __name__ == "__main__":
    main()
