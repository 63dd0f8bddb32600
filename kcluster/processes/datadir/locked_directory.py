"""Locks the directory of a cluster, decides which cluster its files belong to, and deletes them.

As long as it runs, the supervisor locks the file `lock` (flock(2)), and claims the directory.
Earlier releases test only the file. The claim stays when that file is deleted. A lock that a user's
script has on the directory means nothing to kcluster.

A directory may have been renamed, moved or copied since its last start. A moved cluster keeps its
ports and its cluster id. A copy gets new ports and a new id, so that it can run beside the
original. Clients use the cluster id to notice that they have reached another cluster (KIP-1242).

`workdir.py` adds what a start needs. That takes the code of logs and sockets, which commands such
as `ls` and `down` would otherwise import together with `purge`.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import fcntl
import os
import re
import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Self

from kcluster.basics import clock
from kcluster.basics.entry_names import Entry
from kcluster.basics.paths import is_same_directory
from kcluster.basics.process_ids import process_name
from kcluster.errors import UsageError
from kcluster.processes.network.socket_directory import (
    SocketDirectory,
    remove_orphaned_sockets,
)
from kcluster.supervisor_client.cluster_file import (
    ClusterFile,
    has_cluster,
    lock_holder_pid,
    read_cluster,
    server_pid,
    taken_names,
)
from kcluster.supervisor_client.deletion import Caller, DeletionPermit, permit_deletion
from kcluster.supervisor_client.directories import (
    ClusterInUse,
    check_cluster_name,
    choose_directory,
    cluster_directory,
    data_home,
    forget_directory,
    is_data_missing,
    list_recorded_clusters,
)
from kcluster.supervisor_client.entries import foreign_entries
from kcluster.supervisor_client.find import require_local_name
from kcluster.supervisor_client.option_names import start_hint
from kcluster.supervisor_client.removal import delete_cluster_files
from kcluster.world import platform
from kcluster.world.durable_files import make_directory

SERVERS_END_S = 5
"""How long servers may take to exit after their supervisor was killed."""

PROBES_END_S = 0.5
"""How long a start tries to get a lock that no supervisor has. Commands take it for a moment, to
find out whether the cluster runs."""

_LEFT_BY_USERS: Final = re.compile(
    r"\.|Thumbs\.db$|desktop\.ini$|Icon\r$"
    r"|(#|Copy of )?(broker-[0-9]+|coordinator|ledger|logs|security|snapshots|cluster|lock)"
    r"[^a-zA-Z0-9]"
)
"""Matches the beginning of the names of hidden entries, of the files of file managers, and of
backups of our entries."""


class LockedDirectory:
    """A cluster directory that this process has locked. Create it with `lock_and_load`."""

    def __init__(self, directory: Path, cluster: ClusterFile) -> None:
        self.directory = directory
        self.cluster = cluster
        self.original: Path | None = None
        """The original directory, if this directory is a copy."""
        self.notes: list[str] = []
        """What the user should know about the directory when the cluster has started."""
        self._lock_fd, self._directory_fd = _create_and_lock(cluster.name, directory)
        self._created_dirs: list[Path] = []
        """Directories that were created for a new cluster, the innermost first."""
        self._permit_for_new: DeletionPermit | None = None
        """The permit to delete the cluster again, if the directory had no cluster before."""
        self._cluster_before = cluster
        """The content of cluster.json before this start."""
        self.is_fresh = False
        """Whether the start deletes the data of an existing cluster."""
        self._sockets: SocketDirectory | None = None

    @classmethod
    def lock_and_load(
        cls,
        name: str,
        directory: Path | None = None,
        *,
        is_ephemeral: bool = False,
        in_memory: bool = False,
        is_fresh: bool = False,
    ) -> Self:
        """Lock the directory of the cluster, which is created if necessary, and read cluster.json.

        Raises UsageError when the directory is in use, belongs to another cluster, has other files,
        or is missing although it is recorded."""
        require_local_name(check_cluster_name(name))
        directory = choose_directory(
            name, directory, is_ephemeral=is_ephemeral, in_memory=in_memory
        )
        if (stored := read_cluster(directory)) is None:
            _require_no_supervisor(name, directory)
            check_directory_usable(name, directory)
        else:
            refuse_other_clusters_dir(name, directory, stored)
        begins_anew = is_data_missing(name)
        created = [path for path in (directory, *directory.parents) if not path.exists()]
        self = cls(directory, ClusterFile(name, is_ephemeral=is_ephemeral))
        self._created_dirs = [directory] if is_ephemeral else created
        if begins_anew:
            self.notes.append(f"the data of cluster {name} was deleted, so it starts empty")
        try:
            self._load_cluster_file(is_fresh=is_fresh)
        except UsageError:
            self.abort_start()
            raise
        return self

    def _load_cluster_file(self, *, is_fresh: bool) -> None:
        stored = read_cluster(self.directory)
        if stored is None:
            self._permit_for_new = permit_deletion(self.directory, "purge", Caller.UNASKED)
            return
        self._cluster_before = stored
        cluster, self.original = adjust_for_move_or_copy(self.cluster.name, self.directory, stored)
        if self.original is not None:
            self.notes.append(f"a copy of {self.original}, with ports and a cluster id of its own")
        if stored.sockets and self.original is None:  # the last supervisor was killed
            remove_orphaned_sockets()
            self._await_old_servers_exit(stored)
        self.is_fresh = is_fresh
        if not is_fresh:
            self.cluster = cluster

    def _await_old_servers_exit(self, stored: ClusterFile) -> None:
        """Wait until the servers of a killed supervisor have exited.

        The kernel kills them, but they need a moment to exit. Meanwhile they still use their data
        and their ports."""

        def running_servers() -> list[int]:
            return [id for id in stored.server_ids if server_pid(self.data_dir(id)) is not None]

        have_exited = clock.wait_until(lambda: not running_servers(), SERVERS_END_S)
        running = [] if have_exited else running_servers()
        if running:
            why = f"a {process_name(running[0])} whose supervisor was killed still runs"
            hint = f"kcluster down --force -c {self.cluster.name}"
            raise UsageError(f"{self.data_dir(running[0])} is in use", why, hint)

    def _replace_lock_file(self) -> None:
        path = self.directory / "lock"
        path.unlink(missing_ok=True)
        if (lock_fd := _try_lock_file(path)) is not None:
            os.close(self._lock_fd)
            self._lock_fd = lock_fd
            _write_pid(lock_fd)

    def is_at_original_path(self) -> bool:
        """Whether the directory still has the path at which it was locked."""
        try:
            if os.path.samestat(os.fstat(self._directory_fd), self.directory.stat()):
                return True
            # Some file systems (9p, FUSE) may change the inode number of a directory at any time.
            stored = read_cluster(self.directory)
        except FileNotFoundError, NotADirectoryError:
            return False
        except OSError, UsageError:  # a read error does not mean that it was moved
            return True
        # A stopped cluster has no sockets, and neither has a start that is refused early.
        if stored is None or not stored.sockets:
            return False
        return stored.sockets == self.cluster.sockets

    def abort_start(self) -> None:
        """Unlock the directory.

        Delete a cluster that was just created, and leave an existing cluster unchanged. Call this
        when no process was started."""
        self._remove_socket_dir()
        # Another directory may have this path by now, for example because a disk was mounted there.
        if self._permit_for_new and self.is_at_original_path():
            self._delete_cluster(self._permit_for_new, self._created_dirs)
        self._unlock()

    def purge(self, permit: DeletionPermit) -> None:
        """Delete the cluster with all its data."""
        self._remove_socket_dir()
        self._delete_cluster(permit, [self.directory])
        self._unlock()

    def _delete_cluster(self, permit: DeletionPermit, directories: Sequence[Path]) -> None:
        """Delete the files of the cluster, and then these directories if they are empty."""
        assert is_same_directory(permit.directory, self.directory), "the permit is for this cluster"
        delete_cluster_files(permit)
        forget_directory(self.cluster.name, self.directory)
        (self.directory / "lock").unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            for path in directories:
                path.rmdir()

    def _remove_socket_dir(self) -> None:
        if self._sockets is not None:
            self._sockets.remove()
            self._sockets = None

    def _unlock(self) -> None:
        os.close(self._directory_fd)
        os.close(self._lock_fd)

    def data_dir(self, process_id: int) -> Path:
        return self.directory / process_name(process_id)


# --- which cluster the files belong to -------------------------------------------------


def refuse_other_clusters_dir(name: str, directory: Path, stored: ClusterFile) -> None:
    """Raise UsageError if this directory belongs to a cluster with another name."""
    if stored.name != name and is_same_directory(cluster_directory(stored.name), directory):
        what = f"{directory} belongs to cluster {stored.name}"
        hint = start_hint(name=stored.name)
        raise UsageError(what, f"it cannot hold cluster {name} too", hint)


def adjust_for_move_or_copy(
    name: str, directory: Path, stored: ClusterFile
) -> tuple[ClusterFile, Path | None]:
    """Adjust the stored cluster.json to this name and directory. A copy gets a new cluster id.

    Returns the adjusted content, and the directory of the original if this is a copy, otherwise
    None."""
    # A cluster is deleted at its end only when this start creates it with --ephemeral.
    cluster = copy.deepcopy(stored)
    cluster.name = name
    cluster.is_ephemeral = False
    original = Path(stored.directory) if stored.directory else cluster_directory(stored.name)
    if is_same_directory(original, directory) or not _is_still_in_use(original):
        return cluster, None
    cluster.cluster_id = base64.urlsafe_b64encode(os.urandom(16)).rstrip(b"=").decode()
    return cluster, original


def _is_still_in_use(directory: Path) -> bool:
    """Whether the directory has a cluster, or a name leads to the directory although the cluster's
    data is missing."""
    return has_cluster(directory) or any(
        is_same_directory(directory, other) for _, other in list_recorded_clusters()
    )


def check_directory_usable(name: str, directory: Path) -> None:
    """Raise UsageError unless a new cluster can use the directory.

    Other files in a directory that --dir names suggest a mistake, unless they are backups or
    hidden."""
    if not directory.exists():
        return
    if not directory.is_dir():
        hint = start_hint(name=name, directory=directory.with_name(f"{directory.name}.d"))
        raise UsageError(f"{directory} is not a directory", "a file has that name", hint)
    names = taken_names(directory)
    if not is_same_directory(directory, data_home() / name):
        others = foreign_entries(directory, Entry.IN_CLUSTER)
        names += [path.name for path in others if not _LEFT_BY_USERS.match(path.name)]
    if names:
        why = f"it contains {', '.join(names[:3])}"
        hint = start_hint(name=name, directory=directory / name)
        raise UsageError(f"{directory} is not empty and has no cluster", why, hint)


def require_directories(paths: Iterable[Path]) -> None:
    """Raise UsageError if a file or a broken link is where the cluster needs a directory."""
    for path in paths:
        if os.path.lexists(path) and not path.is_dir():
            why = "a file or a broken link has that name, and the cluster needs it"
            hint = shlex.join(["mv", str(path), f"{path}.bak"])
            raise UsageError(f"{path} is not a directory", why, hint)


# --- locks -----------------------------------------------------------------------------


def _create_and_lock(name: str, directory: Path) -> tuple[int, int]:
    """Create the directory if necessary, lock its file `lock`, and claim the directory.

    Returns their descriptors in this order. Raises ClusterInUse when another process has a lock."""
    for _ in clock.attempts_within(PROBES_END_S, pause_s=0.001):
        _require_no_supervisor(name, directory)
        try:
            make_directory(directory)
            lock_fd = _try_lock_file(directory / "lock")
        except OSError as error:
            hint = start_hint(directory="PATH")
            raise UsageError(f"cannot use {directory}", error.strerror or "", hint) from error
        if lock_fd is not None:
            if (directory_fd := platform.claim_directory(directory)) is not None:
                _write_pid(lock_fd)
                return lock_fd, directory_fd
            os.close(lock_fd)
    raise _in_use_error(name, directory, pid=0)


def _require_no_supervisor(name: str, directory: Path) -> None:
    if (pid := lock_holder_pid(directory)) is not None:
        raise _in_use_error(name, directory, pid)


def _in_use_error(name: str, directory: Path, pid: int) -> ClusterInUse:
    what = f"{directory} is in use (pid {pid})" if pid else f"{directory} is in use"
    return ClusterInUse(
        what, f"a supervisor of cluster {name} uses it", f"kcluster status -c {name}"
    )


def _try_lock_file(path: Path) -> int | None:
    """Create the file if necessary, lock it, and return its descriptor.

    Returns None when another process has the lock, or has deleted the file meanwhile."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.fstat(fd).st_nlink:
            return fd
    os.close(fd)
    return None


def _write_pid(lock_fd: int) -> None:
    os.ftruncate(lock_fd, 0)
    os.pwrite(lock_fd, str(os.getpid()).encode(), 0)
