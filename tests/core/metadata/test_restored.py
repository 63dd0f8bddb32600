"""The metadata of a restored cluster gives out no number that clients may have seen before."""

from __future__ import annotations

from kcluster.core.metadata import records as r
from kcluster.core.metadata.metadata_log import DIRECTORY
from kcluster.core.metadata.restore import build_restored_log
from kcluster.core.turn import Replace
from kcluster.sim.disk import SimDisk
from tests.support.core.metadata.harness import MetadataLogHarness

TOPIC = b"a" * 16
LATER = b"b" * 16


def led(topic_id: bytes, leader_epoch: int) -> r.PartitionChanged:
    return r.PartitionChanged(
        topic_id=topic_id,
        partition=0,
        replicas=[1, 2],
        isr=[1, 2],
        leader=1,
        leader_epoch=leader_epoch,
        partition_epoch=leader_epoch,
    )


def saved() -> MetadataLogHarness:
    """A log with one topic, whose present leader epoch is 1."""
    harness = MetadataLogHarness()
    harness.append(
        r.ClusterCreated("cluster"),
        r.BrokerRegistered(
            broker_id=1, broker_epoch=1, incarnation=70, host="host", port=9092, endpoint=""
        ),
    )
    harness.append(r.TopicCreated("orders", TOPIC), led(TOPIC, 0), led(TOPIC, 1))
    harness.sync_all()
    return harness


def restored(before: MetadataLogHarness, present: MetadataLogHarness) -> MetadataLogHarness:
    disk = SimDisk()
    for path, content in build_restored_log(before.disk, present.disk, now_ms=0).items():
        assert disk.perform(Replace(path, content)) == 0
    return MetadataLogHarness(disk)


def test_everything_goes_on_behind_what_was_given_out_since() -> None:
    present = saved()
    present.append(r.TopicCreated("later", LATER), *(led(LATER, epoch) for epoch in range(9)))
    present.append(*(r.ProducerIdsAllocated(1000 * number) for number in range(1, 6)))
    present.append(r.TopicDeleted(LATER))
    present.sync_all()
    for _ in range(3):  # each restore goes on behind the one before
        harness = restored(saved(), present)
        assert not harness.turn.traces
        assert list(harness.image.topics) == ["orders"]
        state = harness.image.topics["orders"].partitions[0]
        assert state.leader_epoch > max(
            8, present.image.topics["orders"].partitions[0].leader_epoch
        )
        assert harness.image.next_producer_id > present.image.next_producer_id
        assert harness.image.fenced_producer_ids_end == harness.image.next_producer_id
        assert harness.log.end_offset > present.log.end_offset
        assert harness.image.brokers[1].incarnation == 0
        harness.append(led(TOPIC, state.leader_epoch + 1))
        harness.sync_all()
        assert state.leader_epoch + 1 < harness.log.end_offset
        present = harness


def test_the_present_log_may_be_damaged_or_missing() -> None:
    present = saved()
    end = present.log.end_offset
    path = f"{DIRECTORY}/{0:020d}.log"
    content = present.disk.read(path, 0, 10_000)
    assert present.disk.perform(Replace(path, content[:70] + b"\xff" * (len(content) - 70))) == 0
    harness = restored(saved(), present)
    assert harness.log.end_offset > end
    assert harness.image.topics["orders"].partitions[0].leader_epoch >= end
    assert restored(saved(), MetadataLogHarness()).log.end_offset > end
