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
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, transactional

SIZE = len(batch(size=100))


def filled(config: LogConfig, count: int = 10, step_ms: int = 1000) -> LogHarness:
    harness = LogHarness(config)
    for n in range(count):
        harness.produce(batch(size=100, timestamp=WALL_MS + n * step_ms))
        harness.commit()
    harness.log.set_high_watermark(count)
    return harness


def segments_of(records: int, **more: int) -> LogConfig:
    return LogConfig(segment_bytes=SIZE * records, **more)


def test_segments_older_than_retention_ms_are_deleted() -> None:
    harness = filled(segments_of(2, retention_ms=5000))
    harness.turn.wall_ms = WALL_MS + 8001
    assert harness.log.apply_retention(harness.turn) == [0, 2]
    assert harness.log.log_start_offset == 4
    assert harness.log.epochs.entries() == [(0, 4)]
    with pytest.raises(ApiError) as caught:
        harness.log.read(3, 100, 10)
    assert caught.value.code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_segments_beyond_retention_bytes_are_deleted() -> None:
    harness = filled(segments_of(2, retention_bytes=SIZE * 5, retention_ms=-1))
    assert harness.log.apply_retention(harness.turn) == [0, 2]
    assert harness.log.size_bytes == SIZE * 6


def test_no_segment_above_the_high_watermark_is_deleted() -> None:
    harness = filled(segments_of(2, retention_ms=0))
    harness.turn.wall_ms = WALL_MS + 10**9
    harness.log.set_high_watermark(5)
    assert harness.log.apply_retention(harness.turn) == [0, 2]


def test_a_log_whose_policy_is_only_compact_loses_no_old_segments() -> None:
    harness = filled(segments_of(2))
    harness.log.config = segments_of(2, retention_ms=0, is_compacted=True, applies_retention=False)
    harness.turn.wall_ms = WALL_MS + 10**9
    assert harness.log.apply_retention(harness.turn) == []


def test_a_failed_log_loses_no_segments() -> None:
    harness = filled(segments_of(2, retention_ms=0))
    harness.turn.wall_ms = WALL_MS + 10**9
    harness.log.mark_failed("a write has failed")
    assert harness.log.apply_retention(harness.turn) == []


def test_the_epoch_cache_on_disk_begins_at_the_new_log_start() -> None:
    harness = filled(segments_of(2))
    harness.log.advance_log_start(harness.turn, 4)
    harness.shut_down()
    saved = harness.disk.read(f"{DIRECTORY}/leader-epoch-checkpoint", 0, 1000)
    assert LeaderEpochs.decode(saved).entries() == [(0, 4)]


def test_the_active_segment_is_sealed_before_it_is_deleted() -> None:
    harness = filled(segments_of(4, retention_ms=0))
    harness.turn.wall_ms = WALL_MS + 10**9
    assert harness.log.apply_retention(harness.turn) == [0, 4, 8]
    harness.commit()
    assert harness.log.segment_sizes() == [(10, 0)]
    assert harness.log.log_start_offset == harness.log.log_end_offset == 10
    log = harness.reopen()
    assert (log.log_start_offset, log.log_end_offset) == (10, 10)
    assert log.apply_retention(harness.turn) == []


def test_the_age_of_records_without_timestamps_counts_from_the_first_sight() -> None:
    harness = LogHarness(segments_of(1, retention_ms=5000))
    harness.produce(batch(size=100, timestamp=-1))
    harness.produce(batch(size=100, timestamp=-1))
    harness.commit()
    harness.log.set_high_watermark(2)
    harness.turn.wall_ms = WALL_MS + 5000
    assert harness.log.apply_retention(harness.turn) == []
    harness.turn.wall_ms += 1
    assert harness.log.apply_retention(harness.turn) == [0, 1]


def test_files_are_renamed_and_deleted_after_the_delay() -> None:
    harness = filled(segments_of(2, retention_ms=5000, file_delete_delay_ms=700))
    harness.turn.wall_ms = WALL_MS + 6001
    harness.turn.now_ms = 50
    assert harness.log.apply_retention(harness.turn) == [0]
    delete_dropped_files(harness.log, harness.turn)
    [(due_ms, timer)] = harness.turn.timers
    assert due_ms == 750
    assert isinstance(timer, FileDeletionDue)
    assert traces.SegmentDeleted("orders", 0, 0, SIZE * 2, "retention.ms") in harness.turn.traces
    harness.commit()
    deleted = [name for name in harness.disk.list(DIRECTORY) if name.endswith(".deleted")]
    assert len(deleted) == 3
    assert not harness.failed
    timer.delete_paths(harness.turn)
    harness.commit()
    assert not [name for name in harness.disk.list(DIRECTORY) if name.endswith(".deleted")]


def test_delete_records_stops_at_the_high_watermark() -> None:
    harness = filled(segments_of(2))
    harness.log.set_high_watermark(7)
    with pytest.raises(ApiError) as caught:
        harness.log.advance_log_start(harness.turn, 8)
    assert caught.value.code == ErrorCode.OFFSET_OUT_OF_RANGE
    harness.log.advance_log_start(harness.turn, 7)
    assert harness.log.log_start_offset == 7
    assert harness.log.chain.bases[0] == 6
    harness.log.advance_log_start(harness.turn, 3)
    assert harness.log.log_start_offset == 7


def test_a_new_segment_begins_when_the_first_record_is_older_than_segment_ms() -> None:
    harness = LogHarness(LogConfig(segment_ms=5000))
    for at in (0, 5000, 5001, 6000):
        harness.produce(batch(timestamp=WALL_MS + at))
    assert [base for base, _ in harness.log.segment_sizes()] == [0, 2]
    harness.produce(batch(timestamp=-1))
    harness.turn.wall_ms = WALL_MS + 5001
    harness.produce(batch(timestamp=-1))
    assert [base for base, _ in harness.log.segment_sizes()] == [0, 2, 5]


def test_segment_jitter_lets_a_new_segment_begin_earlier_by_less_than_its_limit() -> None:
    config = LogConfig(segment_ms=5000, segment_jitter_ms=1000)
    harness = LogHarness(config)
    jitter_ms = harness.log.chain.active.jitter_ms(config)
    assert 0 < jitter_ms < 1000
    harness.produce(batch(timestamp=WALL_MS))
    harness.produce(batch(timestamp=WALL_MS + 5000 - jitter_ms))
    assert len(harness.log.segment_sizes()) == 1
    harness.produce(batch(timestamp=WALL_MS + 5001 - jitter_ms))
    assert len(harness.log.segment_sizes()) == 2


def test_a_new_segment_begins_when_the_index_is_full() -> None:
    harness = LogHarness(LogConfig(segment_index_bytes=48, index_interval_bytes=0))
    for n in range(9):
        harness.produce(batch(timestamp=WALL_MS + n))
    assert [base for base, _ in harness.log.segment_sizes()] == [0, 4, 8]


def test_a_new_segment_begins_when_an_offset_does_not_fit_into_the_index() -> None:
    harness = LogHarness()
    harness.log.truncate_fully(harness.turn, 0)
    harness.produce()
    harness.log.chain.active.base_offset -= 2**31 - 2
    harness.produce()
    assert len(harness.log.segment_sizes()) == 1
    harness.produce()
    assert len(harness.log.segment_sizes()) == 2


def test_a_lookup_by_timestamp_finds_the_exact_record() -> None:
    harness = LogHarness(segments_of(3, index_interval_bytes=0))
    for epoch, first in enumerate((1000, 5000, 3000, 9000, 2000)):
        harness.produce(batch(3, size=30, timestamp=first), epoch)
    harness.commit()
    log = harness.log
    assert log.offset_for_timestamp(0) == (0, 1000, 0)
    assert log.offset_for_timestamp(1002) == (2, 1002, 0)
    assert log.offset_for_timestamp(1003) == (3, 5000, 1)
    assert log.offset_for_timestamp(5003) == (9, 9000, 3)
    assert log.offset_for_timestamp(9003) is None
    assert log.max_timestamp() == (11, 9002)


def test_an_empty_log_has_no_timestamps() -> None:
    log = LogHarness().log
    assert log.offset_for_timestamp(0) is None
    assert log.max_timestamp() == (-1, -1)


def test_records_synced_after_a_deleted_segment_count_as_flushed() -> None:
    """Found by the model test: nothing was left to sync, so `flushed_end` never rose again. With
    `flush.messages=1`, no further record was acknowledged."""
    harness = filled(segments_of(1), 2)
    harness.reopen(RestartKind.LOSSY)
    log = harness.log
    assert [segment.base_offset for segment in log.chain] == [0, 1]
    log.roll(harness.turn)
    harness.commit()
    assert log.flushed_end == 0, "the first segment has not been synced since"
    log.set_high_watermark(2)
    log.advance_log_start(harness.turn, 1)
    harness.commit()
    assert log.flushed_end == 2


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("by", ["retention", "delete records"])
def test_a_producer_whose_batches_were_deleted_is_known_after_a_power_failure(
    by: str, seed: int
) -> None:
    """Seed 800645: the only snapshot with this producer was damaged by a power failure, and a
    repeated batch was appended a second time."""
    harness = LogHarness(segments_of(2, retention_ms=5000))
    for n in range(4):
        producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": n} if n < 2 else {}
        harness.produce(batch(size=100, timestamp=WALL_MS + n * 1000, **producer))
        harness.commit()
    harness.log.set_high_watermark(4)
    if by == "retention":
        harness.turn.wall_ms = WALL_MS + 6001
        assert harness.log.apply_retention(harness.turn) == [0]
    else:
        harness.log.advance_log_start(harness.turn, 2)
    harness.log_start_offset = 2
    harness.commit()
    harness.disk.lose_power(Random(seed))
    harness.reopen(RestartKind.LOSSY)
    again = harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=1))
    assert (again.is_duplicate, again.base_offset) == (True, 1)


def test_a_truncation_brings_back_the_producers_earlier_batches() -> None:
    """Seed 2700580: a newer, less complete snapshot replaced the one from the sealed segment."""
    harness = LogHarness(segments_of(2))
    for n in range(10):
        harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        harness.commit()
    harness.log.set_high_watermark(8)
    harness.log.advance_log_start(harness.turn, 8)
    harness.commit()
    harness.log.truncate_to(harness.turn, 9)
    epoch, batches = harness.log.producers.last_batches()[7]
    assert (epoch, [first for first, *_ in batches]) == (0, [4, 5, 6, 7, 8])


def with_a_transaction_and_no_snapshots() -> LogHarness:
    """Producer 7 has an open transaction at offset 0, in a sealed segment of its own."""
    harness = LogHarness()
    harness.produce(transactional(7))
    harness.log.roll(harness.turn)
    harness.shut_down()
    del harness.disk.files[harness.log.snapshots.path(1)]
    harness.reopen(RestartKind.CLEAN).set_high_watermark(1)
    return harness


def test_a_truncated_marker_reopens_a_deleted_transaction_whose_snapshot_was_lost() -> None:
    harness = with_a_transaction_and_no_snapshots()
    end(harness, 7, epoch=1)
    harness.commit()
    harness.log.advance_log_start(harness.turn, 1)
    harness.commit()
    harness.log.truncate_to(harness.turn, 1)
    assert harness.log.producers.transactions.open == {7: 0}
    assert harness.produce(transactional(7, 1, epoch=0)).base_offset == 1


def test_a_damaged_segment_without_a_snapshot_is_deleted_and_its_producers_are_kept() -> None:
    harness = with_a_transaction_and_no_snapshots()
    harness.disk.files[harness.log.chain.items[0].path].data[MAGIC_POSITION] ^= 0xFF
    harness.log.advance_log_start(harness.turn, 1)
    harness.log_start_offset = 1
    harness.commit()
    log = harness.reopen()
    assert (log.chain.bases, log.producers.transactions.open) == ([1], {7: 0})


def test_a_truncated_marker_is_forgotten_when_the_deleted_segments_had_no_producers() -> None:
    harness = filled(LogConfig(), 1)
    harness.log.roll(harness.turn)
    end(harness, 7, epoch=1)
    harness.commit()
    harness.log.advance_log_start(harness.turn, 1)
    harness.commit()
    harness.log.truncate_to(harness.turn, 1)
    assert harness.log.producers.ids() == []


def test_a_later_committed_snapshot_replaces_the_reading_of_deleted_segments() -> None:
    """Compaction deletes the earlier snapshots, so this is no rare case."""
    harness = LogHarness(segments_of(1))
    for n in range(3):
        harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        harness.commit()
    for offset in [old for old in harness.log.snapshots.offsets if old < 2]:
        harness.log.snapshots.delete(harness.turn, offset)
    harness.log.set_high_watermark(2)
    harness.commit()
    with mock.patch.object(Segment, "headers", side_effect=AssertionError):
        harness.log.advance_log_start(harness.turn, 1)
    snapshot = harness.log.snapshots.read_even_if_pending(harness.turn, 1)
    assert snapshot is not None
    assert snapshot.last_batches() == {7: (0, [(0, 0, 0, 0, WALL_MS)])}


def test_a_snapshot_written_in_the_same_turn_is_kept() -> None:
    harness = LogHarness(segments_of(2))
    for n in range(2):
        harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
    harness.commit()
    for n in range(2, 6):
        harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
    harness.log.set_high_watermark(2)
    harness.log.advance_log_start(harness.turn, 2)
    harness.commit()
    harness.log.truncate_to(harness.turn, 3)
    _, batches = harness.log.producers.last_batches()[7]
    assert [first for first, *_ in batches] == [0, 1, 2]


@pytest.mark.parametrize("seed", range(20))
def test_an_emptied_log_knows_its_producers_after_a_power_failure(seed: int) -> None:
    harness = LogHarness()
    producers = ProducerStates()
    producers.update((0, 0, 0, 2, 0, 0, 0, 0, 0, 7, 0, 1, 1), 41, WALL_MS)
    harness.log.truncate_fully(harness.turn, 42, producers)
    harness.log_start_offset = 42
    harness.commit()
    harness.disk.lose_power(Random(seed))
    assert list(harness.reopen(RestartKind.LOSSY).producers.last_batches()) == [7]


@pytest.mark.parametrize("seed", range(30))
def test_all_batches_of_a_producer_are_known_when_a_deleted_segment_is_back(seed: int) -> None:
    harness = LogHarness(segments_of(3))
    for n in range(5):
        harness.produce(batch(size=100, producer_id=7, producer_epoch=0, base_sequence=n))
        harness.commit()
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(5)
    harness.log.advance_log_start(harness.turn, 5)
    harness.log_start_offset = 5
    harness.commit()
    assert harness.log.apply_retention(harness.turn) == [3]
    harness.commit()
    harness.disk.lose_power(Random(seed))
    _, batches = harness.reopen(RestartKind.LOSSY).producers.last_batches()[7]
    assert [first for first, *_ in batches] == [0, 1, 2, 3, 4]
