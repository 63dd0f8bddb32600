"""The steps with kafka-python, whose release 3 has other names for some calls than release 2."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing

import kafka
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewTopic
from kafka.errors import KafkaConnectionError, KafkaError
from kafka.structs import OffsetAndMetadata
from lines import (
    BROKERS,
    CODECS,
    GROUP,
    PATIENCE_S,
    PREFIX,
    PROCESSING,
    TOPIC,
    ask,
    ours,
    record,
    say,
    timestamp,
)

PARTITION = TopicPartition(TOPIC, 0)
IS_OLD = kafka.__version__ < "3"
HAS_TRANSACTIONS = kafka.__version__ >= "2.1"
FENCED = (47, 90)
"""The error codes of a fenced producer in release 2 and in release 3."""


def step(name: str, call: Callable[[], object]) -> None:
    try:
        say(name, call())
    except KafkaError as error:
        say(name, f"error {getattr(error, 'errno', None) or type(error).__name__}")


def create(admin: KafkaAdminClient, name: str, configs: dict[str, str]) -> str:
    admin.create_topics([NewTopic(name, 2, 3, topic_configs=configs)])
    return "ok"


def produce(producer: KafkaProducer, name: str, number: int) -> int:
    sent = producer.send(
        TOPIC,
        value=name.encode(),
        key=b"key",
        headers=[("codec", name.encode())],
        partition=0,
        timestamp_ms=timestamp(number),
    )
    return int(sent.get(PATIENCE_S).offset)


def poll(consumer: KafkaConsumer, wanted: int) -> list[object]:
    polled: list[object] = []
    for _ in range(PATIENCE_S):
        for records in consumer.poll(1000).values():
            polled += records
        if len(polled) >= wanted:
            return polled
    raise KafkaError("not all came")


def following(consumer: KafkaConsumer) -> int:
    return int(poll(consumer, 1)[0].offset)


def sought(offset: int) -> KafkaConsumer:
    consumer = KafkaConsumer(bootstrap_servers=BROKERS, auto_offset_reset="earliest")
    consumer.assign([PARTITION])
    consumer.seek(PARTITION, offset)
    return consumer


def setting(admin: KafkaAdminClient) -> str:
    asked = ConfigResource(ConfigResourceType.TOPIC, TOPIC, {"delete.retention.ms": None})
    described = admin.describe_configs([asked])
    if IS_OLD:
        return str(described[0].resources[0][4][0][1])
    return str(described["topic"][TOPIC]["delete.retention.ms"]["value"])


def transactional() -> KafkaProducer:
    producer = KafkaProducer(bootstrap_servers=BROKERS, acks="all", transactional_id=PREFIX)
    producer.init_transactions()
    return producer


def begin(producer: KafkaProducer, value: str, offset: int) -> None:
    """Write a record, and commit an offset of what was processed for it."""
    producer.begin_transaction()
    # Release 2.3 cannot abort a transaction while it still gathers a batch.
    producer.send(TOPIC, value.encode(), partition=1).get(PATIENCE_S)
    offsets = {PARTITION: OffsetAndMetadata(offset, "", -1)}
    producer.send_offsets_to_transaction(offsets, PROCESSING)


def commit(producer: KafkaProducer) -> str:
    try:
        producer.commit_transaction()
    except KafkaError as error:
        if error.errno not in FENCED:
            raise
        return "fenced"
    return "ok"


def transactions() -> None:
    zombie = transactional()
    begin(zombie, "committed", 5)
    zombie.commit_transaction()
    begin(zombie, "aborted", 3)
    zombie.abort_transaction()
    begin(zombie, "of a zombie", 4)
    successor = transactional()
    step("commit of a zombie", lambda: commit(zombie))
    successor.begin_transaction()
    successor.send(TOPIC, b"of its successor", partition=1)
    successor.commit_transaction()
    reader = KafkaConsumer(bootstrap_servers=BROKERS, isolation_level="read_committed")
    partition = TopicPartition(TOPIC, 1)
    reader.assign([partition])
    reader.seek(partition, 0)
    say("read committed", [record.value.decode() for record in poll(reader, 2)])
    for client in (zombie, successor, reader):
        client.close()
    member = KafkaConsumer(bootstrap_servers=BROKERS, group_id=PROCESSING)
    say("committed in a transaction", member.committed(PARTITION))
    member.close()


def delete_topic(attempts: int = 20) -> str:
    """Metadata lists a killed broker for 10 s more, as Kafka's does. Release 3 asks any listed
    broker for the controller, and does not try another one."""
    try:
        with closing(KafkaAdminClient(bootstrap_servers=BROKERS)) as admin:
            admin.delete_topics([TOPIC])
    except KafkaConnectionError:
        if not attempts:
            raise
        return delete_topic(attempts - 1)
    return "ok"


def main() -> None:
    admin = KafkaAdminClient(bootstrap_servers=BROKERS)
    step("create topic", lambda: create(admin, TOPIC, {"retention.ms": "-1"}))
    step("create it again", lambda: create(admin, TOPIC, {}))
    step("create with a bad setting", lambda: create(admin, f"{TOPIC}.bad", {"bad": "1"}))
    wanted = {"delete.retention.ms": "604800000", "retention.ms": "-1"}
    altered = ConfigResource(ConfigResourceType.TOPIC, TOPIC, wanted)
    step("alter setting", lambda: admin.alter_configs([altered]) and "ok")

    for number, codec in enumerate(CODECS):
        compression = None if codec == "none" else codec
        producer = KafkaProducer(
            bootstrap_servers=BROKERS, acks="all", compression_type=compression
        )
        step(f"produce {codec}", lambda: produce(producer, codec, number))  # noqa: B023
        producer.close()

    member = KafkaConsumer(
        TOPIC,
        bootstrap_servers=BROKERS,
        group_id=GROUP,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
    )
    read = poll(member, len(CODECS))
    say("read in a group", [record(r.offset, r.key, r.value, r.headers, r.timestamp) for r in read])
    step("commit", lambda: member.commit() or "ok")
    step("committed", lambda: member.committed(PARTITION))
    step("list topics", lambda: ours(admin.list_topics()))
    partitions = admin.describe_topics([TOPIC])[0]["partitions"]
    index, replicas = ("partition", "replicas") if IS_OLD else ("partition_index", "replica_nodes")
    step(
        "describe topic",
        lambda: {partition[index]: len(partition[replicas]) for partition in partitions},
    )
    step("describe setting", lambda: setting(admin))
    if IS_OLD:
        step("list groups", lambda: ours(name for name, _ in admin.list_consumer_groups()))
        group = admin.describe_consumer_groups([GROUP])[0]
        step("describe group", lambda: f"{group.state}, {len(group.members)} member")
    else:
        step("list groups", lambda: ours(listing["group_id"] for listing in admin.list_groups()))
        group_description = admin.describe_groups([GROUP])[GROUP]
        step(
            "describe group",
            lambda: (
                f"{group_description['group_state']}, {len(group_description['members'])} member"
            ),
        )

    beyond = sought(1000)
    step("seek to 1000", lambda: following(beyond))
    beyond.close()
    reader = sought(len(CODECS) - 1)
    step("seek to the last", lambda: following(reader))
    at = {PARTITION: timestamp(1) + 500}
    offsets = [
        reader.beginning_offsets([PARTITION])[PARTITION],
        reader.end_offsets([PARTITION])[PARTITION],
        reader.offsets_for_times(at)[PARTITION].offset,
    ]
    say("offsets", offsets)

    producer = KafkaProducer(bootstrap_servers=BROKERS, acks="all", retries=100)
    member.close()
    delete_groups = admin.delete_consumer_groups if IS_OLD else admin.delete_groups
    step("delete group", lambda: delete_groups([GROUP]) and "ok")

    if HAS_TRANSACTIONS:
        transactions()

    for number, what in enumerate(("move", "kill"), len(CODECS)):
        ask(what)
        step(f"produce after the {what}", lambda: produce(producer, what, number))  # noqa: B023
        step(f"read after the {what}", lambda: following(reader))
    producer.close()
    reader.close()

    # The first one may still know the dead broker as the controller.
    admin.close()
    step("delete topic", delete_topic)


main()
