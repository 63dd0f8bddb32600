"""Appends: their effect before and after the write, and after a failed one."""

from __future__ import annotations

import errno as errnos
from itertools import count

import pytest

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.turn import Append, SyncCompleted, Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.sim.disk import SimDisk
from kcluster.wire.records.batches import Record, build_batch, patch_header, read_header
from tests.support.core.log.harness import DIRECTORY, TP, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end

SMALL = LogConfig(segment_bytes=250, retention_ms=-1)


def refused_with(harness: LogHarness, data: bytearray | None = None) -> ErrorCode:
    with pytest.raises(ApiError) as caught:
        harness.produce(data)
    return caught.value.code


def test_an_unwritten_batch_is_continued_by_the_next_but_not_read() -> None:
    harness = LogHarness()
    assert harness.produce(batch(3)).base_offset == 0
    assert harness.produce(batch(2)).base_offset == 3
    log = harness.log
    assert (log.written_end, log.log_end_offset) == (0, 5)
    assert log.read(0, 1000, 5).spans == []
    harness.commit()
    assert log.written_end == 5
    assert log.read(0, 1000, 5).next_offset == 5


def test_all_batches_of_a_turn_are_one_append_per_file() -> None:
    harness = LogHarness()
    for _ in range(3):
        harness.produce(batch())
    appends = [op for op in harness.turn.disk if isinstance(op, Append)]
    assert len(appends) == 1
    assert len(appends[0].buffers) == 3


def test_no_buffer_of_a_request_is_kept_after_its_turn() -> None:
    harness = LogHarness()
    data = batch(3)
    harness.produce(data)
    with pytest.raises(BufferError):
        data.append(0)
    harness.commit()
    data.append(0)


def test_a_repeated_batch_gets_the_offsets_of_the_original() -> None:
    harness = LogHarness()
    harness.produce(batch(4))
    first = harness.produce(batch(2, producer_id=5, producer_epoch=0, base_sequence=0))
    again = harness.produce(batch(2, producer_id=5, producer_epoch=0, base_sequence=0))
    assert again.is_duplicate
    assert (
        (again.base_offset, again.last_offset) == (first.base_offset, first.last_offset) == (4, 5)
    )
    assert harness.log.log_end_offset == 6


@pytest.mark.parametrize("restart", [RestartKind.CLEAN, RestartKind.CRASH])
def test_a_repeated_batch_is_recognized_after_a_restart(restart: RestartKind) -> None:
    harness = LogHarness(SMALL)
    for n in range(6):
        harness.produce(batch(2, producer_id=5, producer_epoch=0, base_sequence=2 * n))
        harness.commit()
    if restart is RestartKind.CLEAN:
        harness.shut_down()
    harness.reopen(restart)
    for n in range(1, 6):
        again = harness.produce(batch(2, producer_id=5, producer_epoch=0, base_sequence=2 * n))
        assert again.is_duplicate
        assert again.base_offset == 2 * n


def test_a_follower_recognizes_a_repeated_batch_when_it_becomes_leader() -> None:
    harness = LogHarness()
    data = batch(2, producer_id=5, producer_epoch=0, base_sequence=0)
    patch_header(data, 0, 0, 1)
    harness.replicate(data)
    again = harness.produce(batch(2, producer_id=5, producer_epoch=0, base_sequence=0), epoch=2)
    assert again.is_duplicate


def test_a_follower_refuses_batches_that_do_not_continue_its_log() -> None:
    harness = LogHarness()
    good = batch(2)
    patch_header(good, 0, 0, 3)
    hole = batch(1)
    patch_header(hole, 0, 5, 3)
    older = batch(1)
    patch_header(older, 0, 2, 2)
    broken = batch(1)
    patch_header(broken, 0, 2, 3)
    broken[-1] ^= 1
    for bad in (good + hole, good + older, good + broken, good + good[:70], good[:30]):
        with pytest.raises(CorruptLogError):
            harness.replicate(bad)
        assert harness.log.log_end_offset == 0
        assert not harness.turn.disk
    harness.replicate(good)
    assert harness.log.log_end_offset == 2


def test_one_push_may_fill_several_segments() -> None:
    harness = LogHarness(SMALL)
    pushed = bytearray()
    for offset in range(8):
        data = batch(1, size=60)
        patch_header(data, 0, offset, 0)
        pushed += data
    harness.replicate(pushed)
    harness.commit()
    assert len(harness.log.segment_sizes()) > 2
    assert harness.content() == pushed


def test_a_log_does_not_roll_an_empty_segment() -> None:
    harness = LogHarness()
    harness.produce()
    harness.log.roll(harness.turn)
    harness.log.roll(harness.turn)
    assert harness.log.chain.bases == [0, 1]


def test_a_marker_gets_the_log_append_time_of_its_topic() -> None:
    harness = LogHarness(LogConfig(is_log_append_time=True))
    end(harness, 1, timestamp=WALL_MS - 5000)
    harness.commit()
    assert read_header(harness.content()).max_timestamp == WALL_MS


def test_a_failed_write_removes_all_unwritten_batches() -> None:
    harness = LogHarness(SMALL)
    harness.produce(batch(1, producer_id=5, producer_epoch=0, base_sequence=0))
    harness.commit()
    before = harness.content()
    for n in range(1, 6):
        data = batch(1, producer_id=5, producer_epoch=0, base_sequence=n)
        harness.produce(data, epoch=n)
    assert len(harness.log.segment_sizes()) > 1
    harness.refuse_next_write()
    harness.commit()
    log = harness.log
    assert log.failure.endswith("ENOSPC")
    assert (log.written_end, log.log_end_offset, log.last_epoch) == (1, 1, 0)
    assert log.segment_sizes() == [(0, len(before))]
    assert [b[0] for b in log.producers.last_batches()[5][1]] == [0]
    assert harness.content() == before
    assert refused_with(harness) == ErrorCode.KAFKA_STORAGE_ERROR
    assert not harness.failed
    logs = [name for name in harness.disk.list(DIRECTORY) if name.endswith(".log")]
    assert logs == ["00000000000000000000.log"]
    assert harness.reopen().log_end_offset == 1


def test_a_failed_write_to_a_new_segment_keeps_the_old_one() -> None:
    harness = LogHarness(SMALL)
    for _ in range(4):
        harness.produce(batch(1, size=60))
    second = harness.log.chain.bases[1]
    harness.refuse_next_write(second)
    harness.commit()
    log = harness.log
    assert log.written_end == log.log_end_offset == second
    assert [base for base, _ in log.segment_sizes()] == [0]
    assert refused_with(harness) == ErrorCode.KAFKA_STORAGE_ERROR
    assert harness.reopen().log_end_offset == second


def test_an_incomplete_write_is_cut_off() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.commit()
    content = harness.content()
    harness.produce(batch(2))
    perform = harness.disk.perform

    def short(operation: object) -> int:
        if isinstance(operation, Append):
            harness.disk.files[operation.path].data += b"\0\0\0torn"
            return errnos.EFBIG
        return perform(operation)  # type: ignore[arg-type]

    harness.disk.perform = short  # type: ignore[method-assign]
    harness.commit()
    assert bytes(harness.disk.files[harness.log.chain.active.path].data) == content


def test_no_offset_is_assigned_twice_after_a_failure() -> None:
    harness = LogHarness()
    harness.produce(batch(3))
    harness.refuse_next_write()
    harness.commit()
    assert refused_with(harness) == ErrorCode.KAFKA_STORAGE_ERROR
    with pytest.raises(ApiError):
        harness.log.append_as_follower(harness.turn, memoryview(batch(1)))


def test_truncation_in_the_turn_of_an_append_keeps_the_earlier_batches() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.produce(batch(2))
    harness.log.truncate_to(harness.turn, 2)
    again = harness.produce(batch(1), epoch=4)
    assert again.base_offset == 2
    harness.commit()
    assert harness.log.written_end == 3
    assert harness.log.epochs.entries() == [(0, 0), (4, 2)]
    assert harness.reopen().log_end_offset == 3


def test_flushed_end_rises_with_the_syncs_in_order() -> None:
    harness = LogHarness(SMALL)
    for _ in range(6):
        harness.produce(batch(1, size=60))
    harness.commit(synced=False)
    assert harness.log.flushed_end == 0
    harness.log.syncs.flush(harness.turn)
    harness.commit(synced=False)
    harness.syncs.reverse()
    harness.end_syncs()
    assert harness.log.flushed_end == harness.log.log_end_offset == 6


def test_a_sync_does_not_cover_later_appends() -> None:
    harness = LogHarness()
    harness.produce()
    harness.log.syncs.flush(harness.turn)
    harness.commit(synced=False)
    harness.produce()
    harness.commit(synced=False)
    harness.end_syncs()
    assert (harness.log.flushed_end, harness.log.log_end_offset) == (1, 2)


def test_a_sync_that_started_before_a_truncation_is_ignored() -> None:
    harness = LogHarness()
    harness.produce(batch(4))
    harness.produce(batch(4))
    harness.log.syncs.flush(harness.turn)
    harness.commit(synced=False)
    harness.log.truncate_to(harness.turn, 4)
    harness.produce(batch(4))
    harness.commit(synced=False)
    harness.end_syncs()
    assert harness.log.flushed_end == 0


def test_a_failed_sync_takes_the_log_offline() -> None:
    harness = LogHarness()
    harness.produce()
    harness.log.syncs.flush(harness.turn)
    harness.commit(synced=False)
    harness.end_syncs(errnos.EIO)
    assert harness.log.flushed_end == 0
    assert refused_with(harness) == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_failed_sync_of_a_deleted_log_of_the_same_name_is_ignored() -> None:
    """Seed 720696: the sync had waited for another one, and meanwhile the file was deleted."""
    tokens = count(1)
    earlier_log = PartitionLog(TP, DIRECTORY, SimDisk(), LogConfig(), sync_tokens=tokens)
    earlier_log.open(Turn(), RestartKind.CLEAN)
    token = earlier_log.syncs.sync_file(Turn(), earlier_log.chain.active.path)
    harness = LogHarness()
    harness.log = PartitionLog(TP, DIRECTORY, SimDisk(), LogConfig(), sync_tokens=tokens)
    harness.log.open(harness.turn, RestartKind.CLEAN)
    harness.log.syncs.on_synced(SyncCompleted(harness.log.chain.active.path, token, errnos.ENOENT))
    harness.produce()
    assert not harness.log.failure


def test_flush_messages_limits_how_many_unsynced_records_are_acknowledged() -> None:
    for messages, counted in ((1, 0), (3, 2), (100, 5)):
        harness = LogHarness(LogConfig(flush_messages=messages))
        harness.produce(batch(5))
        harness.commit()
        assert harness.log.acknowledgeable_end == counted
        assert harness.log.syncs.needs_flush(0) == (messages <= 5)


def test_flush_ms_counts_from_the_last_flush() -> None:
    harness = LogHarness(LogConfig(flush_ms=1000))
    assert not harness.log.syncs.needs_flush(5000)
    harness.produce()
    harness.turn.now_ms = 500
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    harness.produce()
    assert not harness.log.syncs.needs_flush(1499)
    assert harness.log.syncs.needs_flush(1500)


def test_a_lookup_by_timestamp_ignores_unwritten_batches() -> None:
    harness = LogHarness(LogConfig(index_interval_bytes=0))
    for n in range(5):
        harness.produce(batch(timestamp=WALL_MS + n))
    harness.commit()
    for n in range(5, 9):
        harness.produce(batch(timestamp=WALL_MS + n))
    log = harness.log
    assert log.offset_for_timestamp(WALL_MS + 3) == (3, WALL_MS + 3, 0)
    assert log.offset_for_timestamp(WALL_MS + 7) is None
    assert log.read(2, 10_000, 9).next_offset == 5
    log.chain.active.indexes.rebuild()
    harness.commit()
    for offset in range(9):
        assert log.read(offset, 1, 9).first_offset == offset
    assert log.offset_for_timestamp(WALL_MS + 7) == (7, WALL_MS + 7, 0)
    assert log.max_timestamp() == (8, WALL_MS + 8)


def test_truncating_unwritten_batches_keeps_the_timestamps_of_earlier_ones() -> None:
    harness = LogHarness(LogConfig(index_interval_bytes=150))
    for n in range(3):
        harness.produce(batch(timestamp=WALL_MS + n))
    harness.log.truncate_to(harness.turn, 2)
    harness.commit()
    assert harness.log.offset_for_timestamp(WALL_MS + 1) == (1, WALL_MS + 1, 0)
    assert harness.log.max_timestamp() == (1, WALL_MS + 1)


def test_the_largest_timestamp_ignores_records_below_the_log_start() -> None:
    harness = LogHarness()
    for stamps in ((9, 1, 4), (2, 3), (3, 1)):
        records = [Record(b"v", timestamp=WALL_MS + at) for at in stamps]
        harness.produce(bytearray(build_batch(records)))
    harness.commit()
    log = harness.log
    log.set_high_watermark(7)
    outcomes = []
    for start in range(8):
        log.advance_log_start(harness.turn, start)
        outcomes.append(log.max_timestamp())
    expected = [(0, 9), (2, 4), (2, 4), (4, 3), (4, 3), (5, 3), (6, 1)]
    assert outcomes[:7] == [(offset, WALL_MS + at) for offset, at in expected]
    assert outcomes[7] == (-1, -1)
