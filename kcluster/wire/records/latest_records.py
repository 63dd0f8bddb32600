"""Finds the last record of each key in a compacted log, even if compaction has not run yet.

Most records of `__consumer_offsets` are committed offsets that later ones have replaced. A new
group coordinator has to read all of them before it can serve. So this loop is fast: it creates no
object for each record, and does not decode values. It takes 1.5 us for a batch with one record;
`read_records` takes 5.

The records of a transaction count when its marker follows, but only for keys that have no later
record (KAFKA-5247). An aborted transaction has no effect.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

from kcluster.wire.records.batches import (
    CONTROL,
    HEADER_BYTES,
    LENGTH_OVERHEAD,
    MAGIC,
    NULL_LENGTH,
    TRANSACTIONAL,
    read_header,
    read_records,
)
from kcluster.wire.records.markers import Marker, build_marker, read_marker

LatestByKey = dict[bytes, tuple[int, bytes]]
"""{key: (offset, value)}. Deleted keys are left out."""

_HEAD: Final = struct.Struct(">qi4xb4xh20xq6xi")
"""The layout of the batch header fields that are needed here: base offset, length, magic,
attributes, producer id and record count."""

_START: Final = struct.Struct("6B")
"""The first bytes of a record: its size in one or two bytes, then attributes, timestamp delta,
offset delta and length of the key in one byte each."""

_MARKER: Final = TRANSACTIONAL | CONTROL
"""The attributes of a batch with a marker."""

_COMMIT, _ABORT = (
    bytes(build_marker(Marker(is_commit, 0), 0, 0, 0)[HEADER_BYTES : HEADER_BYTES + 9])
    for is_commit in (True, False)
)
"""The first bytes of the record of a commit marker and of an abort marker, up to the end of the
key."""

_TWO_BYTES: Final = 1 << 14
"""Varints of at most two bytes are below this number."""


class LatestRecords:
    def __init__(self) -> None:
        self.committed: LatestByKey = {}
        """The last committed record of each key. They are in offset order, except for the records
        of transactions."""
        self.open: dict[int, LatestByKey] = {}
        """The records of transactions that have no marker yet, by producer id."""

    def __iter__(self) -> Iterator[tuple[bytes, bytes, int, int]]:
        """Yield (key, value, offset, producer id) for each record. The producer id is -1, except
        for records of open transactions, which come last."""
        for key, (offset, value) in self.committed.items():
            yield key, value, offset, -1
        for producer_id, records in self.open.items():
            for key, (offset, value) in records.items():
                yield key, value, offset, producer_id

    def add_batches(self, data: bytes, first_offset: int) -> None:
        """Add the records in `data`, which consists of whole batches.

        The first batch contains `first_offset`; its records before that are ignored, and so are
        records without a key. Raises RemoteProtocolError for a damaged batch."""
        position = 0
        end = len(data)
        while position < end:
            if position or read_header(data).base_offset >= first_offset:
                position = self._add_batches_fast(data, position)
                if position == end:
                    return
            header = read_header(data, position)
            if header.is_control:
                marker = read_marker(data[position : position + header.size])
                if marker is not None:
                    self._end_transaction(header.producer_id, is_commit=marker.is_commit)
            else:
                latest = self.committed
                if header.is_transactional:
                    latest = self._transaction_records(header.producer_id)
                for record in read_records(data, position):
                    if record.key is not None and record.offset >= first_offset:
                        if record.value is None:
                            self._delete_key(record.key)
                        else:
                            latest.pop(record.key, None)
                            latest[record.key] = record.offset, record.value
            position += header.size

    def _transaction_records(self, producer_id: int) -> LatestByKey:
        return self.open.setdefault(producer_id, {})

    def _delete_key(self, key: bytes) -> None:
        """Delete a key from the committed records and from all open transactions."""
        self.committed.pop(key, None)
        for records in self.open.values():
            records.pop(key, None)

    def _end_transaction(self, producer_id: int, *, is_commit: bool) -> None:
        records = self.open.pop(producer_id, {})
        if is_commit:
            committed = self.committed
            for key, (offset, value) in records.items():
                if key not in committed or committed[key][0] < offset:
                    committed[key] = offset, value

    def _add_batches_fast(self, data: bytes, position: int) -> int:
        """Add the records of simple batches on a fast path. These are batches as coordinators write
        them: uncompressed, with small records that have the same timestamp and no headers.

        Returns the position of the first batch of another kind, or the end. Some records of that
        batch may have been added, which does no harm, because the caller reads them again.

        The numbers in a record are varints: the highest bit of a byte says whether another byte
        follows. They are in zigzag encoding: a number that is not negative is doubled, so `>> 1`
        restores it, and an odd number stands for a negative one."""
        end = len(data)
        read_head = _HEAD.unpack_from
        read_start = _START.unpack_from
        try:
            while position < end:
                base_offset, length, magic, attributes, producer_id, count = read_head(
                    data, position
                )
                if magic != MAGIC:
                    return position
                at = position + HEADER_BYTES
                if attributes == _MARKER:
                    begins = data[at : at + len(_COMMIT)]
                    if begins not in (_COMMIT, _ABORT):
                        return position
                    self._end_transaction(producer_id, is_commit=begins == _COMMIT)
                    position += LENGTH_OVERHEAD + length
                    continue
                if attributes & ~TRANSACTIONAL:
                    return position
                latest = self._transaction_records(producer_id) if attributes else self.committed
                pop = latest.pop
                for _ in range(count):
                    size, attributes, timestamp, delta, key_size, following = read_start(data, at)
                    if size < 0x80:
                        at += 5
                    else:
                        # The size has a second byte, so each field is one byte further on.
                        attributes = timestamp
                        timestamp = delta
                        delta = key_size
                        key_size = following
                        at += 6
                    if key_size > 0x7F:
                        key_size = (key_size & 0x7F) | (data[at] << 7)
                        at += 1
                    begin = at
                    at += key_size >> 1
                    key = data[begin:at]
                    size = data[at]
                    at += 1
                    value = None
                    if size == NULL_LENGTH:
                        size = 0
                    else:
                        if size > 0x7F:
                            size = (size & 0x7F) | (data[at] << 7)
                            at += 1
                        begin = at
                        at += size >> 1
                        value = data[begin:at]
                    # `data[at]` is the number of headers.
                    if (
                        attributes
                        or timestamp
                        or delta & 0x81
                        or (key_size | size) & 1
                        or key_size | size >= _TWO_BYTES
                        or data[at]
                    ):
                        return position
                    at += 1
                    if value is None:
                        self._delete_key(key)
                    else:
                        pop(key, None)
                        latest[key] = base_offset + (delta >> 1), value
                if at != position + LENGTH_OVERHEAD + length:
                    return position
                position = at
        except IndexError, struct.error:
            pass
        return position
