"""The status names the transactions for whose end consumers with read_committed wait."""

from __future__ import annotations

import time

import msgspec

from kcluster.core.metadata import records
from kcluster.observe.build_status import BrokerReport, build_snapshot
from kcluster.observe.held_back import UNREPORTED_MS
from kcluster.observe.held_back_texts import held_back_texts
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.wire.bus.monitoring import CoordinatedTransaction, OldestTransaction, ReplicaState
from tests.support.observe.descriptions import described, image_of

ORDERS = bytes(15) + b"\1"
BILLING = 4
"""The producer id of the transactional id `billing`."""
OTHER = 7
"""Another producer id."""


def snapshot(
    oldest: dict[int, OldestTransaction], *transactions: CoordinatedTransaction
) -> ClusterSnapshot:
    """Broker 1 leads three partitions, of which some have an open transaction. Broker 2 coordinates
    `transactions`."""
    image = image_of(1, 2)
    image.replay(records.TopicCreated("orders", ORDERS))
    replicas = {}
    for index in range(3):
        image.replay(
            records.PartitionChanged(
                topic_id=ORDERS,
                partition=index,
                replicas=[1],
                isr=[1],
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
        state = ReplicaState(
            topic="orders",
            partition=index,
            role="leader",
            leader_epoch=0,
            log_start_offset=0,
            log_end_offset=10,
            high_watermark=9,
            size_bytes=0,
            segments=[],
            transaction=oldest.get(index),
        )
        replicas["orders", index] = state
    reports = {1: BrokerReport(replicas), 2: BrokerReport({}, transactions=list(transactions))}
    return build_snapshot(described(1, 2), image, reports)


def test_a_transaction_is_named_once_for_all_of_its_partitions() -> None:
    now_ms = time.time_ns() // 1_000_000
    oldest = OldestTransaction(5, BILLING)
    cluster_snapshot = snapshot(
        {0: oldest, 2: oldest}, CoordinatedTransaction("billing", BILLING, now_ms - 12_000)
    )
    assert [partition.last_stable_offset for partition in cluster_snapshot.partitions] == [5, 9, 5]
    [text] = held_back_texts(cluster_snapshot)
    assert text == (
        "the last stable offset of 2 partitions has been stalled for 12 s, because of transactional"
        " id billing: kcluster transaction describe billing"
    )
    assert cluster_snapshot.is_healthy, "a transaction that is open is no problem of the cluster"


def test_a_transaction_without_a_coordinator_is_named_when_it_is_old() -> None:
    now_ms = time.time_ns() // 1_000_000
    young = snapshot({1: OldestTransaction(5, OTHER, seen_ms=now_ms)})
    assert young.partitions[1].last_stable_offset == 5
    assert held_back_texts(young) == []
    old = snapshot({1: OldestTransaction(5, OTHER, seen_ms=now_ms - UNREPORTED_MS)})
    [text] = held_back_texts(old)
    assert "for at least 3 s, because of a transaction of producer 7" in text
    assert text.endswith(": kcluster transaction describe orders-1")


def test_a_replica_without_a_transaction_is_reported_as_before() -> None:
    state = ReplicaState(
        topic="orders",
        partition=0,
        role="leader",
        leader_epoch=0,
        log_start_offset=0,
        log_end_offset=10,
        high_watermark=9,
        size_bytes=0,
        segments=[],
    )
    assert "transaction" not in msgspec.msgpack.decode(msgspec.msgpack.encode(state))
