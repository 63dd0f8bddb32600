"""The state of a cluster in `kcluster status`."""

from __future__ import annotations

import itertools
from copy import copy

import pytest

from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import PartitionChanged, TopicCreated, TopicDeleted
from kcluster.observe.build_status import (
    BrokerReport,
    PartitionStatusCache,
    _replica_status,
)
from kcluster.observe.held_back import UNREPORTED_MS
from kcluster.observe.snapshot import PartitionStatus
from kcluster.wire.bus.monitoring import OldestTransaction, Replicas, ReplicaState

TOPIC_ID = bytes(15) + b"1"


@pytest.mark.parametrize(("is_leader", "role"), [(True, "leader"), (False, "in-sync")])
def test_a_replica_that_its_broker_is_about_to_create_has_not_failed(
    is_leader: bool, role: str
) -> None:
    leader = 1 if is_leader else 2
    partition = PartitionChanged(
        topic_id=TOPIC_ID,
        partition=999,
        replicas=[1, 2],
        isr=[1, 2],
        leader=leader,
        leader_epoch=0,
        partition_epoch=0,
    )
    report = BrokerReport({})
    status = _replica_status(1, ("wide", 999), partition, report, None)
    assert (status.role, status.problem) == (role, "")
    report.is_current = False
    assert _replica_status(1, ("wide", 999), partition, report, None).role == "down"


def pushed(broker: int, *ends: tuple[int, int], open_at: int | None = None) -> Replicas:
    """What a broker says of its replicas of the topic: (partition, log end offset) of each."""
    transaction = None if open_at is None else OldestTransaction(open_at, 7, seen_ms=0)
    replicas = [
        ReplicaState(
            topic="wide",
            partition=number,
            role="follower",
            leader_epoch=0,
            log_start_offset=0,
            log_end_offset=end,
            high_watermark=end,
            size_bytes=10 * end,
            segments=[(0, 10 * end)],
            transaction=transaction,
        )
        for number, end in ends
    ]
    return Replicas(1, broker, 1, replicas)


@pytest.mark.parametrize(("isr", "lag"), [([1, 2], 4), ([1], 70)])
def test_a_follower_in_the_isr_lacks_no_record_below_the_high_watermark(isr, lag) -> None:
    """The follower's report, with the log end offset 30, is older than that of the leader."""
    partition = PartitionChanged(
        topic_id=TOPIC_ID,
        partition=0,
        replicas=[1, 2],
        isr=isr,
        leader=1,
        leader_epoch=0,
        partition_epoch=0,
    )
    leader = ReplicaState(
        topic="wide",
        partition=0,
        role="leader",
        leader_epoch=0,
        log_start_offset=0,
        log_end_offset=100,
        high_watermark=96,
        size_bytes=1000,
        segments=[(0, 1000)],
    )
    report = BrokerReport({})
    report.update(pushed(2, (0, 30)))
    assert _replica_status(2, ("wide", 0), partition, report, leader).lag == lag


def test_a_broker_has_the_largest_lag_and_the_sum_of_the_lags_of_its_replicas() -> None:
    image = ClusterImage()
    image.replay(TopicCreated("wide", TOPIC_ID))
    for number, isr in enumerate(([1], [1, 2], [1])):
        image.replay(
            PartitionChanged(
                topic_id=TOPIC_ID,
                partition=number,
                replicas=[1, 2],
                isr=isr,
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
    reports = {1: BrokerReport({}), 2: BrokerReport({})}
    reports[1].update(pushed(1, (0, 10), (1, 10), (2, 10)))
    reports[2].update(pushed(2, (0, 3), (1, 10), (2, 8)))
    totals = PartitionStatusCache()
    totals.update(image, reports, 0, {})
    assert (totals.lags, totals.total_lags) == ({1: 0, 2: 7}, {1: 0, 2: 9})
    assert totals.outside_isr == {2: 2}


@pytest.mark.parametrize(("release", "min_isr"), [("", 1), ("3.7", 1), ("3.6", 2)])
def test_min_isr_is_capped_at_the_number_of_replicas_since_kafka_3_7(release, min_isr) -> None:
    image = ClusterImage()
    image.replay(TopicCreated("wide", TOPIC_ID))
    image.replay(
        PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    cache = PartitionStatusCache()
    cache.update(image, {}, 0, {"min.insync.replicas": "2", "like.kafka": release})
    assert [partition.min_isr for partition in cache.statuses] == [min_isr]


def test_the_old_log_of_a_dead_broker_is_no_replica_of_a_new_topic_of_that_name() -> None:
    reports = {2: BrokerReport({})}
    reports[2].update(pushed(2, (0, 1700)))
    reports[2].is_current = False
    cache = PartitionStatusCache()
    ends = []
    for topic_id in (TOPIC_ID, bytes(15) + b"2"):
        image = ClusterImage()
        image.replay(TopicCreated("wide", topic_id))
        image.replay(
            PartitionChanged(
                topic_id=topic_id,
                partition=0,
                replicas=[1, 2],
                isr=[1],
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
        cache.update(image, reports, 0, {})
        ends.append(cache.statuses[0].replicas[1].log_end)
    assert ends == [1700, None]


def test_a_snapshot_that_keeps_what_has_not_changed_equals_a_new_one() -> None:
    image = ClusterImage()
    image.replay(TopicCreated("wide", TOPIC_ID))
    for number in range(4):
        image.replay(
            PartitionChanged(
                topic_id=TOPIC_ID,
                partition=number,
                replicas=[1, 2],
                isr=[1, 2],
                leader=1 + number % 2,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
    reports = {1: BrokerReport({}), 2: BrokerReport({})}
    cache = PartitionStatusCache()

    times = itertools.count(0, 10)

    def update() -> list[PartitionStatus]:
        now_ms = next(times)
        cache.update(image, reports, now_ms, {})
        changed = cache.statuses
        anew = PartitionStatusCache()
        anew.update(image, reports, now_ms, {})
        assert changed == anew.statuses
        assert (cache.lags, cache.leads, cache.assigned) == (anew.lags, anew.leads, anew.assigned)
        return changed

    first = update()
    assert update() is first
    reports[1].update(pushed(1, (0, 5), (1, 5), (2, 5), (3, 5)))
    reports[2].update(pushed(2, (0, 3), (3, 9)))
    second = update()
    assert [replica.log_end for replica in second[0].replicas] == [5, 3]
    reports[2].update(pushed(2, (0, 5)))
    third = update()
    assert [new is old for new, old in zip(third, second, strict=True)] == [False, True, True, True]
    reports[2].is_current = False
    assert update()[0].replicas[1].role == "down"
    image.replay(TopicDeleted(TOPIC_ID))
    cache.update(copy(image), reports, 0, {})
    assert cache.statuses == []


def test_the_figures_of_many_partitions_are_composed_less_often() -> None:
    image = ClusterImage()
    image.replay(TopicCreated("wide", TOPIC_ID))
    for number in range(1000):
        image.replay(
            PartitionChanged(
                topic_id=TOPIC_ID,
                partition=number,
                replicas=[1],
                isr=[1],
                leader=1,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
    reports = {1: BrokerReport({})}
    cache = PartitionStatusCache()

    def end_at(now_ms: int) -> int | None:
        cache.update(image, reports, now_ms, {})
        return cache.statuses[0].replicas[0].log_end

    assert end_at(10_000) is None
    reports[1].update(pushed(1, (0, 5)))
    assert end_at(10_999) is None
    assert end_at(11_000) == 5
    reports[1].update(pushed(1, (0, 6)))
    assert end_at(11_001) == 6, "one partition is little work"
    image = copy(image)
    assert end_at(11_002) == 6
    reports[1].update(pushed(1, (0, 7)))
    assert end_at(3_000) == 7, "the clock was set back"


def test_an_open_transaction_is_named_when_it_gets_old_though_nothing_changes() -> None:
    image = ClusterImage()
    image.replay(TopicCreated("wide", TOPIC_ID))
    image.replay(
        PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    reports = {1: BrokerReport({})}
    reports[1].update(pushed(1, (0, 5), open_at=3))
    cache = PartitionStatusCache()
    cache.update(image, reports, 0, {})
    assert cache.statuses[0].held_back is None
    cache.update(image, reports, UNREPORTED_MS, {})
    assert cache.statuses[0].held_back is not None
