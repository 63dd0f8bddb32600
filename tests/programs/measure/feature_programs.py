"""The programs that `feature_rate.py` times, each in a process of its own.

    COUNT=10000 python feature_programs.py FUNCTION TOPIC

They find the cluster in the variables of `kcluster env`, and their input in the working directory.
Each imports only its own client, because the peers run in another Python.
"""

import asyncio
import hmac
import json
import os
import sys
import uuid
from pathlib import Path

SERVERS = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "")
PARTITIONS = 6


def keyed_lines():
    with Path("keyed").open("rb") as lines:
        for line in lines:
            key, _, value = line.rstrip().partition(b":")
            yield key, value


def headers_for(key):
    return [("traceparent", b"00-" + key + b"-01"), ("content-type", b"application/json")]


# --- confluent-kafka ----------------------------------------------------------------------


def confluent_producer():
    from confluent_kafka import Producer

    settings = {"enable.idempotence": True, "queue.buffering.max.messages": 0}
    return Producer({"bootstrap.servers": SERVERS, **settings})


def confluent_messages(topic, count):
    from confluent_kafka import Consumer, TopicPartition

    settings = {"group.id": "peer", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    consumer = Consumer({"bootstrap.servers": SERVERS, **settings})
    consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
    while count:
        messages = consumer.consume(min(count, 1000), 0.1)
        count -= len(messages)
        yield from messages


def confluent_registry():
    from confluent_kafka.schema_registry import SchemaRegistryClient

    return SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]})


def confluent_serialize(topic, serializer):
    from confluent_kafka.serialization import MessageField, SerializationContext

    producer = confluent_producer()
    context = SerializationContext(topic, MessageField.VALUE)
    with Path("values").open("rb") as lines:
        for line in lines:
            producer.produce(topic, serializer(json.loads(line), context))
    assert not producer.flush(120)


def confluent_write_json_schema(topic, count):
    from confluent_kafka.schema_registry.json_schema import JSONSerializer

    confluent_serialize(topic, JSONSerializer(Path("trip.json").read_text(), confluent_registry()))


def confluent_write_avro(topic, count):
    from confluent_kafka.schema_registry.avro import AvroSerializer

    confluent_serialize(topic, AvroSerializer(confluent_registry(), Path("trip.avsc").read_text()))


def confluent_read_avro(topic, count):
    from confluent_kafka.schema_registry.avro import AvroDeserializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    deserializer = AvroDeserializer(confluent_registry())
    context = SerializationContext(topic, MessageField.VALUE)
    for message in confluent_messages(topic, count):
        print(json.dumps(deserializer(message.value(), context)))


def with_hmac(value):
    trip = json.loads(value)
    for field, text in trip["rider"].items():
        trip["rider"][field] = hmac.digest(b"secret", text.encode(), "sha256").hex()
    return json.dumps(trip)


def confluent_mask(topic, count):
    for message in confluent_messages(topic, count):
        print(with_hmac(message.value()))


def confluent_copy(topic, count, change=bytes):
    producer = confluent_producer()
    target = f"peer-{uuid.uuid4()}"
    for message in confluent_messages(topic, count):
        producer.produce(target, change(message.value()), message.key())
    assert not producer.flush(120)


def confluent_copy_masked(topic, count):
    confluent_copy(topic, count, with_hmac)


def confluent_write_headers(topic, count):
    producer = confluent_producer()
    for key, value in keyed_lines():
        producer.produce(topic, value, key, headers=headers_for(key))
    assert not producer.flush(120)


def confluent_read_headers(topic, count):
    for message in confluent_messages(topic, count):
        assert message.value() and len(message.headers()) == 2


# --- aiokafka -----------------------------------------------------------------------------


async def aiokafka_write(topic, count):
    from aiokafka import AIOKafkaProducer

    async with AIOKafkaProducer(bootstrap_servers=SERVERS, enable_idempotence=True) as producer:
        for key, value in keyed_lines():
            await producer.send(topic, value, key)


async def aiokafka_read(topic, count):
    from aiokafka import AIOKafkaConsumer

    consumer = AIOKafkaConsumer(topic, bootstrap_servers=SERVERS, auto_offset_reset="earliest")
    async with consumer:
        for _ in range(count):
            await consumer.getone()


# --- kcluster -----------------------------------------------------------------------------


def write_headers(topic, count):
    from kcluster import Producer

    with Producer(SERVERS) as producer:
        for key, value in keyed_lines():
            producer.send(topic, value, key, headers=headers_for(key))


def read_headers(topic, count):
    from kcluster import Consumer

    with Consumer(SERVERS, topics=topic) as consumer:
        for record in consumer.read_to_end():
            assert record.value and len(record.headers) == 2
            count -= 1
    assert not count


async def write_async(topic, count):
    from kcluster import AsyncProducer

    async with AsyncProducer(SERVERS) as producer:
        for key, value in keyed_lines():
            await producer.send(topic, value, key)


async def read_async(topic, count):
    from kcluster import AsyncConsumer

    async with AsyncConsumer(SERVERS, topics=topic) as consumer:
        async for _ in consumer.read_to_end():
            count -= 1
    assert not count


if __name__ == "__main__":
    function, topic = sys.argv[1:]
    if coroutine := globals()[function](topic, int(os.environ["COUNT"])):
        asyncio.run(coroutine)
