"""What a broker tells the controller and the user about logs that have failed (INV-15)."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.log import damage
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.metadata import records as r
from kcluster.core.turn import Replace
from kcluster.errors import CorruptLogError, ErrorCode
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.stage import TOPIC_ID, Member, Stage, produce, produced

SEGMENT = "orders-0/00000000000000000000.log"


def with_a_failed_log() -> Stage:
    """Broker 1 leads `orders`, and has reported that its second write failed."""
    stage = Stage(2)
    stage.create([1, 2])
    stage[1].asks(produce(b"a", acks=1), 9)
    stage[1].disk.fail_next[SEGMENT] = errno.EIO
    stage[1].asks(produce(b"b", acks=1), 9)
    stage[1].answers()
    assert stage[1].heard(bus.LogDirFailed)
    return stage


def register_again(member: Member) -> list[bus.LogEnd]:
    member.hears(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 1, True, unknown_epoch=True))
    return list(member.heard(bus.Register)[-1].logs)


def described(member: Member) -> monitoring.ReplicaState:
    member.hears(SUPERVISOR, monitoring.DescribeReplicas(1))
    [state] = member.heard(monitoring.Replicas)[-1].replicas
    return state


def test_a_failed_log_is_reported_whenever_the_metadata_relies_on_it() -> None:
    """A restarted controller knows nothing of the failure, and may elect this replica."""
    stage = with_a_failed_log()
    stage.change(leader=2, isr=[2])
    assert stage[1].heard(bus.LogDirFailed) == []
    stage.change(leader=1, isr=[1])
    assert [report.partitions for report in stage[1].heard(bus.LogDirFailed)] == [[(TOPIC_ID, 0)]]


def test_a_topic_with_a_failed_log_can_be_deleted() -> None:
    stage = with_a_failed_log()
    stage.dictate(r.TopicDeleted(TOPIC_ID))
    assert stage[1].heard(bus.LogDirFailed) == []
    assert stage[1].disk.size(SEGMENT) == -1


def test_a_failed_log_is_registered_as_offline_and_not_as_lost() -> None:
    """Its records are there again after the next start, so nobody with fewer may lead."""
    [log_end] = register_again(with_a_failed_log()[1])
    assert log_end.is_offline
    assert not log_end.is_damaged


def test_a_log_whose_other_files_cannot_be_written_is_registered_as_offline() -> None:
    stage = Stage(1)
    stage[1].disk.fail_next["orders-0/partition.metadata"] = errno.EIO
    stage.create([1])
    [log_end] = register_again(stage[1])
    assert log_end.is_offline


def test_the_status_shows_no_failed_log_as_in_sync() -> None:
    stage = with_a_failed_log()
    failed = described(stage[1])
    assert (failed.role, failed.is_in_sync) == ("offline", False)
    assert "EIO" in failed.problem
    healthy = described(stage[2])
    assert (healthy.role, healthy.is_in_sync, healthy.problem) == ("follower", True, "")


def test_the_status_shows_no_follower_outside_the_isr_as_in_sync() -> None:
    stage = Stage(2)
    stage.create([1, 2], isr=[1])
    assert not described(stage[2]).is_in_sync


def test_a_log_that_cannot_be_repaired_is_neither_served_nor_registered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def fail_to_open(*arguments: Any, **options: Any) -> None:
        raise CorruptLogError("it is beyond repair")

    stage = Stage(1)
    stage.create([1])
    stage.change(leader=-1)
    monkeypatch.setattr(PartitionLog, "open", fail_to_open)
    member = stage.restart(1)
    assert member.heard(bus.Register)[0].logs == []
    assert damage.read_damage_cause(member, "orders-0") == "it is beyond repair"
    stage.change(leader=1)
    member.asks(produce(b"a"), 9)
    assert produced(member.answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_repaired_log_is_registered_as_damaged_only_once() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].disk.perform(Replace(f"orders-0/{damage.FILE_NAME}", b"a wrong CRC"))
    member = stage.restart(1)
    assert member.heard(bus.Register)[0].logs[0].is_damaged
    [log_end] = register_again(member)
    assert not log_end.is_damaged
