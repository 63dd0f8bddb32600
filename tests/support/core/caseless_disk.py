"""A simulated disk on which names that differ only in case are the same, as by default on macOS."""

from __future__ import annotations

import msgspec

from kcluster.core.turn import DiskOperation, Rename
from kcluster.sim.disk import Names, SimDisk


class CaselessDisk(SimDisk):
    """Existing files and directories keep the case with which they were created."""

    def _actual(self, path: str) -> str:
        """The path with each existing directory or file written as the disk has it."""
        actual = ""
        for part in path.split("/"):
            same = (name for name in super().list(actual) if name.lower() == part.lower())
            actual = f"{actual}/{next(same, part)}".lstrip("/")
        return actual

    def read(self, path: str, position: int, size: int) -> bytes:
        return super().read(self._actual(path), position, size)

    def size(self, path: str) -> int:
        return super().size(self._actual(path))

    def list(self, directory: str) -> Names:
        return super().list(self._actual(directory) if directory else "")

    def perform(self, operation: DiskOperation) -> int:
        if isinstance(operation, Rename):
            source, target = map(self._actual, (operation.source, operation.target))
            return super().perform(Rename(source, target))
        return super().perform(
            msgspec.structs.replace(operation, path=self._actual(operation.path))
        )
