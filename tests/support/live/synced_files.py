"""Shows what would be left of a directory after a power failure that loses all unsynced changes.

`python -m tests.support.live.synced_files MODULE ARGUMENT...` runs the module, and records what the
syncs of its process and of the processes that it starts have covered. As in fsync(2), the sync of a
file covers only its content, and the sync of a directory only its names.
"""

import contextlib
import json
import os
import runpy
import stat
import sys
import threading
from pathlib import Path

from kcluster.basics import interpreter

MODULE = "tests.support.live.synced_files"

STORE = "KCLUSTER_TEST_SYNCED"
"""Names the directory of the records. It has a file for each inode that was synced."""

ROOT = "KCLUSTER_TEST_DISK"
"""Names the directory that stands for the disk."""


def record(path):
    """Record the present content of a file, or the present names of a directory."""
    status = path.stat()
    if stat.S_ISDIR(status.st_mode):
        data = json.dumps({entry.name: entry.inode() for entry in os.scandir(path)}).encode()
    else:
        data = path.read_bytes()
    draft = Path(os.environ[STORE], f"draft-{threading.get_native_id()}")
    draft.write_bytes(data)
    draft.replace(draft.with_name(str(status.st_ino)))


def _recorded(path):
    with contextlib.suppress(FileNotFoundError):
        return Path(os.environ[STORE], str(path.lstat().st_ino)).read_bytes()
    return b""


def synced_content(path):
    """Return the synced bytes of a file, or None if its name or that of a parent is not synced."""
    root = Path(os.environ[ROOT])
    for entry in (path, *path.parents):
        if entry == root:
            break
        names = {}
        with contextlib.suppress(ValueError):  # There is no record, or it is of a deleted file.
            names = json.loads(_recorded(entry.parent))
        if not isinstance(names, dict) or names.get(entry.name) != entry.lstat().st_ino:
            return None
    return b"" if path.is_symlink() or path.is_dir() else _recorded(path)


if __name__ == "__main__":
    command = interpreter.python_command
    interpreter.python_command = lambda *words: command(MODULE, *words)
    os.fsync = os.fdatasync = lambda fd: record(Path(f"/proc/self/fd/{fd}"))
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
