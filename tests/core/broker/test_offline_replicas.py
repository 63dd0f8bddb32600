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
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, Member, produce, produced

SEGMENT = "orders-0/00000000000000000000.log"


def with_a_failed_log() -> BrokerHarness:
    """Broker 1 leads `orders`, and has reported that its second write failed."""
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness[1].send_request(produce(b"a", acks=1), 9)
    harness[1].disk.fail_next[SEGMENT] = errno.EIO
    harness[1].send_request(produce(b"b", acks=1), 9)
    harness[1].answers()
    assert harness[1].take_messages(bus.LogDirFailed)
    return harness


def register_again(member: Member) -> list[bus.LogEnd]:
    member.receive(COORDINATOR, bus.HeartbeatReply(member.core.epoch, 1, True, unknown_epoch=True))
    return list(member.take_messages(bus.Register)[-1].logs)


def described(member: Member) -> monitoring.ReplicaState:
    member.receive(SUPERVISOR, monitoring.DescribeReplicas(1))
    [state] = member.take_messages(monitoring.Replicas)[-1].replicas
    return state


def test_a_failed_log_is_reported_whenever_the_metadata_relies_on_it() -> None:
    """A restarted controller knows nothing of the failure, and may elect this replica."""
    harness = with_a_failed_log()
    harness.change(leader=2, isr=[2])
    assert harness[1].take_messages(bus.LogDirFailed) == []
    harness.change(leader=1, isr=[1])
    assert [report.partitions for report in harness[1].take_messages(bus.LogDirFailed)] == [
        [(TOPIC_ID, 0)]
    ]


def test_a_topic_with_a_failed_log_can_be_deleted() -> None:
    harness = with_a_failed_log()
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    assert harness[1].take_messages(bus.LogDirFailed) == []
    assert harness[1].disk.size(SEGMENT) == -1


def test_a_failed_log_is_registered_as_offline_and_not_as_lost() -> None:
    """Its records are there again after the next start, so nobody with fewer may lead."""
    [log_end] = register_again(with_a_failed_log()[1])
    assert log_end.is_offline
    assert not log_end.is_damaged


def test_a_log_whose_other_files_cannot_be_written_is_registered_as_offline() -> None:
    harness = BrokerHarness(1)
    harness[1].disk.fail_next["orders-0/partition.metadata"] = errno.EIO
    harness.create([1])
    [log_end] = register_again(harness[1])
    assert log_end.is_offline


def test_the_status_shows_no_failed_log_as_in_sync() -> None:
    harness = with_a_failed_log()
    failed = described(harness[1])
    assert (failed.role, failed.is_in_sync) == ("offline", False)
    assert "EIO" in failed.problem
    healthy = described(harness[2])
    assert (healthy.role, healthy.is_in_sync, healthy.problem) == ("follower", True, "")


def test_the_status_shows_no_follower_outside_the_isr_as_in_sync() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1])
    assert not described(harness[2]).is_in_sync


def test_a_log_that_cannot_be_repaired_is_neither_served_nor_registered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def fail_to_open(*arguments: Any, **options: Any) -> None:
        raise CorruptLogError("it is beyond repair")

    harness = BrokerHarness(1)
    harness.create([1])
    harness.change(leader=-1)
    monkeypatch.setattr(PartitionLog, "open", fail_to_open)
    member = harness.restart(1)
    assert member.take_messages(bus.Register)[0].logs == []
    assert damage.read_damage_cause(member, "orders-0") == "it is beyond repair"
    harness.change(leader=1)
    member.send_request(produce(b"a"), 9)
    assert produced(member.answer()).error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_repaired_log_is_registered_as_damaged_only_once() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].disk.perform(Replace(f"orders-0/{damage.FILE_NAME}", b"a wrong CRC"))
    member = harness.restart(1)
    assert member.take_messages(bus.Register)[0].logs[0].is_damaged
    [log_end] = register_again(member)
    assert not log_end.is_damaged
