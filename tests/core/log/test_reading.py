"""Reading by offset: whole batches without gaps, within the limits of offsets and bytes."""

from __future__ import annotations

import pytest

from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batch_rewriting import empty_batch
from tests.support.core.log.harness import LogHarness, batch

BATCH_BYTES = len(batch(3))
ALL_BYTES = 1 << 20


def two_segments() -> LogHarness:
    """Return a log with batches of three records: 0 and 3 in one segment, 6 and 9 in the next."""
    harness = LogHarness()
    harness.produce(batch(3))
    harness.produce(batch(3))
    harness.log.roll(harness.turn)
    harness.produce(batch(3))
    harness.produce(batch(3))
    harness.commit()
    return harness


# --- the limit of offsets -------------------------------------------------------------------


def test_the_log_end_can_be_read_but_no_later_offset() -> None:
    log = two_segments().log
    assert log.read(12, ALL_BYTES, upto=12) == ([], 0, 12, 12)
    with pytest.raises(ApiError) as caught:
        log.read(13, ALL_BYTES, upto=13)
    assert caught.value.code == ErrorCode.OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize(("upto", "next_offset"), [(4, 3), (6, 6), (7, 6), (11, 9)])
def test_a_read_ends_before_a_batch_that_reaches_beyond_its_limit(
    upto: int, next_offset: int
) -> None:
    """INV-16: the next read begins at that batch, so none of its records is skipped."""
    result = two_segments().log.read(1, ALL_BYTES, upto)
    assert result.first_offset == 0
    assert result.next_offset == next_offset
    assert result.size == next_offset // 3 * BATCH_BYTES


def test_a_read_stays_at_its_offset_if_its_first_batch_reaches_beyond_the_limit() -> None:
    log = two_segments().log
    assert log.read(4, ALL_BYTES, upto=5) == ([], 0, 4, 4)
    assert list(log.read_records(4, upto=5)) == []


def test_headers_are_read_up_to_the_limit() -> None:
    headers = two_segments().log.headers(4, upto=9)
    assert [header[Field.BASE_OFFSET] for header in headers] == [3, 6]


# --- the limit of bytes ---------------------------------------------------------------------


@pytest.mark.parametrize("batches", [1, 2, 3, 4])
@pytest.mark.parametrize("spare_bytes", [0, BATCH_BYTES - 1])
@pytest.mark.parametrize("at_least_one", [False, True])
def test_a_read_returns_the_batches_that_fit_into_its_bytes(
    batches: int, spare_bytes: int, at_least_one: bool
) -> None:
    max_bytes = batches * BATCH_BYTES + spare_bytes
    result = two_segments().log.read(0, max_bytes, 12, at_least_one)
    assert result.size == batches * BATCH_BYTES
    assert result.next_offset == batches * 3


def test_a_read_from_the_middle_of_a_segment_keeps_both_limits() -> None:
    harness = LogHarness()
    for _ in range(5):
        harness.produce(batch(3))
    harness.commit()
    max_bytes = 2 * BATCH_BYTES
    assert harness.log.read(6, max_bytes, upto=9, at_least_one=False).next_offset == 9
    assert harness.log.read(6, max_bytes, upto=15, at_least_one=False).next_offset == 12


def test_a_read_that_just_fits_does_not_skip_the_batches_of_the_current_turn() -> None:
    harness = two_segments()
    harness.produce(batch(3))
    result = harness.log.read(6, 2 * BATCH_BYTES, upto=15)
    assert result.size == 2 * BATCH_BYTES
    assert result.next_offset == 12


def test_a_batch_that_exceeds_the_bytes_is_returned_only_on_demand() -> None:
    """REP-11."""
    log = two_segments().log
    assert log.read(0, BATCH_BYTES - 1, 12, at_least_one=True).next_offset == 3
    assert log.read(0, BATCH_BYTES - 1, 12, at_least_one=False) == ([], 0, 0, 0)


# --- empty batches --------------------------------------------------------------------------


def test_a_follower_leaves_out_empty_batches_only_at_the_start_of_a_read() -> None:
    harness = LogHarness()
    harness.replicate(empty_batch(0, 4, leader_epoch=0))
    records = batch(3, base_offset=5, leader_epoch=0)
    harness.replicate(records)
    harness.log.roll(harness.turn)
    later = empty_batch(8, 9, leader_epoch=0) + batch(base_offset=10, leader_epoch=0)
    harness.replicate(later)
    harness.commit()
    result = harness.log.read(0, ALL_BYTES, upto=11, skips_empty=True)
    assert (result.first_offset, result.next_offset) == (5, 11)
    assert result.size == len(records) + len(later)


# --- damage ---------------------------------------------------------------------------------


def test_a_file_that_has_lost_its_end_takes_the_log_offline() -> None:
    harness = two_segments()
    del harness.disk.files[harness.log.chain.active.path].data[-1]
    with pytest.raises(CorruptLogError):
        harness.log.read_bytes(9, ALL_BYTES, upto=12)
    assert harness.log.failure
    assert harness.log.is_damaged


def test_a_damaged_header_takes_the_log_offline() -> None:
    harness = two_segments()
    harness.disk.files[harness.log.chain.active.path].data[BATCH_BYTES:] = bytes(BATCH_BYTES)
    with pytest.raises(CorruptLogError):
        list(harness.log.headers(0, upto=12))
    assert harness.log.failure
    assert harness.log.is_damaged


def test_damage_that_the_check_of_a_segment_finds_takes_the_log_offline() -> None:
    harness = two_segments()
    harness.shut_down()
    harness.disk.files[harness.log.chain.items[0].path].data[-1] ^= 1
    log = harness.reopen(RestartKind.CLEAN)
    with pytest.raises(CorruptLogError):
        log.verify_segment(0)
    assert log.failure
    assert log.is_damaged
