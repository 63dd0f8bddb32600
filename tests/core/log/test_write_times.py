"""The age of records in a cluster whose clock was moved, for everything that depends on it.

Clients go on in real time, so a record from after a jump is new.
"""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.config import LogConfig
from kcluster.core.log import write_times
from kcluster.core.log.compaction import plan
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.log.compacting import compact, compacted_config, content
from tests.support.core.log.harness import LogHarness, batch

DAY_MS = 86_400_000


def pass_time(harness: LogHarness, ms: int) -> None:
    harness.turn.wall_ms += ms


def jump(harness: LogHarness, ms: int) -> None:
    """The last of these milliseconds passes in real time."""
    harness.turn.set_clock(harness.turn.clock.with_jump(harness.turn.real_ms, ms - 1))
    pass_time(harness, 1)


def write(harness: LogHarness, late_ms: int = 0, **more: Any) -> None:
    """Write a record as a client does, whose timestamp is `late_ms` ago."""
    harness.produce(batch(timestamp=harness.turn.real_ms - late_ms, **more))
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)


def write_keyed(harness: LogHarness, key: bytes, value: bytes | None) -> None:
    """Write a record to a segment of its own."""
    record = Record(value, key, timestamp=harness.turn.real_ms)
    harness.produce(build_batch([record]))
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)


def starts(harness: LogHarness) -> int:
    """The log start after a retention check."""
    harness.log.apply_retention(harness.turn)
    harness.commit()
    return harness.log.log_start_offset


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_each_record_expires_by_the_jumps_since_it_was_written(is_log_append_time: bool) -> None:
    config = LogConfig(
        segment_bytes=1, retention_ms=7 * DAY_MS, is_log_append_time=is_log_append_time
    )
    harness = LogHarness(config)
    for _ in range(4):
        write(harness)
        pass_time(harness, 1000)
        jump(harness, 3 * DAY_MS)
    # They are 12, 9, 6 and 3 days old.
    assert starts(harness) == 2
    harness.reopen().set_high_watermark(4)
    assert starts(harness) == 2
    jump(harness, DAY_MS)
    assert starts(harness) == 3
    write(harness)
    jump(harness, 7 * DAY_MS)
    assert starts(harness) == 4
    pass_time(harness, 1)
    assert starts(harness) == 5


def test_records_keep_their_age_when_the_timestamp_type_changes() -> None:
    created, appended = (
        LogConfig(segment_bytes=1, retention_ms=7 * DAY_MS, is_log_append_time=is_append_time)
        for is_append_time in (False, True)
    )
    harness = LogHarness(created)
    jump(harness, 30 * DAY_MS)
    for config in (created, appended, created):
        harness.log.config = config
        write(harness)
        jump(harness, 2 * DAY_MS)
    for config in (created, appended):
        harness.log.config = config
        assert starts(harness) == 0
    jump(harness, DAY_MS + 1)
    for config in (created, appended):
        harness.log.config = config
        assert starts(harness) == 1


def test_segments_without_timestamps_are_new_after_a_restart() -> None:
    """A broker opens its logs before it has the metadata, and with it the clock."""
    harness = LogHarness(LogConfig(retention_ms=DAY_MS))
    harness.produce(batch(timestamp=-1))
    harness.commit()
    jump(harness, 30 * DAY_MS)
    clock = harness.turn.clock
    harness.turn.set_clock(type(clock)())
    harness.reopen()
    harness.log.set_high_watermark(1)
    harness.turn.set_clock(clock)
    assert starts(harness) == 0
    jump(harness, DAY_MS + 1)
    assert starts(harness) == 1


def test_timestamps_are_compared_with_the_real_time_of_clients() -> None:
    config = LogConfig(timestamp_before_max_ms=DAY_MS, timestamp_after_max_ms=1000)
    harness = LogHarness(config)
    jump(harness, 7 * DAY_MS)
    pass_time(harness, 5000)
    write(harness)
    write(harness, late_ms=5000)
    write(harness, late_ms=-1000)
    for late_ms in (5001, -1001):  # it is from before the jump; it is from the future
        with pytest.raises(ApiError) as refused:
            write(harness, late_ms=late_ms)
        assert refused.value.code is ErrorCode.INVALID_TIMESTAMP


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_the_first_record_after_segment_ms_begins_a_segment(is_log_append_time: bool) -> None:
    harness = LogHarness(LogConfig(segment_ms=7 * DAY_MS, is_log_append_time=is_log_append_time))
    write(harness)
    jump(harness, 7 * DAY_MS)
    write(harness)
    assert len(harness.log.segment_sizes()) == 1
    pass_time(harness, 1)
    write(harness)
    assert len(harness.log.segment_sizes()) == 2
    write(harness)
    assert len(harness.log.segment_sizes()) == 2


def test_records_are_compacted_after_the_lags_of_their_topic() -> None:
    harness = LogHarness(compacted_config(min_compaction_lag_ms=DAY_MS))
    for value in (b"1", b"2"):
        write_keyed(harness, b"a", value)
        jump(harness, DAY_MS // 2)
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None and len(compaction_plan.segments) == 1
    harness.log.config = compacted_config(
        min_cleanable_dirty_ratio=2,  # never by its ratio
        max_compaction_lag_ms=DAY_MS,
    )
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None and not compaction_plan.is_due
    jump(harness, 1)
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None and compaction_plan.is_due


def test_tombstones_are_removed_after_delete_retention_ms() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=DAY_MS))
    jump(harness, 30 * DAY_MS)
    for key in (b"a", b"b", b"c"):
        write_keyed(harness, key, None)
        assert compact(harness) is not None
        assert key in content(harness)
        jump(harness, DAY_MS // 2)
    assert set(content(harness)) == {b"b", b"c"}


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_an_idle_producer_is_forgotten_after_its_expiration(is_log_append_time: bool) -> None:
    config = LogConfig(producer_id_expiration_ms=DAY_MS, is_log_append_time=is_log_append_time)
    harness = LogHarness(config)
    jump(harness, 30 * DAY_MS)
    for id in (1, 2):
        write(harness, producer_id=id, producer_epoch=0, base_sequence=0)
        jump(harness, DAY_MS // 2)
    harness.log.expire_producers(harness.turn)
    assert harness.log.producers.ids() == [2]


def test_a_client_may_not_use_the_time_of_a_cluster_that_is_ahead() -> None:
    harness = LogHarness()
    jump(harness, DAY_MS)
    with pytest.raises(ApiError) as caught:
        harness.produce(batch(timestamp=harness.turn.wall_ms))
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP


def test_a_record_of_the_current_turn_is_new() -> None:
    harness = LogHarness()
    jump(harness, DAY_MS)
    harness.produce(batch(timestamp=harness.turn.real_ms))
    segment = harness.log.chain.active
    assert write_times.last_write_ms(harness.log, harness.turn, segment) == harness.turn.wall_ms


def test_a_sealed_segment_keeps_the_time_of_its_first_write_after_a_restart() -> None:
    harness = LogHarness()
    written_ms = harness.turn.wall_ms
    write_keyed(harness, b"k", b"v")
    harness.shut_down()
    pass_time(harness, DAY_MS)
    log = harness.reopen(RestartKind.CLEAN)
    assert write_times.first_write_ms(log, harness.turn, log.chain.items[0]) == written_ms


def test_brokers_write_the_time_of_the_cluster_where_no_client_sets_timestamps() -> None:
    harness = LogHarness()
    jump(harness, DAY_MS)
    groups = PartitionLog(TopicPartition(OFFSETS_TOPIC, 0), "x", harness.disk, harness.config)
    for log, now_ms in ((harness.log, harness.turn.real_ms), (groups, harness.turn.wall_ms)):
        assert write_times.current_timestamp(log, harness.turn) == now_ms
        assert write_times.to_cluster_time_ms(log, harness.turn, now_ms) == harness.turn.wall_ms
