"""A metadata log on a simulated disk."""

from __future__ import annotations

from typing import Any

from kcluster.core.metadata import records as r
from kcluster.core.metadata.metadata_log import DIRECTORY, MetadataLog
from kcluster.core.turn import Append, DiskOperation, Sync, SyncCompleted, Turn
from kcluster.sim.disk import SimDisk


class MetadataLogHarness:
    """A metadata log on a simulated disk. A sync ends when the test calls `sync`."""

    def __init__(self, disk: SimDisk | None = None, **options: Any) -> None:
        self.disk = disk if disk is not None else SimDisk()
        self.log = MetadataLog(self.disk, 1, **options)
        self.turn = Turn()
        self.pending: list[Sync] = []
        self.image = self.log.load(self.turn)
        self.carry_out()

    def carry_out(self) -> None:
        for _ in range(3):
            operations = self.turn.disk
            self.turn.disk = []
            for operation in operations:
                self.perform(operation)
            self.log.start_sync(self.turn)

    def perform(self, operation: DiskOperation) -> None:
        if isinstance(operation, Sync):
            self.pending.append(operation)
            return
        errno = self.disk.perform(operation)
        if isinstance(operation, Append):
            if errno:
                operation.owner.on_write_failed(self.turn, operation, errno)
            operation.owner.on_written(self.turn, operation)
        else:
            assert errno == 0

    def append(self, *records: r.Record) -> None:
        for record in records:
            self.image.replay(record)
        self.log.append(self.turn, list(records))
        self.carry_out()

    def sync(self, errno: int = 0) -> None:
        operation = self.pending.pop(0)
        if not errno:
            assert self.disk.perform(operation) == 0
        self.log.on_synced(self.turn, SyncCompleted(operation.path, operation.token, errno))
        self.log.snapshot_if_due(self.turn)
        self.carry_out()

    def sync_all(self) -> None:
        while self.pending:
            self.sync()

    def names(self) -> list[str]:
        return self.disk.list(DIRECTORY)
