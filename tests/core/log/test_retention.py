"""Retention, DeleteRecords, and when a new segment begins."""

from __future__ import annotations

from random import Random
from unittest import mock

import pytest

from kcluster.config import LogConfig
from kcluster.core import traces
from kcluster.core.log.damage import MAGIC_POSITION
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.retention import FileDeletionDue, delete_dropped_files
from kcluster.core.log.segment import Segment
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.log.bench import DIRECTORY, WALL_MS, Bench, batch
from tests.support.core.log.transacting import end, transactional

SIZE = len(batch(size=100))


def filled(config: LogConfig, count: int = 10, step_ms: int = 1000) -> Bench:
    bench = Bench(config)
    for n in range(count):
        bench.produce(batch(size=100, timestamp=WALL_MS + n * step_ms))
        bench.commit()
    bench.log.set_high_watermark(count)
    return bench


def segments_of(records: int, **more: int) -> LogConfig:
    return LogConfig(segment_bytes=SIZE * records, **more)


def test_segments_older_than_retention_ms_are_deleted() -> None:
    bench = filled(segments_of(2, retention_ms=5000))
    bench.turn.wall_ms = WALL_MS + 8001
    assert bench.log.apply_retention(bench.turn) == [0, 2]
    assert bench.log.log_start_offset == 4
    assert bench.log.epochs.entries() == [(0, 4)]
    with pytest.raises(ApiError) as caught:
        bench.log.read(3, 100, 10)
    assert caught.value.code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_segments_beyond_retention_bytes_are_deleted() -> None:
    bench = filled(segments_of(2, retention_bytes=SIZE * 5, retention_ms=-1))
    assert bench.log.apply_retention(bench.turn) == [0, 2]
    assert bench.log.size_bytes == SIZE * 6


def test_no_segment_above_the_high_watermark_is_deleted() -> None:
    bench = filled(segments_of(2, retention_ms=0))
    bench.turn.wall_ms = WALL_MS + 10**9
    bench.log.set_high_watermark(5)
    assert bench.log.apply_retention(bench.turn) == [0, 2]


def test_a_log_whose_policy_is_only_compact_loses_no_old_segments() -> None:
    bench = filled(segments_of(2))
    bench.log.config = segments_of(2, retention_ms=0, is_compacted=True, applies_retention=False)
    bench.turn.wall_ms = WALL_MS + 10**9
    assert bench.log.apply_retention(bench.turn) == []


def test_a_failed_log_loses_no_segments() -> None:
    bench = filled(segments_of(2, retention_ms=0))
    bench.turn.wall_ms = WALL_MS + 10**9
    bench.log.mark_failed("a write has failed")
    assert bench.log.apply_retention(bench.turn) == []


def test_the_epoch_cache_on_disk_begins_at_the_new_log_start() -> None:
    bench = filled(segments_of(2))
    bench.log.advance_log_start(bench.turn, 4)
    bench.shut_down()
    saved = bench.disk.read(f"{DIRECTORY}/leader-epoch-checkpoint", 0, 1000)
    assert LeaderEpochs.decode(saved).entries() == [(0, 4)]


def test_the_active_segment_is_sealed_before_it_is_deleted() -> None:
    bench = filled(segments_of(4, retention_ms=0))
    bench.turn.wall_ms = WALL_MS + 10**9
    assert bench.log.apply_retention(bench.turn) == [0, 4, 8]
    bench.commit()
    assert bench.log.segment_sizes() == [(10, 0)]
    assert bench.log.log_start_offset == bench.log.log_end_offset == 10
    log = bench.reopen()
    assert (log.log_start_offset, log.log_end_offset) == (10, 10)
    assert log.apply_retention(bench.turn) == []


def test_the_age_of_records_without_timestamps_counts_from_the_first_sight() -> None:
    bench = Bench(segments_of(1, retention_ms=5000))
    bench.produce(batch(size=100, timestamp=-1))
    bench.produce(batch(size=100, timestamp=-1))
    bench.commit()
    bench.log.set_high_watermark(2)
    bench.turn.wall_ms = WALL_MS + 5000
    assert bench.log.apply_retention(bench.turn) == []
    bench.turn.wall_ms += 1
    assert bench.log.apply_retention(bench.turn) == [0, 1]


def test_files_are_renamed_and_deleted_after_the_delay() -> None:
    bench = filled(segments_of(2, retention_ms=5000, file_delete_delay_ms=700))
    bench.turn.wall_ms = WALL_MS + 6001
    bench.turn.now_ms = 50
    assert bench.log.apply_retention(bench.turn) == [0]
    delete_dropped_files(bench.log, bench.turn)
    [(due_ms, timer)] = bench.turn.timers
    assert due_ms == 750
    assert isinstance(timer, FileDeletionDue)
    assert traces.SegmentDeleted("orders", 0, 0, SIZE * 2, "retention.ms") in bench.turn.traces
    bench.commit()
    deleted = [name for name in bench.disk.list(DIRECTORY) if name.endswith(".deleted")]
    assert len(deleted) == 3
    assert not bench.failed
    timer.delete_paths(bench.turn)
    bench.commit()
    assert not [name for name in bench.disk.list(DIRECTORY) if name.endswith(".deleted")]


def test_delete_records_stops_at_the_high_watermark() -> None:
    bench = filled(segments_of(2))
    bench.log.set_high_watermark(7)
    with pytest.raises(ApiError) as caught:
        bench.log.advance_log_start(bench.turn, 8)
    assert caught.value.code == ErrorCode.OFFSET_OUT_OF_RANGE
    bench.log.advance_log_start(bench.turn, 7)
    assert bench.log.log_start_offset == 7
    assert bench.log.chain.bases[0] == 6
    bench.log.advance_log_start(bench.turn, 3)
    assert bench.log.log_start_offset == 7


def test_a_new_segment_begins_when_the_first_record_is_older_than_segment_ms() -> None:
    bench = Bench(LogConfig(segment_ms=5000))
    for at in (0, 5000, 5001, 6000):
        bench.produce(batch(timestamp=WALL_MS + at))
    assert [base for base, _ in bench.log.segment_sizes()] == [0, 2]
    bench.produce(batch(timestamp=-1))
    bench.turn.wall_ms = WALL_MS + 5001
    bench.produce(batch(timestamp=-1))
    assert [base for base, _ in bench.log.segment_sizes()] == [0, 2, 5]


def test_segment_jitter_lets_a_new_segment_begin_earlier_by_less_than_its_limit() -> None:
    config = LogConfig(segment_ms=5000, segment_jitter_ms=1000)
    bench = Bench(config)
    jitter_ms = bench.log.chain.active.jitter_ms(config)
    assert 0 < jitter_ms < 1000
    bench.produce(batch(timestamp=WALL_MS))
    bench.produce(batch(timestamp=WALL_MS + 5000 - jitter_ms))
    assert len(bench.log.segment_sizes()) == 1
    bench.produce(batch(timestamp=WALL_MS + 5001 - jitter_ms))
    assert len(bench.log.segment_sizes()) == 2


def test_a_new_segment_begins_when_the_index_is_full() -> None:
    bench = Bench(LogConfig(segment_index_bytes=48, index_interval_bytes=0))
    for n in range(9):
        bench.produce(batch(timestamp=WALL_MS + n))
    assert [base for base, _ in bench.log.segment_sizes()] == [0, 4, 8]


def test_a_new_segment_begins_when_an_offset_does_not_fit_into_the_index() -> None:
    bench = Bench()
    bench.log.truncate_fully(bench.turn, 0)
    bench.produce()
    bench.log.chain.active.base_offset -= 2**31 - 2
    bench.produce()
    assert len(bench.log.segment_sizes()) == 1
    bench.produce()
    assert len(bench.log.segment_sizes()) == 2


def test_a_lookup_by_timestamp_finds_the_exact_record() -> None:
    bench = Bench(segments_of(3, index_interval_bytes=0))
    for epoch, first in enumerate((1000, 5000, 3000, 9000, 2000)):
        bench.produce(batch(3, size=30, timestamp=first), epoch)
    bench.commit()
    log = bench.log
    assert log.offset_for_timestamp(0) == (0, 1000, 0)
    assert log.offset_for_timestamp(1002) == (2, 1002, 0)
    assert log.offset_for_timestamp(1003) == (3, 5000, 1)
    assert log.offset_for_timestamp(5003) == (9, 9000, 3)
    assert log.offset_for_timestamp(9003) is None
    assert log.max_timestamp() == (11, 9002)


def test_an_empty_log_has_no_timestamps() -> None:
    log = Bench().log
    assert log.offset_for_timestamp(0) is None
    assert log.max_timestamp() == (-1, -1)


def test_records_synced_after_a_deleted_segment_count_as_flushed() -> None:
    """Found by the model test: nothing was left to sync, so `flushed_end` never rose again. With
    `flush.messages=1`, no further record was acknowledged."""
    bench = filled(segments_of(1), 2)
    bench.reopen(RestartKind.LOSSY)
    log = bench.log
    assert [segment.base_offset for segment in log.chain] == [0, 1]
    log.roll(bench.turn)
    bench.commit()
    assert log.flushed_end == 0, "the first segment has not been synced since"
    log.set_high_watermark(2)
    log.advance_log_start(bench.turn, 1)
    bench.commit()
    assert log.flushed_end == 2


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("by", ["retention", "delete records"])
def test_a_producer_whose_batches_were_deleted_is_known_after_a_power_failure(
    by: str, seed: int
) -> None:
    """Seed 800645: the only snapshot with this producer was damaged by a power failure, and a
    repeated batch was appended a second time."""
    bench = Bench(segments_of(2, retention_ms=5000))
    for n in range(4):
        producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": n} if n < 2 else {}
        bench.produce(batch(size=100, timestamp=WALL_MS + n * 1000, **producer))
        bench.commit()
    bench.log.set_high_watermark(4)
    if by == "retention":
        bench.turn.wall_ms = WALL_MS + 6001
        assert bench.log.apply_retention(bench.turn) == [0]
    else:
        bench.log.advance_log_start(bench.turn, 2)
    bench.log_start_offset = 2
    bench.commit()
    bench.disk.lose_power(Random(seed))
    bench.reopen(RestartKind.LOSSY)
    again = bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=1))
    assert (again.is_duplicate, again.base_offset) == (True, 1)


def test_a_truncation_brings_back_the_producers_earlier_batches() -> None:
    """Seed 2700580: a newer, less complete snapshot replaced the one from the sealed segment."""
    bench = Bench(segments_of(2))
    for n in range(10):
        bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        bench.commit()
    bench.log.set_high_watermark(8)
    bench.log.advance_log_start(bench.turn, 8)
    bench.commit()
    bench.log.truncate_to(bench.turn, 9)
    epoch, batches = bench.log.producers.last_batches()[7]
    assert (epoch, [first for first, *_ in batches]) == (0, [4, 5, 6, 7, 8])


def with_a_transaction_and_no_snapshots() -> Bench:
    """Producer 7 has an open transaction at offset 0, in a sealed segment of its own."""
    bench = Bench()
    bench.produce(transactional(7))
    bench.log.roll(bench.turn)
    bench.shut_down()
    del bench.disk.files[bench.log.snapshots.path(1)]
    bench.reopen(RestartKind.CLEAN).set_high_watermark(1)
    return bench


def test_a_truncated_marker_reopens_a_deleted_transaction_whose_snapshot_was_lost() -> None:
    bench = with_a_transaction_and_no_snapshots()
    end(bench, 7, epoch=1)
    bench.commit()
    bench.log.advance_log_start(bench.turn, 1)
    bench.commit()
    bench.log.truncate_to(bench.turn, 1)
    assert bench.log.producers.transactions.open == {7: 0}
    assert bench.produce(transactional(7, 1, epoch=0)).base_offset == 1


def test_a_damaged_segment_without_a_snapshot_is_deleted_and_its_producers_are_kept() -> None:
    bench = with_a_transaction_and_no_snapshots()
    bench.disk.files[bench.log.chain.items[0].path].data[MAGIC_POSITION] ^= 0xFF
    bench.log.advance_log_start(bench.turn, 1)
    bench.log_start_offset = 1
    bench.commit()
    log = bench.reopen()
    assert (log.chain.bases, log.producers.transactions.open) == ([1], {7: 0})


def test_a_truncated_marker_is_forgotten_when_the_deleted_segments_had_no_producers() -> None:
    bench = filled(LogConfig(), 1)
    bench.log.roll(bench.turn)
    end(bench, 7, epoch=1)
    bench.commit()
    bench.log.advance_log_start(bench.turn, 1)
    bench.commit()
    bench.log.truncate_to(bench.turn, 1)
    assert bench.log.producers.ids() == []


def test_a_later_committed_snapshot_replaces_the_reading_of_deleted_segments() -> None:
    """Compaction deletes the earlier snapshots, so this is no rare case."""
    bench = Bench(segments_of(1))
    for n in range(3):
        bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        bench.commit()
    bench.log.snapshots.delete_below(bench.turn, 2)
    bench.log.set_high_watermark(2)
    bench.commit()
    with mock.patch.object(Segment, "headers", side_effect=AssertionError):
        bench.log.advance_log_start(bench.turn, 1)
    snapshot = bench.log.snapshots.read_even_if_pending(bench.turn, 1)
    assert snapshot is not None
    assert snapshot.last_batches() == {7: (0, [(0, 0, 0, 0, WALL_MS)])}


def test_a_snapshot_written_in_the_same_turn_is_kept() -> None:
    bench = Bench(segments_of(2))
    for n in range(2):
        bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
    bench.commit()
    for n in range(2, 6):
        bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
    bench.log.set_high_watermark(2)
    bench.log.advance_log_start(bench.turn, 2)
    bench.commit()
    bench.log.truncate_to(bench.turn, 3)
    _, batches = bench.log.producers.last_batches()[7]
    assert [first for first, *_ in batches] == [0, 1, 2]


@pytest.mark.parametrize("seed", range(20))
def test_an_emptied_log_knows_its_producers_after_a_power_failure(seed: int) -> None:
    bench = Bench()
    producers = ProducerStates()
    producers.update((0, 0, 0, 2, 0, 0, 0, 0, 0, 7, 0, 1, 1), 41, WALL_MS)
    bench.log.truncate_fully(bench.turn, 42, producers)
    bench.log_start_offset = 42
    bench.commit()
    bench.disk.lose_power(Random(seed))
    assert list(bench.reopen(RestartKind.LOSSY).producers.last_batches()) == [7]


@pytest.mark.parametrize("seed", range(30))
def test_all_batches_of_a_producer_are_known_when_a_deleted_segment_is_back(seed: int) -> None:
    bench = Bench(segments_of(3))
    for n in range(5):
        bench.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        bench.commit()
    bench.log.syncs.flush(bench.turn)
    bench.commit()
    bench.log.set_high_watermark(5)
    bench.log.advance_log_start(bench.turn, 5)
    bench.log_start_offset = 5
    bench.commit()
    assert bench.log.apply_retention(bench.turn) == [3]
    bench.commit()
    bench.disk.lose_power(Random(seed))
    _, batches = bench.reopen(RestartKind.LOSSY).producers.last_batches()[7]
    assert [first for first, *_ in batches] == [0, 1, 2, 3, 4]
