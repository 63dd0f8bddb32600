"""A log after a failed write or sync: what is on its disk is unknown, so it promises nothing more
(INV-15)."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest

from kcluster.core.turn import SyncCompleted
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.log.harness import LogHarness, batch
from tests.support.core.log.transacting import end, transactional


def test_a_failed_write_commits_no_record() -> None:
    harness = LogHarness()
    harness.produce(batch(1))
    harness.produce(batch(2))
    harness.commit()
    harness.log.set_high_watermark(1)
    harness.produce(batch(2))
    harness.refuse_next_write()
    harness.commit()
    assert harness.log.log_end_offset == 3
    assert harness.log.high_watermark == 1


def test_a_failed_write_leaves_no_high_watermark_beyond_the_log_end() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.log.high_watermark = 2  # `set_high_watermark` refuses records that are not written.
    harness.refuse_next_write()
    harness.commit()
    assert harness.log.high_watermark == harness.log.log_end_offset == 0


def test_a_failed_write_keeps_the_written_records_of_every_segment() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.log.roll(harness.turn)
    harness.produce(batch(2))
    harness.commit()
    content = harness.content()
    harness.produce(batch(2))
    harness.refuse_next_write(2)
    harness.commit()
    assert harness.log.failure
    harness.reopen()
    assert harness.content() == content


def test_the_writes_to_two_segments_may_both_fail() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.log.roll(harness.turn, creates_file=False)
    harness.produce(batch(2))
    harness.refuse_next_write(0, errno.ENOSPC)
    harness.refuse_next_write(2, errno.EIO)
    harness.commit()
    assert harness.log.failure.endswith("ENOSPC")
    assert harness.log.segment_sizes() == [(0, 0)]
    assert harness.reopen().log_end_offset == 0


def test_no_buffer_of_a_request_is_kept_after_a_failed_write() -> None:
    harness = LogHarness()
    data = batch(3)
    harness.produce(data)
    harness.refuse_next_write()
    harness.commit()
    data.append(0)  # This raises BufferError while a view of the buffer exists.


@pytest.mark.parametrize("append", [LogHarness.produce, LogHarness.replicate])
def test_a_failed_log_accepts_no_batch(append: Callable[[LogHarness, bytearray], object]) -> None:
    harness = LogHarness()
    harness.produce()
    harness.refuse_next_write()
    harness.commit()
    with pytest.raises(ApiError) as caught:
        append(harness, batch(leader_epoch=0))
    assert caught.value.code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_failed_log_accepts_no_marker() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    harness.commit()
    harness.produce()
    harness.refuse_next_write()
    harness.commit()
    with pytest.raises(ApiError) as caught:
        end(harness, 1)
    assert caught.value.code == ErrorCode.KAFKA_STORAGE_ERROR
    assert harness.log.log_end_offset == 1


def test_a_failed_sync_of_a_sealed_segment_takes_the_log_offline() -> None:
    harness = LogHarness()
    harness.produce()
    harness.log.roll(harness.turn)
    harness.commit(synced=False)
    harness.end_syncs(errno.EIO)
    assert harness.log.failure.endswith("EIO")
    assert harness.log.is_damaged


def test_a_sync_that_succeeds_after_a_failed_one_makes_nothing_durable() -> None:
    """The kernel has dropped the pages that it could not write, so the second sync skips them."""
    harness = LogHarness()
    for _ in range(2):
        harness.produce()
        harness.log.syncs.flush(harness.turn)
        harness.commit(synced=False)
    first, second = harness.syncs
    harness.log.syncs.on_synced(SyncCompleted(first.path, first.token, errno.EIO))
    harness.log.syncs.on_synced(SyncCompleted(second.path, second.token, 0))
    assert harness.log.flushed_end == 0


def test_a_log_writes_and_syncs_nothing_after_a_failed_sync() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1, is_commit=False)
    harness.log.syncs.flush(harness.turn)
    harness.commit(synced=False)
    harness.end_syncs(errno.EIO)
    harness.log.syncs.flush(harness.turn)
    harness.log.save_indexes(harness.turn)
    harness.log.close(harness.turn)
    assert harness.turn.disk == []
