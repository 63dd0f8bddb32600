"""A service with FastStream that commits an order only after it has published its invoice.

Its argument chooses one of the ways to write that, each of which has had a bug in some release.
"""

import asyncio
import importlib
import os
import sys

import faststream

STYLE = sys.argv[1]

client = importlib.import_module(f"faststream.{'confluent' if STYLE == 'confluent' else 'kafka'}")
broker = client.KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"], acks="all")


def subscriber(**options):
    return broker.subscriber("orders", group_id="billing", auto_offset_reset="earliest", **options)


async def bill(order: dict):
    await broker.publish({"order": order["id"], "cents": order["amount"] * 100}, "invoices")


async def bill_all(orders: list[dict]):
    for order in orders:
        await bill(order)


match STYLE:
    case "confluent":
        subscriber(ack_policy=faststream.AckPolicy.NACK_ON_ERROR)(bill)
    case "batch":
        subscriber(ack_policy=faststream.AckPolicy.NACK_ON_ERROR, batch=True)(bill_all)
    case "reject":
        subscriber(ack_policy=faststream.AckPolicy.REJECT_ON_ERROR)(bill)
    case "retry":  # Releases before 0.6 have no AckPolicy.
        subscriber(auto_commit=False, retry=True)(bill)

asyncio.run(faststream.FastStream(broker).run())
