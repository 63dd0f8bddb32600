"""A service that writes a shipment for each order. It has a classic bug, and loses records.

kcluster test-app --input orders=orders.jsonl -- python shipping.py

The consumer commits every 5 seconds what it has returned. It does not know that the producer
may still hold the shipments of these orders. `shipping_fixed.py` is the same service without the
bug.
"""

from __future__ import annotations

import json
import os
import uuid

from confluent_kafka import Consumer, Producer


def main() -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    orders = Consumer(
        {"bootstrap.servers": servers, "group.id": "shipping", "auto.offset.reset": "earliest"}
    )
    shipments = Producer({"bootstrap.servers": servers})
    orders.subscribe(["orders"])
    while True:
        for order in orders.consume(100, timeout=0.2):
            if not order.error():
                order_id = json.loads(order.value() or b"")["id"]
                shipment = {"order": order_id, "parcel": str(uuid.uuid4())}
                shipments.produce("shipments", json.dumps(shipment), order.key())
        shipments.poll(0)


if __name__ == "__main__":
    main()
