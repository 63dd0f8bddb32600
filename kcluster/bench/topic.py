"""Creates the topic of a benchmark, finds its leaders, and deletes it."""

from __future__ import annotations

import logging
import time
from typing import Final

from kcluster.bench.connection import WARN_AFTER_S, Address, Connection
from kcluster.client.admin import Admin, admin_for
from kcluster.client.connect import Target
from kcluster.client.driver import LOGGER
from kcluster.errors import ApiError, ErrorCode, UsageError
from kcluster.model import TopicPartition
from kcluster.wire.messages.metadata import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
)

LEADERS_S: Final = 15.0
"""How long to wait until each partition has a leader and all its replicas are in sync."""

POLL_S: Final = 0.02


def create(
    connection: Connection,
    topic: str,
    partitions: int,
    replication_factor: int,
    configs: dict[str, str],
) -> None:
    try:
        with _admin(connection) as admin:
            admin.create_topic(topic, partitions, replication_factor, configs)
    except ApiError as error:
        what = f"topic {topic} cannot be created: {error.code.name}"
        raise UsageError(what, error.message or "") from None


def await_service(connection: Connection, topic: str, partitions: int) -> None:
    """Wait until each leader answers for its partitions. Kafka names a new leader in Metadata
    before that has opened its log, and a benchmark does not repeat a refused batch."""
    with _admin(connection) as admin:
        admin.offsets([TopicPartition(topic, index) for index in range(partitions)])


def delete(connection: Connection, topic: str) -> None:
    """Delete the topic. A failure is only logged, so that the results are not lost."""
    try:
        with _admin(connection) as admin:
            admin.delete_topics(topic)
    except ApiError as error:
        logging.getLogger(LOGGER).warning("topic %s was not deleted: %s", topic, error.with_code)


def _admin(connection: Connection) -> Admin:
    return admin_for(Target(connection.name, security=connection.security))


def brokers(connection: Connection) -> list[Address]:
    """The addresses of all brokers of the cluster."""
    answer = connection.ask(MetadataRequest(topics=[]), MetadataResponse)
    return [(broker.host, broker.port) for broker in answer.brokers]


def leaders(connection: Connection, topic: str, partitions: int) -> dict[int, Address]:
    """Wait until each partition has a leader and all its replicas are in sync. Returns the address
    of the leader of each partition. ApiError after `LEADERS_S`."""
    deadline, has_warned = time.monotonic() + LEADERS_S, False
    wanted = MetadataRequestTopic(name=topic)
    request = MetadataRequest(topics=[wanted], allow_auto_topic_creation=False)
    while True:
        answer = connection.ask(request, MetadataResponse)
        brokers = {broker.node_id: (broker.host, broker.port) for broker in answer.brokers}
        found = {
            partition.partition_index: brokers[partition.leader_id]
            for described in answer.topics
            for partition in described.partitions
            if partition.leader_id in brokers
            and len(partition.isr_nodes) == len(partition.replica_nodes)
        }
        if len(found) == partitions:
            return found
        if not has_warned and time.monotonic() > deadline - LEADERS_S + WARN_AFTER_S:
            has_warned = True
            logging.getLogger(LOGGER).warning(
                "still waiting: %d of %d partitions of %s have a leader and all replicas in sync",
                len(found), partitions, topic,
            )  # fmt: skip
        if time.monotonic() > deadline:
            raise ApiError(
                ErrorCode.LEADER_NOT_AVAILABLE,
                f"only {len(found)} of {partitions} partitions of {topic} have a leader and all"
                " replicas in sync",
            )
        time.sleep(POLL_S)
