"""Markers of transactions, and consumers with the isolation level read_committed."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import READ_COMMITTED
from kcluster.errors import ErrorCode
from kcluster.wire.messages.describe_producers import DescribeProducersRequest, TopicRequest
from kcluster.wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.harness import (
    BrokerHarness,
    Member,
    batch,
    fetch,
    fetched,
    produce,
    produced,
    values_of,
)
from tests.support.core.broker.markers import marker

NEWEST_FETCH = 12


def pair() -> BrokerHarness:
    """A leader and a follower, without a transaction coordinator."""
    harness = BrokerHarness(2, transaction_partition_verification_enable="false")
    harness.create([1, 2])
    harness.deliver()
    return harness


def write(harness: BrokerHarness, *values: bytes, producer: int, sequence: int = 0) -> None:
    data = batch(
        *values,
        producer_id=producer,
        producer_epoch=0,
        base_sequence=sequence,
        attributes=TRANSACTIONAL,
    )
    request = produce(data=data)
    request.transactional_id = "t"
    harness[1].send_request(request, 9)
    harness.deliver()
    assert produced(harness[1].answer()).error_code == ErrorCode.NONE


def errors_of(response: Any) -> list[int]:
    return [
        part.error_code
        for result in response.markers
        for topic in result.topics
        for part in topic.partitions
    ]


def end(harness: BrokerHarness, producer: int, *, commits: bool) -> None:
    harness[1].send_request(marker(producer, commits=commits), 2)
    harness.deliver()
    assert errors_of(harness[1].answer()) == [ErrorCode.NONE]


def read(member: Member, offset: int = 0, *, isolation: int = READ_COMMITTED, **more: int) -> Any:
    request = fetch(offset, **more)
    request.isolation_level = isolation
    member.send_request(request, NEWEST_FETCH)
    return fetched(member.answer())


def latest(harness: BrokerHarness, isolation: int, timestamp: int = -1) -> int:
    topic = ListOffsetsTopic(
        name="orders", partitions=[ListOffsetsPartition(partition_index=0, timestamp=timestamp)]
    )
    harness[1].send_request(ListOffsetsRequest(isolation_level=isolation, topics=[topic]), 6)
    offset: int = harness[1].answer().topics[0].partitions[0].offset
    return offset


def test_a_transactional_batch_needs_a_transactional_id_in_the_request() -> None:
    harness = pair()
    data = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL)
    harness[1].send_request(produce(data=data), 9)
    error = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    assert produced(harness[1].answer()).error_code == error


@pytest.mark.parametrize("version", [1, 2])
def test_a_marker_gets_a_response_when_it_is_committed(version: int) -> None:
    harness = pair()
    write(harness, b"a", producer=7)
    harness[1].send_request(marker(7), version)
    assert harness[1].answers() == []
    assert harness[1].log.last_stable_offset == 0
    harness.deliver()
    assert errors_of(harness[1].answer()) == [ErrorCode.NONE]
    assert latest(harness, READ_COMMITTED) == 2


def test_a_marker_gets_no_response_when_only_the_record_before_it_is_committed() -> None:
    """TXN-1. The coordinator would never repeat the marker, which may still be lost."""
    harness = pair()
    write(harness, b"a", producer=7)
    harness[1].send_request(produce(b"b", acks=0), 9, connection=2)
    harness.deliver_one(0)
    harness[1].send_request(marker(7), 2)
    harness.deliver(drop=lambda source, target, message: target == 2)
    assert harness[1].log.high_watermark == 2
    assert harness[1].answers() == []


def test_consumers_with_read_committed_read_up_to_an_open_transaction() -> None:
    harness = pair()
    harness[1].send_request(produce(b"a"), 9)
    harness.deliver()
    harness[1].answers()
    write(harness, b"b", producer=7)
    part = read(harness[1])
    assert [record.value for record in values_of(part.records)] == [b"a"]
    assert (part.high_watermark, part.last_stable_offset) == (2, 1)
    uncommitted_read = read(harness[1], isolation=0)
    assert [record.value for record in values_of(uncommitted_read.records)] == [b"a", b"b"]
    assert uncommitted_read.aborted_transactions is None
    assert (latest(harness, READ_COMMITTED), latest(harness, 0)) == (1, 2)
    assert (latest(harness, READ_COMMITTED, 1), latest(harness, 0, 1)) == (0, 0)


@pytest.mark.parametrize("id", [1, 2], ids=["leader", "follower"])
def test_no_fetch_passes_a_transaction_before_its_marker_is_committed(id: int) -> None:
    """TXN-3. A leader serves the repeated fetches on the fast path."""
    harness = pair()
    harness[1].send_request(produce(b"a", acks=0), 9)
    write(harness, b"b", producer=7)
    harness.wait(1000)
    for _ in range(3):
        assert [record.value for record in values_of(read(harness[id]).records)] == [b"a"]
    harness[1].send_request(marker(7), 2, connection=2)
    harness.deliver(drop=lambda source, target, message: target == 1)
    assert [record.value for record in values_of(read(harness[id]).records)] == [b"a"]


def test_repeated_fetches_list_an_aborted_transaction_that_begins_after_their_offset() -> None:
    """TXN-4."""
    harness = pair()
    harness[1].send_request(produce(b"a", acks=0), 9)
    write(harness, b"b", producer=7)
    end(harness, 7, commits=False)
    for _ in range(3):
        [aborted] = read(harness[1]).aborted_transactions
        assert (aborted.producer_id, aborted.first_offset) == (7, 1)


def test_leader_and_follower_list_the_aborted_transactions() -> None:
    harness = pair()
    write(harness, b"a", producer=7)
    write(harness, b"b", producer=8)
    end(harness, 7, commits=False)
    end(harness, 8, commits=True)
    harness.wait(50)
    for id in (1, 2):
        part = read(harness[id])
        aborted = [
            (transaction.producer_id, transaction.first_offset)
            for transaction in part.aborted_transactions
        ]
        assert aborted == [(7, 0)]
        assert part.last_stable_offset == 4
        assert read(harness[id], 3).aborted_transactions == []


def test_a_fetch_that_waited_lists_the_aborted_transactions_as_well() -> None:
    """TXN-4, KAFKA-5376."""
    harness = pair()
    write(harness, b"a", producer=7)
    request = fetch(0)
    request.isolation_level = READ_COMMITTED
    harness[1].send_request(request, NEWEST_FETCH, connection=2)
    assert harness[1].answers() == []
    harness[1].send_request(marker(7, commits=False), 2)
    harness.deliver()
    part = next(
        fetched(response) for response in harness[1].answers() if hasattr(response, "responses")
    )
    assert [transaction.producer_id for transaction in part.aborted_transactions] == [7]


def test_each_partition_has_its_own_result() -> None:
    harness = pair()
    write(harness, b"a", producer=7)
    harness[1].send_request(marker(7, coordinator_epoch=3, partitions=(5, 0)), 2)
    harness.deliver()
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert errors_of(harness[1].answer()) == [unknown, ErrorCode.NONE]
    for request, error in (
        (marker(7, topic="unknown"), unknown),
        (marker(7, coordinator_epoch=2), ErrorCode.TRANSACTION_COORDINATOR_FENCED),
        (marker(7, epoch=-1, coordinator_epoch=3), ErrorCode.INVALID_PRODUCER_EPOCH),
    ):
        harness[1].send_request(request, 2)
        assert errors_of(harness[1].answer()) == [error]
    harness[2].send_request(marker(7, coordinator_epoch=3), 2)
    assert errors_of(harness[2].answer()) == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


def test_a_marker_that_is_not_committed_in_time_times_out() -> None:
    harness = pair()
    write(harness, b"a", producer=7)
    harness[1].send_request(marker(7), 2)
    harness.wires.clear()
    harness.wait(30_000, deliver=False)
    assert errors_of(harness[1].answer()) == [ErrorCode.REQUEST_TIMED_OUT]


def test_a_marker_needs_enough_replicas_in_sync() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2], isr=[1], min_insync_replicas="2")
    harness[1].send_request(marker(7), 2)
    assert errors_of(harness[1].answer()) == [ErrorCode.NOT_ENOUGH_REPLICAS]


def test_every_replica_describes_the_open_transactions() -> None:
    harness = pair()
    write(harness, b"a", b"b", producer=7)
    end(harness, 7, commits=True)
    write(harness, b"c", producer=7, sequence=2)
    harness[1].send_request(marker(8, epoch=4, coordinator_epoch=6), 2)
    harness.deliver()
    harness[1].answers()
    for id in (1, 2):
        topic = TopicRequest(name="orders", partition_indexes=[0])
        harness[id].send_request(DescribeProducersRequest(topics=[topic]), 0)
        active_producers = harness[id].answer().topics[0].partitions[0].active_producers
        assert [
            (
                p.producer_id,
                p.producer_epoch,
                p.last_sequence,
                p.coordinator_epoch,
                p.current_txn_start_offset,
            )
            for p in active_producers
        ] == [(7, 0, 2, 0, 3), (8, 4, -1, 6, -1)]
