"""Remembers how far each file was synced to disk, for a simulated power failure.

The sizes are in the file `.kcluster_synced` in the data directory, so they are still there after a
SIGKILL. It is a table of records, each with the synced size of one file. A file without a record
counts as synced as a whole. So an append writes nothing here: there is a record from before the
first append to a file, and each sync raises its size.

The number of records is fixed. A hash of a file's path says which record the file uses, and two
files may use the same record in turn. A simulated power failure then destroys less than it could,
as a real power failure may do, too.

The table begins anew when it was copied with its directory, and after a reboot: in both cases, the
files have other reasons to be on disk, or to be lost.
"""

from __future__ import annotations

import contextlib
import os
import struct
import zlib
from pathlib import Path
from typing import Final

from fastcrc import crc64

from kcluster.world import platform

SYNCED_FILE: Final = ".kcluster_synced"

WHOLE: Final = (1 << 64) - 1
"""The synced size of a file that is synced as a whole."""

RECORDS: Final = 1 << 14

_RECORD: Final = struct.Struct("<QQ")
"""The hash of a path, and a synced size. The first record of the table has the inode number of the
table itself, and a checksum of the boot id."""


class SyncedSizes:
    """The table of the synced size of each file in a data directory.

    Paths are relative to it. The methods may be called in any thread. They never fail: on a full
    disk, records are missing or outdated."""

    def __init__(self, directory: str | Path, *, portable: bool = False) -> None:
        self._fd = -1
        path = Path(directory, SYNCED_FILE)
        with contextlib.suppress(OSError):
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
            boot = zlib.crc32(platform.boot_id(portable=portable).encode())
            header = _RECORD.pack(os.fstat(self._fd).st_ino, boot)
            if os.pread(self._fd, _RECORD.size, 0) != header:
                os.ftruncate(self._fd, 0)
                os.pwrite(self._fd, header, 0)

    def __del__(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)

    def get(self, path: str) -> int:
        key = crc64.xz(path.encode())
        try:
            record = os.pread(self._fd, _RECORD.size, _slot_position(key))
            stored_key, size = _RECORD.unpack(record)
        except OSError, struct.error:  # The table may end before this record.
            return WHOLE
        return size if stored_key == key else WHOLE

    def set(self, path: str, size: int) -> None:
        key = crc64.xz(path.encode())
        try:
            os.pwrite(self._fd, _RECORD.pack(key, size), _slot_position(key))
        except OSError:
            return

    def lower(self, path: str, size: int) -> None:
        """Lower the synced size of a file to `size`, unless it is lower already."""
        if self.get(path) > size:
            self.set(path, size)


def _slot_position(key: int) -> int:
    return (1 + key % RECORDS) * _RECORD.size
