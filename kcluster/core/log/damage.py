"""Damaged logs: how they are marked, and how damage differs from an unfinished write.

A log that was found damaged gets the file `partition.damage`, which says why. The file is synced
before anything is cut off. While it exists, a restarting broker checks every batch of the log, and
tells the controller to trust the log no more than a log after a power failure. The file is deleted
when the controller has stored that report. Without the file, a broker that is killed before it has
registered would return with a short log that looks undamaged, and might be elected leader (C3).

When only the process is killed, the operating system keeps everything that was written. Then only
the last write may be unfinished, and its last batch is shorter than its header says. All else is
damage: a complete batch with a wrong CRC, valid batches after an invalid one, a gap between two
segments, no segment at all, or a log that ends below its high watermark.
"""

from __future__ import annotations

from typing import Final

from kcluster.core.turn import Delete, Files, Replace, Turn
from kcluster.wire.records.batch_header import Field, size_of
from kcluster.wire.records.batches import HEADER, HEADER_BYTES, MAGIC, has_valid_crc

FILE_NAME: Final = "partition.damage"

MAGIC_POSITION: Final = 16
"""Position of the magic byte in a batch."""

CHUNK_BYTES: Final = 1 << 20

OFFSETS_AHEAD: Final = 1 << 31
"""How far the offset of a later batch may be ahead. The limit rules out most bytes that are no
batch."""

CAUSE_BYTES: Final = 1000


def mark_damaged(turn: Turn, directory: str, cause: str) -> None:
    data = cause.encode("utf-8", "backslashreplace")[:CAUSE_BYTES]
    turn.disk.append(Replace(f"{directory}/{FILE_NAME}", data, durable=True))


def clear_damage_mark(turn: Turn, directory: str) -> None:
    turn.disk.append(Delete(f"{directory}/{FILE_NAME}"))


def read_damage_cause(files: Files, directory: str) -> str | None:
    """Return the reason in `partition.damage`, or None if the log is not marked as damaged."""
    path = f"{directory}/{FILE_NAME}"
    if files.size(path) < 0:
        return None
    return files.read(path, 0, CAUSE_BYTES).decode("utf-8", "replace")


def is_torn_write(files: Files, path: str, position: int, end: int, base_offset: int) -> bool:
    """Whether the bytes from `position` to `end` may be an unfinished write: an incomplete batch
    without valid batches after it. A valid batch at `position` would have `base_offset`."""
    header = files.read(path, position, HEADER_BYTES)
    is_whole = (
        len(header) == HEADER_BYTES
        and HEADER_BYTES <= size_of(HEADER.unpack(header)) <= end - position
    )
    return not is_whole and not has_batch_after(files, path, position, end, base_offset)


def has_batch_after(files: Files, path: str, position: int, end: int, base_offset: int) -> bool:
    return find_batch_after(files, path, position, end, base_offset) >= 0


def find_batch_after(files: Files, path: str, position: int, end: int, base_offset: int) -> int:
    """Return the position of the first valid batch between `position` and `end`, or -1.

    No valid batch begins at `position` itself. The offset of the batch must not be lower than
    `base_offset`."""
    at = position + 1
    while at + HEADER_BYTES <= end:
        chunk = files.read(path, at, min(CHUNK_BYTES, end - at))
        if len(chunk) < HEADER_BYTES:
            return -1
        magic_at = chunk.find(MAGIC, MAGIC_POSITION)
        while 0 <= magic_at <= len(chunk) - (HEADER_BYTES - MAGIC_POSITION):
            start = magic_at - MAGIC_POSITION
            header = HEADER.unpack_from(chunk, start)
            size = size_of(header)
            if (
                HEADER_BYTES <= size <= end - (at + start)
                and 0 <= header[Field.BASE_OFFSET] - base_offset <= OFFSETS_AHEAD
                and header[Field.LAST_OFFSET_DELTA] >= 0
            ):
                batch = files.read(path, at + start, size)
                if len(batch) == size and has_valid_crc(batch, 0, size):
                    return at + start
            magic_at = chunk.find(MAGIC, magic_at + 1)
        at += max(len(chunk) - HEADER_BYTES + 1, 1)
    return -1
