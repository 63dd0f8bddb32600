"""The snapshots of a log's producer state.

A snapshot at an offset has the state of the producers of all batches below it. A snapshot is
written when a segment is begun and at a clean shutdown.
"""

from __future__ import annotations

from bisect import insort
from typing import Final

from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.scan import read_file
from kcluster.core.log.segment import SNAPSHOT, file_name
from kcluster.core.turn import Delete, Files, Replace, Turn
from kcluster.errors import CorruptLogError

_CHECKSUM: Final = slice(2, 6)
"""Where a snapshot has the CRC of its content."""


def _checksum_in(snapshot: bytes) -> int:
    return int.from_bytes(snapshot[_CHECKSUM], "big")


EMPTY_CHECKSUM: Final = _checksum_in(ProducerStates().encode())
"""The checksum of a snapshot without producers."""


class ProducerSnapshots:
    """The `<offset>.snapshot` files of one log."""

    __slots__ = ("_directory", "_files", "checksums", "offsets")

    def __init__(self, files: Files, directory: str) -> None:
        self._files = files
        self._directory = directory
        self.offsets: list[int] = []
        """The offsets at which there are snapshots, ascending."""
        self.checksums: dict[int, int] = {}
        """The checksum of each of these snapshots by its offset, for the log's manifest."""

    @property
    def newest_offset(self) -> int:
        """The offset of the newest snapshot; -1 for none."""
        return self.offsets[-1] if self.offsets else -1

    def path(self, offset: int) -> str:
        return f"{self._directory}/{file_name(offset, SNAPSHOT)}"

    def write(
        self, turn: Turn, offset: int, producers: ProducerStates, *, durable: bool = False
    ) -> None:
        data = producers.encode()
        turn.disk.append(Replace(self.path(offset), data, durable))
        self.checksums[offset] = _checksum_in(data)
        if offset not in self.offsets:
            insort(self.offsets, offset)

    def read(self, offset: int) -> ProducerStates | None:
        """Read the snapshot at `offset`. Returns None if the file is missing, damaged, or has
        batches from `offset` on."""
        try:
            producers = ProducerStates.decode(read_file(self._files, self.path(offset)))
        except CorruptLogError:
            return None
        return producers if producers.end_offset <= offset else None

    def read_checksum(self, offset: int) -> int:
        """Return the checksum that the file at `offset` states, or 0 if it is missing. `read`
        compares it with the content."""
        return _checksum_in(self._files.read(self.path(offset), 0, _CHECKSUM.stop))

    def read_even_if_pending(self, turn: Turn, offset: int) -> ProducerStates | None:
        """Return the snapshot at `offset`, also if this turn has yet to write it. Otherwise this is
        like `read`."""
        if offset not in self.offsets:
            return None
        path = self.path(offset)
        for operation in reversed(turn.disk):
            if isinstance(operation, Replace) and operation.path == path:
                return ProducerStates.decode(bytes(operation.data))
        return self.read(offset)

    def delete(self, turn: Turn, offset: int) -> None:
        self.offsets.remove(offset)
        del self.checksums[offset]
        turn.disk.append(Delete(self.path(offset)))

    def delete_above(self, turn: Turn, end_offset: int) -> None:
        """Delete the snapshots that describe truncated records."""
        while self.newest_offset > end_offset:
            self.delete(turn, self.newest_offset)

    def forget_below(self, offset: int) -> list[str]:
        """Forget the snapshots below `offset`. Returns their files, which the caller deletes."""
        dropped = [old for old in self.offsets if old < offset]
        del self.offsets[: len(dropped)]
        for old in dropped:
            del self.checksums[old]
        return [self.path(old) for old in dropped]
