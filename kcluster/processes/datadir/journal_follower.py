"""Follows the journal of events across its rotations.

The journal deletes its older file when it rotates, but a deleted file stays readable while it is
open. So a thread only opens each new file, and nothing is read or decoded until the caller asks for
events. A checked load in the same process therefore keeps its timing, and no copy can be left over.
"""

from __future__ import annotations

import contextlib
import os
import threading
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final, Self

import msgspec

from kcluster.processes.datadir.journal import FILES, TAIL_BYTES
from kcluster.wire.bus.events import ClusterEvent, from_journal_line

POLL_S: Final = 0.1
"""How often the thread looks for a rotation. It misses a file only if the journal rotates three
times within this time, which is far more than a supervisor can write."""

KEPT_BYTES_MAX: Final = 256 << 20
"""How much disk space the files may take that the journal has deleted and the follower keeps."""


class _JournalFile:
    """An open file of the journal, and the position up to which it has been read."""

    def __init__(self, path: Path) -> None:
        self._fd = os.open(path, os.O_RDONLY)
        self._status = os.fstat(self._fd)
        self._position = 0

    def is_same_as(self, status: os.stat_result) -> bool:
        return os.path.samestat(self._status, status)

    def status(self) -> os.stat_result:
        return os.fstat(self._fd)

    def skip_to_end(self) -> int:
        """Skip all complete lines. Return the number of the last event in them, or 0."""
        self._position = max(0, self.status().st_size - TAIL_BYTES)
        return next((event.seq for event in _decode(reversed(self.read_lines()))), 0)

    def read_lines(self) -> list[bytes]:
        """Return some of the next lines, or none at the end. A line that is still being written is
        left for a later call."""
        chunk = os.pread(self._fd, TAIL_BYTES, self._position)
        end = chunk.rfind(b"\n") + 1
        if not end and len(chunk) == TAIL_BYTES:
            end = TAIL_BYTES  # No event is this long, so the file is damaged here.
        self._position += end
        return chunk[:end].splitlines()

    def close(self) -> None:
        os.close(self._fd)


class JournalFollower:
    """Collects the events that a journal gets from now on, until `close`.

    It raises no error for a journal that is missing or unreadable. If the unread events exceed
    `kept_bytes_max`, the oldest are dropped, which leaves a gap in the sequence numbers."""

    def __init__(self, logs_directory: Path, *, kept_bytes_max: int = KEPT_BYTES_MAX) -> None:
        self._paths = [logs_directory / name for name in FILES]
        self._kept_bytes_max = kept_bytes_max
        self._files: deque[_JournalFile] = deque()
        """The open files, the oldest first. The last two stay open while the journal has them, so
        that no new file can get their inode numbers."""
        self._lines: deque[bytes] = deque()
        """The lines that have been read, but not yet decoded."""
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self.last_seq = 0
        """The sequence number of the last event before the follower began, or 0."""
        with contextlib.suppress(OSError):
            self._open_new_files()
            self.last_seq = max((file.skip_to_end() for file in self._files), default=0)
        self._thread = threading.Thread(target=self._follow, name="journal follower", daemon=True)
        self._thread.start()

    def new_events(self, types: Collection[str] = ()) -> Iterator[ClusterEvent]:
        """Yield the events since the previous call, in the order of the journal. With `types`,
        events of other types are skipped without being decoded."""
        marks = [b'"type":"%b"' % name.encode() for name in types]
        lines = self._new_lines()
        if not marks:
            return _decode(lines)
        candidates = (line for line in lines if any(map(line.__contains__, marks)))
        return (event for event in _decode(candidates) if event.type in types)

    def close(self) -> None:
        """End the thread, and drop the events that have not been read."""
        self._closed.set()
        self._thread.join()
        with self._lock:
            self._lines.clear()
            while self._files:
                self._files.pop().close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def _follow(self) -> None:
        while not self._closed.wait(POLL_S):
            self._notice_rotation()

    def _notice_rotation(self) -> None:
        with self._lock, contextlib.suppress(OSError):
            if self._closed.is_set():
                return
            if self._files and self._files[-1].is_same_as(self._paths[-1].stat()):
                return
            self._open_new_files()
            sizes = deque(file.status().st_size for file in list(self._files)[: -len(FILES)])
            while sum(sizes) > self._kept_bytes_max:
                sizes.popleft()
                self._files.popleft().close()

    def _open_new_files(self) -> None:
        """Add the files of the journal that are not open yet. After an OSError, none is added."""
        new_files: list[_JournalFile] = []
        try:
            # The newer file comes first. In the other order, a rotation in between would hide one.
            for path in reversed(self._paths):
                with contextlib.suppress(FileNotFoundError):
                    file = _JournalFile(path)
                    if any(known.is_same_as(file.status()) for known in (*self._files, *new_files)):
                        file.close()
                    else:
                        new_files.append(file)
        except OSError:
            for file in new_files:
                file.close()
            raise
        self._files.extend(reversed(new_files))

    def _new_lines(self) -> Iterator[bytes]:
        self._notice_rotation()
        while self._lines or self._read_more():
            yield self._lines.popleft()

    def _read_more(self) -> bool:
        """Add to `_lines` from the oldest file that has unread ones. Return whether one had."""
        with self._lock, contextlib.suppress(OSError):
            for file in list(self._files):
                if lines := file.read_lines():
                    self._lines.extend(lines)
                    return True
                if len(self._files) > len(FILES):
                    self._files.popleft().close()
        return False


def _decode(lines: Iterable[bytes]) -> Iterator[ClusterEvent]:
    """Yield the events of these lines. A line that a crash has cut short is skipped."""
    for line in lines:
        try:
            yield from_journal_line(line)
        except msgspec.DecodeError:
            continue
