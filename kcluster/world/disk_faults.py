"""Carries out the faults of a process's disk: full, slow, or broken.

The writes of one turn wait together for their delay, as in the queue of a real disk. The event loop
reads its sockets before it waits again, so it learns of the end of a fault after at most one delay.
Each sync has a delay of its own, in its thread.
"""

from __future__ import annotations

import errno as errnos
import time
from collections.abc import Callable, Sequence

import msgspec

from kcluster.core.turn import Append, DiskOperation, Rename, Replace, Sync
from kcluster.wire.bus.faults import DiskFault


class DiskFaults(msgspec.Struct, eq=False):
    _faults: Sequence[DiskFault]
    _perform: Callable[[DiskOperation], int]
    """Carries out an operation without these faults."""
    _waited_ms: int = 0
    """How long the writes of this turn have been delayed so far."""

    @property
    def is_full(self) -> bool:
        """Whether the whole disk is full."""
        return any(fault.is_full and not fault.topic for fault in self._faults)

    def perform(self, operation: DiskOperation) -> int:
        if isinstance(operation, Sync):
            return self._perform(operation)  # `before_sync` follows in the thread of the sync
        path = operation.source if isinstance(operation, Rename) else operation.path
        faults = [fault for fault in self._faults if fault.affects(path)]
        delay_ms = sum(fault.delay_ms for fault in faults)
        if delay_ms > self._waited_ms:
            time.sleep((delay_ms - self._waited_ms) / 1000)
            self._waited_ms = delay_ms
        if errno := _errno_of(faults):
            return errno
        if any(fault.is_full for fault in faults):
            if isinstance(operation, Append):
                return self._fail_as_full_disk(operation)
            if isinstance(operation, Replace):
                return errnos.ENOSPC
        return self._perform(operation)

    def end_turn(self) -> None:
        self._waited_ms = 0

    def before_sync(self, path: str) -> int:
        """Apply the faults to a sync that is about to begin.

        Returns its errno if it has to fail, otherwise 0."""
        faults = [fault for fault in self._faults if fault.affects(path)]
        if delay_ms := sum(fault.delay_ms for fault in faults):
            time.sleep(delay_ms / 1000)
        return _errno_of(faults)

    def _fail_as_full_disk(self, append: Append) -> int:
        """Write only the first half of an append and return ENOSPC, like a disk that becomes
        full."""
        part = b"".join(append.buffers)[: append.size // 2]
        errno = self._perform(Append(append.path, append.position, append.owner, [part], len(part)))
        return errno or errnos.ENOSPC


def _errno_of(faults: Sequence[DiskFault]) -> int:
    """Return the errno with which an operation fails under these faults, or 0."""
    return next((int(getattr(errnos, fault.errno)) for fault in faults if fault.errno), 0)
