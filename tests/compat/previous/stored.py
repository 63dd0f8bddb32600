"""Reads the records and the settings of a cluster with confluent-kafka, in a form that is equal for
two clusters that have got the same commands."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Collection, Mapping
from contextlib import closing

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    Message,
    Node,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

TIMEOUT_S = 60

CLIENT_SETTINGS = (
    "bootstrap.servers",
    "security.protocol",
    "ssl.ca.location",
    "sasl.mechanism",
    "sasl.username",
    "sasl.password",
)
"""`kcluster env` has these settings in variables such as KAFKA_BOOTSTRAP_SERVERS."""

PLACES = ("listeners", "advertised.listeners", "log.dir", "log.dirs")
"""These configs of a broker have its ports and directories, which differ between any clusters."""

DAY_MS = 24 * 60 * 60 * 1000


class StoredData:
    """The data of the cluster that these variables of `kcluster env` describe."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._settings = {"log_level": 0}
        for setting in CLIENT_SETTINGS:
            if value := variables.get(f"KAFKA_{setting.upper().replace('.', '_')}"):
                self._settings[setting] = value
        self._admin = AdminClient(self._settings)
        metadata = self._admin.list_topics(timeout=TIMEOUT_S)
        self._partitions = {name: topic.partitions for name, topic in metadata.topics.items()}
        # Internal topics are created on first use, and their records have times and random ids.
        self.topics = {name for name in metadata.topics if not name.startswith("_")}

    def settings(self, topics: Collection[str]) -> dict[str, object]:
        """Return the running brokers and these topics, each with its configs."""
        listed = self._admin.describe_cluster(request_timeout=TIMEOUT_S).result().nodes
        nodes = list(filter(is_listening, listed))
        settings = {"brokers": sorted(node.id for node in nodes), "topics": sorted(topics)}
        for node in nodes:
            configs = self._configs(ResourceType.BROKER, str(node.id))
            settings[f"broker {node.id}"] = {"rack": node.rack, **configs}
        for name in topics:
            partitions = self._partitions[name].values()
            settings[f"topic {name}"] = {
                "partitions": len(partitions),
                "replicas": sorted({len(each.replicas) for each in partitions}),
                **self._configs(ResourceType.TOPIC, name),
            }
        return settings

    def offsets(self, group: str) -> list[tuple[str, int, int]]:
        """Return the committed offsets of a consumer group."""
        groups = [ConsumerGroupTopicPartitions(group)]
        futures = self._admin.list_consumer_group_offsets(groups, request_timeout=TIMEOUT_S)
        committed = futures[group].result().topic_partitions
        return sorted((each.topic, each.partition, each.offset) for each in committed)

    def records(self, topic: str) -> object:
        """Return the records of a topic, with both isolation levels.

        The number and the content of the records of `kcluster load` differ between any two runs.
        So for a topic with "load" in its name, this returns only the sizes of the values.
        """
        everything = self._read(topic, "read_uncommitted")
        if "load" in topic:
            return sorted({len(record.value()) for record in everything})
        return {
            "read_uncommitted": [describe(record) for record in everything],
            "read_committed": [describe(record) for record in self._read(topic, "read_committed")],
        }

    def registry(self) -> list[dict[str, object]]:
        """Return the last value of each key in `_schemas`, without the time of its registration."""
        state = {}
        has_topic = "_schemas" in self._partitions
        for record in self._read("_schemas", "read_committed") if has_topic else []:
            key = json.loads(record.key())
            if key["keytype"] != "NOOP":
                value = json.loads(record.value() or "{}")
                value.pop("ts", None)
                state[f"{key['keytype']} {key.get('subject')} {key.get('version')}"] = value
        return [{"key": key, "value": state[key]} for key in sorted(state)]

    def _configs(self, kind: ResourceType, name: str) -> dict[str, str | None]:
        resource = ConfigResource(kind, name)
        entries = self._admin.describe_configs([resource], request_timeout=TIMEOUT_S)[resource]
        return {key: entry.value for key, entry in entries.result().items() if key not in PLACES}

    def _read(self, topic: str, isolation_level: str) -> list[Message]:
        settings = {
            **self._settings,
            "group.id": "witness",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "fetch.queue.backoff.ms": 10,
            "isolation.level": isolation_level,
        }
        records = []
        unfinished = set(self._partitions[topic])
        deadline_s = time.monotonic() + TIMEOUT_S
        with closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(topic, each, OFFSET_BEGINNING) for each in unfinished])
            while unfinished:
                assert time.monotonic() < deadline_s, f"cannot read {topic}: {unfinished}"
                for record in consumer.consume(10_000, 0.02):
                    if not record.error():
                        records.append(record)
                    elif record.error().code() == KafkaError._PARTITION_EOF:
                        unfinished.discard(record.partition())
        return sorted(records, key=lambda record: (record.partition(), record.offset()))


def is_listening(node: Node) -> bool:
    """Metadata lists a killed broker for some more seconds; see docs/reference/kafka-apis.md."""
    try:
        socket.create_connection((node.host, node.port), TIMEOUT_S).close()
    except ConnectionRefusedError:
        return False
    return True


def describe(record: Message) -> tuple[object, ...]:
    """A timestamp counts only if the input has given it, and so it is far from the present."""
    _, timestamp_ms = record.timestamp()
    is_recent = abs(timestamp_ms - time.time() * 1000) < DAY_MS
    return (
        f"{record.partition()}@{record.offset()}",
        record.key(),
        record.value(),
        record.headers(),
        "now" if is_recent else timestamp_ms,
    )
