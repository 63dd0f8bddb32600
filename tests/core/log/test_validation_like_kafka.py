"""With `--like-kafka`, each record of a produced batch is validated.

The error codes are those of a broker of Apache Kafka 4.3.1, but for wrong offset deltas.
"""

from __future__ import annotations

import pytest

from kcluster.config import LogConfig
from kcluster.errors import ApiError, ErrorCode, InvalidRecords, RemoteProtocolError
from kcluster.wire.codec.varint import encode_signed
from kcluster.wire.records import record_summaries, streaming_compression
from kcluster.wire.records.batches import (
    HEADER_BYTES,
    LENGTH_OVERHEAD,
    Record,
    build_batch,
    read_header,
    read_records,
)
from kcluster.wire.records.compression import Compression, compress
from tests.support.core.log.harness import WALL_MS, LogHarness, batch, forged

every_codec = pytest.mark.parametrize("codec", list(Compression), ids=lambda c: c.name.lower())
INVALID = ErrorCode.INVALID_RECORD


def record(*fields: int | bytes, delta: int = 0, later_ms: int = 0) -> bytes:
    """A record without a key. `fields` follow the key, and numbers among them become varints."""
    parts = (later_ms, delta, -1, *(fields or (1, b"v", 0)))
    body = b"\0" + b"".join(
        encode_signed(part) if isinstance(part, int) else part for part in parts
    )
    return encode_signed(len(body)) + body


def holding(packed: bytes, count: int, codec: Compression) -> bytearray:
    """A batch with these bytes after its header, which claims `count` records."""
    data = batch()[:HEADER_BYTES] + packed
    length = len(data) - LENGTH_OVERHEAD
    return forged(data, length=length, count=count, last_offset_delta=count - 1, attributes=codec)


def strict(config: LogConfig | None = None) -> LogHarness:
    harness = LogHarness(config)
    harness.log.is_like_kafka = True
    return harness


def code_of(harness: LogHarness, data: bytearray) -> ErrorCode:
    before = harness.log.log_end_offset
    try:
        harness.produce(bytearray(data))
    except ApiError as error:
        assert harness.log.log_end_offset == before
        return error.code
    return ErrorCode.NONE


WRONG = {
    "more records": (record() + record(delta=1), 1),
    "fewer records": (record(20, bytes(20), 0), 2),
    "offset deltas": (record() + record(), 2),
    "value too long": (record(9, b"v", 0) + record(delta=1), 2),
    "value too short": (record(1, b"v", 0, b"xx"), 1),
    "negative number of headers": (record(-1, -1), 1),
    "header without a name": (record(-1, 1, -1, -1), 1),
    "header missing": (record(-1, 2, 1, b"a", -1), 1),
}


@every_codec
@pytest.mark.parametrize("name", WRONG)
def test_a_batch_with_a_malformed_record_is_refused(name: str, codec: Compression) -> None:
    body, count = WRONG[name]
    data = holding(compress(body, codec), count, codec)
    assert (code_of(LogHarness(), data), code_of(strict(), data)) == (0, INVALID)
    assert code_of(strict(LogConfig(is_log_append_time=True)), data) == INVALID


@pytest.mark.parametrize("codec", list(Compression)[1:], ids=lambda c: c.name.lower())
def test_compressed_bytes_that_cannot_be_read_are_refused(codec: Compression) -> None:
    for packed in (b"garbage" * 5, compress(record(), codec)[:-5]):
        data = holding(packed, 1, codec)
        assert code_of(LogHarness(), data) == 0
        assert code_of(strict(), data) == ErrorCode.UNKNOWN_SERVER_ERROR


@every_codec
def test_a_record_in_the_future_is_named_whatever_the_header_says(codec: Compression) -> None:
    data = holding(compress(record() + record(delta=1, later_ms=3_600_001), codec), 2, codec)
    assert code_of(LogHarness(), data) == 0
    with pytest.raises(InvalidRecords) as caught:
        strict().produce(data)
    assert caught.value.code == ErrorCode.INVALID_TIMESTAMP
    assert [index for index, _ in caught.value.records] == [1]


def test_a_largest_timestamp_that_is_possible_but_wrong_is_corrected() -> None:
    for harness, expected in ((LogHarness(), WALL_MS + 99), (strict(), WALL_MS + 2)):
        data = forged(batch(3), max_timestamp=WALL_MS + 99)
        harness.produce(data)
        assert read_header(data).max_timestamp == expected


def test_a_batch_must_fit_into_a_segment() -> None:
    data = batch(size=1000)
    fits, small = (LogConfig(segment_bytes=len(data) - less) for less in (0, 1))
    assert code_of(LogHarness(small), data) == code_of(strict(fits), data) == 0
    assert code_of(strict(small), data) == ErrorCode.RECORD_LIST_TOO_LARGE


def test_a_batch_with_a_changed_byte_is_accepted_only_if_consumers_can_read_it() -> None:
    headers = [("a", b"b"), ("c", None)]
    records = [Record(b"v" * 70, b"k", headers, WALL_MS), Record(None, None, (), WALL_MS)]
    batch = build_batch(records)
    harness = strict(LogConfig(is_log_append_time=True))
    for position in range(HEADER_BYTES, len(batch)):
        for value in (0, 1, 2, 3, 4, 0x7E, 0x80, 0xFF):
            data = bytearray(batch)
            data[position] = value
            try:
                is_readable = [record.offset for record in read_records(data)] == [0, 1]
            except RemoteProtocolError:
                is_readable = False
            assert code_of(harness, forged(data)) == (0 if is_readable else INVALID)


@every_codec
def test_records_are_checked_across_the_pieces_of_a_large_batch(
    codec: Compression, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_summaries, "WHOLE_BYTES", 1000)
    monkeypatch.setattr(streaming_compression, "PIECE_BYTES", 1000)
    first = record(70_000, bytes(70_000), 1, 1, b"a", -1)
    for headers, expected in ((0, 0), (1, INVALID)):
        body = first + record(70_000, bytes(70_000), headers, delta=1) + record(delta=2)
        assert code_of(strict(), holding(compress(body, codec), 3, codec)) == expected


def test_records_and_headers_are_checked_up_to_their_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        record_summaries, "LIMITS", type(record_summaries.LIMITS)(unpacked_records=3)
    )
    good = [record(delta=delta) for delta in range(3)]

    def code(body: bytes, count: int) -> ErrorCode:
        return code_of(strict(), holding(compress(body, Compression.GZIP), count, Compression.GZIP))

    assert code(good[0], 1 << 30) == INVALID
    assert code(b"".join(good[:2]) + record(-1, -1, delta=2), 4) == INVALID
    assert code(b"".join(good) + record(-1, -1, delta=3), 4) == 0
    two_headers = record(-1, 2, 0, -1, 0, -1)
    assert code(two_headers + record(-1, 1, -1, -1, delta=1), 2) == INVALID
    assert code(two_headers + record(-1, 2, -1, -1, -1, -1, delta=1), 2) == 0
