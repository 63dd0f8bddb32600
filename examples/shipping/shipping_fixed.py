"""The service of `shipping.py` without its bug: it commits an order when its shipment is stored.

kcluster test-app --input orders=orders.jsonl -- python shipping_fixed.py

After a crash, it may write a shipment twice. That is what at-least-once permits.
"""

from __future__ import annotations

import json
import os
import sys
import uuid

from confluent_kafka import Consumer, KafkaError, Message, Producer


def end_at_error(error: KafkaError | None, shipment: Message) -> None:
    """The service ends without a commit, so that it reads the order again after its restart."""
    if error:
        sys.exit(f"a shipment was not stored: {error}")


def main() -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    orders = Consumer(
        {
            "bootstrap.servers": servers,
            "group.id": "shipping",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    shipments = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    orders.subscribe(["orders"])
    while True:
        batch = [order for order in orders.consume(100, timeout=0.2) if not order.error()]
        for order in batch:
            try:
                order_id = json.loads(order.value() or b"")["id"]
                shipment = {"order": order_id, "parcel": str(uuid.uuid4())}
            except (ValueError, KeyError, TypeError):
                print(f"skipped the malformed order at offset {order.offset()}", file=sys.stderr)
                continue
            shipments.produce(
                "shipments", json.dumps(shipment), order.key(), on_delivery=end_at_error
            )
        if batch:
            shipments.flush()
            orders.commit(asynchronous=False)


if __name__ == "__main__":
    main()
