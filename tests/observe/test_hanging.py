"""A transaction is called hanging only when the reports of the brokers prove it."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.core.metadata import records
from kcluster.observe.hanging import HangingTransactions
from kcluster.wire.bus.monitoring import LoggedTransaction, TransactionReport
from tests.support.observe.descriptions import image_of

ORDERS = TopicPartition("orders", 0)
OPEN = LoggedTransaction(ORDERS, leader_epoch=3, producer_id=7, first_offset=5, seen_ms=100)
LEADER = TransactionReport(at_ms=200, in_logs=[OPEN], covered=[], complete_shards={})
COORDINATOR = TransactionReport(at_ms=210, in_logs=[], covered=[], complete_shards={0: 3})
LATER = replace(LEADER, at_ms=300)


def hanging_after(
    coordinator: TransactionReport | None, *readings: TransactionReport
) -> dict[tuple[str, int], list[int]]:
    """Broker 1 leads `orders-0` and sends the `readings`. Broker 2 coordinates transactions."""
    image = image_of(1, 2)
    for id, topic in enumerate(["orders", TRANSACTIONS_TOPIC], 1):
        topic_id = bytes([id] * 16)
        image.replay(records.TopicCreated(topic, topic_id))
        image.replay(
            records.PartitionChanged(
                topic_id=topic_id,
                partition=0,
                replicas=[id],
                isr=[id],
                leader=id,
                leader_epoch=3,
                partition_epoch=0,
            )
        )
    hanging = HangingTransactions()
    for leader in readings:
        hanging.update(image, {1: leader, 2: coordinator} if coordinator else {1: leader})
    return hanging.offsets


@pytest.mark.parametrize("covered", [[], [(7, TopicPartition("orders", 1))], [(8, ORDERS)]])
def test_the_second_reading_finds_a_transaction_that_no_coordinator_covers(
    covered: list[tuple[int, TopicPartition]],
) -> None:
    coordinator = replace(COORDINATOR, covered=covered)
    assert hanging_after(coordinator, LATER) == {}
    assert hanging_after(coordinator, LEADER, LATER) == {ORDERS: [5]}


COORDINATORS = {
    "knows it": replace(COORDINATOR, covered=[(7, ORDERS)]),
    "is down": None,
    "is loading": replace(COORDINATOR, complete_shards={}),
    "has an old epoch": replace(COORDINATOR, complete_shards={0: 2}),
    "has reported before it began": replace(COORDINATOR, at_ms=100),
    "may have ended it since": replace(COORDINATOR, at_ms=300),
}


@pytest.mark.parametrize("case", COORDINATORS)
def test_a_transaction_does_not_hang_if_its_coordinator(case: str) -> None:
    assert hanging_after(COORDINATORS[case], LEADER, LATER) == {}


def test_the_next_transaction_of_the_producer_confirms_nothing() -> None:
    later = replace(LATER, in_logs=[replace(OPEN, first_offset=9)])
    assert hanging_after(COORDINATOR, LEADER, later) == {}


def test_a_former_leader_is_not_believed() -> None:
    in_logs = [replace(OPEN, leader_epoch=2)]
    readings = [replace(report, in_logs=in_logs) for report in (LEADER, LATER)]
    assert hanging_after(COORDINATOR, *readings) == {}
