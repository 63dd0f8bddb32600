"""The files of a broker's ledger (`core/ledger`), which the broker writes and the supervisor reads.

    ledger/broker-N          a header of the size of a row, and the rows in the order of their
                             beginning; both processes map it into memory, one chunk at a time
    ledger/broker-N.notes    the notes about topics and groups, as lines of JSON

The files are never synced, because the next start of the cluster deletes them. The header says
whether the rows are complete. It lies in the first chunk, so the broker can still write it when the
file cannot grow.
"""

from __future__ import annotations

import errno
import mmap
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from kcluster.core.ledger.rows import CELLS, ROW_BYTES, Note, Row

CHUNK_BYTES: Final = 64 << 10
"""A multiple of the page size of each supported system."""
CHUNK_ROWS: Final = CHUNK_BYTES // ROW_BYTES

LEDGER_BYTES_MAX: Final = 64 << 20
"""The limit of a broker's two files together. It allows about 500,000 leaderships."""

_OPENED_BY: Final = 0
"""The cell of the header with the incarnation of the last process that has opened the files."""
_ERRNO: Final = 1
"""The cell of the header that says why a write has failed; 0 while none has."""

_NOTES: Final = msgspec.json.Decoder(Note)


class LedgerIncomplete(Exception):
    """The ledger lacks rows. The text says why."""


def _notes_path(path: Path) -> Path:
    return path.with_suffix(".notes")


def _map_chunk(descriptor: int, number: int, access: int) -> memoryview:
    position = number * CHUNK_BYTES
    chunk = mmap.mmap(descriptor, CHUNK_BYTES, offset=position, access=access, trackfd=False)
    return memoryview(chunk).cast("q")


def _row_in_chunk(chunk: memoryview, number: int) -> Row:
    """`number` counts from the beginning of the file."""
    first_cell = number % CHUNK_ROWS * CELLS
    return Row(chunk[first_cell : first_cell + CELLS])


class LedgerWriter:
    """The `Ledger` of a broker. It continues the files of the broker's earlier processes."""

    def __init__(self, path: Path, incarnation: int) -> None:
        """Raises OSError if the files that `LedgerReader` has created cannot be opened."""
        self._rows_file = os.open(path, os.O_RDWR | os.O_APPEND)
        self._notes_file = os.open(_notes_path(path), os.O_WRONLY | os.O_APPEND)
        self._rows_bytes = os.fstat(self._rows_file).st_size
        self._notes_bytes = os.fstat(self._notes_file).st_size
        if self._rows_bytes < CHUNK_BYTES:
            raise OSError(errno.EINVAL, "the file has no header")
        self._header = _map_chunk(self._rows_file, 0, mmap.ACCESS_WRITE)
        self._header[_OPENED_BY] = incarnation
        self._notes: set[Note] = set()
        self._unused_rows = self._find_unused_rows()

    def close(self) -> None:
        """Close the files. The rows that were handed out stay writable."""
        os.close(self._rows_file)
        os.close(self._notes_file)

    def new_row(self) -> Row:
        if not self._header[_ERRNO]:
            try:
                return next(self._unused_rows)
            except OSError as error:
                self._header[_ERRNO] = error.errno or errno.EIO
        return Row.in_memory()

    def add_notes(self, notes: Iterable[Note]) -> None:
        new_notes = [note for note in notes if note not in self._notes]
        if not new_notes or self._header[_ERRNO]:
            return
        self._notes.update(new_notes)
        lines = msgspec.json.Encoder().encode_lines(new_notes)
        try:
            self._append(self._notes_file, lines)
        except OSError as error:
            self._header[_ERRNO] = error.errno or errno.EIO
        self._notes_bytes += len(lines)

    def _find_unused_rows(self) -> Iterator[Row]:
        """Only the last chunk of an earlier process can have unused rows."""
        chunk_number = self._rows_bytes // CHUNK_BYTES - 1
        while True:
            chunk = _map_chunk(self._rows_file, chunk_number, mmap.ACCESS_WRITE)
            first_row = chunk_number * CHUNK_ROWS
            for number in range(max(first_row, 1), first_row + CHUNK_ROWS):
                if not (row := _row_in_chunk(chunk, number)).is_used:
                    yield row
            # The zeros are written, because a store into a hole raises SIGBUS on a full disk.
            missing_bytes = CHUNK_BYTES - self._rows_bytes % CHUNK_BYTES
            self._append(self._rows_file, bytes(missing_bytes))
            self._rows_bytes += missing_bytes
            chunk_number += 1

    def _append(self, descriptor: int, content: bytes) -> None:
        if self._rows_bytes + self._notes_bytes + len(content) > LEDGER_BYTES_MAX:
            raise OSError(errno.EFBIG, "the ledger is full")
        while content:
            content = content[os.write(descriptor, content) :]


class LedgerReader:
    """Creates the files of a broker's ledger, and follows what the broker adds to them. It keeps no
    file open. Each method raises OSError or LedgerIncomplete if rows may be missing."""

    def __init__(self, path: Path) -> None:
        for new_path, content in ((path, bytes(CHUNK_BYTES)), (_notes_path(path), b"")):
            new_path.touch(0o600, exist_ok=False)
            new_path.write_bytes(content)
        self._path = path
        self._chunks: list[memoryview] = []
        self._next_row = 1
        self._notes_position = 0
        self._map_next_chunk()

    def require_opened_by(self, incarnation: int) -> None:
        """Call this when the broker's process is ready."""
        self.require_complete()
        if self._chunks[0][_OPENED_BY] != incarnation:
            raise LedgerIncomplete("the broker could not open it")

    def require_complete(self) -> None:
        """Call this before rows are read, because a mapped page that the file no longer has would
        raise SIGBUS."""
        if self._path.stat().st_size < len(self._chunks) * CHUNK_BYTES:
            raise LedgerIncomplete("its file was truncated")
        if (code := self._chunks[0][_ERRNO]) == errno.EFBIG:
            raise LedgerIncomplete("it has reached its size limit")
        if code:
            raise LedgerIncomplete(os.strerror(code))

    def read_new_rows(self) -> list[Row]:
        """Return the next rows that have begun, at most a chunk of them. They stay up to date."""
        chunk_number = self._next_row // CHUNK_ROWS
        end_row = (chunk_number + 1) * CHUNK_ROWS
        if chunk_number == len(self._chunks):
            if self._path.stat().st_size < end_row * ROW_BYTES:
                return []
            self._map_next_chunk()
        rows = []
        for number in range(self._next_row, end_row):
            row = _row_in_chunk(self._chunks[chunk_number], number)
            if not row.is_used:
                break
            rows.append(row)
        self._next_row += len(rows)
        return rows

    def read_new_notes(self) -> list[Note]:
        """Return the next notes. They include the topics of all rows that have been read."""
        with _notes_path(self._path).open("rb") as file:
            file.seek(self._notes_position)
            content = file.read()
        whole_lines = content[: content.rfind(b"\n") + 1]
        self._notes_position += len(whole_lines)
        try:
            return _NOTES.decode_lines(whole_lines)
        except msgspec.DecodeError as error:
            raise LedgerIncomplete("its notes are damaged") from error

    def _map_next_chunk(self) -> None:
        with self._path.open("rb") as file:
            self._chunks.append(_map_chunk(file.fileno(), len(self._chunks), mmap.ACCESS_READ))
