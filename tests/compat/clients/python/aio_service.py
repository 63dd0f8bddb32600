"""A service with aiokafka. Its arguments are the cures that it applies (`services.py`)."""

import asyncio
import json
import os
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

CURES = sys.argv[1:]
BROKERS = os.environ["KAFKA_BOOTSTRAP_SERVERS"]

producers = {}


async def producer_for(partition):
    name = f"billing-{partition}" if "transaction" in CURES else None
    if name not in producers:
        producers[name] = AIOKafkaProducer(
            bootstrap_servers=BROKERS,
            acks="all" if "acks" in CURES else 1,
            enable_idempotence="idempotence" in CURES,
            transactional_id=name,
        )
        await producers[name].start()
    return producers[name]


async def write(producer, records):
    send = producer.send_and_wait if "commit" in CURES else producer.send
    for record in records:
        order = json.loads(record.value)
        invoice = json.dumps({"order": order["id"], "cents": order["amount"] * 100})
        await send("invoices", invoice.encode(), record.key)


async def main():
    consumer = AIOKafkaConsumer(
        "orders",
        bootstrap_servers=BROKERS,
        group_id="billing",
        auto_commit_interval_ms=500,
        enable_auto_commit="commit" not in CURES,
        auto_offset_reset="earliest" if "earliest" in CURES else "latest",
        isolation_level="read_committed" if "isolation" in CURES else "read_uncommitted",
    )
    await consumer.start()
    while True:
        batches = await consumer.getmany(timeout_ms=200)
        for tp, records in batches.items():
            producer = await producer_for(tp.partition)
            if "transaction" in CURES:
                async with producer.transaction():
                    await write(producer, records)
                    offsets = {tp: records[-1].offset + 1}
                    await producer.send_offsets_to_transaction(offsets, "billing")
            else:
                await write(producer, records)
        if batches and "commit" in CURES and "transaction" not in CURES:
            await consumer.commit()


asyncio.run(main())
