"""Keeps a mistake from deleting files that its tests have not created.

kcluster removes the directories that killed clusters have left in /tmp. Without one of its
conditions, it would remove those of other programs too.
"""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from typing import Any

DELETING_EVENTS = {"os.remove", "os.rmdir", "shutil.rmtree"}
"""The first argument of each is a path, and the last a descriptor of the directory to which it is
relative, or None or -1. See "Audit events table" in the documentation of Python."""


def refuse_deletions_outside(directory: Path) -> None:
    """From now on, this process may delete only in this directory and in those that it creates."""
    own_directories = {directory.resolve()}

    def check(event: str, arguments: tuple[Any, ...]) -> None:
        if event != "os.mkdir" and event not in DELETING_EVENTS:
            return
        if arguments[-1] not in (None, -1):
            return  # `shutil.rmtree` walks by descriptors, and its root has been checked.
        named = Path(os.fsdecode(arguments[0]))
        path = named.parent.resolve() / named.name
        if event == "os.mkdir":
            if not path.exists():
                own_directories.add(path)
        elif own_directories.isdisjoint([path, *path.parents]) and os.path.lexists(path):
            raise PermissionError(errno.EPERM, "the tests have not created this", str(path))

    sys.addaudithook(check)
