"""`flush.ms` syncs records in time, and does not wake a broker that has nothing to sync."""

from __future__ import annotations

import pytest

from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import TOPIC_RESOURCE
from tests.support.core.broker.stage import TOPIC_ID, Stage, produce


def stage_with_unsynced_record(flush_ms: int) -> Stage:
    """Two replicas that have just synced their first record, and have not synced their second."""
    stage = Stage(2)
    stage.create([1, 2], flush_ms=str(flush_ms))
    stage.wait(flush_ms + 7)
    for _ in range(2):
        stage[1].asks(produce(b"x"), 9)
        stage.deliver()
    assert flushed_ends(stage) == [1, 1]
    return stage


def flushed_ends(stage: Stage) -> list[int]:
    return [member.log.flushed_end for member in stage.members.values()]


def timers_set_within(stage: Stage, wait_ms: int) -> int:
    before = stage.serial
    stage.wait(wait_ms)
    return stage.serial - before


@pytest.mark.parametrize("flush_ms", [1, 30, 500, 2_345])
def test_leader_and_follower_sync_a_record_when_the_interval_ends(flush_ms: int) -> None:
    stage = stage_with_unsynced_record(flush_ms)
    stage.wait(flush_ms - 1)
    assert flushed_ends(stage) == [1, 1]
    stage.wait(1)
    assert flushed_ends(stage) == [2, 2]


def test_a_shorter_interval_applies_to_records_that_are_already_written() -> None:
    stage = stage_with_unsynced_record(60_000)
    stage.dictate(r.ConfigChanged(TOPIC_RESOURCE, "orders", "flush.ms", "100"))
    stage.wait(500)
    assert flushed_ends(stage) == [2, 2]


@pytest.mark.parametrize("is_disk_stuck", [False, True])
def test_a_short_interval_does_not_wake_an_idle_broker(is_disk_stuck: bool) -> None:
    timers = []
    for configs in ({}, {"flush_ms": "1"}):
        stage = Stage()
        stage.create([1], **configs)
        stage[1].holds_syncs = is_disk_stuck
        stage[1].asks(produce(b"x"), 9)
        stage.wait(1_000)
        timers.append(timers_set_within(stage, 3_000))
    without_setting, with_setting = timers
    assert with_setting == without_setting


def test_a_topic_may_be_deleted_before_its_flush() -> None:
    stage = stage_with_unsynced_record(30)
    stage.dictate(r.TopicDeleted(TOPIC_ID))
    stage.wait(30)
    assert not stage[1].core.replicas
