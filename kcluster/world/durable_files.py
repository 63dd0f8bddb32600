"""Replaces small files and creates directories so that they survive a power failure.

The sync of a file does not make its name durable; that takes a sync of its directory (fsync(2)). A
rename may also reach the disk before the content does, which leaves an empty file (`auto_da_alloc`
in ext4(5)). So the content is synced first, then the name.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from kcluster.world.platform import sync_directory, sync_file


def replace_file(
    path: Path,
    data: bytes,
    *,
    durable: bool = True,
    mode: int = 0o644,
    temporary_name: str = "",
) -> None:
    """Replace a small file atomically: readers see the complete old file or the complete new one.

    The new file has the permissions `mode`. Without `durable`, a power failure may leave it empty.
    Processes that may write the file at the same time each need their own `temporary_name`. Raises
    OSError."""
    temporary = path.with_name(temporary_name or f"{path.name}.tmp")
    fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, mode)
    try:
        with os.fdopen(fd, "wb") as file:
            file.write(data)
            file.flush()
            if durable:
                sync_file(fd)
        temporary.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise
    if durable:
        sync_directory(path.parent)


def make_directory(path: Path, *, durable: bool = True, mode: int = 0o777) -> None:
    """Create a directory and its parents, if they are missing, and sync the name of each new one.

    Only the directory itself gets the permissions `mode`. Raises OSError."""
    missing = [directory for directory in (path, *path.parents) if not directory.exists()]
    path.mkdir(mode, parents=True, exist_ok=True)
    if durable:
        for directory in missing:
            # A directory that we may write but not read cannot be opened for a sync.
            with contextlib.suppress(PermissionError):
                sync_directory(directory.parent)
