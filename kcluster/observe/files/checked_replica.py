"""A replica whose files are checked, and what was found in them.

A running broker may change or delete the files, so they are opened only for a short time.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

import msgspec

from kcluster.basics.partitions import LogHistory, TopicPartition
from kcluster.core.turn import VolumeInfo
from kcluster.wire.records.batch_header import Field, Header, last_offset_of


class Damage(msgspec.Struct, frozen=True, order=True):
    """A damaged part of a file."""

    topic: str
    partition: int
    broker: int
    """Broker id, or COORDINATOR."""
    file: str
    """Path relative to the cluster's directory."""
    what: str
    """A sentence that says what is wrong."""
    offset: int = -1
    """Offset of the affected record; -1 if unknown."""
    position: int = -1
    """Position in the file, in bytes; -1 if unknown."""


class StoredBatch(NamedTuple):
    """A valid batch, and its position in a segment file."""

    header: Header
    path: str
    position: int
    size: int

    @property
    def base_offset(self) -> int:
        return self.header[Field.BASE_OFFSET]

    @property
    def last_offset(self) -> int:
        return last_offset_of(self.header)


class ReadOnlyFiles:
    """Reads the files in the data directory of another process, with the interface of
    `core.turn.Files`. A missing file reads as empty, and has the size -1."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def read(self, path: str, position: int, size: int) -> bytes:
        try:
            fd = os.open(self._root / path, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError, NotADirectoryError:
            return b""
        try:
            return os.pread(fd, size, position)
        finally:
            os.close(fd)

    def size(self, path: str) -> int:
        try:
            return (self._root / path).stat().st_size
        except FileNotFoundError, NotADirectoryError:
            return -1

    def list(self, directory: str) -> list[str]:
        try:
            return sorted(path.name for path in (self._root / directory).iterdir())
        except FileNotFoundError, NotADirectoryError:
            return []

    def volume(self) -> VolumeInfo:
        return VolumeInfo(str(self._root), -1, -1)


class CheckedReplica(msgspec.Struct, kw_only=True):
    """A replica to check, and the findings."""

    tp: TopicPartition
    broker: int
    data_dir: Path
    name: str
    """The name of the broker's data directory."""
    topic_id: bytes
    history: LogHistory | None = None
    """The history that the metadata belongs to."""
    is_in_sync: bool
    end: int = -1
    """Log end offset that the running broker has reported (exclusive). -1 if the broker is stopped,
    and the files are checked to their end."""
    start: int = 0
    """Log start offset, as its broker has reported or checkpointed it. The files may still have
    records below it."""
    findings: list[Damage] = []
    notes: list[str] = []
    segments: int = 0
    size: int = 0
    """Number of checked bytes."""
    checked_end: int = 0
    """The offset after the last valid batch, or the base offset of an empty last segment."""
    was_compacted: bool = False
    """Whether compaction has rewritten one of the checked batches."""

    def copy_without_findings(self) -> CheckedReplica:
        """A copy for reading the log again, so that nothing is counted or reported twice."""
        return CheckedReplica(
            tp=self.tp,
            broker=self.broker,
            data_dir=self.data_dir,
            name=self.name,
            topic_id=self.topic_id,
            history=self.history,
            is_in_sync=self.is_in_sync,
            end=self.end,
            start=self.start,
        )

    @property
    def is_running(self) -> bool:
        """Whether a broker may be writing to the files."""
        return self.end >= 0

    def add_note(self, file: str, what: str) -> None:
        """Report a finding that is not damage."""
        self.notes.append(f"{self.name}/{file}: {what}")

    def report_damage(self, file: str, what: str, offset: int = -1, position: int = -1) -> None:
        topic, partition = self.tp
        path = f"{self.name}/{file}"
        self.findings.append(
            Damage(
                topic=topic,
                partition=partition,
                broker=self.broker,
                file=path,
                what=what,
                offset=offset,
                position=position,
            )
        )
