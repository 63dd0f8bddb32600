"""INV-20: which records may be deleted at the start of a log, and which may not."""

from __future__ import annotations

from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.deletions import DeletionChecker, segments_below_start
from kcluster.guarantee_checks.observations import InvariantViolated, ObservedBatch, ObservedReplica

TP = TopicPartition("orders", 0)
BATCHES = [
    ObservedBatch(
        base_offset=at, last_offset=at, leader_epoch=0, digest=0, max_timestamp=1_000 + at
    )
    for at in range(10)
]


def observed_replica(start: int, size_bytes: int = 0, *, is_leader: bool = True) -> ObservedReplica:
    return ObservedReplica(
        broker=1,
        incarnation=1,
        tp=TP,
        topic_id=b"id",
        is_leader=is_leader,
        leader_epoch=0,
        log_start_offset=start,
        log_end_offset=10,
        high_watermark=10,
        size_bytes=size_bytes,
    )


def test_no_record_is_deleted_without_a_reason() -> None:
    with pytest.raises(InvariantViolated, match="only retention or a request deletes records"):
        DeletionChecker().check_log_start(observed_replica(1), BATCHES, 1 << 50)


def test_a_request_deletes_the_records_below_its_offset_only() -> None:
    deletions = DeletionChecker()
    deletions.allow_delete_records(TP, 4)
    deletions.check_log_start(observed_replica(4), BATCHES, 0)
    assert deletions.log_start_offset(b"id", 0) == 4
    with pytest.raises(InvariantViolated):
        deletions.check_log_start(observed_replica(5), BATCHES, 0)


def test_retention_deletes_old_records_only() -> None:
    deletions = DeletionChecker()
    deletions.record_retention_ms("orders", 500)
    deletions.check_log_start(observed_replica(3), BATCHES, 1_503)
    with pytest.raises(InvariantViolated):
        deletions.check_log_start(observed_replica(4), BATCHES, 1_503)


def test_retention_by_size_leaves_at_least_retention_bytes() -> None:
    deletions = DeletionChecker()
    deletions.record_retention_bytes("orders", 100)
    deletions.check_log_start(observed_replica(3, 100), BATCHES, 0)
    with pytest.raises(InvariantViolated):
        deletions.check_log_start(observed_replica(4, 99), BATCHES, 0)


@pytest.mark.parametrize("old_bytes", [59, 60])
def test_a_deletion_by_size_counts_the_old_records_that_are_deleted_after_it(
    old_bytes: int,
) -> None:
    deletions = DeletionChecker()
    deletions.record_retention_bytes("orders", 100)
    deletions.record_retention_ms("orders", 500)
    batches = [BATCHES[0], replace(BATCHES[1], max_timestamp=0, size_bytes=old_bytes)]
    with pytest.raises(InvariantViolated) if old_bytes < 60 else nullcontext():
        deletions.check_log_start(observed_replica(2, 40), batches, 1_000)
    assert deletions.log_start_offset(b"id", 0) == 2


def test_only_committed_records_are_deleted() -> None:
    deletions = DeletionChecker()
    deletions.allow_delete_records(TP, -1)
    with pytest.raises(InvariantViolated, match="committed"):
        deletions.check_log_start(observed_replica(11), BATCHES, 0)


def test_a_segment_is_passed_when_all_its_records_are_below_the_log_start() -> None:
    assert [segments_below_start(start, 10, [0, 4, 7]) for start in (0, 3, 4, 9, 10)] == [
        [],
        [],
        [0],
        [0, 4],
        [0, 4, 7],
    ]
    assert segments_below_start(10, 10, [10]) == []


def test_no_replica_keeps_segments_below_its_log_start() -> None:
    deletions = DeletionChecker()
    first = (TP, b"id", 0)
    second = (TP, b"id", 4)
    deletions.check_old_segments_deleted(1, {first})
    deletions.check_old_segments_deleted(2, {first})
    deletions.check_old_segments_deleted(1, {second})
    deletions.on_broker_exit(1)
    deletions.check_old_segments_deleted(1, {second})
    with pytest.raises(InvariantViolated, match="has not deleted"):
        deletions.check_old_segments_deleted(1, {first, second})


def test_a_replica_may_lack_its_first_records_after_a_power_failure_until_it_is_in_the_isr() -> (
    None
):
    deletions = DeletionChecker()
    late = observed_replica(4, is_leader=False)
    deletions.check_log_start(late, BATCHES, 0, is_in_isr_or_elr=False, has_lost_data=True)
    # Its broker is killed before the replica has contacted its leader, and starts again.
    deletions.check_log_start(late, BATCHES, 0, is_in_isr_or_elr=False)
    assert deletions.log_start_offset(b"id", 0) == 0
    with pytest.raises(InvariantViolated, match="only retention or a request deletes records"):
        deletions.check_log_start(late, BATCHES, 0)


def test_a_replica_outside_the_isr_that_lost_nothing_deletes_nothing() -> None:
    with pytest.raises(InvariantViolated, match="only retention or a request deletes records"):
        DeletionChecker().check_log_start(
            observed_replica(1, is_leader=False), BATCHES, 0, is_in_isr_or_elr=False
        )
