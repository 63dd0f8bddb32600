"""Removes the directories that ephemeral clusters have left over.

A supervisor deletes the directory when it exits. It holds a lock in the directory as long as it
runs, so a directory without a lock has been left over.
"""

from __future__ import annotations

import contextlib
import os
import time
from pathlib import Path
from typing import Final

from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.deletion import Caller, permit_deletion
from kcluster.supervisor_client.ephemeral import ephemeral_parent_dirs, is_ephemeral_directory
from kcluster.supervisor_client.removal import remove_cluster_directory

UNLOCKED_S: Final = 60
"""An empty directory is left over when it is older than this. A supervisor creates the lock file at
once, locks it, and then writes its pid into it."""


def remove_left_over_data() -> None:
    """Remove the directories of this user's ephemeral clusters whose supervisors have exited."""
    for parent in ephemeral_parent_dirs():
        with contextlib.suppress(OSError), os.scandir(parent) as entries:
            for entry in entries:
                directory = Path(entry.path)
                if is_ephemeral_directory(directory) and _is_orphaned(directory):
                    with contextlib.suppress(UsageError):  # The name alone proves nothing.
                        permit = permit_deletion(directory, "purge", Caller.UNASKED)
                        remove_cluster_directory(permit)


def _is_orphaned(directory: Path) -> bool:
    with contextlib.suppress(OSError):
        status = directory.lstat()
        if not directory.is_dir() or directory.is_symlink() or status.st_uid != os.getuid():
            return False
        lock = directory / "lock"
        if not lock.exists() or not lock.stat().st_size:
            is_empty = all(path == lock for path in directory.iterdir())
            return is_empty and time.time() - status.st_mtime > UNLOCKED_S
        return lock_holder_pid(directory) is None
    return False
