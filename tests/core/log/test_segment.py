"""A segment finds the right batches after a truncation, and in spite of damaged indexes."""

from __future__ import annotations

import struct
from collections.abc import Iterable

import pytest

from kcluster.config import LogConfig
from kcluster.core.log.index import TIME_ENTRY_BYTES
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.scan import CHECK_BYTES, checked_batches
from kcluster.core.log.segment import KNOWN_POSITIONS, RELATIVE_OFFSET_MAX
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_rewriting import empty_batch
from tests.support.core.log.filled import active
from tests.support.core.log.harness import LogHarness, batch, forged
from tests.support.core.log.transacting import end, read_committed, transactional

BASE = 2**40
"""The first offset of the logs. It does not fit into an index, which has relative offsets."""


def empty_log(index_interval_bytes: int = 0) -> LogHarness:
    harness = LogHarness(LogConfig(index_interval_bytes=index_interval_bytes))
    harness.log.truncate_fully(harness.turn, BASE)
    harness.commit()
    return harness


def produce(harness: LogHarness, timestamps: Iterable[int], *, count: int = 1) -> None:
    for timestamp in timestamps:
        harness.produce(batch(count, timestamp=timestamp))


def responses(harness: LogHarness) -> list[object]:
    """What the log responds to reads and to lookups by timestamp."""
    log = harness.log
    end_offset = log.log_end_offset
    return [
        log.max_timestamp(),
        *(log.offset_for_timestamp(timestamp) for timestamp in range(0, 700, 50)),
        *(log.read_bytes(offset, 1, end_offset) for offset in range(BASE, end_offset)),
    ]


# --- truncation -----------------------------------------------------------------------------

TIMESTAMPS = [100, 400, 300, 500, 600]


@pytest.mark.parametrize("index_interval_bytes", [0, 4096])
@pytest.mark.parametrize(("written", "kept"), [(5, 0), (5, 1), (5, 3), (0, 3), (1, 3), (3, 3)])
def test_a_truncated_segment_equals_one_that_never_had_the_removed_batches(
    written: int, kept: int, index_interval_bytes: int
) -> None:
    """The first `written` batches are in the file, and the others wait for their write."""
    truncated = empty_log(index_interval_bytes)
    produce(truncated, TIMESTAMPS[:written], count=2)
    truncated.commit()
    produce(truncated, TIMESTAMPS[written:], count=2)
    truncated.log.truncate_to(truncated.turn, BASE + 2 * kept + 1)
    expected = empty_log(index_interval_bytes)
    produce(expected, TIMESTAMPS[:kept], count=2)
    assert truncated.log.chain.active.end_offset == expected.log.chain.active.end_offset
    for harness in (truncated, expected):
        produce(harness, [200, 250], count=3)
        harness.commit()
    assert responses(truncated) == responses(expected)
    assert truncated.log.chain.active.indexes.encode() == expected.log.chain.active.indexes.encode()


def test_the_timestamp_of_a_removed_batch_does_not_return_with_the_next_truncation() -> None:
    harness = empty_log()
    for timestamps, kept in (([100, 900], 1), ([200, 300], 2)):
        produce(harness, timestamps)
        harness.commit()
        harness.log.truncate_to(harness.turn, BASE + kept)
    assert harness.log.max_timestamp() == (BASE + 1, 200)


def test_unwritten_batches_in_place_of_those_of_an_earlier_process_are_not_read() -> None:
    harness = empty_log()
    produce(harness, TIMESTAMPS)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.truncate_to(harness.turn, BASE + 1)
    produce(harness, [200, 300])
    assert log.offset_for_timestamp(250) is None


def test_records_in_place_of_truncated_ones_are_synced_again() -> None:
    """INV-18."""
    harness = empty_log()
    produce(harness, TIMESTAMPS)
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    harness.log.truncate_to(harness.turn, BASE + 2)
    harness.commit()
    produce(harness, [200])
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    harness.disk.lose_power()
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == BASE + 3


def test_a_truncation_deletes_the_index_files_that_describe_the_removed_batches() -> None:
    harness = empty_log()
    produce(harness, TIMESTAMPS)
    harness.shut_down()
    harness.log.truncate_to(harness.turn, BASE + 2)
    harness.commit()
    assert not [path for path in harness.disk.files if path.endswith("index")]
    segment = harness.log.chain.active
    assert segment.paths() == [segment.path]


def test_a_truncation_makes_no_records_count_as_synced() -> None:
    harness = empty_log()
    produce(harness, TIMESTAMPS)
    harness.commit()
    harness.log.truncate_to(harness.turn, BASE + 2)
    assert harness.log.chain.durable_end(BASE) == BASE


def test_a_segment_that_was_truncated_to_nothing_has_no_aborted_transactions() -> None:
    harness = LogHarness()
    harness.produce(transactional(7))
    end(harness, 7, is_commit=False)
    harness.commit()
    harness.log.truncate_to(harness.turn, 0)
    harness.produce(transactional(7))
    end(harness, 7, is_commit=True)
    harness.commit()
    harness.log.set_high_watermark(2)
    assert [record.offset for record in read_committed(harness.log, 0)] == [0]


def test_an_unwritten_batch_can_be_truncated_after_the_cache_of_positions_was_full() -> None:
    harness = empty_log(index_interval_bytes=4096)
    produce(harness, [100], count=2)
    harness.commit()
    produce(harness, [100] * KNOWN_POSITIONS, count=2)
    harness.log.read(BASE + 1, 1, BASE + 2)
    harness.log.truncate_to(harness.turn, BASE + 3)
    harness.commit()
    assert harness.log.log_end_offset == BASE + 2


def test_the_first_batch_after_a_truncation_can_be_truncated_before_it_is_written() -> None:
    """The cache of positions is full, so it forgets the position of the first truncation."""
    harness = empty_log(index_interval_bytes=4096)
    produce(harness, [100, 100], count=2)
    harness.commit()
    produce(harness, [100] * KNOWN_POSITIONS, count=2)
    harness.log.truncate_to(harness.turn, BASE + 3)
    produce(harness, [200], count=2)
    harness.log.truncate_to(harness.turn, BASE + 3)
    assert harness.log.log_end_offset == BASE + 2


@pytest.mark.parametrize("restart", RestartKind)
def test_the_first_batch_after_a_restart_can_be_truncated_before_it_is_written(
    restart: RestartKind,
) -> None:
    harness = empty_log()
    produce(harness, [100])
    harness.shut_down()
    log = harness.reopen(restart)
    produce(harness, [200], count=2)
    log.truncate_to(harness.turn, BASE + 2)
    assert log.log_end_offset == BASE + 1


def test_a_read_is_not_disturbed_by_index_entries_of_unwritten_batches() -> None:
    harness = empty_log()
    produce(harness, [100], count=2)
    harness.commit()
    produce(harness, [200, 300], count=2)
    assert harness.log.offset_for_timestamp(101) == (BASE + 1, 101, 0)
    assert harness.log.offset_for_timestamp(250) is None
    position, _ = harness.log.chain.active.find_batch(BASE + 3)
    assert position == len(active(harness))


# --- damaged indexes ------------------------------------------------------------------------

BATCH_BYTES = len(batch(2))


def shut_down_log() -> LogHarness:
    """A log with five batches of two records, and an index entry for each but the first."""
    harness = empty_log()
    produce(harness, [100, 200, 300, 400, 500], count=2)
    harness.shut_down()
    return harness


@pytest.mark.parametrize(
    "entries",
    [
        pytest.param([(3, 2 * BATCH_BYTES), (9, 4 * BATCH_BYTES)], id="a later batch"),
        pytest.param([(3, BATCH_BYTES + 1), (9, 4 * BATCH_BYTES)], id="no batch"),
        pytest.param([(3, 5 * BATCH_BYTES)], id="beyond the file"),
        pytest.param([(10, BATCH_BYTES)], id="beyond the log"),
    ],
)
def test_an_offset_index_with_a_wrong_entry_changes_no_response(
    entries: list[tuple[int, int]],
) -> None:
    harness = shut_down_log()
    expected = responses(harness)
    path = harness.log.chain.active.indexes.offset_path
    harness.disk.files[path].data[:] = b"".join(struct.pack(">ii", *entry) for entry in entries)
    log = harness.reopen(RestartKind.CLEAN)
    assert log.read(BASE + 3, 1, BASE + 10).first_offset == BASE + 2
    assert responses(harness) == expected


@pytest.mark.parametrize(
    "entries",
    [
        pytest.param([(101, 7), (501, 9)], id="a later batch"),
        pytest.param([(10, 1), (20, 3), (30, 5), (501, 9)], id="earlier timestamps"),
        pytest.param([(101, 1), (900, 9)], id="another timestamp"),
        pytest.param([(101, 1), (900, 10)], id="beyond the log"),
    ],
)
def test_a_time_index_with_a_wrong_entry_changes_no_response(
    entries: list[tuple[int, int]],
) -> None:
    harness = shut_down_log()
    expected = responses(harness)
    path = harness.log.chain.active.indexes.time_path
    harness.disk.files[path].data[:] = b"".join(struct.pack(">qi", *entry) for entry in entries)
    harness.reopen(RestartKind.CLEAN)
    assert responses(harness) == expected


@pytest.mark.parametrize("kept_entries", [0, 1])
def test_the_largest_timestamp_is_found_when_the_time_index_has_lost_its_end(
    kept_entries: int,
) -> None:
    """Otherwise retention would delete the segment too early."""
    harness = empty_log()
    produce(harness, [100, 600, 200, 300])
    harness.shut_down()
    path = harness.log.chain.active.indexes.time_path
    del harness.disk.files[path].data[kept_entries * TIME_ENTRY_BYTES :]
    assert harness.reopen(RestartKind.CLEAN).max_timestamp() == (BASE + 1, 600)


@pytest.mark.parametrize("unwritten_timestamp", [50, 501, 600])
def test_a_rebuild_of_the_indexes_does_not_forget_an_unwritten_batch(
    unwritten_timestamp: int,
) -> None:
    rebuilt = shut_down_log()
    expected = shut_down_log()
    for harness in (rebuilt, expected):
        produce(harness, [unwritten_timestamp])
    rebuilt.log.chain.active.indexes.rebuild()
    for harness in (rebuilt, expected):
        harness.commit()
    assert responses(rebuilt) == responses(expected)


# --- damaged batches ------------------------------------------------------------------------


def test_a_check_that_begins_in_the_middle_of_a_sound_segment_finds_no_damage() -> None:
    harness = shut_down_log()
    log = harness.reopen(RestartKind.CLEAN)
    data, _ = log.read_bytes(BASE + 2, 1 << 20, BASE + 10)
    assert data == active(harness)[BATCH_BYTES:]


def test_a_batch_is_checked_even_if_the_batches_around_it_were_read_before() -> None:
    harness = shut_down_log()
    active(harness)[2 * BATCH_BYTES - 1] ^= 1
    log = harness.reopen(RestartKind.CLEAN)
    log.read(BASE, 1, BASE + 10)
    log.read(BASE + 4, 1, BASE + 10)
    with pytest.raises(CorruptLogError, match="CRC"):
        log.read(BASE + 2, 1, BASE + 10)


IMPOSSIBLE_FIELDS = [
    {"magic": 1},
    {"length": 9, "crc": 0},  # it ends with the CRC, which then covers no bytes
    {"length": BATCH_BYTES},
    {"last_offset_delta": -1},
    {"base_offset": BASE - 1},
    {"base_offset": BASE + RELATIVE_OFFSET_MAX},
]


def with_second_batch(**fields: int) -> LogHarness:
    """A log whose second batch has these header fields, and a correct CRC."""
    harness = empty_log()
    harness.produce(batch(2), epoch=1)
    harness.commit()
    active(harness).extend(forged(batch(2, base_offset=BASE + 2, leader_epoch=1), **fields))
    return harness


@pytest.mark.parametrize("fields", IMPOSSIBLE_FIELDS, ids=str)
def test_an_impossible_header_is_reported_when_a_read_begins_there(fields: dict[str, int]) -> None:
    segment = with_second_batch(**fields).log.chain.active
    with pytest.raises(CorruptLogError):
        next(segment.headers(BATCH_BYTES, 2 * BATCH_BYTES))


@pytest.mark.parametrize("fields", [*IMPOSSIBLE_FIELDS, {"leader_epoch": 0}], ids=str)
def test_an_impossible_header_fails_the_check_in_spite_of_its_crc(fields: dict[str, int]) -> None:
    harness = with_second_batch(**fields)
    path = harness.log.chain.active.path
    batches = checked_batches(harness.disk, path, (0, 2 * BATCH_BYTES), BASE)
    next(batches)
    with pytest.raises(CorruptLogError):
        next(batches)


def test_a_batch_that_is_larger_than_one_read_of_the_check_survives_a_restart() -> None:
    harness = LogHarness(LogConfig(max_message_bytes=2 * CHECK_BYTES))
    harness.produce(batch(size=CHECK_BYTES))
    harness.commit()
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == 1


def test_the_last_offset_that_fits_into_a_segment_survives_a_restart() -> None:
    harness = LogHarness()
    harness.replicate(empty_batch(0, RELATIVE_OFFSET_MAX - 1, leader_epoch=0))
    harness.produce()
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).log_end_offset == RELATIVE_OFFSET_MAX + 1
