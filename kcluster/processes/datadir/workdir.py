"""The directory of a cluster: locks it, reads and writes cluster.json, and deletes it.

    <data home>/kcluster/<name>      the directory, or a link to another one (`--dir`)
      cluster.json                   settings, brokers and addresses; replaced atomically
      lock                           pid of the supervisor
      coordinator/  broker-<id>/     data; each directory is locked by its process
      logs/                          log files of the processes
      snapshots/                     see `snapshot_files.py`
      security/                      certificates, keys and passwords; only its owner may read it

As long as it runs, the supervisor locks the file `lock` (flock(2)), and claims the directory.
Earlier releases test only the file. The claim stays when that file is deleted. A lock that a user's
script has on the directory means nothing to kcluster.

`supervisor_client/directories.py` decides which directory a cluster uses, and `entries.py` there
which of its entries are ours. `processes/network/` has the sockets.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Collection, Sequence
from pathlib import Path

import msgspec

from kcluster.basics import clock
from kcluster.basics.entry_names import Entry
from kcluster.basics.paths import is_same_directory
from kcluster.basics.process_ids import COORDINATOR, REGISTRY, SUPERVISOR
from kcluster.errors import UsageError
from kcluster.processes.datadir.directory_contents import (
    adjust_for_move_or_copy,
    check_directory_usable,
    refuse_other_clusters_dir,
    require_directories,
)
from kcluster.processes.datadir.leftovers import remove_left_over_data
from kcluster.processes.datadir.log_histories import forget_log_histories
from kcluster.processes.datadir.metadata_check import (
    continue_older_metadata,
    logs_of_other_cluster_id,
    require_current_metadata,
)
from kcluster.processes.datadir.small_files import replace_file, write_secret
from kcluster.processes.datadir.snapshot_files import finish_interrupted_restore
from kcluster.processes.network.broker_ports import FIRST_PORT, BrokerPorts
from kcluster.processes.network.registry_port import RegistryPort, is_registry_port_free
from kcluster.processes.network.socket_directory import (
    SocketDirectory,
    make_socket_directory,
    remove_legacy_sockets,
    remove_orphaned_sockets,
)
from kcluster.processes.servers.shutdown_marker import mark_possibly_lossy
from kcluster.supervisor_client.cluster_file import (
    BrokerEntry,
    ClusterFile,
    lock_holder_pid,
    read_cluster,
    read_if_locked,
    security_dir,
    server_pid,
)
from kcluster.supervisor_client.deletion import Caller, DeletionPermit, permit_deletion
from kcluster.supervisor_client.directories import (
    ClusterInUse,
    check_cluster_name,
    choose_directory,
    forget_directory,
    is_data_missing,
    record_directory,
)
from kcluster.supervisor_client.entries import own_entries
from kcluster.supervisor_client.find import require_local_name
from kcluster.supervisor_client.option_names import start_hint
from kcluster.supervisor_client.passwords import make_password, registry_token_file
from kcluster.supervisor_client.removal import (
    delete_cluster_files,
    delete_own_directories,  # noqa: TID251 - the replicas of a removed broker have moved
)
from kcluster.wire.security import Security
from kcluster.world import platform

INCARNATION_BLOCK = 100
"""This many incarnation numbers are reserved in cluster.json at once, so that most starts of a
process do not need an fsync."""

SERVERS_END_S = 5
"""How long servers may take to exit after their supervisor was killed."""

REGISTRY_END_S = 0.5
"""How much later than the servers the schema registry may exit."""

PROBES_END_S = 0.5
"""How long a start tries to get a lock that no supervisor has. Commands take it for a moment, to
find out whether the cluster runs."""


class Workdir:
    """A cluster directory that this process has locked. Create it with `lock_and_load`.

    lock_and_load --> (set up `cluster`) --> commit_start --> release | roll_back_start | purge
      |                                        |
      '------ start refused: abort_start <-----'
    """

    def __init__(self, directory: Path, cluster: ClusterFile) -> None:
        self.directory = directory
        self.cluster = cluster
        self.original: Path | None = None
        """The original directory, if this directory is a copy."""
        self.notes: list[str] = []
        """What the user should know about the directory when the cluster has started."""
        self._lock_fd, self._directory_fd = _create_and_lock(cluster.name, directory)
        self._saved_json = b""
        """What this process has last written to cluster.json."""
        self._created_dirs: list[Path] = []
        """Directories that were created for a new cluster, the innermost first."""
        self._permit_for_new: DeletionPermit | None = None
        """The permit to delete the cluster again, if the directory had no cluster before."""
        self._cluster_before = cluster
        """The content of cluster.json before this start."""
        self.is_fresh = False
        """Whether the start deletes the data of an existing cluster."""
        self._sockets: SocketDirectory | None = None
        self._broker_ports = BrokerPorts()
        self.registry_port = RegistryPort()
        self._next_incarnation = cluster.incarnations_reserved

    # --- lock and unlock ---------------------------------------------------------------

    @classmethod
    def lock_and_load(
        cls,
        name: str,
        directory: Path | None = None,
        *,
        is_ephemeral: bool = False,
        in_memory: bool = False,
        is_fresh: bool = False,
    ) -> Workdir:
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
            remove_legacy_sockets(stored.sockets, stored.supervisor_pid)
            remove_orphaned_sockets()
            self._await_old_servers_exit(stored)
        self.is_fresh = is_fresh
        if not is_fresh:
            self.cluster = cluster
            self._next_incarnation = cluster.incarnations_reserved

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
        if port := stored.registry_port:  # After the timeout, another program has the port.
            clock.wait_until(lambda: is_registry_port_free(stored, port), REGISTRY_END_S)

    def commit_start(self) -> None:
        """Write cluster.json and the link to the directory, once all checks of the start have
        passed. A fresh start deletes the old data first. Before this call, nothing in the directory
        has changed, except certificates. Raises UsageError if the metadata is missing or old."""
        self.cluster.directory = str(self.directory)
        require_directories([self.directory / "logs", *map(self.data_dir, self.cluster.server_ids)])
        finish_interrupted_restore(self.directory)
        if self.is_fresh:
            permit = permit_deletion(self.directory, "fresh start", Caller.FRESH_START)
            delete_cluster_files(permit, is_fresh_start=True)
        is_copy = self.original is not None
        image = require_current_metadata(self.cluster.name, self.directory, is_copy=is_copy)
        # An earlier version of cluster.json would give out numbers that brokers have had.
        registered = (broker.incarnation for broker in image.brokers.values())
        self._next_incarnation = max([self._next_incarnation, *registered])
        if is_copy or logs_of_other_cluster_id(self.directory, image):
            forget_log_histories(self.directory)
        if is_copy:
            self.notes += continue_older_metadata(self.directory, image)
            for data_dir in own_entries(self.directory, Entry.BROKER):
                mark_possibly_lossy(data_dir)
        (self.directory / "logs").mkdir(exist_ok=True)
        if self.cluster.registry_port and self.cluster.security != Security():
            write_secret(registry_token_file(self.security_dir), make_password().encode())
        self.save_cluster_file()
        record_directory(self.cluster.name, self.directory, is_ephemeral=self.cluster.is_ephemeral)

    def create_socket_dir(self) -> None:
        """Create a directory for the sockets. Remove what killed supervisors have left over."""
        remove_orphaned_sockets()
        remove_left_over_data()
        self._sockets = make_socket_directory()
        self.cluster.sockets = str(self._sockets.path)

    def restore_socket_dir(self) -> bool:
        """Create the socket directory again if it was deleted. False when that is not possible."""
        return self._sockets is not None and self._sockets.recreate_if_deleted()

    def lost_files(self) -> set[str]:
        """Return the names of the files that lead commands to this supervisor, and that another
        program has deleted, replaced or changed."""
        lost = {"lock", "cluster.json"}
        with contextlib.suppress(OSError):
            if read_if_locked(self.directory / "lock") == str(os.getpid()).encode():
                lost.remove("lock")
        with contextlib.suppress(OSError):
            if (self.directory / "cluster.json").read_bytes() == self._saved_json:
                lost.remove("cluster.json")
        return lost

    def restore_files(self, names: Collection[str]) -> None:
        """Write these `lost_files` again. Raises OSError."""
        if "cluster.json" in names:
            replace_file(self.directory / "cluster.json", self._saved_json, durable=True)
        if "lock" in names:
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
        except (FileNotFoundError, NotADirectoryError):
            return False
        except (OSError, UsageError):  # a read error does not mean that it was moved
            return True
        # A stopped cluster has no sockets, and neither has a start that is refused early.
        if stored is None or not stored.sockets:
            return False
        return stored.sockets == self.cluster.sockets

    def release(self) -> None:
        """Remove the addresses from cluster.json and unlock the directory.

        Call this when all processes have exited."""
        self._save_and_unlock(self.cluster)

    def roll_back_start(self) -> None:
        """Restore the previous settings, or delete a new cluster unless a client has created topics
        in it. Call this when the start has failed and all processes have exited."""
        if self._permit_for_new and not self._has_topics():
            self.abort_start()
            return
        stored = self._cluster_before
        if len(stored.brokers) < len(self.cluster.brokers):
            stored = self.cluster  # the new brokers may hold replicas already
        stored.is_ephemeral = self.cluster.is_ephemeral
        stored.incarnations_reserved = self.cluster.incarnations_reserved
        self._save_and_unlock(stored)

    def _save_and_unlock(self, cluster: ClusterFile) -> None:
        is_in_place = self.is_at_original_path()
        self.cluster = cluster
        self._remove_socket_dir()
        cluster.sockets = cluster.control_endpoint = ""
        cluster.supervisor_pid = 0
        if is_in_place and cluster.is_ephemeral and self._permit_for_new:
            self._delete_cluster(self._permit_for_new, [self.directory])
        elif is_in_place:
            self.save_cluster_file()
        self._unlock()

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

    def _has_topics(self) -> bool:
        return bool(own_entries(self.directory, Entry.BROKER, Entry.ANY_PARTITION))

    def _remove_socket_dir(self) -> None:
        if self._sockets is not None:
            self._sockets.remove()
            self._sockets = None

    def _unlock(self) -> None:
        self._broker_ports.close()
        self.registry_port.close()
        os.close(self._directory_fd)
        os.close(self._lock_fd)

    @property
    def security_dir(self) -> Path:
        return security_dir(self.directory)

    # --- cluster.json ---------------------------------------------------------------------

    def save_cluster_file(self, *, durable: bool = False) -> None:
        data = msgspec.json.format(msgspec.json.encode(self.cluster), indent=2)
        replace_file(self.directory / "cluster.json", data, durable=durable)
        self._saved_json = data

    def next_incarnation(self) -> int:
        """Return the incarnation number for a starting process.

        It is higher than all earlier numbers in this directory, also after a power failure."""
        incarnation = self._next_incarnation = self._next_incarnation + 1
        if incarnation >= self.cluster.incarnations_reserved:
            self.cluster.incarnations_reserved = incarnation + INCARNATION_BLOCK
            self.save_cluster_file(durable=True)
        return incarnation

    def assign_broker_ports(
        self,
        count: int,
        port: int | None,
        *,
        is_any_port: bool = False,
        racks: list[str] | None = None,
    ) -> None:
        """Set up `count` brokers: see `BrokerPorts.assign_brokers`."""
        is_copy = self.original is not None
        old_brokers = self.cluster.brokers
        self._broker_ports.assign_brokers(
            self.cluster, count, port, is_any_port=is_any_port, needs_new_ports=is_copy, racks=racks
        )
        if port is None and not is_copy:
            old_port = old_brokers[0].port if old_brokers else FIRST_PORT
            new_port = self.cluster.brokers[0].port
            if old_port != new_port:
                self.notes.append(
                    f"a port was in use, so the ports now begin at {new_port}, not {old_port}"
                )

    def bind_registry_port(self, *, is_any_port: bool) -> None:
        """Listen on the port of the schema registry: see `RegistryPort.choose_and_listen`."""
        others = self._broker_ports.other_clusters_ports(self.cluster)
        if self.original is not None:  # the stored port belongs to the original
            others.add(self.cluster.registry_port)
            self.cluster.registry_port = 0
        self.registry_port.choose_and_listen(self.cluster, others, is_any_port=is_any_port)

    def add_broker(self, rack: str | None = None) -> BrokerEntry:
        """Add a broker: see `BrokerPorts.add`."""
        return self._broker_ports.add(self.cluster, rack)

    def restore_brokers(self, saved: Sequence[BrokerEntry]) -> None:
        """Give the cluster the brokers of a snapshot: see `BrokerPorts.restore_brokers`."""
        self._broker_ports.restore_brokers(self.cluster, saved)
        self.save_cluster_file()

    def remove_broker(self, id: int) -> None:
        """Remove a broker with its data.

        The data stays when it has a partition that was set aside (*-stray), which only the user may
        delete."""
        self._broker_ports.remove(self.cluster, id)
        self.save_cluster_file(durable=True)
        data_dir = self.data_dir(id)
        with contextlib.suppress(OSError, UsageError):
            if not own_entries(data_dir, Entry.STRAY_PARTITION):
                delete_own_directories([data_dir])

    # --- paths and addresses --------------------------------------------------------------

    def data_dir(self, process_id: int) -> Path:
        return self.directory / process_name(process_id)

    def log_path(self, process_id: int) -> Path:
        return self.directory / "logs" / f"{process_name(process_id)}.log"

    def control_endpoint(self) -> str:
        """Return the address on which the supervisor receives commands.

        It is a unix socket even with `--transport tcp`, because the mode of its directory decides
        who may send commands."""
        return f"ipc://{self.cluster.sockets}/control"

    def bus_endpoint(self, process_id: int, incarnation: int) -> str:
        """The address of an inbox on the bus.

        Each incarnation has its own address, because a second process that binds the same path
        would silently take it over."""
        if self.cluster.transport == "tcp":
            return "tcp://127.0.0.1:*"
        return f"ipc://{self.cluster.sockets}/{process_id}-{incarnation}"

    def remove_socket_file(self, process_id: int, incarnation: int) -> None:
        """Delete the socket file of a process that has ended.

        ZeroMQ deletes the file when the process closes the socket, which a killed process does not
        do."""
        with contextlib.suppress(OSError):
            Path(self.cluster.sockets, f"{process_id}-{incarnation}").unlink()


def process_name(process_id: int) -> str:
    """The name of a process: "coordinator", "broker-2", "supervisor" or "registry"."""
    names = {COORDINATOR: "coordinator", SUPERVISOR: "supervisor", REGISTRY: "registry"}
    return names.get(process_id) or f"broker-{process_id}"


# --- small parts --------------------------------------------------------------------------


def _create_and_lock(name: str, directory: Path) -> tuple[int, int]:
    """Create the directory if necessary, lock its file `lock`, and claim the directory.

    Returns their descriptors in this order. Raises ClusterInUse when another process has a lock."""
    for _ in clock.attempts_within(PROBES_END_S, pause_s=0.001):
        _require_no_supervisor(name, directory)
        try:
            directory.mkdir(parents=True, exist_ok=True)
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
