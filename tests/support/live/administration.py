"""Changes settings of a live cluster, and writes records to it."""

from __future__ import annotations

from typing import Any

from confluent_kafka import (
    KafkaError,
    KafkaException,
    Message,
    Producer,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

from tests.support.live.clusters import LiveCluster

TEN_S = 10.0


def write(cluster: LiveCluster, topic: str, count: int = 10, size: int = 5, **config: Any) -> None:
    """One batch for each record. Raises the first refusal."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all", **config})
    for number in range(count):
        refusals: list[KafkaError] = []

        def delivered(
            error: KafkaError | None, _: Message, refusals: list[KafkaError] = refusals
        ) -> None:
            if error is not None:
                refusals.append(error)

        producer.produce(topic, b"%d".rjust(size, b" ") % number, on_delivery=delivered)
        assert producer.flush(TEN_S) == 0
        if refusals:
            raise KafkaException(refusals[0])


def alter(admin: AdminClient, topic: str, **values: str) -> None:
    entries = [
        ConfigEntry(name.replace("_", "."), value, incremental_operation=AlterConfigOpType.SET)
        for name, value in values.items()
    ]
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=entries)
    for future in admin.incremental_alter_configs([resource]).values():
        future.result(TEN_S)
