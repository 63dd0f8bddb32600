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
from tests.support.core.broker.stage import Stage, batch, produced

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


def directories(stage: Stage) -> set[str]:
    return {path.split("/")[0] for path in stage[1].disk.files if path.startswith("wide")}


def write(stage: Stage, partition: int) -> int:
    data = [PartitionProduceData(index=partition, records=batch(b"a"))]
    topics = [TopicProduceData(name="wide", partition_data=data)]
    stage[1].asks(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=topics), 9)
    return int(produced(stage[1].answer()).error_code)


def test_a_thousand_partitions_are_created_over_many_turns() -> None:
    stage = Stage(1)
    before = stage.offset
    stage[1].heard(bus.Heartbeat)
    stage.dictate(*topic(WIDE))
    assert len(directories(stage)) == PARTITIONS_PER_TURN
    assert write(stage, 0) == ErrorCode.NONE
    assert write(stage, MANY - 1) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    # The controller relies on the offset that a broker reports as applied.
    heartbeats = stage[1].heard(bus.Heartbeat)
    assert {heartbeat.metadata_offset for heartbeat in heartbeats} == {before}
    assert {heartbeat.received_offset for heartbeat in heartbeats} == {stage.offset}
    stage.wait(0)
    assert len(directories(stage)) == MANY
    assert write(stage, MANY - 1) == ErrorCode.NONE
    assert [heartbeat.metadata_offset for heartbeat in stage[1].heard(bus.Heartbeat)] == [
        stage.offset
    ]


def test_several_changes_in_one_turn_are_applied_over_many_turns_too() -> None:
    stage = Stage(1)
    first = stage.offset
    records = topic(WIDE)
    stage[1].run(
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
    assert len(directories(stage)) == PARTITIONS_PER_TURN
    stage.wait(0)
    assert len(directories(stage)) == MANY


def test_a_new_leader_does_not_wait_for_new_partitions() -> None:
    stage = Stage(2)
    stage.create([2, 1])
    stage.dictate(*topic(WIDE))
    stage.change(leader=1)
    assert stage[1].replica.leader is not None
    assert len(stage[1].core.replicas) < MANY


def test_deleted_partitions_are_gone_at_once_and_their_files_over_many_turns() -> None:
    stage = Stage(1)
    stage.dictate(*topic(WIDE))
    stage.wait(0)
    stage.dictate(r.TopicDeleted(WIDE))
    assert not stage[1].core.replicas
    assert write(stage, MANY - 1) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    moved = [name for name in directories(stage) if name.endswith("-delete")]
    assert len(moved) == PARTITIONS_PER_TURN
    stage.wait(0)
    assert not directories(stage)


def test_a_topic_made_again_does_not_wait_for_the_files_of_the_old_one() -> None:
    stage = Stage(1)
    stage.dictate(*topic(WIDE))
    stage.wait(0)
    last = TopicPartition("wide", MANY - 1)
    assert write(stage, last.partition) == ErrorCode.NONE
    stage.dictate(r.TopicDeleted(WIDE), *topic(AGAIN))
    assert write(stage, last.partition) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    stage.wait(0)
    assert len(directories(stage)) == len(stage[1].core.replicas) == MANY
    assert {replica.topic_id for replica in stage[1].core.replicas.values()} == {AGAIN}
    assert stage[1].core.replicas[last].log.log_end_offset == 0


def test_a_broker_that_is_stopped_meanwhile_applies_the_rest_first() -> None:
    stage = Stage(1)
    stage.dictate(*topic(WIDE))
    stage[1].hears(SUPERVISOR, bus.Stop(False))
    assert stage[1].core.has_stopped
    assert len(directories(stage)) == MANY
    stage.restart(1, "clean")
    [register] = stage[1].heard(bus.Register)
    assert len(register.logs) == MANY


def test_a_power_cut_leaves_no_records_without_the_id_of_their_topic() -> None:
    stage = Stage(1)
    stage.dictate(*topic(WIDE))
    assert write(stage, 0) == ErrorCode.NONE
    stage[1].disk.lose_power()
    assert stage[1].disk.size("wide-0/partition.metadata") > 0
    assert stage[1].disk.size("wide-1/partition.metadata") == -1


def test_a_directory_that_cannot_be_deleted_causes_a_warning() -> None:
    stage = Stage(1)
    stage[1].run(SyncCompleted("wide-0.0123-delete", 0, 5))
    assert "EIO on wide-0.0123-delete" in str(stage[1].traces[-1])


def test_a_broker_with_many_empty_partitions_stops_without_a_sync_for_each() -> None:
    stage = Stage(1)
    stage.dictate(*topic(WIDE))
    stage.wait(0)
    assert write(stage, 0) == ErrorCode.NONE
    stage[1].hears(SUPERVISOR, bus.Stop(False))
    assert stage[1].core.has_stopped
    durable = {path.split("/")[0] for path in stage[1].disk.durable if path.startswith("wide")}
    assert durable == {"wide-0"}
