"""Creates and recognizes the directories of ephemeral clusters.

    /tmp/kcluster-<name>-<8 letters>        by default
    /dev/shm/kcluster-<name>-<8 letters>    in memory, where that has enough room and is safe

`processes/datadir/leftovers.py` removes the directories that killed supervisors have left.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

from kcluster.basics.paths import is_same_directory
from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import EPHEMERAL_NAME, read_cluster

MEMORY = "/dev/shm"
"""A directory in memory, which Linux has."""

MEMORY_FREE_BYTES: Final = 1 << 30
"""The free space that `MEMORY` must have to be used. Containers often have only 64 MiB there."""

SESSIONS: Final = "/run/systemd/seats"
"""This directory exists while systemd-logind runs, see `logind_running` in its source."""

REGULAR_UID_MIN: Final = 1000
"""The smallest user id of a regular user. Smaller ones belong to the system."""


def make_ephemeral_directory(name: str, *, in_memory: bool = False) -> Path:
    """Create a directory for the data of an ephemeral cluster."""
    import tempfile  # noqa: PLC0415 - takes 10 ms, and few commands need it

    uses_memory = in_memory and _has_room_in_memory() and not _is_cleared_at_logout()
    return Path(tempfile.mkdtemp(prefix=f"kcluster-{name}-", dir=MEMORY if uses_memory else None))


def _is_cleared_at_logout() -> bool:
    """Whether the files of this user in `MEMORY` may be deleted while a cluster runs.

    systemd-logind deletes them when the last session of a user ends, as when a test run goes on in
    the background: RemoveIPC= in logind.conf(5). It spares the users of the system."""
    return os.getuid() >= REGULAR_UID_MIN and Path(SESSIONS).exists()


def _has_room_in_memory() -> bool:
    with contextlib.suppress(OSError):
        usage = os.statvfs(MEMORY)
        return usage.f_bavail * usage.f_frsize >= MEMORY_FREE_BYTES and os.access(MEMORY, os.W_OK)
    return False


def is_ephemeral_cluster(directory: Path) -> bool:
    """Whether the directory has a cluster that was started there as an ephemeral one.

    A copy that a user has made is not ephemeral. Raises UsageError if cluster.json is damaged."""
    stored = read_cluster(directory)
    if stored is None or not stored.is_ephemeral:
        return False
    if stored.directory:
        return is_same_directory(Path(stored.directory), directory)
    return is_ephemeral_directory(directory)  # Earlier releases did not store the directory.


def needs_syncs(directory: Path) -> bool:
    """Whether the files of the cluster in this directory have to survive a power failure.

    This is for processes that do not belong to the cluster, and so cannot call `skip_syncs`."""
    if not is_ephemeral_directory(directory):
        return True
    try:
        stored = read_cluster(directory)
    except UsageError:
        return True
    # The certificates of a new cluster are written before its cluster.json.
    return stored is not None and not stored.is_ephemeral


def is_ephemeral_directory(directory: Path) -> bool:
    """Whether `up --ephemeral` has created the directory, so that its data may be missing."""
    has_such_name = EPHEMERAL_NAME.fullmatch(directory.name) is not None
    return has_such_name and any(map(directory.is_relative_to, ephemeral_parent_dirs()))


def ephemeral_parent_dirs() -> list[str]:
    """Return the directories in which `make_ephemeral_directory` creates its directories."""
    import tempfile  # noqa: PLC0415 - takes 10 ms, and few commands need it

    return list(dict.fromkeys((tempfile.gettempdir(), "/tmp", MEMORY)))
