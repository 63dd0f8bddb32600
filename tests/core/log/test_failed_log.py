"""A log after a failed write or sync: what is on its disk is unknown, so it promises nothing more
(INV-15)."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest

from kcluster.core.turn import SyncCompleted
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.log.bench import Bench, batch
from tests.support.core.log.transacting import end, transactional


def test_a_failed_write_commits_no_record() -> None:
    bench = Bench()
    bench.produce(batch(1))
    bench.produce(batch(2))
    bench.commit()
    bench.log.set_high_watermark(1)
    bench.produce(batch(2))
    bench.refuse_next_write()
    bench.commit()
    assert bench.log.log_end_offset == 3
    assert bench.log.high_watermark == 1


def test_a_failed_write_leaves_no_high_watermark_beyond_the_log_end() -> None:
    bench = Bench()
    bench.produce(batch(2))
    bench.log.high_watermark = 2  # `set_high_watermark` refuses records that are not written.
    bench.refuse_next_write()
    bench.commit()
    assert bench.log.high_watermark == bench.log.log_end_offset == 0


def test_a_failed_write_keeps_the_written_records_of_every_segment() -> None:
    bench = Bench()
    bench.produce(batch(2))
    bench.log.roll(bench.turn)
    bench.produce(batch(2))
    bench.commit()
    content = bench.content()
    bench.produce(batch(2))
    bench.refuse_next_write(2)
    bench.commit()
    assert bench.log.failure
    bench.reopen()
    assert bench.content() == content


def test_the_writes_to_two_segments_may_both_fail() -> None:
    bench = Bench()
    bench.produce(batch(2))
    bench.log.roll(bench.turn, creates_file=False)
    bench.produce(batch(2))
    bench.refuse_next_write(0, errno.ENOSPC)
    bench.refuse_next_write(2, errno.EIO)
    bench.commit()
    assert bench.log.failure.endswith("ENOSPC")
    assert bench.log.segment_sizes() == [(0, 0)]
    assert bench.reopen().log_end_offset == 0


def test_no_buffer_of_a_request_is_kept_after_a_failed_write() -> None:
    bench = Bench()
    data = batch(3)
    bench.produce(data)
    bench.refuse_next_write()
    bench.commit()
    data.append(0)  # This raises BufferError while a view of the buffer exists.


@pytest.mark.parametrize("append", [Bench.produce, Bench.replicate])
def test_a_failed_log_accepts_no_batch(append: Callable[[Bench, bytearray], object]) -> None:
    bench = Bench()
    bench.produce()
    bench.refuse_next_write()
    bench.commit()
    with pytest.raises(ApiError) as caught:
        append(bench, batch(leader_epoch=0))
    assert caught.value.code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_failed_log_accepts_no_marker() -> None:
    bench = Bench()
    bench.produce(transactional(1))
    bench.commit()
    bench.produce()
    bench.refuse_next_write()
    bench.commit()
    with pytest.raises(ApiError) as caught:
        end(bench, 1)
    assert caught.value.code == ErrorCode.KAFKA_STORAGE_ERROR
    assert bench.log.log_end_offset == 1


def test_a_failed_sync_of_a_sealed_segment_takes_the_log_offline() -> None:
    bench = Bench()
    bench.produce()
    bench.log.roll(bench.turn)
    bench.commit(synced=False)
    bench.end_syncs(errno.EIO)
    assert bench.log.failure.endswith("EIO")
    assert bench.log.is_damaged


def test_a_sync_that_succeeds_after_a_failed_one_makes_nothing_durable() -> None:
    """The kernel has dropped the pages that it could not write, so the second sync skips them."""
    bench = Bench()
    for _ in range(2):
        bench.produce()
        bench.log.syncs.flush(bench.turn)
        bench.commit(synced=False)
    first, second = bench.syncs
    bench.log.syncs.on_synced(SyncCompleted(first.path, first.token, errno.EIO))
    bench.log.syncs.on_synced(SyncCompleted(second.path, second.token, 0))
    assert bench.log.flushed_end == 0


def test_a_log_writes_and_syncs_nothing_after_a_failed_sync() -> None:
    bench = Bench()
    bench.produce(transactional(1))
    end(bench, 1, is_commit=False)
    bench.log.syncs.flush(bench.turn)
    bench.commit(synced=False)
    bench.end_syncs(errno.EIO)
    bench.log.syncs.flush(bench.turn)
    bench.log.save_indexes(bench.turn)
    bench.log.close(bench.turn)
    assert bench.turn.disk == []
