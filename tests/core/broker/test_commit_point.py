"""What clients get while a record is written but not committed (INV-4, INV-5, INV-6, INV-16).

A request that repeats an earlier one of its connection takes the fast path, so some tests send
their request twice.
"""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from tests.support.core.broker.stage import (
    TOPIC_ID,
    Member,
    Stage,
    fetch,
    fetched,
    produce,
    produced,
    values_of,
)

CONSUMER_CONNECTION = 2
LATEST = -1


def read(member: Member) -> list[bytes]:
    member.asks(fetch(0, max_wait_ms=0), 12, CONSUMER_CONNECTION)
    part = fetched(member.answer())
    assert part.error_code == ErrorCode.NONE
    return [record.value for record in values_of(part.records)]


def list_offset(member: Member, timestamp: int) -> ListOffsetsPartitionResponse:
    partition = ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    topic = ListOffsetsTopic(name="orders", partitions=[partition])
    member.asks(ListOffsetsRequest(replica_id=-1, topics=[topic]), 7, CONSUMER_CONNECTION)
    return member.answer().topics[0].partitions[0]


def with_committed_record(**configs: str) -> Stage:
    stage = Stage(2)
    stage.create([1, 2], **configs)
    stage[1].asks(produce(b"committed"), 9)
    stage.deliver()
    assert produced(stage[1].answer()).error_code == ErrorCode.NONE
    return stage


def with_uncommitted_record() -> Stage:
    """Return a stage on which broker 2 is in the ISR, and lacks the second of two records."""
    stage = with_committed_record()
    stage.kill(2)
    stage[1].asks(produce(b"uncommitted", acks=1), 9)
    assert produced(stage[1].answer()).base_offset == 1
    return stage


@pytest.mark.parametrize(
    "error", [None, ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.UNKNOWN_SERVER_ERROR]
)
def test_a_write_waits_for_a_proposed_member_of_the_isr(error: ErrorCode | None) -> None:
    """Neither error rules out that the controller has granted the proposal. The follower is killed
    because a leader also waits for any follower that is connected and caught up."""
    stage = Stage(2)
    stage.create([1, 2], isr=[1], min_insync_replicas="1")
    stage.deliver()
    [proposal] = stage[1].heard(bus.AlterPartition)
    stage.kill(2)
    if error is not None:
        outcome = bus.IsrOutcome(TOPIC_ID, 0, error)
        stage[1].hears(COORDINATOR, bus.PartitionAltered(proposal.request, [outcome]))
    stage[1].asks(produce(b"a"), 9)
    assert stage[1].answers() == []
    assert read(stage[1]) == []
    stage.change(isr=[1])
    assert produced(stage[1].answer()).error_code == ErrorCode.NONE
    assert read(stage[1]) == [b"a"]


@pytest.mark.parametrize(("timestamp", "offset"), [(LATEST, 1), (0, 0)])
def test_a_new_leader_lists_no_offset_until_it_knows_what_is_committed(
    timestamp: int, offset: int
) -> None:
    stage = with_committed_record()
    stage.change(leader=2)
    assert list_offset(stage[2], timestamp).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    stage.deliver()
    assert list_offset(stage[2], timestamp).offset == offset


def test_a_proposed_member_does_not_count_for_min_insync_replicas() -> None:
    stage = Stage(2)
    stage.create([1, 2], isr=[1], min_insync_replicas="2")
    stage[1].asks(produce(b"a", acks=1), 9)
    stage[1].answer()
    stage.deliver()
    assert stage[1].heard(bus.AlterPartition)
    assert read(stage[1]) == []
    stage.change(isr=[1, 2])
    assert read(stage[1]) == [b"a"]


def test_all_replicas_are_enough_when_min_insync_replicas_is_higher() -> None:
    stage = with_committed_record(min_insync_replicas="3")
    assert read(stage[1]) == [b"committed"]


def test_a_write_that_is_refused_for_too_few_replicas_is_never_read() -> None:
    stage = with_committed_record(min_insync_replicas="2")
    stage.change(isr=[1])
    stage[1].asks(produce(b"refused"), 9)
    assert produced(stage[1].answer()).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    stage.change(isr=[1, 2])
    stage.deliver()
    assert read(stage[1]) == [b"committed"]


def test_a_consumer_gets_only_the_committed_part_of_a_log() -> None:
    stage = with_uncommitted_record()
    for _ in range(2):
        assert read(stage[1]) == [b"committed"]
    assert list_offset(stage[1], LATEST).offset == 1


def test_a_restart_of_the_leader_commits_no_record() -> None:
    stage = with_uncommitted_record()
    stage[1].hears(SUPERVISOR, bus.Stop(False))
    stage.restart(1, "clean")
    stage.change(leader=1)
    assert read(stage[1]) == [b"committed"]
