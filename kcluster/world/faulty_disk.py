"""The disk of a cluster that can simulate faults of its disks: `fault.injection.enable`.

As long as there is no fault, it does what `RealDisk` does, at the same cost for an append. It only
keeps the synced size of each file, which a simulated power failure needs (`power_failure`).

`kcluster fault disk` makes it full, slow or broken (`disk_faults`). Tests can also set rules for
single points of an operation (`failpoints`). The rules are in a file of the data directory, which
the process reads when it starts, and whenever it receives the signal CHANGED.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from kcluster.core.turn import VolumeInfo
from kcluster.world.disk import TEMPORARY, OpenFile, RealDisk
from kcluster.world.failpoints_file import CHANGED, FAILPOINTS_FILE
from kcluster.world.synced_sizes import WHOLE, SyncedSizes

if TYPE_CHECKING:
    from kcluster.wire.bus.faults import DiskFault
    from kcluster.world.disk_faults import DiskFaults
    from kcluster.world.failpoints import Failpoints


class FaultyDisk(RealDisk):
    def __init__(self, root: str, *, portable: bool = False, **options: Any) -> None:
        super().__init__(root, portable=portable, **options)
        self._synced_sizes = SyncedSizes(root, portable=portable)
        self._failpoints: Failpoints | None = None
        self._faults: DiskFaults | None = None

    def watch_failpoints_file(self) -> None:
        """Read the failpoints now and whenever they change. Call this in the main thread."""
        signal.signal(CHANGED, lambda number, frame: self.read_failpoints())
        self.read_failpoints()

    def read_failpoints(self) -> None:
        """Use the failpoints that are in their file now.

        A signal handler may call this between any two steps of another method."""
        self._failpoints = None
        if Path(self.root, FAILPOINTS_FILE).exists():
            from kcluster.world.failpoints import load_failpoints  # noqa: PLC0415 - rarely needed

            self._failpoints = load_failpoints(self.root, super().perform)
        self._install_fault_hook()

    def set_faults(self, faults: Sequence[DiskFault]) -> None:
        """Replace the present faults."""
        self._faults = None
        if faults:
            from kcluster.world.disk_faults import DiskFaults  # noqa: PLC0415 - rarely needed

            self._faults = DiskFaults(faults, super().perform)
        self._install_fault_hook()

    def _install_fault_hook(self) -> None:
        """Route `perform` through the active faults or failpoints, or restore the plain method if
        there are none, so that operations without faults pay nothing for them. The faults of users
        come before failpoints, which only tests set."""
        if injector := self._faults or self._failpoints:
            vars(self)["perform"] = injector.perform
        else:
            vars(self).pop("perform", None)

    def end_turn(self) -> None:
        if self._faults is not None:
            self._faults.end_turn()

    def volume(self) -> VolumeInfo:
        volume = super().volume()
        if self._faults is not None and self._faults.is_full:
            return msgspec.structs.replace(volume, usable_bytes=0)
        return volume

    # --- synced sizes ---------------------------------------------------------------------

    def _create(self, path: str, flags: int = 0) -> OpenFile:
        if not path.endswith(TEMPORARY):
            self._synced_sizes.set(path, 0)
        return super()._create(path, flags)

    def _copy_if_hard_linked(self, path: str, file: OpenFile) -> OpenFile:
        """Record the synced size of a file that existed already, before the first append to it."""
        file = super()._copy_if_hard_linked(path, file)
        self._synced_sizes.lower(path, _file_size(file))
        return file

    def _replace_atomically(self, path: str, write: Callable[[int], None], durable: bool) -> None:
        # A process that is killed in between must not lose durable content.
        if durable:
            self._synced_sizes.set(path, WHOLE)
        super()._replace_atomically(path, write, durable)
        if not durable:
            self._synced_sizes.set(path, 0)

    def _truncate(self, path: str, size: int) -> None:
        super()._truncate(path, size)
        self._synced_sizes.lower(path, size)

    def _rename(self, source: str, target: str) -> None:
        super()._rename(source, target)
        self._synced_sizes.set(target, self._synced_sizes.get(source))

    def _sync_now(self, path: str, file: OpenFile, names: Sequence[str]) -> int:
        injector = self._faults or self._failpoints
        if injector is not None:
            errno = injector.before_sync(path)
            if errno:
                return errno
        size = _file_size(file)  # before the sync, which may not cover later appends
        errno = super()._sync_now(path, file, names)
        if not errno:
            self._synced_sizes.set(path, size)
        return errno


def _file_size(file: OpenFile) -> int:
    return os.lseek(file.fd, 0, os.SEEK_END)  # faster than fstat; no other code uses the position
