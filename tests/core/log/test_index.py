"""The indexes of a segment, compared with lists of pairs."""

from __future__ import annotations

import struct

from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.log.index import OffsetIndex, TimeIndex

RISING = st.lists(st.tuples(st.integers(0, 2**31 - 1), st.integers(0, 2**31 - 1)), max_size=50).map(
    lambda pairs: list(
        zip(sorted({a for a, _ in pairs}), sorted({b for _, b in pairs}), strict=False)
    )
)


def offset_index(pairs: list[tuple[int, int]]) -> OffsetIndex:
    index = OffsetIndex()
    for pair in pairs:
        index.append(*pair)
    return index


@given(RISING, st.integers(0, 2**31 - 1))
def test_floor_is_the_last_entry_not_above(pairs: list[tuple[int, int]], target: int) -> None:
    index = offset_index(pairs)
    assert index.floor_slot(target) == sum(offset <= target for offset, _ in pairs) - 1
    assert index.slot_for_position(target) == sum(at <= target for _, at in pairs) - 1


@given(RISING)
def test_offset_index_file_is_kafkas_big_endian_pairs(pairs: list[tuple[int, int]]) -> None:
    data = offset_index(pairs).encode_file()
    assert data == b"".join(struct.pack(">ii", *pair) for pair in pairs)
    decoded = OffsetIndex.decode(data)
    assert decoded is not None
    assert list(zip(decoded.offsets, decoded.positions, strict=True)) == pairs


@given(RISING, st.integers(0, 2**31 - 1))
def test_a_truncated_offset_index_has_only_positions_below_the_size(pairs: list, size: int) -> None:
    index = offset_index(pairs)
    index.truncate(size)
    assert list(index.positions) == [at for _, at in pairs if at < size]
    assert len(index.offsets) == len(index.positions)


@given(
    st.lists(st.tuples(st.integers(-1, 2**62), st.integers(0, 9)), max_size=40),
    st.integers(-1, 2**62),
)
def test_the_time_index_keeps_only_ascending_timestamps(steps: list, target: int) -> None:
    index = TimeIndex()
    kept_entries = []
    offset = 0
    for timestamp, step in steps:
        offset += step + 1
        index.append_if_later(timestamp, offset)
        if timestamp >= 0 and (not kept_entries or timestamp > kept_entries[-1][0]):
            kept_entries.append((timestamp, offset))
    assert list(zip(index.timestamps, index.offsets, strict=True)) == kept_entries
    assert index.encode_file() == b"".join(struct.pack(">qi", *entry) for entry in kept_entries)
    assert index.slot_before(target) == sum(t < target for t, _ in kept_entries) - 1
    decoded = TimeIndex.decode(index.encode_file())
    assert decoded is not None
    assert list(zip(decoded.timestamps, decoded.offsets, strict=True)) == kept_entries


def test_an_offset_index_is_stored_as_in_kafka() -> None:
    assert offset_index([(1, 70), (4, 300)]).encode_file() == struct.pack(">iiii", 1, 70, 4, 300)


def test_the_time_index_has_no_entry_for_a_missing_or_repeated_timestamp() -> None:
    index = TimeIndex()
    for offset, timestamp in enumerate([-1, 0, 5, 5, 3]):
        index.append_if_later(timestamp, offset)
    assert index.encode_file() == struct.pack(">qiqi", 0, 1, 5, 2)


def test_sealing_adds_the_largest_timestamp_unless_it_is_there() -> None:
    index = TimeIndex()
    index.append_if_later(100, 1)
    assert index.encode_file(100, 5) == struct.pack(">qi", 100, 1)
    assert index.encode_file(101, 5) == struct.pack(">qiqi", 100, 1, 101, 5)
    assert len(index) == 1


def test_an_incomplete_or_unordered_index_file_is_refused() -> None:
    assert OffsetIndex.decode(bytes(7)) is None
    assert TimeIndex.decode(bytes(13)) is None
    assert OffsetIndex.decode(struct.pack(">iiii", 5, 1, 5, 2)) is None
    assert OffsetIndex.decode(struct.pack(">iiii", 5, 2, 6, 2)) is None
    assert TimeIndex.decode(struct.pack(">qiqi", 5, 2, 4, 3)) is None
    assert TimeIndex.decode(struct.pack(">qiqi", 4, 3, 5, 2)) is None
