"""Staged brokers with a topic of many partitions, and the disk operations that they carry out."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from kcluster.core.metadata import records as r
from kcluster.core.turn import DiskOperation, Replace
from kcluster.wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, Member, batch

CHECKPOINTED_MS = 61_000
"""After this time, all checkpoints are written."""


def wide_harness(brokers: int, partitions: int) -> BrokerHarness:
    """Return a harness in which broker 1 leads all partitions of `orders`. Each has one record,
    which is committed, synced and checkpointed."""
    harness = empty_wide_harness(brokers, partitions)
    write_to_all(harness)
    harness.wait(CHECKPOINTED_MS)
    return harness


def empty_wide_harness(brokers: int, partitions: int) -> BrokerHarness:
    harness = BrokerHarness(brokers)
    ids = list(harness.members)
    states = [
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=index,
            replicas=ids,
            isr=ids,
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for index in range(partitions)
    ]
    harness.commit_metadata(r.TopicCreated("orders", TOPIC_ID), *states)
    harness.wait(0)
    harness.deliver()
    return harness


def write_to_all(harness: BrokerHarness) -> None:
    """Write one record to each partition with one request, and take its response."""
    replicas = harness[1].core.replicas
    data = [PartitionProduceData(index=tp.partition, records=batch(b"a")) for tp in replicas]
    topics = [TopicProduceData(name="orders", partition_data=data)]
    harness[1].send_request(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=topics), 9)
    harness.deliver()
    harness[1].answer()


@contextmanager
def recorded_operations() -> Iterator[list[DiskOperation]]:
    """Collect the disk operations of all staged brokers, in their order."""
    operations: list[DiskOperation] = []
    perform = Member.perform

    def record(member: Member, operation: DiskOperation) -> int:
        operations.append(operation)
        return perform(member, operation)

    with mock.patch.object(Member, "perform", record):
        yield operations


def writes_of(operations: list[DiskOperation], path: str) -> list[Replace]:
    return [write for write in operations if isinstance(write, Replace) and write.path == path]
