"""A service whose consumer has its library's default settings. It prints the values that it gets.

Usage: default_consumer.py LIBRARY BOOTSTRAP GROUP TOPIC COUNT
"""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from itertools import islice


def read_with_confluent(
    bootstrap: str, group: str, topic: str, count: int, protocol: str
) -> list[bytes]:
    from confluent_kafka import Consumer

    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol}
    )
    consumer.subscribe([topic])
    return [record.value() for record in consumer.consume(count)]


def read_with_kafka_python(bootstrap: str, group: str, topic: str, count: int) -> list[bytes]:
    from kafka import KafkaConsumer

    consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap.split(","), group_id=group)
    return [record.value for record in islice(consumer, count)]


def read_with_aiokafka(bootstrap: str, group: str, topic: str, count: int) -> list[bytes]:
    from aiokafka import AIOKafkaConsumer

    async def read() -> list[bytes]:
        async with AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group) as consumer:
            return [(await consumer.getone()).value for _ in range(count)]

    return asyncio.run(read())


LIBRARIES = {
    "confluent-classic": partial(read_with_confluent, protocol="classic"),
    "confluent-consumer": partial(read_with_confluent, protocol="consumer"),
    "kafka-python": read_with_kafka_python,
    "aiokafka": read_with_aiokafka,
}

if __name__ == "__main__":
    library, bootstrap, group, topic, count = sys.argv[1:]
    values = LIBRARIES[library](bootstrap, group, topic, int(count))
    print(b" ".join(sorted(values)).decode(), flush=True)
