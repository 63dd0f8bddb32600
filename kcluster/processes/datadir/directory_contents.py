"""Decides which cluster the files in a directory belong to, and whether a start may use them.

A directory may have been renamed, moved or copied since its last start. A moved cluster keeps its
ports and its cluster id. A copy gets new ports and a new id, so that it can run beside the
original. Clients use the cluster id to notice that they have reached another cluster (KIP-1242).
"""

from __future__ import annotations

import base64
import copy
import os
import re
import shlex
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from kcluster.basics.entry_names import Entry
from kcluster.basics.paths import is_same_directory
from kcluster.errors import UsageError
from kcluster.supervisor_client.cluster_file import ClusterFile, has_cluster, taken_names
from kcluster.supervisor_client.directories import (
    cluster_directory,
    data_home,
    list_recorded_clusters,
)
from kcluster.supervisor_client.entries import foreign_entries
from kcluster.supervisor_client.option_names import start_hint

_LEFT_BY_USERS: Final = re.compile(
    r"\.|Thumbs\.db$|desktop\.ini$|Icon\r$"
    r"|(#|Copy of )?(broker-[0-9]+|coordinator|logs|security|snapshots|cluster|lock)[^a-zA-Z0-9]"
)
"""Matches the beginning of the names of hidden entries, of the files of file managers, and of
backups of our entries."""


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
