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
from tests.support.core.broker.harness import Member, fetch, fetched, produce
from tests.support.core.broker.trimming import filled, trim, trimmed

EARLIEST = -2


def earliest(member: Member) -> int:
    part = ListOffsetsPartition(partition_index=0, timestamp=EARLIEST)
    member.send_request(
        ListOffsetsRequest(
            replica_id=-1, topics=[ListOffsetsTopic(name="orders", partitions=[part])]
        ),
        7,
    )
    return int(member.answer().topics[0].partitions[0].offset)


@pytest.mark.parametrize("version", [0, 1, 2])
def test_a_leader_without_followers_responds_at_once(version: int) -> None:
    harness = filled()
    harness[1].send_request(trim(4), version)
    assert trimmed(harness[1].answer()) == (0, 4)
    assert earliest(harness[1]) == 4
    harness[1].send_request(fetch(3), 11)
    assert fetched(harness[1].answer()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_minus_one_is_the_high_watermark() -> None:
    harness = filled()
    harness[1].send_request(trim(-1), 2)
    assert trimmed(harness[1].answer()) == (0, 10)


def test_deleting_below_the_log_start_changes_nothing() -> None:
    harness = filled()
    harness[1].send_request(trim(6), 2)
    harness[1].send_request(trim(2), 2)
    assert [trimmed(response) for response in harness[1].answers()] == [(0, 6), (0, 6)]


@pytest.mark.parametrize("offset", [11, -2])
def test_offsets_beyond_the_high_watermark_are_out_of_range(offset: int) -> None:
    harness = filled()
    harness[1].send_request(trim(offset), 2)
    assert trimmed(harness[1].answer()) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
    assert earliest(harness[1]) == 0


def test_the_response_waits_until_every_running_replica_has_moved_its_log_start() -> None:
    harness = filled(3)
    harness[1].send_request(trim(7), 2)
    assert not harness[1].answers()
    harness.wait(20, deliver=False)
    harness.deliver(drop=lambda source, target, _: 3 in (source, target))
    assert harness[2].log.log_start_offset == 7
    assert not harness[1].answers(), "broker 3 has not heard of it"
    harness.wait(1200)
    assert trimmed(harness[1].answer()) == (0, 7)
    assert harness[3].log.log_start_offset == 7


def test_the_response_does_not_wait_for_a_fenced_broker() -> None:
    harness = filled(3)
    harness.kill(3)
    harness[1].send_request(trim(7), 2)
    harness.wait(100)
    assert not harness[1].answers()
    harness.commit_metadata(r.BrokerFenced(3, harness[1].core.image.brokers[3].broker_epoch))
    harness.change(isr=[1, 2])
    harness.wait(20)
    assert trimmed(harness[1].answer()) == (0, 7)


def test_without_an_acknowledgement_the_request_times_out_although_the_leader_has_deleted() -> None:
    harness = filled(3)
    harness.kill(3)
    harness[1].send_request(trim(7, timeout_ms=200), 2)
    harness.wait(250)
    assert trimmed(harness[1].answer()) == (ErrorCode.REQUEST_TIMED_OUT, -1)
    assert earliest(harness[1]) == 7


def test_a_killed_broker_does_not_bring_the_records_back() -> None:
    harness = filled(2)
    harness[1].send_request(trim(7), 2)
    harness.wait(50)
    assert trimmed(harness[1].answer()) == (0, 7)
    for id in (1, 2):
        harness.restart(id, "crash")
    assert [harness[id].log.log_start_offset for id in (1, 2)] == [7, 7]
    assert harness[1].records() == [b"7", b"8", b"9"]


def test_a_power_cut_does_not_bring_the_records_back() -> None:
    harness = filled(3, flush_messages="1")
    harness[1].send_request(trim(7), 2)
    harness.wait(1200)
    assert trimmed(harness[1].answer()) == (0, 7)
    for id in (1, 2, 3):
        harness[id].disk.lose_power()
        assert harness.restart(id, "lossy").log.log_start_offset == 7


def test_a_log_that_goes_offline_keeps_its_log_start() -> None:
    harness = filled()
    harness[1].send_request(trim(4), 2)
    assert trimmed(harness[1].answer()) == (0, 4)
    harness[1].disk.fail_next[f"orders-0/{0:020}.log"] = errno.EIO
    harness[1].send_request(produce(data=bytes(build_batch([Record(b"x")]))), 9)
    assert harness[1].replica.offline
    harness.wait(61_000)  # Checkpoints are written meanwhile.
    assert harness.restart(1, "crash").log.log_start_offset == 4


def test_a_new_leader_does_not_bring_the_records_back() -> None:
    harness = filled(2)
    harness[1].send_request(trim(7), 2)
    harness.wait(50)
    assert trimmed(harness[1].answer()) == (0, 7)
    harness.kill(1)
    harness.change(leader=2, isr=[2])
    assert earliest(harness[2]) == 7


def test_a_leader_that_resigns_says_so() -> None:
    harness = filled(2)
    harness[1].send_request(trim(7), 2)
    harness.change(leader=2)
    assert trimmed(harness[1].answer()) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)


def test_whole_segments_are_deleted_from_disk() -> None:
    harness = filled()
    replica = harness[1].replica
    replica.log.roll(harness[1].turn)
    harness[1].run()
    harness[1].send_request(produce(b"10"), 9)
    harness[1].answers()
    harness[1].send_request(trim(10), 2)
    assert trimmed(harness[1].answer()) == (0, 10)
    assert [base for base, _ in replica.log.segment_sizes()] == [10]


def test_a_truncation_below_the_log_start_takes_the_checkpoint_along() -> None:
    """Otherwise a later crash would make the log look as if it had lost records."""
    harness = filled(2)
    harness[1].send_request(trim(7), 2)
    harness.wait(50)
    assert b"orders 0 7" in harness[2].disk.read("log-start-offset-checkpoint", 0, 1000)
    harness[2].holds_syncs = True
    harness[2].replica.log.truncate_to(harness[2].turn, 3)
    harness[2].run()
    assert b"orders 0 3" in harness[2].disk.read("log-start-offset-checkpoint", 0, 1000)


def test_a_topic_that_is_only_compacted_keeps_its_records() -> None:
    harness = filled(cleanup_policy="compact")
    harness[1].send_request(trim(3), 2)
    assert trimmed(harness[1].answer()) == (ErrorCode.POLICY_VIOLATION, -1)


def test_a_topic_that_is_compacted_and_deleted_may_be_trimmed() -> None:
    harness = filled(cleanup_policy="compact,delete")
    harness[1].send_request(trim(3), 2)
    assert trimmed(harness[1].answer()) == (0, 3)


def test_a_follower_and_an_unknown_partition_are_refused() -> None:
    harness = filled(2)
    harness[2].send_request(trim(3), 2)
    assert trimmed(harness[2].answer()) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
    harness[1].send_request(trim(3, topic="gone"), 2)
    assert trimmed(harness[1].answer()) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)
    harness[1].send_request(trim(3, topic="__consumer_offsets"), 2)
    assert trimmed(harness[1].answer()) == (ErrorCode.INVALID_TOPIC_EXCEPTION, -1)


def test_a_record_that_is_not_committed_is_not_deleted_later_either() -> None:
    harness = filled(2)
    harness[1].send_request(produce(b"uncommitted", acks=1), 9)
    harness[1].answer()
    harness[1].send_request(trim(11), 2)
    assert trimmed(harness[1].answer()) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
    harness.deliver()
    harness[1].send_request(trim(5), 2)
    harness.wait(1000)
    assert trimmed(harness[1].answer()) == (ErrorCode.NONE, 5)
