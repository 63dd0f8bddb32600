"""The small files that say how far the metadata log has to reach.

    coordinator/__cluster_metadata-0/committed-offset    the end of the committed records
    broker-<id>/.kcluster_metadata_offset                the end of the records that it has applied

Each has an offset (8 bytes) and the CRC-32C of it (4 bytes), and is overwritten in place without a
sync. After a power failure it may be damaged or have an older offset, which only demands less.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final

from fastcrc import crc32

from kcluster.core.turn import Append, Files, Turn

APPLIED_FILE: Final = ".kcluster_metadata_offset"

_CONTENT: Final = struct.Struct(">QI")


def encode_offset(offset: int) -> bytes:
    return _CONTENT.pack(offset, crc32.iscsi(offset.to_bytes(8, "big")))


def read_offset(files: Files, path: str) -> int | None:
    """Return the offset in a file, or None if the file is missing or damaged."""
    data = files.read(path, 0, _CONTENT.size)
    offset = int.from_bytes(data[:8], "big")
    return offset if data == encode_offset(offset) else None


def read_applied_offset(broker_files: Files) -> int:
    """Return how far a broker has applied the metadata, or 0 if its files do not say so."""
    return read_offset(broker_files, APPLIED_FILE) or 0


def highest_applied_offset(brokers_files: Iterable[Files]) -> int:
    """Return how far any of these brokers has applied the metadata, or 0 if none says so."""
    return max(map(read_applied_offset, brokers_files), default=0)


def save_applied_offset(turn: Turn, offset: int) -> None:
    """Note in a broker's directory that it applies the metadata below `offset`."""
    turn.append_to_file(APPLIED_FILE, 0, _IgnoredOutcome(), encode_offset(offset))


class _IgnoredOutcome:
    """The owner of a write that may fail, because a broker with a full disk needs metadata too."""

    def on_written(self, turn: Turn, append: Append) -> None:
        pass

    def on_write_failed(self, turn: Turn, append: Append, errno: int) -> None:
        pass
