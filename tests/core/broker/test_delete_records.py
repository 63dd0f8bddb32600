"""DeleteRecords: consumers no longer see the records at once, and no restart or new leader brings
them back after the answer."""

from __future__ import annotations

import errno

import pytest

from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.stage import Member, fetch, fetched, produce
from tests.support.core.broker.trimming import filled, trim, trimmed

EARLIEST = -2


def earliest(member: Member) -> int:
    part = ListOffsetsPartition(partition_index=0, timestamp=EARLIEST)
    member.asks(
        ListOffsetsRequest(
            replica_id=-1, topics=[ListOffsetsTopic(name="orders", partitions=[part])]
        ),
        7,
    )
    return int(member.answer().topics[0].partitions[0].offset)


@pytest.mark.parametrize("version", [0, 1, 2])
def test_a_leader_without_followers_responds_at_once(version: int) -> None:
    stage = filled()
    stage[1].asks(trim(4), version)
    assert trimmed(stage[1].answer()) == (0, 4)
    assert earliest(stage[1]) == 4
    stage[1].asks(fetch(3), 11)
    assert fetched(stage[1].answer()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_minus_one_is_the_high_watermark() -> None:
    stage = filled()
    stage[1].asks(trim(-1), 2)
    assert trimmed(stage[1].answer()) == (0, 10)


def test_deleting_below_the_log_start_changes_nothing() -> None:
    stage = filled()
    stage[1].asks(trim(6), 2)
    stage[1].asks(trim(2), 2)
    assert [trimmed(response) for response in stage[1].answers()] == [(0, 6), (0, 6)]


@pytest.mark.parametrize("offset", [11, -2])
def test_offsets_beyond_the_high_watermark_are_out_of_range(offset: int) -> None:
    stage = filled()
    stage[1].asks(trim(offset), 2)
    assert trimmed(stage[1].answer()) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
    assert earliest(stage[1]) == 0


def test_the_response_waits_until_every_running_replica_has_moved_its_log_start() -> None:
    stage = filled(3)
    stage[1].asks(trim(7), 2)
    assert not stage[1].answers()
    stage.wait(20, deliver=False)
    stage.deliver(drop=lambda source, target, _: 3 in (source, target))
    assert stage[2].log.log_start_offset == 7
    assert not stage[1].answers(), "broker 3 has not heard of it"
    stage.wait(1200)
    assert trimmed(stage[1].answer()) == (0, 7)
    assert stage[3].log.log_start_offset == 7


def test_the_response_does_not_wait_for_a_fenced_broker() -> None:
    stage = filled(3)
    stage.kill(3)
    stage[1].asks(trim(7), 2)
    stage.wait(100)
    assert not stage[1].answers()
    stage.dictate(r.BrokerFenced(3, stage[1].core.image.brokers[3].broker_epoch))
    stage.change(isr=[1, 2])
    stage.wait(20)
    assert trimmed(stage[1].answer()) == (0, 7)


def test_without_an_acknowledgement_the_request_times_out_although_the_leader_has_deleted() -> None:
    stage = filled(3)
    stage.kill(3)
    stage[1].asks(trim(7, timeout_ms=200), 2)
    stage.wait(250)
    assert trimmed(stage[1].answer()) == (ErrorCode.REQUEST_TIMED_OUT, -1)
    assert earliest(stage[1]) == 7


def test_a_killed_broker_does_not_bring_the_records_back() -> None:
    stage = filled(2)
    stage[1].asks(trim(7), 2)
    stage.wait(50)
    assert trimmed(stage[1].answer()) == (0, 7)
    for id in (1, 2):
        stage.restart(id, "crash")
    assert [stage[id].log.log_start_offset for id in (1, 2)] == [7, 7]
    assert stage[1].records() == [b"7", b"8", b"9"]


def test_a_power_cut_does_not_bring_the_records_back() -> None:
    stage = filled(3, flush_messages="1")
    stage[1].asks(trim(7), 2)
    stage.wait(1200)
    assert trimmed(stage[1].answer()) == (0, 7)
    for id in (1, 2, 3):
        stage[id].disk.lose_power()
        assert stage.restart(id, "lossy").log.log_start_offset == 7


def test_a_log_that_goes_offline_keeps_its_log_start() -> None:
    stage = filled()
    stage[1].asks(trim(4), 2)
    assert trimmed(stage[1].answer()) == (0, 4)
    stage[1].disk.fail_next[f"orders-0/{0:020}.log"] = errno.EIO
    stage[1].asks(produce(data=bytes(build_batch([Record(b"x")]))), 9)
    assert stage[1].replica.offline
    stage.wait(61_000)  # Checkpoints are written meanwhile.
    assert stage.restart(1, "crash").log.log_start_offset == 4


def test_a_new_leader_does_not_bring_the_records_back() -> None:
    stage = filled(2)
    stage[1].asks(trim(7), 2)
    stage.wait(50)
    assert trimmed(stage[1].answer()) == (0, 7)
    stage.kill(1)
    stage.change(leader=2, isr=[2])
    assert earliest(stage[2]) == 7


def test_a_leader_that_resigns_says_so() -> None:
    stage = filled(2)
    stage[1].asks(trim(7), 2)
    stage.change(leader=2)
    assert trimmed(stage[1].answer()) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)


def test_whole_segments_are_deleted_from_disk() -> None:
    stage = filled()
    replica = stage[1].replica
    replica.log.roll(stage[1].turn)
    stage[1].run()
    stage[1].asks(produce(b"10"), 9)
    stage[1].answers()
    stage[1].asks(trim(10), 2)
    assert trimmed(stage[1].answer()) == (0, 10)
    assert [base for base, _ in replica.log.segment_sizes()] == [10]


def test_a_truncation_below_the_log_start_takes_the_checkpoint_along() -> None:
    """Otherwise a later crash would make the log look as if it had lost records."""
    stage = filled(2)
    stage[1].asks(trim(7), 2)
    stage.wait(50)
    assert b"orders 0 7" in stage[2].disk.read("log-start-offset-checkpoint", 0, 1000)
    stage[2].holds_syncs = True
    stage[2].replica.log.truncate_to(stage[2].turn, 3)
    stage[2].run()
    assert b"orders 0 3" in stage[2].disk.read("log-start-offset-checkpoint", 0, 1000)


def test_a_topic_that_is_only_compacted_keeps_its_records() -> None:
    stage = filled(cleanup_policy="compact")
    stage[1].asks(trim(3), 2)
    assert trimmed(stage[1].answer()) == (ErrorCode.POLICY_VIOLATION, -1)


def test_a_topic_that_is_compacted_and_deleted_may_be_trimmed() -> None:
    stage = filled(cleanup_policy="compact,delete")
    stage[1].asks(trim(3), 2)
    assert trimmed(stage[1].answer()) == (0, 3)


def test_a_follower_and_an_unknown_partition_are_refused() -> None:
    stage = filled(2)
    stage[2].asks(trim(3), 2)
    assert trimmed(stage[2].answer()) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
    stage[1].asks(trim(3, topic="gone"), 2)
    assert trimmed(stage[1].answer()) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)
    stage[1].asks(trim(3, topic="__consumer_offsets"), 2)
    assert trimmed(stage[1].answer()) == (ErrorCode.INVALID_TOPIC_EXCEPTION, -1)


def test_a_record_that_is_not_committed_is_not_deleted_later_either() -> None:
    stage = filled(2)
    stage[1].asks(produce(b"uncommitted", acks=1), 9)
    stage[1].answer()
    stage[1].asks(trim(11), 2)
    assert trimmed(stage[1].answer()) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
    stage.deliver()
    stage[1].asks(trim(5), 2)
    stage.wait(1000)
    assert trimmed(stage[1].answer()) == (ErrorCode.NONE, 5)
