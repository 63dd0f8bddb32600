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
from tests.support.core.log.bench import Bench, batch
from tests.support.core.log.compacting import compact, compacted_config, content

DAY_MS = 86_400_000


def pass_time(bench: Bench, ms: int) -> None:
    bench.turn.wall_ms += ms


def jump(bench: Bench, ms: int) -> None:
    """The last of these milliseconds passes in real time."""
    bench.turn.set_clock(bench.turn.clock.with_jump(bench.turn.real_ms, ms - 1))
    pass_time(bench, 1)


def write(bench: Bench, late_ms: int = 0, **more: Any) -> None:
    """Write a record as a client does, whose timestamp is `late_ms` ago."""
    bench.produce(batch(timestamp=bench.turn.real_ms - late_ms, **more))
    bench.commit()
    bench.log.set_high_watermark(bench.log.log_end_offset)


def write_keyed(bench: Bench, key: bytes, value: bytes | None) -> None:
    """Write a record to a segment of its own."""
    record = Record(value, key, timestamp=bench.turn.real_ms)
    bench.produce(build_batch([record]))
    bench.log.roll(bench.turn)
    bench.commit()
    bench.log.set_high_watermark(bench.log.log_end_offset)


def starts(bench: Bench) -> int:
    """The log start after a retention check."""
    bench.log.apply_retention(bench.turn)
    bench.commit()
    return bench.log.log_start_offset


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_each_record_expires_by_the_jumps_since_it_was_written(is_log_append_time: bool) -> None:
    config = LogConfig(
        segment_bytes=1, retention_ms=7 * DAY_MS, is_log_append_time=is_log_append_time
    )
    bench = Bench(config)
    for _ in range(4):
        write(bench)
        pass_time(bench, 1000)
        jump(bench, 3 * DAY_MS)
    # They are 12, 9, 6 and 3 days old.
    assert starts(bench) == 2
    bench.reopen().set_high_watermark(4)
    assert starts(bench) == 2
    jump(bench, DAY_MS)
    assert starts(bench) == 3
    write(bench)
    jump(bench, 7 * DAY_MS)
    assert starts(bench) == 4
    pass_time(bench, 1)
    assert starts(bench) == 5


def test_records_keep_their_age_when_the_timestamp_type_changes() -> None:
    created, appended = (
        LogConfig(segment_bytes=1, retention_ms=7 * DAY_MS, is_log_append_time=is_append_time)
        for is_append_time in (False, True)
    )
    bench = Bench(created)
    jump(bench, 30 * DAY_MS)
    for config in (created, appended, created):
        bench.log.config = config
        write(bench)
        jump(bench, 2 * DAY_MS)
    for config in (created, appended):
        bench.log.config = config
        assert starts(bench) == 0
    jump(bench, DAY_MS + 1)
    for config in (created, appended):
        bench.log.config = config
        assert starts(bench) == 1


def test_segments_without_timestamps_are_new_after_a_restart() -> None:
    """A broker opens its logs before it has the metadata, and with it the clock."""
    bench = Bench(LogConfig(retention_ms=DAY_MS))
    bench.produce(batch(timestamp=-1))
    bench.commit()
    jump(bench, 30 * DAY_MS)
    clock = bench.turn.clock
    bench.turn.set_clock(type(clock)())
    bench.reopen()
    bench.log.set_high_watermark(1)
    bench.turn.set_clock(clock)
    assert starts(bench) == 0
    jump(bench, DAY_MS + 1)
    assert starts(bench) == 1


def test_timestamps_are_compared_with_the_real_time_of_clients() -> None:
    config = LogConfig(timestamp_before_max_ms=DAY_MS, timestamp_after_max_ms=1000)
    bench = Bench(config)
    jump(bench, 7 * DAY_MS)
    pass_time(bench, 5000)
    write(bench)
    write(bench, late_ms=5000)
    write(bench, late_ms=-1000)
    for late_ms in (5001, -1001):  # it is from before the jump; it is from the future
        with pytest.raises(ApiError) as refused:
            write(bench, late_ms=late_ms)
        assert refused.value.code is ErrorCode.INVALID_TIMESTAMP


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_the_first_record_after_segment_ms_begins_a_segment(is_log_append_time: bool) -> None:
    bench = Bench(LogConfig(segment_ms=7 * DAY_MS, is_log_append_time=is_log_append_time))
    write(bench)
    jump(bench, 7 * DAY_MS)
    write(bench)
    assert len(bench.log.segment_sizes()) == 1
    pass_time(bench, 1)
    write(bench)
    assert len(bench.log.segment_sizes()) == 2
    write(bench)
    assert len(bench.log.segment_sizes()) == 2


def test_records_are_compacted_after_the_lags_of_their_topic() -> None:
    bench = Bench(compacted_config(min_compaction_lag_ms=DAY_MS))
    for value in (b"1", b"2"):
        write_keyed(bench, b"a", value)
        jump(bench, DAY_MS // 2)
    compaction_plan = plan.plan_compaction(bench.log, bench.turn)
    assert compaction_plan is not None and len(compaction_plan.segments) == 1
    bench.log.config = compacted_config(
        min_cleanable_dirty_ratio=2,  # never by its ratio
        max_compaction_lag_ms=DAY_MS,
    )
    compaction_plan = plan.plan_compaction(bench.log, bench.turn)
    assert compaction_plan is not None and not compaction_plan.is_due
    jump(bench, 1)
    compaction_plan = plan.plan_compaction(bench.log, bench.turn)
    assert compaction_plan is not None and compaction_plan.is_due


def test_tombstones_are_removed_after_delete_retention_ms() -> None:
    bench = Bench(compacted_config(delete_retention_ms=DAY_MS))
    jump(bench, 30 * DAY_MS)
    for key in (b"a", b"b", b"c"):
        write_keyed(bench, key, None)
        assert compact(bench) is not None
        assert key in content(bench)
        jump(bench, DAY_MS // 2)
    assert set(content(bench)) == {b"b", b"c"}


@pytest.mark.parametrize("is_log_append_time", [False, True])
def test_an_idle_producer_is_forgotten_after_its_expiration(is_log_append_time: bool) -> None:
    config = LogConfig(producer_id_expiration_ms=DAY_MS, is_log_append_time=is_log_append_time)
    bench = Bench(config)
    jump(bench, 30 * DAY_MS)
    for id in (1, 2):
        write(bench, producer_id=id, producer_epoch=0, base_sequence=0)
        jump(bench, DAY_MS // 2)
    bench.log.expire_producers(bench.turn)
    assert bench.log.producers.ids() == [2]


def test_a_client_may_not_use_the_time_of_a_cluster_that_is_ahead() -> None:
    bench = Bench()
    jump(bench, DAY_MS)
    with pytest.raises(ApiError) as caught:
        bench.produce(batch(timestamp=bench.turn.wall_ms))
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP


def test_a_record_of_the_current_turn_is_new() -> None:
    bench = Bench()
    jump(bench, DAY_MS)
    bench.produce(batch(timestamp=bench.turn.real_ms))
    segment = bench.log.chain.active
    assert write_times.last_write_ms(bench.log, bench.turn, segment) == bench.turn.wall_ms


def test_a_sealed_segment_keeps_the_time_of_its_first_write_after_a_restart() -> None:
    bench = Bench()
    written_ms = bench.turn.wall_ms
    write_keyed(bench, b"k", b"v")
    bench.shut_down()
    pass_time(bench, DAY_MS)
    log = bench.reopen(RestartKind.CLEAN)
    assert write_times.first_write_ms(log, bench.turn, log.chain.items[0]) == written_ms


def test_brokers_write_the_time_of_the_cluster_where_no_client_sets_timestamps() -> None:
    bench = Bench()
    jump(bench, DAY_MS)
    groups = PartitionLog(TopicPartition(OFFSETS_TOPIC, 0), "x", bench.disk, bench.config)
    for log, now_ms in ((bench.log, bench.turn.real_ms), (groups, bench.turn.wall_ms)):
        assert write_times.current_timestamp(log, bench.turn) == now_ms
        assert write_times.to_cluster_time_ms(log, bench.turn, now_ms) == bench.turn.wall_ms
