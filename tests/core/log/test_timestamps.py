"""A lookup by timestamp names the first matching record, so a consumer that starts there misses
none."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_rewriting import empty_batch
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.log.harness import LogHarness, batch


class Emptied(NamedTuple):
    """A batch whose one record compaction has removed."""

    max_timestamp: int


Timestamps = list[int]
"""The timestamps of the records of one batch."""


def append(harness: LogHarness, timestamps: Timestamps | Emptied) -> None:
    offset = harness.log.log_end_offset
    if isinstance(timestamps, Emptied):
        harness.replicate(empty_batch(offset, offset, 0, timestamps.max_timestamp))
    else:
        records = [Record(b"v", timestamp=timestamp) for timestamp in timestamps]
        harness.replicate(build_batch(records, base_offset=offset, leader_epoch=0))


SEGMENTS: dict[str, list[list[Timestamps | Emptied]]] = {
    "in no order": [[[9, 1, 9], [2], [4, 3]], [[1], [3, 2]], [[2]]],
    "the same in each segment": [[[1, 5]], [[5]], [[5, 2]]],
    "the largest was removed": [[[2]], [[1], Emptied(9), [4], [3]], [[3]]],
    "the removed one hides the first": [[[5]], [Emptied(9), [5]], [Emptied(8), [5]]],
    "the removed one hides a smaller": [[Emptied(8), [3]], [Emptied(9), [5]]],
    "a segment without records": [[[0]], [Emptied(9)], [Emptied(8), [0]]],
    "no timestamps": [[[-1]], [Emptied(9), [-1]]],
}


@pytest.mark.parametrize("name", SEGMENTS)
def test_lookups_agree_with_the_records_wherever_the_log_starts(name: str) -> None:
    harness = LogHarness()
    log = harness.log
    for batches in SEGMENTS[name]:
        for timestamps in batches:
            append(harness, timestamps)
        log.roll(harness.turn)
    harness.commit()
    log.set_high_watermark(log.log_end_offset)
    for start in range(log.log_end_offset + 1):
        log.advance_log_start(harness.turn, start)
        harness.commit()
        records = log.read_records(start, log.log_end_offset)
        stamped = [(record.offset, record.timestamp) for record in records if record.timestamp >= 0]
        largest = max(stamped, key=lambda record: record[1], default=(-1, -1))
        assert log.max_timestamp() == largest, f"from offset {start}"
        for wanted in range(11):
            matches = [(offset, ms, 0) for offset, ms in stamped if ms >= wanted]
            first_match = matches[0] if matches else None
            assert log.offset_for_timestamp(wanted) == first_match, f"from offset {start}"


@pytest.mark.parametrize("index_interval_bytes", [0, 4096])
@pytest.mark.parametrize(
    ("written", "largest"),
    [([], (0, 2)), ([3, 5, 5, 4], (2, 5)), ([3, 4, 5], (3, 5)), ([5, 3], (1, 5))],
)
def test_the_largest_timestamp_ignores_the_batches_of_the_current_turn(
    written: list[int], largest: tuple[int, int], index_interval_bytes: int
) -> None:
    """A broker may handle Produce and ListOffsets in one turn."""
    harness = LogHarness(LogConfig(index_interval_bytes=index_interval_bytes))
    append(harness, [2])
    harness.log.roll(harness.turn)
    for timestamp in written:
        append(harness, [timestamp])
    harness.commit()
    for timestamp in (7, 8, 9):
        append(harness, [timestamp])
        assert harness.log.max_timestamp() == largest
        assert harness.log.offset_for_timestamp(timestamp) is None


def test_a_lookup_in_a_damaged_batch_takes_the_log_offline() -> None:
    harness = LogHarness()
    harness.produce(batch(3))
    harness.shut_down()
    harness.disk.files[harness.log.chain.active.path].data[-2] ^= 1
    log = harness.reopen(RestartKind.CLEAN)
    with pytest.raises(CorruptLogError):
        log.offset_for_timestamp(0)
    assert log.failure
    assert log.is_damaged
