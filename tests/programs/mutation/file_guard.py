"""Keeps a mistake from destroying files that its tests have not created.

kcluster removes the directories that killed clusters have left in /tmp. Without one of its
conditions, it would remove those of other programs too.

The events are those of the "Audit events table" in the documentation of Python.
"""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from typing import Any

NO_DIRECTORY = (None, -1)
"""An event has one of these values if its path is not relative to the descriptor of a directory."""


class FileGuard:
    """Lets this process delete, replace or empty only what is in `directory`, and what it creates
    from now on. The guard cannot be removed."""

    def __init__(self, directory: Path) -> None:
        self.has_refused = False
        self._own_paths = {directory.resolve()}
        sys.addaudithook(self._on_event)

    def _on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        match event, arguments:
            # `shutil.rmtree` walks by descriptors, so only its root is checked.
            case "os.remove" | "os.rmdir" | "shutil.rmtree", (path, base) if base in NO_DIRECTORY:
                self._claim(path)
            case "os.rename", (source, target, base, _) if base in NO_DIRECTORY:
                self._claim(source)
                self._claim(target)
            case "os.truncate", (path, _) if not isinstance(path, int):
                self._claim(path)
            case "os.mkdir", (path, *_) if not os.path.lexists(path):
                self._claim(path)
            case "open", (path, _, flags) if not isinstance(path, int):
                is_new = flags & os.O_CREAT and not os.path.lexists(path)
                is_emptied = flags & os.O_TRUNC and Path(os.fsdecode(path)).is_file()
                if is_new or is_emptied:
                    self._claim(path)

    def _claim(self, name: str | bytes | os.PathLike[str]) -> None:
        """Take a path that is free as our own. Raise PermissionError if it is somebody else's."""
        named = Path(os.fsdecode(name))
        path = named.parent.resolve() / named.name
        if not self._own_paths.isdisjoint([path, *path.parents]):
            return
        if os.path.lexists(path):
            self.has_refused = True
            raise PermissionError(errno.EPERM, "the tests have not created this", str(path))
        self._own_paths.add(path)
