"""Changes of many partitions: a broker applies them over many turns (INV-21). Between these, it
serves clients and sends heartbeats."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.broker.roles import PARTITIONS_PER_TURN
from kcluster.core.metadata import records as r
from kcluster.core.turn import MessageReceived, SyncCompleted
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from tests.support.core.broker.harness import BrokerHarness, batch, produced

MANY = 5 * PARTITIONS_PER_TURN
WIDE = bytes(16 * [1])
AGAIN = bytes(16 * [2])


def topic(id: bytes) -> list[r.Record]:
    states = [
        r.PartitionChanged(
            topic_id=id,
            partition=index,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
        for index in range(MANY)
    ]
    return [r.TopicCreated("wide", id), *states]


def directories(harness: BrokerHarness) -> set[str]:
    return {path.split("/")[0] for path in harness[1].disk.files if path.startswith("wide")}


def write(harness: BrokerHarness, partition: int) -> int:
    data = [PartitionProduceData(index=partition, records=batch(b"a"))]
    topics = [TopicProduceData(name="wide", partition_data=data)]
    harness[1].send_request(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=topics), 9)
    return int(produced(harness[1].answer()).error_code)


def test_a_thousand_partitions_are_created_over_many_turns() -> None:
    harness = BrokerHarness(1)
    before = harness.offset
    harness[1].take_messages(bus.Heartbeat)
    harness.commit_metadata(*topic(WIDE))
    assert len(directories(harness)) == PARTITIONS_PER_TURN
    assert write(harness, 0) == ErrorCode.NONE
    assert write(harness, MANY - 1) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    # The controller relies on the offset that a broker reports as applied.
    heartbeats = harness[1].take_messages(bus.Heartbeat)
    assert {heartbeat.metadata_offset for heartbeat in heartbeats} == {before}
    assert {heartbeat.received_offset for heartbeat in heartbeats} == {harness.offset}
    harness.wait(0)
    assert len(directories(harness)) == MANY
    assert write(harness, MANY - 1) == ErrorCode.NONE
    assert [heartbeat.metadata_offset for heartbeat in harness[1].take_messages(bus.Heartbeat)] == [
        harness.offset
    ]


def test_several_changes_in_one_turn_are_applied_over_many_turns_too() -> None:
    harness = BrokerHarness(1)
    first = harness.offset
    records = topic(WIDE)
    harness[1].run(
        *(
            MessageReceived(
                COORDINATOR,
                1,
                bus.MetadataDelta(first + index, first + index + 1),
                [r.encode_all([record])],
            )
            for index, record in enumerate(records)
        )
    )
    assert len(directories(harness)) == PARTITIONS_PER_TURN
    harness.wait(0)
    assert len(directories(harness)) == MANY


def test_a_new_leader_does_not_wait_for_new_partitions() -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    harness.commit_metadata(*topic(WIDE))
    harness.change(leader=1)
    assert harness[1].replica.leader is not None
    assert len(harness[1].core.replicas) < MANY


def test_deleted_partitions_are_gone_at_once_and_their_files_over_many_turns() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic(WIDE))
    harness.wait(0)
    harness.commit_metadata(r.TopicDeleted(WIDE))
    assert not harness[1].core.replicas
    assert write(harness, MANY - 1) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    moved = [name for name in directories(harness) if name.endswith("-delete")]
    assert len(moved) == PARTITIONS_PER_TURN
    harness.wait(0)
    assert not directories(harness)


def test_a_topic_made_again_does_not_wait_for_the_files_of_the_old_one() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic(WIDE))
    harness.wait(0)
    last = TopicPartition("wide", MANY - 1)
    assert write(harness, last.partition) == ErrorCode.NONE
    harness.commit_metadata(r.TopicDeleted(WIDE), *topic(AGAIN))
    assert write(harness, last.partition) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    harness.wait(0)
    assert len(directories(harness)) == len(harness[1].core.replicas) == MANY
    assert {replica.topic_id for replica in harness[1].core.replicas.values()} == {AGAIN}
    assert harness[1].core.replicas[last].log.log_end_offset == 0


def test_a_broker_that_is_stopped_meanwhile_applies_the_rest_first() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic(WIDE))
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    assert harness[1].core.has_stopped
    assert len(directories(harness)) == MANY
    harness.restart(1, "clean")
    [register] = harness[1].take_messages(bus.Register)
    assert len(register.logs) == MANY


def test_a_power_cut_leaves_no_records_without_the_id_of_their_topic() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic(WIDE))
    assert write(harness, 0) == ErrorCode.NONE
    harness[1].disk.lose_power()
    assert harness[1].disk.size("wide-0/partition.metadata") > 0
    assert harness[1].disk.size("wide-1/partition.metadata") == -1


def test_a_directory_that_cannot_be_deleted_causes_a_warning() -> None:
    harness = BrokerHarness(1)
    harness[1].run(SyncCompleted("wide-0.0123-delete", 0, 5))
    assert "EIO on wide-0.0123-delete" in str(harness[1].traces[-1])


def test_a_broker_with_many_empty_partitions_stops_without_a_sync_for_each() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(*topic(WIDE))
    harness.wait(0)
    assert write(harness, 0) == ErrorCode.NONE
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    assert harness[1].core.has_stopped
    durable = {path.split("/")[0] for path in harness[1].disk.durable if path.startswith("wide")}
    assert durable == {"wide-0"}
