"""Reports the progress of a broker that recovers its logs while it starts.

A broker recovers all its logs in its first turn, and handles no requests before that is done. It
reads logs and segments in the order of their names, so the progress follows from the position of
each read. The supervisor receives the progress a few times a second.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.supervisor_client.entries import own_entries
from kcluster.world.disk import RealDisk

REPORT_S = 0.25
"""The time before the first message and between messages. Most starts are faster than that."""


class RecoveryProgress(msgspec.Struct, eq=False, dict=True):
    """Estimates the progress of log recovery from the positions of its disk reads, and reports
    it."""

    _directory: Path
    _report: Callable[[int, int], None]
    """Called with the bytes of segments that are recovered, and the bytes of all segments."""
    _clock: Callable[[], float] = time.monotonic
    _segment_starts: dict[str, int] = {}
    """By path of a segment: the number of bytes in all segments before it."""
    _total_bytes: int = 0
    _done_bytes: int = 0

    def __post_init__(self) -> None:
        self._next_s = self._clock() + REPORT_S

    def on_read(self, path: str, position: int, size: int) -> None:
        now = self._clock()
        if now < self._next_s:
            return
        if not self._segment_starts:
            self._measure_segments()
        self._next_s = now + REPORT_S
        if (begin := self._segment_starts.get(path)) is not None:
            read_bytes = min(begin + position + size, self._total_bytes)
            # Recovery may read a batch twice, and the reported progress must not fall.
            self._done_bytes = max(self._done_bytes, read_bytes)
        self._report(self._done_bytes, self._total_bytes)

    def _measure_segments(self) -> None:
        with suppress(OSError):  # The recovery itself reports a log that cannot be read.
            for path in own_entries(self._directory, Entry.PARTITION, Entry.SEGMENT):
                self._segment_starts[str(path.relative_to(self._directory))] = self._total_bytes
                self._total_bytes += path.stat().st_size


@contextmanager
def track_recovery_reads(
    disk: RealDisk, directory: Path, report: Callable[[int, int], None]
) -> Iterator[None]:
    """Calls `report` with the progress while the `with` block reads from `disk`."""
    progress = RecoveryProgress(directory, report)
    read = disk.read

    def read_and_report(path: str, position: int, size: int) -> bytes:
        progress.on_read(path, position, size)
        return read(path, position, size)

    disk.read = read_and_report  # type: ignore[method-assign]
    try:
        yield
    finally:
        del disk.read
