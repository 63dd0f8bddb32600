"""Kills a cluster whose supervisor does not respond, or whose servers run without a supervisor."""

from __future__ import annotations

import contextlib
import shlex
from pathlib import Path

from kcluster.basics import clock
from kcluster.basics.entry_names import Entry
from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client.cluster_file import (
    lock_holder_pid,
    read_cluster,
    recorded_supervisor_pid,
    server_pid,
)
from kcluster.supervisor_client.directories import remove_orphaned_cluster
from kcluster.supervisor_client.entries import own_entries
from kcluster.world import process_table

ENDS_S = 10.0


def kill_cluster(name: str, directory: Path) -> bool:
    """Send SIGKILL to the supervisor, which has locked the cluster's directory, and to the servers,
    which have locked their data. Then record the cluster as stopped. Returns False when there were
    no such processes. Raises UsageError when a process does not exit, or cannot be found.

    Servers end with their supervisor. But a paused server may be left if the zygote, which would
    kill it, has died too (`zygote.py`)."""
    directories = [directory, *own_entries(directory, Entry.SERVER)]

    def holder_of(locked: Path) -> int | None:
        return lock_holder_pid(locked) if locked == directory else server_pid(locked)

    has_killed = False
    for locked in directories:
        has_killed |= _kill_lock_holder(locked, holder_of(locked))

    def still_locked() -> list[Path]:
        return [locked for locked in directories if holder_of(locked) is not None]

    # A lock ends a moment after /proc no longer shows the open file. A server whose file `lock` is
    # lost exits a moment after its supervisor.
    clock.wait_until(lambda: not still_locked(), ENDS_S)
    if remaining := still_locked():
        raise UsageError(
            f"a process of cluster {name} still runs, and has locked {remaining[0]}",
            "its pid is not in the file `lock` there, or it belongs to another user",
            f"lsof {shlex.quote(str(remaining[0]))}",
        )
    if has_killed and _has_valid_cluster_file(directory) and not remove_orphaned_cluster(name):
        Workdir.lock_and_load(name, directory).release()
    return has_killed


def _has_valid_cluster_file(directory: Path) -> bool:
    with contextlib.suppress(UsageError):
        return read_cluster(directory) is not None
    return False


def _kill_lock_holder(directory: Path, holder: int | None) -> bool:
    """Kill the process that has locked the directory, and wait until it has exited.

    Returns False when there is none, or when its pid is unknown.

    Its pid is stored in the file `lock`, and that of a supervisor also in cluster.json. A file may
    still have the pid of an earlier process, and another program may have that pid by now. So the
    process must also have the file `lock` or the directory open."""
    if holder is None:
        return False
    return _kill_if_holding(holder, directory / "lock") or any(
        _kill_if_holding(pid, directory) for pid in (holder, recorded_supervisor_pid(directory))
    )


def _kill_if_holding(pid: int, path: Path) -> bool:
    if not pid or not process_table.kill_if_holding_file(pid, path):
        return False
    if not clock.wait_until(lambda: not process_table.has_file_open(pid, path), ENDS_S):
        raise UsageError(
            f"process {pid} has not exited, although it was killed",
            "it waits for a disk or file system, and can only exit when that responds",
            f"ps -o pid,state,wchan,comm -p {pid}",
        )
    return True
