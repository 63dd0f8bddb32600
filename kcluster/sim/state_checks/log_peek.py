"""Reads batches of a simulated log for the checks, without changing the log's state."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kcluster.core.log import reading
from kcluster.core.log.partition_log import PartitionLog
from kcluster.errors import RemoteProtocolError
from kcluster.wire.records.batches import BatchHeader, has_valid_crc, iter_batches


def peek_batches(log: PartitionLog, start: int, max_bytes: int, end: int) -> bytes:
    """Read whole batches from offset `start` up to `end` (exclusive), and at least one if there is
    one. Raises CorruptLogError. The log does not learn of damage from this read: the log has to
    find the damage by itself."""
    if start >= min(end, log.written_end):
        return b""
    checked = [(segment, segment._checked[:]) for segment in log.chain if segment.unchecked_size]
    try:
        result = reading.locate_batches(log, start, max_bytes, end, at_least_one=True)
    finally:
        for segment, ranges in checked:
            segment._checked = ranges
    return b"".join(log.files.read(span.path, span.position, span.size) for span in result.spans)


def intact_batch_headers(log: PartitionLog) -> Iterator[BatchHeader]:
    """Yield the headers of the batches in a log, up to the first damaged one."""
    with contextlib.suppress(RemoteProtocolError):
        for segment in log.chain:
            data = log.files.read(segment.path, 0, segment.written_size)
            for position, header in iter_batches(data):
                if not has_valid_crc(data, position, header.size):
                    return
                yield header
