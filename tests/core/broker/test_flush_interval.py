"""`flush.ms` syncs records in time, and does not wake a broker that has nothing to sync."""

from __future__ import annotations

import pytest

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, produce


def harness_with_unsynced_record(flush_ms: int) -> BrokerHarness:
    """Two replicas that have just synced their first record, and have not synced their second."""
    harness = BrokerHarness(2)
    harness.create([1, 2], flush_ms=str(flush_ms))
    harness.wait(flush_ms + 7)
    for _ in range(2):
        harness[1].send_request(produce(b"x"), 9)
        harness.deliver()
    assert flushed_ends(harness) == [1, 1]
    return harness


def flushed_ends(harness: BrokerHarness) -> list[int]:
    return [member.log.flushed_end for member in harness.members.values()]


def timers_set_within(harness: BrokerHarness, wait_ms: int) -> int:
    before = harness.serial
    harness.wait(wait_ms)
    return harness.serial - before


@pytest.mark.parametrize("flush_ms", [1, 30, 500, 2_345])
def test_leader_and_follower_sync_a_record_when_the_interval_ends(flush_ms: int) -> None:
    harness = harness_with_unsynced_record(flush_ms)
    harness.wait(flush_ms - 1)
    assert flushed_ends(harness) == [1, 1]
    harness.wait(1)
    assert flushed_ends(harness) == [2, 2]


def test_a_shorter_interval_applies_to_records_that_are_already_written() -> None:
    harness = harness_with_unsynced_record(60_000)
    harness.commit_metadata(r.ConfigChanged(TOPIC_RESOURCE, "orders", "flush.ms", "100"))
    harness.wait(500)
    assert flushed_ends(harness) == [2, 2]


@pytest.mark.parametrize("is_disk_stuck", [False, True])
def test_a_short_interval_does_not_wake_an_idle_broker(is_disk_stuck: bool) -> None:
    timers = []
    for configs in ({}, {"flush_ms": "1"}):
        harness = BrokerHarness()
        harness.create([1], **configs)
        harness[1].holds_syncs = is_disk_stuck
        harness[1].send_request(produce(b"x"), 9)
        harness.wait(1_000)
        timers.append(timers_set_within(harness, 3_000))
    without_setting, with_setting = timers
    assert with_setting == without_setting


def test_a_topic_may_be_deleted_before_its_flush() -> None:
    harness = harness_with_unsynced_record(30)
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness.wait(30)
    assert not harness[1].core.replicas
