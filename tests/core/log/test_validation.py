"""Invalid batches are refused with Kafka's error codes, and leave the log unchanged."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kcluster.config import LogConfig
from kcluster.errors import ApiError, ErrorCode, InvalidRecords
from kcluster.wire.records import record_summaries
from kcluster.wire.records.batches import (
    Record,
    build_batch,
    crc_of,
    read_header,
    read_records,
)
from kcluster.wire.records.compression import Compression
from tests.support.core.log.harness import WALL_MS, LogHarness, batch, forged

REFUSED: dict[str, tuple[Callable[[], bytearray], ErrorCode]] = {
    "wrong crc": (lambda: forged(crc=1), ErrorCode.CORRUPT_MESSAGE),
    "too short for a header": (lambda: batch()[:60], ErrorCode.INVALID_RECORD),
    "longer than it is": (lambda: forged(length=500), ErrorCode.INVALID_RECORD),
    "negative length": (lambda: forged(length=-5), ErrorCode.CORRUPT_MESSAGE),
    "cut short": (lambda: batch(3)[:-1], ErrorCode.INVALID_RECORD),
    "two batches": (lambda: batch() + batch(), ErrorCode.INVALID_RECORD),
    "magic 1": (lambda: forged(magic=1), ErrorCode.INVALID_RECORD),
    "magic 3": (lambda: forged(magic=3), ErrorCode.CORRUPT_MESSAGE),
    "control": (lambda: forged(attributes=0x20), ErrorCode.INVALID_RECORD),
    "transactional": (lambda: forged(attributes=0x10), ErrorCode.INVALID_TXN_STATE),
    "codec 5": (lambda: forged(attributes=5), ErrorCode.UNSUPPORTED_COMPRESSION_TYPE),
    "base offset": (lambda: forged(base_offset=7), ErrorCode.INVALID_RECORD),
    "no records": (lambda: forged(count=0, last_offset_delta=-1), ErrorCode.INVALID_RECORD),
    "negative count": (lambda: forged(count=-3), ErrorCode.INVALID_RECORD),
    "delta is not count - 1": (lambda: forged(last_offset_delta=5), ErrorCode.INVALID_RECORD),
    "more records than bytes": (
        lambda: forged(count=10_000, last_offset_delta=9_999), ErrorCode.INVALID_RECORD,
    ),
    "one record more than fits": (
        lambda: forged(batch(1, size=0), count=2, last_offset_delta=1), ErrorCode.INVALID_RECORD,
    ),
    "producer without sequence": (
        lambda: forged(producer_id=1, producer_epoch=0), ErrorCode.INVALID_RECORD,
    ),
    "producer without epoch": (
        lambda: forged(producer_id=1, base_sequence=0), ErrorCode.INVALID_RECORD,
    ),
    "in the future": (
        lambda: batch(timestamp=WALL_MS + 3_600_001), ErrorCode.INVALID_TIMESTAMP,
    ),
    "too large": (lambda: batch(size=1_048_588), ErrorCode.MESSAGE_TOO_LARGE),
}  # fmt: skip


@pytest.mark.parametrize("name", REFUSED)
def test_an_invalid_batch_is_refused_and_not_appended(name: str) -> None:
    harness = LogHarness()
    make, code = REFUSED[name]
    with pytest.raises(ApiError) as caught:
        harness.produce(make())
    assert caught.value.code == code
    assert not harness.turn.disk
    assert harness.log.log_end_offset == 0
    assert len(harness.log.producers) == 0


def test_a_batch_of_exactly_max_message_bytes_is_accepted() -> None:
    data = batch(size=1000)
    harness = LogHarness(LogConfig(max_message_bytes=len(data)))
    assert harness.produce(data).base_offset == 0
    harness.config = harness.log.config = LogConfig(max_message_bytes=len(data) - 1)
    with pytest.raises(ApiError):
        harness.produce(batch(size=1000))


def test_a_timestamp_before_the_limit_is_refused() -> None:
    harness = LogHarness(LogConfig(timestamp_before_max_ms=1000))
    harness.produce(batch(timestamp=WALL_MS - 1000))
    with pytest.raises(ApiError) as caught:
        harness.produce(batch(timestamp=WALL_MS - 1001))
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP


every_codec = pytest.mark.parametrize("codec", list(Compression), ids=lambda c: c.name.lower())
TIMES = (WALL_MS - 5, WALL_MS + 40, WALL_MS - 90, -1)


@every_codec
@pytest.mark.parametrize("claimed", [-1, 0, WALL_MS - 6, WALL_MS + 3_600_001, 1 << 62])
def test_an_impossible_largest_timestamp_is_corrected(codec: Compression, claimed: int) -> None:
    """Sarama before 1.45.1 sends -1, kafka-go's `Conn` 0. Kafka corrects both."""
    harness = LogHarness()
    records = [Record(b"v", timestamp=timestamp) for timestamp in TIMES]
    data = forged(build_batch(records, compression=codec), max_timestamp=claimed)
    assert harness.produce(data).last_offset == 3
    header = read_header(data)
    assert header.max_timestamp == WALL_MS + 40
    assert header.crc == crc_of(data, 0, len(data))
    assert [record.timestamp for record in read_records(data)] == list(TIMES)
    harness.commit()
    assert harness.log.max_timestamp() == (1, WALL_MS + 40)
    assert harness.log.offset_for_timestamp(WALL_MS) == (1, WALL_MS + 40, 0)


@every_codec
def test_records_with_timestamps_out_of_range_are_named_with_kafkas_messages(
    codec: Compression,
) -> None:
    """One such record is enough to refuse the batch, whatever the header says."""
    harness = LogHarness(LogConfig(timestamp_before_max_ms=1000))
    times = (WALL_MS, WALL_MS - 1001, WALL_MS + 3_600_001, WALL_MS - 1000)
    data = build_batch([Record(b"v", timestamp=time) for time in times], compression=codec)
    with pytest.raises(InvalidRecords) as caught:
        harness.produce(forged(data, max_timestamp=WALL_MS))
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP
    assert str(caught.value) == ("One or more records have been rejected due to invalid timestamp")
    bounds = f"within [{WALL_MS - 1000}, {WALL_MS + 3_600_000}]"
    assert caught.value.records == [
        (
            index,
            f"Timestamp {times[index]} of message with offset {index} is out of range."
            f" The timestamp should be {bounds}",
        )
        for index in (1, 2)
    ]


def test_records_without_a_timestamp_are_accepted() -> None:
    data = build_batch([Record(b"x", timestamp=-1)])
    before = read_header(data)
    LogHarness().produce(data)
    assert (read_header(data).crc, read_header(data).max_timestamp) == (before.crc, -1)


def test_a_record_without_a_timestamp_is_not_too_old() -> None:
    harness = LogHarness(LogConfig(timestamp_before_max_ms=1000))
    assert harness.produce(build_batch([Record(b"x", timestamp=-1)])).base_offset == 0


@pytest.mark.parametrize("first", [-1, 0])
def test_a_missing_largest_timestamp_is_corrected_also_if_the_first_record_has_it(
    first: int,
) -> None:
    """Retention would take the batch for one from 1970."""
    records = [Record(b"x", timestamp=first), Record(b"y", timestamp=WALL_MS)]
    data = forged(build_batch(records), max_timestamp=first)
    LogHarness().produce(data)
    assert read_header(data).max_timestamp == WALL_MS


def test_a_compacted_topic_refuses_a_record_whose_offset_lies_beyond_its_place() -> None:
    """The header counts two records, but the first one has the offset of the second."""
    records = [Record(bytes(9), b"k", timestamp=WALL_MS, offset=1)]
    data = forged(build_batch(records), count=2, last_offset_delta=1)
    with pytest.raises(ApiError, match="gaps"):
        LogHarness(LogConfig(is_compacted=True)).produce(data)


def test_a_compacted_topic_with_log_append_time_needs_keys_too() -> None:
    harness = LogHarness(LogConfig(is_compacted=True, is_log_append_time=True))
    with pytest.raises(InvalidRecords):
        harness.produce(batch())


def test_the_delete_horizon_attribute_of_a_producer_is_removed() -> None:
    data = forged(build_batch([Record(b"x", timestamp=WALL_MS)]), attributes=0x40)
    LogHarness().produce(data)
    assert read_header(data).attributes == 0
    assert read_header(data).crc == crc_of(data, 0, len(data))


def test_a_negative_producer_id_means_no_producer_id() -> None:
    harness = LogHarness()
    harness.produce(forged(producer_id=-2))
    assert len(harness.log.producers) == 0


def test_the_log_append_time_attribute_of_a_producer_is_removed() -> None:
    """As in Kafka, the records then have the timestamps that the producer has set."""
    data = forged(build_batch([Record(b"x", timestamp=WALL_MS - 9)]), attributes=0x08)
    LogHarness().produce(data)
    assert not read_header(data).is_log_append_time
    assert [record.timestamp for record in read_records(data)] == [WALL_MS - 9]


def test_a_producer_may_not_set_log_append_time_where_the_topic_does() -> None:
    harness = LogHarness(LogConfig(is_log_append_time=True))
    with pytest.raises(InvalidRecords) as caught:
        harness.produce(forged(attributes=0x08))
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP


@every_codec
def test_a_compacted_topic_needs_a_key_in_every_record(codec: Compression) -> None:
    harness = LogHarness(LogConfig(is_compacted=True))
    records = [Record(b"v", key, timestamp=WALL_MS) for key in (b"", None, b"k", None)]
    with pytest.raises(InvalidRecords) as caught:
        harness.produce(build_batch(records, compression=codec))
    assert caught.value.code == ErrorCode.INVALID_RECORD
    assert [index for index, _ in caught.value.records] == [1, 3]


@every_codec
@pytest.mark.parametrize("claimed", [-1, WALL_MS + 70, 1 << 62])
def test_a_batch_that_is_too_large_to_be_checked_is_accepted(
    codec: Compression, claimed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A lookup by timestamp returns the beginning of such a batch, so that no record is missed."""
    limits = type(record_summaries.LIMITS)(unpacked_batch_bytes=300_000)
    monkeypatch.setattr(record_summaries, "LIMITS", limits)
    harness = LogHarness(LogConfig(is_compacted=True))
    harness.produce(build_batch([Record(b"v", b"k", timestamp=WALL_MS - 9)] * 3))
    records = [Record(bytes(90_000), b"k", timestamp=WALL_MS + n) for n in range(9)]
    records.append(Record(b"", None, timestamp=WALL_MS + 70))
    data = forged(build_batch(records, compression=codec), max_timestamp=claimed)
    if codec == Compression.NONE:
        with pytest.raises(InvalidRecords):
            harness.produce(data)
        return
    assert harness.produce(data).last_offset == 12
    max_timestamp = read_header(data).max_timestamp
    harness.commit()
    if claimed == WALL_MS + 70:
        assert max_timestamp == claimed
        assert harness.log.offset_for_timestamp(max_timestamp) == (3, max_timestamp, 0)
    else:
        relative_ms = max_timestamp - WALL_MS
        assert 0 < relative_ms < 4  # It is the timestamp of the last record that was read.
        assert harness.log.offset_for_timestamp(max_timestamp) == (
            3 + relative_ms,
            max_timestamp,
            0,
        )


def test_a_compressed_batch_may_have_more_records_than_its_size_suggests() -> None:
    records = [Record(b"same", timestamp=WALL_MS)] * 5000
    data = build_batch(records, compression=Compression.ZSTD)
    assert len(data) < 5000 * 7
    assert LogHarness().produce(data).last_offset == 4999


def test_log_append_time_is_written_into_the_batch_with_a_new_crc() -> None:
    harness = LogHarness(LogConfig(is_log_append_time=True))
    data = batch(2, timestamp=5)
    appended = harness.produce(data, epoch=3)
    header = read_header(data)
    assert appended.log_append_time == header.max_timestamp == WALL_MS
    assert header.is_log_append_time
    assert header.crc == crc_of(data, 0, len(data))


def test_offset_and_epoch_are_changed_in_place_without_a_new_crc() -> None:
    harness = LogHarness()
    harness.produce(batch(5))
    data = batch(2)
    harness.produce(data, epoch=9)
    header = read_header(data)
    assert (header.base_offset, header.leader_epoch) == (5, 9)
    assert header.crc == crc_of(data, 0, len(data))
