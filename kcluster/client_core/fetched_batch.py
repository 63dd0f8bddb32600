"""The fetched records of one batch that the consumer has not returned yet.

A batch stays encoded until its first record is taken, because decoded records can need many times
the memory. A batch that is large after decompression is then decoded in parts.
"""

from __future__ import annotations

from typing import Final

from kcluster.errors import ErrorCode, RemoteProtocolError
from kcluster.wire.records.batches import BatchHeader, Record, read_sized_chunks
from kcluster.wire.records.search import RecordSearch

BATCH_OVERHEAD_BYTES: Final = 500
RECORD_OVERHEAD_BYTES: Final = 200
"""Estimates of the memory that Python needs for the objects of a batch and of a decoded record."""

OLD_FORMAT: Final = ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT
OLD_FORMAT_TEXT: Final = "an old message format; kcluster needs that of Kafka 0.11 or later"


class FetchedBatch:
    """A fetched batch that is decoded on demand. It returns the records from the offset `wanted`
    on, and with a search only those that match."""

    __slots__ = (
        "_end_offset", "_first", "_parts", "_records", "_unread", "decoded_bytes", "encoded_bytes",
        "header", "next_offset", "problem",
    )  # fmt: skip

    def __init__(
        self,
        batch: memoryview,
        header: BatchHeader,
        fetch_offset: int,
        search: RecordSearch | None = None,
        end_offset: int | None = None,
    ) -> None:
        """Store a copy of the encoded batch, so that it does not keep the whole Fetch response in
        memory. Records from `end_offset` on are not returned."""
        self._end_offset = end_offset
        self.header: BatchHeader | None = header
        """None for records that were put back, which can belong to several batches."""
        self.problem = ""
        """Why the rest of the batch cannot be decoded; empty if it can."""
        self.next_offset = max(fetch_offset, header.base_offset)
        """The offset after the last record that was taken. Compaction may have removed it."""
        self.encoded_bytes = header.size + BATCH_OVERHEAD_BYTES
        self.decoded_bytes = 0
        """The memory of the part that was decoded last."""
        self._first = 0
        self._unread = header.record_count
        read = read_sized_chunks if search is None else search.read_matching_chunks
        self._parts = read(bytes(batch))
        self._records: list[Record] = []

    @property
    def records_left(self) -> int:
        """How many records are left; 0 when all have been taken. Parts that are not decoded yet may
        have records below `wanted`, or records that do not match. They are counted here but never
        returned."""
        return len(self._records) - self._first + self._unread

    def take(self, limit: int | None) -> list[Record]:
        """Return the next records: at most `limit`, and at most one decoded part of the batch."""
        self._decode_next_part()
        first = self._first
        if limit is None or limit >= len(self._records) - first:
            records = self._records[first:] if first else self._records
            self._records = []
            self._first = 0
        else:
            self._first += limit
            records = self._records[first : self._first]
        if records:
            self.next_offset = records[-1].offset + 1
        return records

    def _decode_next_part(self) -> None:
        """Decode parts until there is a record at or after `next_offset`, or the batch ends."""
        while self._unread and not self._records:
            try:
                records, size = next(self._parts)
            except StopIteration:
                self._unread = 0  # The other records do not match the search.
                return
            except RemoteProtocolError as error:
                self.problem = str(error)
                self._unread = 0
                return
            self._unread -= len(records)
            self.decoded_bytes = size + len(records) * RECORD_OVERHEAD_BYTES
            if records and records[0].offset < self.next_offset:
                records = [record for record in records if record.offset >= self.next_offset]
            end = self._end_offset
            if end is not None and records and records[-1].offset >= end:
                records = [record for record in records if record.offset < end]
                self._unread = 0
            self._records = records
