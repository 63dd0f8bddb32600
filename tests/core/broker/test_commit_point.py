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
from tests.support.core.broker.harness import (
    TOPIC_ID,
    BrokerHarness,
    Member,
    fetch,
    fetched,
    produce,
    produced,
    values_of,
)

CONSUMER_CONNECTION = 2
LATEST = -1


def read(member: Member) -> list[bytes]:
    member.send_request(fetch(0, max_wait_ms=0), 12, CONSUMER_CONNECTION)
    part = fetched(member.answer())
    assert part.error_code == ErrorCode.NONE
    return [record.value for record in values_of(part.records)]


def list_offset(member: Member, timestamp: int) -> ListOffsetsPartitionResponse:
    partition = ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    topic = ListOffsetsTopic(name="orders", partitions=[partition])
    member.send_request(ListOffsetsRequest(replica_id=-1, topics=[topic]), 7, CONSUMER_CONNECTION)
    return member.answer().topics[0].partitions[0]


def with_committed_record(**configs: str) -> BrokerHarness:
    harness = BrokerHarness(2)
    harness.create([1, 2], **configs)
    harness[1].send_request(produce(b"committed"), 9)
    harness.deliver()
    assert produced(harness[1].answer()).error_code == ErrorCode.NONE
    return harness


def with_uncommitted_record() -> BrokerHarness:
    """Return a harness in which broker 2 is in the ISR, and lacks the second of two records."""
    harness = with_committed_record()
    harness.kill(2)
    harness[1].send_request(produce(b"uncommitted", acks=1), 9)
    assert produced(harness[1].answer()).base_offset == 1
    return harness


@pytest.mark.parametrize(
    "error", [None, ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.UNKNOWN_SERVER_ERROR]
)
def test_a_write_waits_for_a_proposed_member_of_the_isr(error: ErrorCode | None) -> None:
    """Neither error rules out that the controller has granted the proposal. The follower is killed
    because a leader also waits for any follower that is connected and caught up."""
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1], min_insync_replicas="1")
    harness.deliver()
    [proposal] = harness[1].take_messages(bus.AlterPartition)
    harness.kill(2)
    if error is not None:
        outcome = bus.IsrOutcome(TOPIC_ID, 0, error)
        harness[1].receive(COORDINATOR, bus.PartitionAltered(proposal.request, [outcome]))
    harness[1].send_request(produce(b"a"), 9)
    assert harness[1].answers() == []
    assert read(harness[1]) == []
    harness.change(isr=[1])
    assert produced(harness[1].answer()).error_code == ErrorCode.NONE
    assert read(harness[1]) == [b"a"]


@pytest.mark.parametrize(("timestamp", "offset"), [(LATEST, 1), (0, 0)])
def test_a_new_leader_lists_no_offset_until_it_knows_what_is_committed(
    timestamp: int, offset: int
) -> None:
    harness = with_committed_record()
    harness.change(leader=2)
    assert list_offset(harness[2], timestamp).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    harness.deliver()
    assert list_offset(harness[2], timestamp).offset == offset


def test_a_proposed_member_does_not_count_for_min_insync_replicas() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1], min_insync_replicas="2")
    harness[1].send_request(produce(b"a", acks=1), 9)
    harness[1].answer()
    harness.deliver()
    assert harness[1].take_messages(bus.AlterPartition)
    assert read(harness[1]) == []
    harness.change(isr=[1, 2])
    assert read(harness[1]) == [b"a"]


def test_all_replicas_are_enough_when_min_insync_replicas_is_higher() -> None:
    harness = with_committed_record(min_insync_replicas="3")
    assert read(harness[1]) == [b"committed"]


def test_a_write_that_is_refused_for_too_few_replicas_is_never_read() -> None:
    harness = with_committed_record(min_insync_replicas="2")
    harness.change(isr=[1])
    harness[1].send_request(produce(b"refused"), 9)
    assert produced(harness[1].answer()).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    harness.change(isr=[1, 2])
    harness.deliver()
    assert read(harness[1]) == [b"committed"]


def test_a_consumer_gets_only_the_committed_part_of_a_log() -> None:
    harness = with_uncommitted_record()
    for _ in range(2):
        assert read(harness[1]) == [b"committed"]
    assert list_offset(harness[1], LATEST).offset == 1


def test_a_restart_of_the_leader_commits_no_record() -> None:
    harness = with_uncommitted_record()
    harness[1].receive(SUPERVISOR, bus.Stop(False))
    harness.restart(1, "clean")
    harness.change(leader=1)
    assert read(harness[1]) == [b"committed"]
