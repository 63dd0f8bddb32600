"""Limits for the replication to replicas that are not in sync."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.config import LONG_MAX, Settings, check_topic_config
from kcluster.core.broker import replication_quotas
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.replication.throttle import BURST_MS, Throttles, TokenBucket
from kcluster.errors import ApiError
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import BrokerHarness, batch, produce
from tests.support.core.broker.replicating import add_partition, replicated, write

LEADER = "leader.replication.throttled"
FOLLOWER = "follower.replication.throttled"


def test_a_bucket_keeps_its_rate_although_batches_may_overdraw_it() -> None:
    bucket = TokenBucket(1000)
    bucket.available_bytes(0)
    sent = 0
    for now_ms in range(0, 10_000, 10):
        if bucket.available_bytes(now_ms) > 0:
            bucket.take(300)
            sent += 300
    assert 9_500 <= sent <= 10_500


def test_a_bucket_holds_no_more_than_one_burst() -> None:
    bucket = TokenBucket(1000)
    assert bucket.available_bytes(1_000_000) == BURST_MS


def test_without_limits_nothing_is_throttled() -> None:
    throttles = Throttles()
    throttles.configure(LONG_MAX, {2: LONG_MAX})
    assert not throttles.is_on


def slow(side: str, rate: str, throttled_replicas: str = "*") -> BrokerHarness:
    """Broker 1 leads. Broker 3 is added as a replica without records, at a limited rate."""
    harness = BrokerHarness(3)
    harness.create([1, 2])
    harness.deliver()
    for _ in range(40):
        harness[1].send_request(produce(batch(b"x" * 1000)), 9)
        harness.deliver()
    harness.commit_metadata(
        r.ConfigChanged(2, "orders", f"{side}.replicas", throttled_replicas),
        r.ConfigChanged(4, "", f"{side}.rate", rate),
    )
    harness.change(replicas=[1, 2, 3], adding=[3])
    harness.deliver()
    return harness


@pytest.mark.parametrize("side", [LEADER, FOLLOWER])
def test_a_replica_that_is_not_in_sync_is_filled_at_the_rate(side: str) -> None:
    harness = slow(side, "10000")
    first = harness[3].replica.log.log_end_offset
    assert first < 10
    harness.wait(2000)
    second = harness[3].replica.log.log_end_offset
    assert 15 <= second - first <= 25, "20 kB in 2 s"
    harness.wait(4000)
    assert harness[3].replica.log.log_end_offset == 40


@pytest.mark.parametrize("throttled_replicas", ["0:2", "1:1,1:3", ""])
def test_a_replica_that_is_not_named_is_not_throttled(throttled_replicas: str) -> None:
    harness = slow(FOLLOWER, "10000", throttled_replicas)
    harness.wait(100)
    assert harness[3].replica.log.log_end_offset == 40


def throttled_follower(side: str, throttled_replicas: str) -> BrokerHarness:
    """Broker 2 follows outside the ISR. One side has a limit of 10 bytes per second."""
    harness = replicated([1, 2], isr=[1])
    harness.commit_metadata(
        r.ConfigChanged(2, "orders", f"{LEADER}.replicas", throttled_replicas),
        r.ConfigChanged(2, "orders", f"{FOLLOWER}.replicas", throttled_replicas),
        r.ConfigChanged(4, "", f"{side}.rate", "10"),
    )
    return harness


@pytest.mark.parametrize(
    ("side", "throttled_replicas", "copied"),
    [
        (LEADER, "0:1", 1),
        (LEADER, "0:2", 3),
        (LEADER, "*", 1),
        (FOLLOWER, "0:1", 3),
        (FOLLOWER, "0:2", 1),
        (FOLLOWER, "*", 1),
    ],
)
def test_a_rate_limits_the_replicas_that_are_named_for_its_side(
    side: str, throttled_replicas: str, copied: int
) -> None:
    harness = throttled_follower(side, throttled_replicas)
    for value in (b"a", b"b", b"c"):
        harness[1].run(write(value))
    harness.deliver()
    assert harness[2].log.log_end_offset == copied


def test_a_throttled_partition_does_not_hold_up_the_others_of_the_same_follower() -> None:
    harness = throttled_follower(LEADER, "0:1")
    add_partition(harness, [1, 2], isr=[1, 2])
    for value in (b"a", b"b"):
        harness[1].run(write(value))
    harness[1].run(write(b"c", partition=1))
    harness.deliver()
    assert harness[1].core.replicas[TopicPartition("orders", 1)].log.high_watermark == 1


def test_a_higher_rate_applies_to_a_replica_that_is_throttled_already() -> None:
    harness = throttled_follower(LEADER, "*")
    for value in (b"a", b"b", b"c"):
        harness[1].run(write(value))
    harness.commit_metadata(r.ConfigChanged(4, "", f"{LEADER}.rate", "1000000"))
    harness.wait(1100)
    assert harness[2].log.log_end_offset == 3


def test_an_in_sync_replica_is_not_throttled() -> None:
    harness = slow(LEADER, "1")
    for _ in range(20):
        harness[1].send_request(produce(batch(b"y" * 1000)), 9)
        harness.deliver()
    assert harness[2].replica.log.log_end_offset == 60


def test_a_throttled_replica_is_filled_when_the_limit_is_removed() -> None:
    harness = slow(LEADER, "1")
    harness.wait(500)
    assert harness[3].replica.log.log_end_offset < 5
    harness.commit_metadata(r.ConfigChanged(4, "", f"{LEADER}.rate", None))
    harness.wait(1000)
    assert harness[3].replica.log.log_end_offset == 40
    assert not harness.waiting(bus.Push)


def test_leaders_share_the_rate_of_a_follower() -> None:
    image = ClusterImage()
    for id in (1, 2, 3, 4):
        image.replay(
            r.BrokerRegistered(
                broker_id=id, broker_epoch=id, incarnation=1, host="h", port=id, endpoint="e"
            )
        )
    image.replay(r.TopicCreated("t", b"t"))
    image.replay(r.ConfigChanged(2, "t", f"{FOLLOWER}.replicas", "*"))
    image.replay(r.ConfigChanged(4, "", f"{FOLLOWER}.rate", "900"))
    image.replay(r.ConfigChanged(4, "4", f"{FOLLOWER}.rate", "600"))
    for index, (leader, isr) in enumerate([(1, [1]), (2, [2]), (1, [1]), (3, [3, 4])]):
        image.replay(
            r.PartitionChanged(
                topic_id=b"t",
                partition=index,
                replicas=[leader, 4],
                isr=isr,
                leader=leader,
                leader_epoch=0,
                partition_epoch=0,
            )
        )
    throttles = Throttles()
    replication_quotas.configure_throttles(throttles, image, Settings())
    rates = {id: bucket.rate for id, bucket in throttles._followers.items()}
    assert rates == {1: 900, 2: 900, 3: 900, 4: 300}, "brokers 1 and 2 lead what broker 4 lacks"


@pytest.mark.parametrize("value", ["*", "", "0:1", "0:1,12:3"])
def test_replicas_are_named_as_in_kafka(value: str) -> None:
    assert check_topic_config(f"{LEADER}.replicas", value) == value


@pytest.mark.parametrize("value", ["1", "0:x", "0:1:2", "-1:2", "none", "0:1,*x"])
def test_an_invalid_replica_list_is_refused(value: str) -> None:
    with pytest.raises(ApiError):
        check_topic_config(f"{FOLLOWER}.replicas", value)
