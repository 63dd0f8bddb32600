"""The transaction index of a segment: the aborted transactions whose markers lie in it.

    <base offset>.txnindex   for each of them: version 0 (2), producer id (8), first offset (8),
                             offset of the marker (8), last stable offset after the marker (8)

Consumers skip the records of aborted transactions. Fetch therefore lists those that overlap its
response (TXN-4). A transaction without records needs no entry.

The index of the active segment is in memory. Its file is written when the segment is sealed, and at
a clean shutdown, and only if there are entries. Unlike the other indexes, it cannot be rebuilt from
the batches of its segment alone, because a transaction may have begun before. So the file is synced
to disk before the segment counts as synced. After a crash, the index is rebuilt together with the
state of the producers, and so is one that the log's manifest does not confirm.

Source: Kafka's TransactionIndex and AbortedTxn.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, NamedTuple

from fastcrc import crc32

from kcluster.core.turn import Delete, Replace, Turn
from kcluster.errors import CorruptLogError

VERSION: Final = 0
TXN_ENTRY_BYTES: Final = 34
_ENTRY: Final = struct.Struct(">hqqqq")


class AbortedTransaction(NamedTuple):
    producer_id: int
    first_offset: int
    last_offset: int
    """The offset of its marker."""
    last_stable_offset: int
    """The first offset of the oldest transaction that was open after the marker, or the end of the
    marker. All aborted transactions that began before that offset are listed up to this entry."""


class TransactionIndex:
    __slots__ = ("_data", "has_file", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        self.has_file = False
        self._data = bytearray()
        """The content of the file, which takes a sixth of the memory of objects."""

    def __len__(self) -> int:
        return len(self._data) // TXN_ENTRY_BYTES

    def __iter__(self) -> Iterator[AbortedTransaction]:
        return self._entries(0)

    @property
    def checksum(self) -> int:
        """The CRC-32C of the entries, which is 0 without any."""
        return crc32.iscsi(bytes(self._data))

    def _entries(self, first: int) -> Iterator[AbortedTransaction]:
        for at in range(first * TXN_ENTRY_BYTES, len(self._data), TXN_ENTRY_BYTES):
            _, *fields = _ENTRY.unpack_from(self._data, at)
            yield AbortedTransaction(*fields)

    def _marker_offset(self, number: int) -> int:
        _, _, _, offset, _ = _ENTRY.unpack_from(self._data, number * TXN_ENTRY_BYTES)
        return int(offset)

    def _first_entry_from(self, offset: int) -> int:
        """Return the number of the first entry whose marker is at or above `offset`."""
        return bisect_left(range(len(self)), offset, key=self._marker_offset)

    def find_overlapping(self, offset: int, upto: int) -> tuple[list[AbortedTransaction], bool]:
        """Return the aborted transactions that began before `upto`, and whose marker is at or above
        `offset`. The second value says whether the indexes of later segments have no further such
        transactions."""
        overlapping: list[AbortedTransaction] = []
        for aborted in self._entries(self._first_entry_from(offset)):
            if aborted.first_offset < upto:
                overlapping.append(aborted)
            if aborted.last_stable_offset >= upto:
                return overlapping, True
        return overlapping, False

    def add(self, aborted: AbortedTransaction) -> None:
        """Add a transaction, unless the index has it already. That is the case when the state of
        the producers is computed again from the log: its marker is not above all others."""
        if not self._data or self._marker_offset(len(self) - 1) < aborted.last_offset:
            self._data += _ENTRY.pack(VERSION, *aborted)

    def truncate(self, end_offset: int) -> None:
        """Remove the transactions whose markers are at or above `end_offset`."""
        del self._data[self._first_entry_from(end_offset) * TXN_ENTRY_BYTES :]

    def load(self, data: bytes, base_offset: int) -> None:
        """Load the index from the content of its file. Raises CorruptLogError if the file is
        damaged."""
        self.has_file = True
        before = base_offset - 1
        if len(data) % TXN_ENTRY_BYTES:
            raise CorruptLogError(f"{self.path} has {len(data)} bytes")
        for version, _, first, last, stable in _ENTRY.iter_unpack(data):
            is_possible = 0 <= first < last and 0 <= stable <= last + 1
            if version != VERSION or last <= before or not is_possible:
                raise CorruptLogError(f"{self.path} has a damaged entry after offset {before}")
            before = last
        self._data = bytearray(data)

    def write(self, turn: Turn) -> None:
        if self._data:
            turn.disk.append(Replace(self.path, bytes(self._data), durable=True))
            self.has_file = True

    def delete(self, turn: Turn) -> None:
        if self.has_file:
            turn.disk.append(Delete(self.path))
            self.has_file = False
