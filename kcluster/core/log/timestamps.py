"""Finds records by their timestamps, for ListOffsets.

The time index leads to a segment and to the first batch that may match. Only the batches that match
by their headers are then read.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from kcluster.core.log.segment import Segment
from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.wire.records import record_summaries
from kcluster.wire.records.batch_header import Field, Header, last_offset_of, size_of
from kcluster.wire.records.compression import TooLargeError

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


def offset_for_timestamp(log: LogState, timestamp: int) -> tuple[int, int, int] | None:
    """Return (offset, timestamp, leader epoch) of the first record at or after `timestamp`, or
    None."""
    for segment in log.chain:
        if segment.end_offset <= log.log_start_offset or not segment.written_size:
            continue
        if segment.indexes.largest_timestamp()[0] < timestamp:
            continue
        first_offset = max(segment.indexes.search_start_offset(timestamp), log.log_start_offset)
        start, _ = segment.find_batch(first_offset)
        for position, header in segment.headers(start, segment.written_size):
            if header[Field.MAX_TIMESTAMP] < timestamp or not header[Field.RECORD_COUNT]:
                continue
            for offset, record_ms in _record_timestamps(log, segment, position, header):
                if record_ms >= timestamp and offset >= log.log_start_offset:
                    return offset, record_ms, header[Field.LEADER_EPOCH]
    return None


def max_timestamp(log: LogState) -> tuple[int, int]:
    """Return (offset, timestamp) of the first record with the largest timestamp, or (-1, -1)."""
    best = -1
    first = -1
    bounds = sorted(
        (-segment.indexes.largest_timestamp()[0], segment.base_offset, segment)
        for segment in log.chain
        if segment.written_size and segment.end_offset > log.log_start_offset
    )
    for bound, _, segment in bounds:
        if bound > 0 or -bound < best:
            break
        timestamp, offset = _max_timestamp_in(log, segment)
        if timestamp > best or (timestamp == best >= 0 and offset < first):
            best = timestamp
            first = offset
    return first, best


def _max_timestamp_in(log: LogState, segment: Segment) -> tuple[int, int]:
    """Return (timestamp, offset) of the first record with the largest timestamp in a segment.
    Records below the log start do not count."""
    timestamp, offset = _largest_written_timestamp(log, segment)
    at, _ = segment.find_batch(offset)
    _, header = next(segment.headers(at, segment.written_size))
    if not header[Field.RECORD_COUNT] or header[Field.BASE_OFFSET] < log.log_start_offset:
        # The largest timestamp belongs to records that compaction or the log start has removed.
        batch = _batch_with_max_timestamp(log, segment)
        if batch is None:
            return -1, -1
        at, header, timestamp = batch
    for record_offset, record_ms in _record_timestamps(log, segment, at, header):
        if record_ms == timestamp and record_offset >= log.log_start_offset:
            return timestamp, record_offset
    # No record has the timestamp that the header claims: return the end of the batch.
    return timestamp, last_offset_of(header)


def _largest_written_timestamp(log: LogState, segment: Segment) -> tuple[int, int]:
    """Return (largest timestamp, last offset of its batch) of the written batches of a segment.
    The indexes also include the batches of the current turn, which cannot be read yet."""
    timestamp, offset = segment.indexes.largest_timestamp()
    if offset < log.written_end:
        return timestamp, offset
    # Each entry of the time index names a batch whose timestamp exceeds all earlier ones.
    relative_offsets = segment.indexes.time_index.offsets
    written_entries = bisect_left(relative_offsets, log.written_end - segment.base_offset)
    relative_offset = relative_offsets[written_entries - 1] if written_entries else 0
    start, _ = segment.find_batch(segment.base_offset + relative_offset)
    headers = (header for _, header in segment.headers(start, segment.written_size))
    latest = max(headers, key=lambda header: header[Field.MAX_TIMESTAMP])
    return latest[Field.MAX_TIMESTAMP], last_offset_of(latest)


def _batch_with_max_timestamp(log: LogState, segment: Segment) -> tuple[int, Header, int] | None:
    """Return (position, header, largest timestamp) of the batch with the latest remaining
    record."""
    latest: tuple[int, Header, int] | None = None
    start, _ = segment.find_batch(max(log.log_start_offset, segment.base_offset))
    for at, header in segment.headers(start, segment.written_size):
        timestamp = header[Field.MAX_TIMESTAMP] if header[Field.RECORD_COUNT] else -1
        if header[Field.RECORD_COUNT] and header[Field.BASE_OFFSET] < log.log_start_offset:
            times = _record_timestamps(log, segment, at, header)
            remaining = (ms for offset, ms in times if offset >= log.log_start_offset)
            timestamp = max(remaining, default=-1)
        if timestamp >= 0 and (latest is None or timestamp > latest[2]):
            latest = at, header, timestamp
    return latest


def _record_timestamps(
    log: LogState, segment: Segment, position: int, header: Header
) -> Iterator[tuple[int, int]]:
    """Yield (offset, timestamp) of each record in a batch.

    A batch that is too large to be read gives one pair: its first offset and its largest timestamp.
    A consumer that starts there misses nothing. A producer may have sent a malformed record in a
    batch with a correct CRC. That record and all later ones of its batch are left out."""
    size = size_of(header)
    end = position + size
    if not segment.is_range_verified(position, end):
        try:
            segment.verify_batches(position, end, header[Field.BASE_OFFSET], log.epochs)
        except CorruptLogError as error:
            log.mark_failed(str(error), is_damage=True)
            raise
    data = log.files.read(segment.path, position, size)
    with suppress(RemoteProtocolError):
        try:
            yield from record_summaries.record_timestamps(header, data)
        except TooLargeError:
            yield max(header[Field.BASE_OFFSET], log.log_start_offset), header[Field.MAX_TIMESTAMP]
