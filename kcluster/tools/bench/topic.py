"""Creates the topic of a benchmark, finds its leaders, and deletes it."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.runners.driver import LOGGER
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core import operations as ops
from kcluster.client_core.admin import Operation
from kcluster.client_core.results import NewTopic
from kcluster.errors import ApiError, ErrorCode, TimedOut, UsageError
from kcluster.tools.bench.connection import Address

LEADERS_MS: Final = 15_000
"""How long to wait until each partition has a leader and all its replicas are in sync."""

ASSIGNMENT_REFUSALS: Final = (
    ErrorCode.POLICY_VIOLATION,
    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
    ErrorCode.INVALID_REQUEST,
)

Assignment = list[list[int]]
"""The ids of the brokers of each partition. The first broker of a new partition is its leader."""


@dataclass(frozen=True, slots=True)
class Placement:
    """The brokers of a topic."""

    leaders: dict[int, Address]
    """The address of the leader of each partition whose replicas are all in sync."""
    assignment: Assignment


def create(
    admin: Admin, topic: str, partitions: int, replication_factor: int, configs: dict[str, str]
) -> None:
    try:
        admin.create_topic(topic, partitions, replication_factor, configs)
    except ApiError as error:
        what = f"topic {topic} cannot be created: {error.code.name}"
        raise UsageError(what, error.message or "") from None


def create_with_assignment(
    admin: Admin, topic: str, assignment: Assignment, configs: dict[str, str]
) -> bool:
    """Create the topic on these brokers. Returns False if the cluster refuses the assignment, as a
    cluster with a `create.topic.policy.class.name` may (KIP-108)."""
    try:
        admin.create_topics([NewTopic(topic, configs=configs, assignments=assignment)])
    except ApiError as error:
        if error.code not in ASSIGNMENT_REFUSALS:
            raise
        return False
    return True


def delete(target: ConnectionTarget, topic: str) -> None:
    """Delete the topic. A failure is only logged, so that the results are not lost."""
    try:
        with connect_admin(target) as admin:
            admin.delete_topics(topic)
    except ApiError as error:
        logging.getLogger(LOGGER).warning("topic %s was not deleted: %s", topic, error.with_code)


def broker_addresses(admin: Admin) -> list[Address]:
    """The addresses of all brokers of the cluster. Raises TimedOut when no broker responds."""
    try:
        return [(broker.host, broker.port) for broker in admin.cluster().brokers]
    except ApiError as error:
        if error.code is not ErrorCode.REQUEST_TIMED_OUT:
            raise
        why = "the brokers are paused, overloaded or down"
        raise TimedOut(error.message or "", why, "kcluster status") from None


def wait_for_leaders(admin: Admin, topic: str, partitions: int) -> Placement:
    """Wait until each partition has all its replicas in sync, and a leader that serves it. Raises
    ApiError when that takes too long."""
    placement = admin.do(_await_in_sync(topic, partitions), LEADERS_MS)
    # Kafka names a new leader in Metadata before the leader has opened its log, and a benchmark
    # does not repeat a refused batch.
    admin.offsets([TopicPartition(topic, index) for index in range(partitions)])
    return placement


def has_placement(target: ConnectionTarget, topic: str, placement: Placement) -> bool:
    """Whether the cluster confirms that the topic still has these leaders and in-sync replicas."""
    try:
        with connect_admin(target) as admin:
            return admin.do(_fetch_placement(topic), LEADERS_MS) == placement
    except ApiError:
        return False


def _await_in_sync(topic: str, partitions: int) -> Operation[Placement]:
    with ops.LastRetryError() as reason:
        while True:
            placement = yield from _fetch_placement(topic)
            if len(placement.leaders) == partitions:
                return placement
            yield from reason.record_and_back_off(
                ErrorCode.LEADER_NOT_AVAILABLE,
                f"only {len(placement.leaders)} of {partitions} partitions of {topic} have a leader"
                " and all replicas in sync, so a broker may be down",
            )


def _fetch_placement(topic: str) -> Operation[Placement]:
    metadata = yield from ops.fetch_metadata([topic])
    addresses = {broker.node_id: (broker.host, broker.port) for broker in metadata.brokers}
    partitions = sorted(metadata.topics[0].partitions, key=lambda each: each.partition_index)
    leaders = {
        partition.partition_index: addresses[partition.leader_id]
        for partition in partitions
        if partition.leader_id in addresses
        and len(partition.isr_nodes) == len(partition.replica_nodes)
    }
    return Placement(leaders, [list(partition.replica_nodes) for partition in partitions])
