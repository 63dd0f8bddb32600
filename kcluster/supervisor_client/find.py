"""Finds a cluster by its name, or says why there is none, and connects to its supervisor.

name --directories.py--> directory --cluster_file.py--> ClusterFile --connect--> ControlClient
"""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from kcluster.errors import InvalidInput, NotRunning
from kcluster.supervisor_client.cluster_file import ClusterFile, await_cluster_file, lock_holder_pid
from kcluster.supervisor_client.directories import (
    check_cluster_name,
    cluster_directory,
    data_home,
    data_missing_error,
    find_renamed_cluster,
    is_data_missing,
    is_valid_cluster_name,
    list_clusters,
)

if TYPE_CHECKING:
    from kcluster.supervisor_client.control import ControlClient


def saved_cluster_file(name: str) -> Path:
    """Return the file for the saved name of a cluster that kcluster does not run; see
    `saved_clusters.py`. No local cluster has its directory, because no name begins with a dot."""
    return data_home() / ".saved" / f"{check_cluster_name(name)}.json"


def is_saved_name(name: str) -> bool:
    try:
        return is_valid_cluster_name(name) and saved_cluster_file(name).is_file()
    except OSError:
        return False


def require_local_name(name: str) -> None:
    """Raise UsageError if this is the saved name of a cluster that kcluster does not run.

    Call this before work that needs a local cluster."""
    if is_saved_name(name):
        what = f"{name} is the saved name of a cluster that kcluster does not run"
        why = "this needs the processes or files of a cluster on this machine"
        raise InvalidInput(what, why, "kcluster ls")


def recorded_cluster(name: str) -> tuple[Path, ClusterFile]:
    """Return the directory and the content of cluster.json, whether the cluster runs or not.

    Raises NotRunning when there is no cluster with this name."""
    directory = cluster_directory(name)
    if (cluster := await_cluster_file(name, directory)) is not None:
        return directory, cluster
    if is_data_missing(name):
        raise data_missing_error(name)
    require_local_name(name)
    if (renamed := find_renamed_cluster(name)) is not None:
        what = f"the directory of cluster {name} is called {renamed} now"
        why = "a cluster is named after its directory"
        raise NotRunning(what, why, f"kcluster up -c {renamed}").suggesting_start()
    names = ", ".join(other for other, _ in list_clusters())
    why = f"clusters on this machine: {names}" if names else "none has been started here"
    raise NotRunning(
        f"there is no cluster {name}", why, f"kcluster up -c {name}"
    ).suggesting_start()


def running_cluster(name: str) -> ClusterFile:
    """Return the content of cluster.json of a running cluster.

    Raises NotRunning when the cluster does not run."""
    directory, cluster = recorded_cluster(name)
    if lock_holder_pid(directory) is None or not cluster.control_endpoint:
        why = f"its data is in {directory}"
        raise NotRunning(
            f"cluster {name} is not running", why, f"kcluster up -c {name}"
        ).suggesting_start()
    return cluster


def connect(name: str, *, notices_exit: bool = False) -> ControlClient:
    """Connect to the supervisor of the cluster. With `notices_exit`, requests raise NotRunning as
    soon as it has exited, instead of timing out."""
    # Imported here, because commands that only read files do not need ZeroMQ.
    from kcluster.supervisor_client.control import ControlClient  # noqa: PLC0415

    cluster = running_cluster(name)
    holder = partial(lock_holder_pid, cluster_directory(name)) if notices_exit else None
    return ControlClient(cluster.control_endpoint, name, cluster.supervisor_pid, holder)
