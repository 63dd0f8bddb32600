"""What programs ask for: a partition led by another broker, with the old one alive or dead."""

from __future__ import annotations

from kcluster.client.transport.connect import parse_bootstrap
from kcluster.wire.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartition,
    ReassignableTopic,
)
from kcluster.wire.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponsePartition,
)
from tests.support.live.killing import (
    Brokers,
    await_in_sync,
    elect_preferred_leaders,
    partitions_of,
)
from tests.support.raw_connection import Connection, connect_any
from tests.support.waiting import wait_until

TIMEOUT_S = 30
REPLICAS = 3


def found(bootstrap: str, topic: str, partition: int) -> MetadataResponsePartition:
    return next(p for p in partitions_of(bootstrap, topic) if p.partition_index == partition)


def move(bootstrap: str, topic: str, partition: int) -> None:
    """The next replica becomes the preferred one, and the leader; the old leader follows it."""
    before = found(bootstrap, topic, partition)
    replicas = before.replica_nodes[1:] + before.replica_nodes[:1]
    if replicas[0] == before.leader_id:
        replicas = replicas[1:] + replicas[:1]
    wanted = ReassignablePartition(partition_index=partition, replicas=replicas)
    request = AlterPartitionReassignmentsRequest(
        topics=[ReassignableTopic(name=topic, partitions=[wanted])]
    )
    with Connection(parse_bootstrap(bootstrap)[0]) as connection:
        answer = connection.ask(request, AlterPartitionReassignmentsResponse)
    assert answer.error_code == answer.responses[0].partitions[0].error_code == 0, answer
    wait_until(
        lambda: found(bootstrap, topic, partition).replica_nodes == replicas,
        "the replicas are reassigned",
        TIMEOUT_S,
    )
    elect_preferred_leaders(bootstrap, topic, partition + 1)
    wait_until(
        lambda: found(bootstrap, topic, partition).leader_id == replicas[0],
        "the preferred replica is elected",
        TIMEOUT_S,
    )


def kill(brokers: Brokers, topic: str, partition: int) -> int:
    """Once every replica is in sync, so that another one can lead. The id of the dead broker."""
    await_in_sync(brokers.bootstrap, topic, REPLICAS)
    leader = found(brokers.bootstrap, topic, partition).leader_id
    brokers.kill([leader])
    return leader


def start(brokers: Brokers, id: int) -> None:
    """Returns once topics can have replicas there."""
    brokers.start([id])
    with connect_any(parse_bootstrap(brokers.bootstrap)) as connection:
        request = MetadataRequest(topics=[])
        wait_until(
            lambda: id in {b.node_id for b in connection.ask(request, MetadataResponse).brokers},
            f"broker {id} is back",
            TIMEOUT_S,
        )
