"""Reads the offsets and timestamps of a batch's records, and whether they have keys.

A broker needs this to check produced batches and to find offsets by time. Keys and values are
skipped. A compressed batch is decompressed in pieces, so that even a very large one takes little
memory. The broker serves no other request meanwhile, so there are limits
(`LIMITS.unpacked_batch_bytes`, `unpacked_records`), beyond which TooLargeError is raised. A damaged
batch raises RemoteProtocolError. Both can be raised after some of the records.

The loop of `walk.py` would do, too. But it needs whole records in memory, so that a large value
would take three times its size, and it takes a fifth longer for small records.

Sources: KIP-98 (records); Kafka's DefaultRecordBatch.skipKeyValueIterator.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kcluster.basics.limits import LIMITS
from kcluster.config import LONG_MAX
from kcluster.errors import RemoteProtocolError
from kcluster.wire.codec import varint
from kcluster.wire.records.batch_header import Field, Header
from kcluster.wire.records.batches import (
    COMPRESSION_MASK,
    HEADER_BYTES,
    LEAST_RECORD_BYTES,
    LOG_APPEND_TIME,
    LONG_MIN,
    NULL_LENGTH,
    Buffer,
)
from kcluster.wire.records.compression import Compression, TooLargeError, decompress
from kcluster.wire.records.piecewise import WHOLE_BYTES, unpack

HEAD_BYTES: Final = 32
"""More than the size of the fields before a record's key, which are varints and the attributes."""


Skimmed = tuple[int, int, bool]
"""One record: (offset delta, timestamp, whether it has a key). The timestamp is the producer's, in
ms since 1970; -1 for none."""


def skim(header: Header, batch: Buffer) -> Iterator[Skimmed]:
    """The records of a whole batch, in order. Raises RemoteProtocolError unless their offset deltas
    rise."""
    last_delta, base_timestamp = header[Field.LAST_OFFSET_DELTA], header[Field.BASE_TIMESTAMP]
    count = header[Field.RECORD_COUNT]
    size_of_all = len(batch)
    pieces = _pieces(header, batch)
    read_signed, read_signed_long = varint.read_signed, varint.read_signed_long
    body, start = b"", 0
    before = -1
    try:
        for _ in range(count):
            if len(body) - start < HEAD_BYTES:
                body, start = _next(body, start, pieces), 0
            # Varints of one and two bytes are read without function calls, which would take most
            # of the time.
            size = body[start]
            if size < 0x80:
                size = size >> 1 ^ -(size & 1)
                at = start + 2
            elif (second := body[start + 1]) < 0x80:
                size = size & 0x7F | second << 7
                size = size >> 1 ^ -(size & 1)
                at = start + 3
            else:
                size, at = read_signed(body, start)
                at += 1
            end = at + size - 1
            if size < LEAST_RECORD_BYTES - 1:
                raise RemoteProtocolError(f"a record of {size} bytes")
            timestamp = body[at]
            if timestamp < 0x80:
                timestamp = base_timestamp + (timestamp >> 1 ^ -(timestamp & 1))
                at += 1
            else:
                timestamp, at = read_signed_long(body, at)
                timestamp += base_timestamp
            if not LONG_MIN <= timestamp <= LONG_MAX:
                # ListOffsets could not return it.
                raise RemoteProtocolError("a record's timestamp has more than 64 bits")
            delta = body[at]
            if delta < 0x80:
                delta = delta >> 1 ^ -(delta & 1)
                at += 1
            elif (second := body[at + 1]) < 0x80:
                delta = delta & 0x7F | second << 7
                delta = delta >> 1 ^ -(delta & 1)
                at += 2
            else:
                delta, at = read_signed(body, at)
            if not before < delta <= last_delta:
                raise RemoteProtocolError(
                    f"offset delta {delta} after {before}, in a batch up to {last_delta}"
                )
            before = delta
            length = body[at]
            has_key = length != NULL_LENGTH
            if has_key:
                if length < 0x80:
                    length = length >> 1 ^ -(length & 1)
                    at += 1
                else:
                    length, at = read_signed(body, at)
                if length < 0 or at + length >= end:
                    raise RemoteProtocolError(f"a key of {length} bytes in a record of {size}")
            elif at + 1 >= end:
                raise RemoteProtocolError("a record without the length of its value")
            yield delta, timestamp, has_key
            start = end
        rest = _next(body, start, pieces)
    except IndexError:
        raise RemoteProtocolError("a record is cut short") from None
    if rest:
        raise RemoteProtocolError(f"bytes after the last record, in a batch of {size_of_all} bytes")


def times(header: Header, batch: Buffer) -> Iterator[tuple[int, int]]:
    """(offset, timestamp in ms) of each record, as consumers see them."""
    stamped = header[Field.MAX_TIMESTAMP] if header[Field.ATTRIBUTES] & LOG_APPEND_TIME else None
    for delta, timestamp, _ in skim(header, batch):
        yield header[Field.BASE_OFFSET] + delta, timestamp if stamped is None else stamped


def _pieces(header: Header, batch: Buffer) -> Iterator[Buffer]:
    codec = header[Field.ATTRIBUTES] & COMPRESSION_MASK
    packed = memoryview(batch)[HEADER_BYTES:]
    if not codec:
        return iter((packed,))
    if codec > Compression.ZSTD:
        raise RemoteProtocolError(f"compression {codec} is not known")
    if header[Field.RECORD_COUNT] > LIMITS.unpacked_records:
        raise TooLargeError(LIMITS.unpacked_batch_bytes)
    limit = LIMITS.unpacked_batch_bytes
    try:
        return iter((decompress(packed, Compression(codec), min(WHOLE_BYTES, limit)),))
    except TooLargeError:
        return unpack(packed, Compression(codec), limit)


def _next(body: bytes, start: int, pieces: Iterator[Buffer]) -> bytes:
    """The decompressed bytes from `start` on, a position that may be beyond the end of `body`.

    Returns at least HEAD_BYTES, or all that are left. Raises IndexError if `start` is beyond the
    end of the batch."""
    skipped = max(start - len(body), 0)
    rest = body[start:]
    for piece in pieces:
        if skipped >= len(piece):
            skipped -= len(piece)
            continue
        rest += bytes(piece[skipped:] if skipped else piece)
        skipped = 0
        if len(rest) >= HEAD_BYTES:
            break
    if skipped:
        raise IndexError
    return rest
