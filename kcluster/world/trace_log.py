"""Writes the traces of a process to its log file, one line `<wall ms> <text>` for each.

The lines of a turn are written with one call to a file that is opened for appending. So they are
never mixed with other output to the same file, such as a traceback on stderr. When the file has
reached `size_max`, it is renamed to `<path>.1`, which replaces the previous one.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from kcluster.world.rotating_file import RotatingFile

LOG_BYTES = 8 << 20


class TraceLog:
    def __init__(self, path: str | Path, *, size_max: int = LOG_BYTES) -> None:
        """Open the log file for appending.

        It is rotated at `size_max` bytes, and one older file is kept."""
        self.path = Path(path)
        self.path.parent.mkdir(0o700, parents=True, exist_ok=True)
        self._file = RotatingFile(self.path, Path(f"{path}.1"), size_max)

    def write(self, wall_ms: int, traces: Iterable[Any]) -> None:
        """Write the `str()` of each trace. Line ends within it are escaped."""
        text = "".join(f"{wall_ms} {_escape_newlines(str(trace))}\n" for trace in traces)
        self._file.append(text.encode("utf-8", "backslashreplace"))

    def close(self) -> None:
        self._file.close()


def _escape_newlines(text: str) -> str:
    return text.replace("\n", "\\n").replace("\r", "\\r")
