"""Writes the lock files and secrets of a cluster directory, and opens its log files."""

from __future__ import annotations

import contextlib
import fcntl
import os
from pathlib import Path

from kcluster.world.durable_files import make_directory, replace_file

LOG_BYTES_MAX = 8 << 20
"""A log file that is larger than this is renamed when its process starts."""


def acquire_lock_file(path: Path) -> int:
    """Lock a file, and write the pid of this process to it, for `server_pid`.

    Waits while another process has the lock. Returns a descriptor that must stay open."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    fcntl.flock(fd, fcntl.LOCK_EX)
    with contextlib.suppress(OSError):  # the disk may be full
        os.ftruncate(fd, 0)
        os.pwrite(fd, str(os.getpid()).encode(), 0)
    return fd


def write_secret(path: Path, data: bytes, *, durable: bool) -> None:
    """Replace a file that only its owner may read, in a directory that only its owner may enter."""
    make_directory(path.parent, durable=durable, mode=0o700)
    replace_file(path, data, durable=durable, mode=0o600)


def open_process_log(path: Path) -> int:
    """Open the log file of a process for appending. A large file is renamed to *.log.1 first."""
    with contextlib.suppress(FileNotFoundError):
        if path.stat().st_size > LOG_BYTES_MAX:
            path.replace(path.with_suffix(".log.1"))
    return open_log(path)


def open_log(path: Path) -> int:
    """Open a log for appending. Our own tests get a hard link to it; see tests/server_logs.py."""
    log = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)
    for directory in filter(None, os.environ.get("KCLUSTER_TEST_LOGS", "").split(os.pathsep)):
        with contextlib.suppress(OSError):  # The link exists, or would leave the file system.
            os.link(path, f"{directory}/{os.fstat(log).st_ino}-{path.name}")
    return log


def make_private(directory: Path) -> None:
    """Restrict a directory to its owner (mode 0700).

    This protects records, logs, and the keys of SCRAM users in the metadata log. Errors are
    ignored, so that a cluster also starts on a file system without modes."""
    with contextlib.suppress(OSError):
        directory.chmod(0o700)
