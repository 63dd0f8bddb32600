"""The directory with the unix sockets of one supervisor and its servers.

The path of a unix socket has at most 107 bytes. So the sockets are not in the cluster's directory,
but in a directory with a short path and mode 0700 below the temporary directory. cluster.json has
its path.

The supervisor locks the directory (flock(2)) as long as it runs. When another process gets the
lock, the supervisor has exited, and the directory may be removed. systemd-tmpfiles does not delete
locked directories (https://systemd.io/TEMPORARY_DIRECTORIES/). When another program has deleted the
directory, `recreate_if_deleted` creates it again.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kcluster.errors import UsageError
from kcluster.world import platform

SOCKET_PATH_MAX = 80
"""The longest path of a socket directory in bytes. It leaves room for the names of the sockets
below the kernel's limit of 107."""

PREFIX = "kcs-"

TRIES = 5


class SocketDirectory:
    """A locked socket directory. `make_socket_directory` creates it."""

    def __init__(self, path: Path, lock_fd: int) -> None:
        self.path = path
        self._lock_fd = lock_fd

    def recreate_if_deleted(self) -> bool:
        """Create the directory again if it was deleted.

        False when that is not possible, for example because another directory has its name."""
        if _still_has_path(self._lock_fd, self.path):
            return True
        with contextlib.suppress(OSError):
            self.path.parent.mkdir(parents=True, exist_ok=True)
            self.path.mkdir(mode=0o700)
            lock_fd = _lock_new_directory(self.path)
            if lock_fd is not None:
                os.close(self._lock_fd)
                self._lock_fd = lock_fd
                return True
        return False

    def remove(self) -> None:
        _remove_if_only_sockets(self.path)
        os.close(self._lock_fd)


def make_socket_directory() -> SocketDirectory:
    """Create a socket directory. Raises UsageError when there is no suitable place."""
    for parent in socket_parent_dirs():
        if len(os.fsencode(parent)) + 10 > SOCKET_PATH_MAX:
            continue
        with contextlib.suppress(OSError):
            for _ in range(TRIES):
                path = Path(tempfile.mkdtemp(prefix=PREFIX, dir=parent))
                lock_fd = _lock_new_directory(path)
                if lock_fd is not None:
                    return SocketDirectory(path, lock_fd)
    why = "no temporary directory can be written"
    raise UsageError("no directory for unix sockets", why, "TMPDIR=/tmp")


def remove_orphaned_sockets() -> None:
    """Remove the socket directories of this user's supervisors that have exited."""
    for path in _own_socket_directories():
        with contextlib.suppress(OSError):
            lock_fd = platform.lock_directory(path)
            if lock_fd is not None:
                _remove_if_only_sockets(path)
                os.close(lock_fd)


def _remove_if_only_sockets(directory: Path) -> None:
    """Remove a directory with its sockets. A directory with other files is not ours, whatever its
    name is."""
    with contextlib.suppress(OSError):
        paths = list(directory.iterdir())
        if all(path.is_socket() for path in paths):
            for path in paths:
                path.unlink(missing_ok=True)
            directory.rmdir()


def socket_parent_dirs() -> list[str]:
    """Return the directories in which the socket directory may be created, the preferred one
    first."""
    candidates = (os.environ.get("KCLUSTER_SOCKETS"), tempfile.gettempdir(), "/tmp")
    return list(dict.fromkeys(place for place in candidates if place))


def _own_socket_directories() -> Iterator[Path]:
    """Yield the directories of this user whose names begin with PREFIX."""
    for parent in socket_parent_dirs():
        with contextlib.suppress(OSError), os.scandir(parent) as entries:
            for entry in entries:
                if (
                    entry.name.startswith(PREFIX)
                    and entry.is_dir(follow_symlinks=False)
                    and entry.stat(follow_symlinks=False).st_uid == os.getuid()
                ):
                    yield Path(entry.path)


def _lock_new_directory(path: Path) -> int | None:
    """Lock the directory and return the descriptor.

    None when another supervisor has removed the new directory before it was locked: see
    `remove_orphaned_sockets`."""
    with contextlib.suppress(FileNotFoundError):
        lock_fd = platform.lock_directory(path)
        if lock_fd is not None and _still_has_path(lock_fd, path):
            return lock_fd
        if lock_fd is not None:
            os.close(lock_fd)
    return None


def _still_has_path(fd: int, path: Path) -> bool:
    """Whether the open directory still has this path."""
    try:
        return os.path.samestat(os.fstat(fd), path.stat())
    except OSError:
        return False
