"""Deletes the files of a cluster. `entries.py` says in which directories a user's entries stay."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from kcluster.basics import clock
from kcluster.basics.entry_names import Entry, is_directory_name
from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import SETTINGS_COPY, security_dir
from kcluster.supervisor_client.deletion import DeletionPermit
from kcluster.supervisor_client.entries import CONTENTS, own_entries, own_names

PAUSES_S: Final = (0.01, 0.02, 0.04, 0.08, 0.16)
"""The backoff times between attempts to remove a directory."""


def delete_cluster_files(permit: DeletionPermit, *, is_fresh_start: bool = False) -> None:
    """Delete the files of a cluster except the lock file. Raises UsageError, before it deletes
    anything, if a directory is read-only.

    When a cluster begins anew at the same place, it keeps its snapshots and certificates.
    cluster.json goes last, because it says whose the other files are."""
    directory = permit.directory
    if is_fresh_start:
        paths = own_entries(security_dir(directory), Entry.PASSWORDS)
        paths += own_entries(directory, Entry.SERVER | Entry.LEDGER | Entry.LOGS)
    else:
        paths = own_entries(directory, Entry.IN_CLUSTER & ~Entry.CLUSTER_FILE)
    delete_own_directories(paths)
    for name in (f"{SETTINGS_COPY}.tmp", SETTINGS_COPY, "cluster.json.tmp", "cluster.json"):
        (directory / name).unlink(missing_ok=True)


def delete_own_directories(directories: Sequence[Path]) -> None:
    """Delete these directories of a cluster, except those that still have a user's entries then.
    Raises UsageError, before it deletes anything, if a directory is read-only."""
    _delete_trees([tree for directory in directories for tree in _own_trees(directory)])
    for directory in directories:
        with contextlib.suppress(OSError):
            directory.rmdir()


def empty_broker_directory(directory: Path) -> None:
    """Delete our entries in the directory of a broker that does not run. The directory stays,
    because it may be a mount point or a link. Raises UsageError, before it deletes anything, if a
    directory is read-only."""
    _delete_trees(own_entries(directory, Entry.IN_SERVER))


def _delete_trees(trees: Sequence[Path]) -> None:
    from kcluster.world.disk import delete_tree  # noqa: PLC0415, TID251 - rare, and only ours

    for path in sorted({*(tree.parent for tree in trees), *filter(Path.is_dir, trees)}):
        if not os.access(path, os.R_OK | os.W_OK | os.X_OK) and path.exists():
            why = "you may not change this directory; nothing was deleted"
            raise UsageError(f"cannot delete the files in {path}", why)
    for tree in trees:
        delete_tree(str(tree))  # a thread may still delete what a restore has replaced


def _own_trees(directory: Path) -> list[Path]:
    """Return what is ours as a whole: the directory, or entries of it. A link is not followed."""
    for kind, contents in CONTENTS.items():
        if is_directory_name(directory.name, kind) and not directory.is_symlink():
            return own_entries(directory, contents)
    return [directory]


def remove_cluster_directory(permit: DeletionPermit) -> None:
    """Remove the directory of an ephemeral cluster whose supervisor was killed.

    An attempt can fail, because a server that is just being killed may still create files. The lock
    file goes last: if a removal is killed, that file shows the next start that it may go on."""
    directory = permit.directory
    for pause_s in PAUSES_S:
        with contextlib.suppress(OSError, UsageError):
            delete_cluster_files(permit)
            (directory / "lock").unlink(missing_ok=True)
            if not own_names(directory, Entry.IN_CLUSTER):
                with contextlib.suppress(OSError):  # It has a user's entries.
                    directory.rmdir()
                return
        clock.sleep(pause_s)
