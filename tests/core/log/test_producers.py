"""The state of producers: next batches, repeated ones, and those that are refused."""

from __future__ import annotations

import struct

import pytest
from fastcrc import crc32
from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.log.producers import ProducerStates
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.records.batch_header import Header
from kcluster.wire.records.markers import Marker

LAST = 2**31 - 1


def header(producer: int, epoch: int, sequence: int, count: int) -> Header:
    return (0, 0, 0, 2, 0, 0, count - 1, 0, 0, producer, epoch, sequence, count)


def put(
    state: ProducerStates,
    sequence: int,
    count: int = 1,
    *,
    producer: int = 1,
    epoch: int = 0,
    offset: int = 0,
    timestamp: int = 0,
) -> None:
    state.update(header(producer, epoch, sequence, count), offset, timestamp)


def check(
    state: ProducerStates, sequence: int, count: int = 1, *, producer: int = 1, epoch: int = 0
):
    return state.check_sequence(producer, epoch, sequence, (sequence + count - 1) & LAST)


def refusal(state: ProducerStates, sequence: int, **more: int) -> ErrorCode:
    with pytest.raises(ApiError) as caught:
        check(state, sequence, **more)
    return caught.value.code


def test_an_unknown_producer_may_begin_with_any_sequence() -> None:
    assert check(ProducerStates(), 4711) is None


def test_the_last_five_batches_are_recognized_with_their_offsets() -> None:
    state = ProducerStates()
    for n in range(7):
        put(state, n * 3, 3, offset=100 + n * 10)
    for n in range(2, 7):
        duplicate = check(state, n * 3, 3)
        assert duplicate is not None
        assert duplicate[2:4] == (100 + n * 10, 102 + n * 10)
    assert refusal(state, 3, count=3) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert check(state, 21, 3) is None


def test_a_part_of_a_batch_is_not_taken_for_a_repeated_batch() -> None:
    state = ProducerStates()
    put(state, 0, 3)
    assert refusal(state, 0, count=2) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert refusal(state, 1, count=2) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_a_gap_between_sequences_is_refused() -> None:
    state = ProducerStates()
    put(state, 0)
    assert refusal(state, 2) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_sequences_wrap_to_zero() -> None:
    state = ProducerStates()
    put(state, LAST - 1, 2)
    assert check(state, 0) is None
    state = ProducerStates()
    put(state, LAST - 1, 4, offset=50)
    assert check(state, 2) is None
    duplicate = check(state, LAST - 1, 4)
    assert duplicate is not None
    assert duplicate[:4] == (LAST - 1, 1, 50, 53)


def test_a_new_producer_epoch_begins_with_sequence_zero() -> None:
    state = ProducerStates()
    put(state, 0, 5)
    assert refusal(state, 5, epoch=1) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert check(state, 0, epoch=1) is None
    put(state, 0, epoch=1)
    assert refusal(state, 5, epoch=0) == ErrorCode.INVALID_PRODUCER_EPOCH


def test_the_producer_with_the_oldest_append_is_removed_at_the_limit() -> None:
    state = ProducerStates(limit=2)
    put(state, 0, producer=1)
    put(state, 0, producer=2)
    put(state, 1, producer=1)
    put(state, 0, producer=3)
    assert sorted(state.last_batches()) == [1, 3]


def test_a_producer_expires_after_its_last_batch() -> None:
    state = ProducerStates()
    put(state, 0, producer=1, timestamp=1000)
    put(state, 0, producer=2, timestamp=1500)
    assert state.expire(1000) == 0
    assert state.expire(1001) == 1
    assert list(state.last_batches()) == [2]


def test_a_snapshot_has_kafkas_format() -> None:
    state = ProducerStates()
    put(state, 7, 3, producer=9, epoch=2, offset=100, timestamp=555)
    entry = struct.pack(">qhiqiqiq", 9, 2, 9, 102, 2, 555, -1, -1)
    body = struct.pack(">i", 1) + entry
    assert state.encode() == struct.pack(">hI", 1, crc32.iscsi(body)) + body


@given(
    st.lists(
        st.tuples(st.integers(1, 4), st.integers(0, 2), st.integers(0, LAST), st.integers(1, 9)),
        max_size=40,
    )
)
def test_a_snapshot_holds_the_whole_state(steps: list[tuple[int, int, int, int]]) -> None:
    state = ProducerStates(limit=3)
    offset = 0
    for producer, epoch, sequence, count in steps:
        put(state, sequence, count, producer=producer, epoch=epoch, offset=offset)
        offset += count
    copy = ProducerStates.decode(state.encode(), limit=3)
    assert copy.last_batches() == state.last_batches()
    assert list(copy.last_batches()) == list(state.last_batches()), "the order is the same, too"


def test_a_damaged_snapshot_is_refused() -> None:
    state = ProducerStates()
    put(state, 0)
    good = state.encode()
    for bad in (b"", good[:-1], good + b"x", good[:20] + b"\xff" + good[21:], b"\0\2" + good[2:]):
        with pytest.raises(CorruptLogError):
            ProducerStates.decode(bad)


def test_the_state_below_an_offset_and_the_later_batches_give_the_whole_state() -> None:
    appended = [(1, 0), (2, 0), (1, 1), (3, 0), (1, 2), (2, 1), (1, 3), (1, 4), (1, 5), (2, 2)]
    full_state = ProducerStates()
    for offset, (producer, sequence) in enumerate(appended):
        put(full_state, sequence, producer=producer, offset=offset)
    for start in range(len(appended) + 1):
        state = ProducerStates.decode(full_state.state_below(start).encode())
        assert not state.has_batch_at_or_after(start)
        assert not start or state.has_batch_at_or_after(start - 1) == (start > 1)
        for offset, (producer, sequence) in enumerate(appended[start:], start):
            put(state, sequence, producer=producer, offset=offset)
        assert state.last_batches() == full_state.last_batches()
        assert state.ids() == full_state.ids()


def test_after_a_restore_each_idempotent_producer_may_skip_sequences_once() -> None:
    state = ProducerStates()
    put(state, 7, 3, offset=100)
    put(state, 7, producer=2, offset=104)
    marker = Marker(is_commit=True, coordinator_epoch=1)
    state.end_transaction(header(2, 0, 0, 1), marker, high_watermark=104)
    state.allow_sequence_gaps()
    assert refusal(state, 20, producer=2) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert not state.knows_sequence(1)  # as for an unknown one, its batches must stay in order
    assert check(state, 20) is None
    assert check(state, 5, epoch=1) is None
    duplicate = check(state, 7, 3)
    assert duplicate is not None
    assert duplicate[2] == 100
    assert refusal(state, 3) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    put(state, 20)
    assert state.knows_sequence(1)
    assert refusal(state, 30) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert refusal(state, 5, epoch=1) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_after_a_restore_a_producer_of_the_first_coordinator_epoch_may_not_skip_either() -> None:
    state = ProducerStates()
    put(state, 7)
    marker = Marker(is_commit=True, coordinator_epoch=0)
    state.end_transaction(header(1, 0, 0, 1), marker, high_watermark=0)
    state.allow_sequence_gaps()
    assert refusal(state, 20) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


def test_a_broker_writes_nothing_for_a_fenced_producer() -> None:
    """TXN-5: a group coordinator writes the offsets of a transaction in the producer's name."""
    state = ProducerStates()
    put(state, 0, epoch=3)
    state.check_epoch(1, producer_epoch=3)
    with pytest.raises(ApiError) as caught:
        state.check_epoch(1, producer_epoch=2)
    assert caught.value.code == ErrorCode.INVALID_PRODUCER_EPOCH


@pytest.mark.parametrize(("count", "rest_bytes"), [(-8, 0), (8, 0), (0, 7)])
def test_a_snapshot_whose_size_contradicts_its_count_is_refused(
    count: int, rest_bytes: int
) -> None:
    """The CRC is correct."""
    body = struct.pack(">i", count) + bytes(rest_bytes)
    with pytest.raises(CorruptLogError):
        ProducerStates.decode(struct.pack(">hI", 1, crc32.iscsi(body)) + body)
