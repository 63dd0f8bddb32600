"""Writes the traces of a process to its log file, one line `<wall ms> <text>` for each.

The lines of a turn are written with one call to a file that is opened for appending. So they are
never mixed with other output to the same file, such as a traceback on stderr. When the file has
reached `size_max`, it is renamed to `<path>.1`, which replaces the previous one.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

LOG_BYTES = 8 << 20


class TraceLog:
    def __init__(self, path: str | Path, *, size_max: int = LOG_BYTES) -> None:
        """Open the log file for appending. It is rotated at `size_max` bytes, and one older file is
        kept."""
        self.path = Path(path)
        self._size_max = size_max
        self._fd = -1
        self._size = 0
        self._open()

    def write(self, wall_ms: int, traces: Iterable[Any]) -> None:
        """Write the `str()` of each trace. Line ends within it are escaped."""
        if self._fd < 0:
            return
        text = "".join(f"{wall_ms} {_escape_newlines(str(trace))}\n" for trace in traces)
        data = text.encode("utf-8", "backslashreplace")
        if self._size and self._size + len(data) > self._size_max:
            self._rotate()
        try:
            self._size += os.write(self._fd, data)
        except OSError:
            # A broker must go on when its log file cannot be written, as on a full disk.
            return

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _open(self) -> None:
        self.path.parent.mkdir(parents=True, exist_ok=True)
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        self._fd = os.open(self.path, flags, 0o644)
        self._size = os.fstat(self._fd).st_size

    def _rotate(self) -> None:
        try:
            self.path.rename(self.path.with_name(self.path.name + ".1"))
            os.close(self._fd)
            self._open()
        except OSError:
            self._size = 0


def _escape_newlines(text: str) -> str:
    return text.replace("\n", "\\n").replace("\r", "\\r")
