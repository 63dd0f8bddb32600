"""Symbolic links by which a cluster outside the data home is found under its name.

    <data home>/<name>             -> directory of a cluster with `--dir` or `--ephemeral`
    /tmp/kcluster-<uid>/<name>     the same, when the data home cannot be written
    .<name>.disk                   beside the link: the disk of that directory, see `mounts.py`

A cluster runs without its link, too, but commands do not find it by its name then.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import msgspec

from kcluster.errors import UsageError
from kcluster.processes.datadir.mounts import MountedDisk, disk_of
from kcluster.supervisor_client.find import (
    SPARE_HOMES,
    cluster_directory,
    data_home,
    fallback_home,
    has_cluster,
    is_same_directory,
)


class ClusterInUse(UsageError):
    """Another supervisor holds the cluster, or has just taken its name."""


def create_cluster_link(name: str, directory: Path) -> None:
    """Create the link from the cluster's name to its directory, if possible. Raises UsageError when
    another start has taken the name since `choose_directory` checked it."""
    if not has_cluster(cluster_directory(name)):
        remove_link(name)
    try:
        _create_link(data_home(), name, directory)
    except OSError:
        with contextlib.suppress(OSError):
            (Path(SPARE_HOMES) / f"kcluster-{os.getuid()}").mkdir(mode=0o700, exist_ok=True)
            if (spare := fallback_home()) is not None:
                _create_link(spare, name, directory)
    recorded = cluster_directory(name)
    if has_cluster(recorded) and not is_same_directory(recorded, directory):
        why = "it was started there a moment ago"
        raise ClusterInUse(f"cluster {name} is in {recorded}", why, f"kcluster status -c {name}")


def _create_link(home: Path, name: str, directory: Path) -> None:
    home.mkdir(parents=True, exist_ok=True)
    link = home / name
    if link.is_dir():  # an empty directory of an earlier start
        link.rmdir()
    link.symlink_to(directory)


def record_mounted_disk(name: str) -> None:
    """Store beside the cluster's link, if it has one, which mounted disk holds its directory.
    `was_directory_deleted` needs that to tell a deleted directory from an unmounted disk."""
    for link in _existing_links(name):
        with contextlib.suppress(OSError):
            _mount_info_file(link).write_bytes(msgspec.json.encode(disk_of(link)))


def was_directory_deleted(name: str) -> bool:
    """Return whether the missing directory that a cluster's link points to was deleted or moved.
    That is assumed if its disk is still mounted. False when the disk is not mounted, or not
    known."""
    for link in _existing_links(name):
        with contextlib.suppress(OSError, msgspec.DecodeError):
            return msgspec.json.decode(
                _mount_info_file(link).read_bytes(), type=MountedDisk
            ).is_mounted
    return False


def remove_link(name: str) -> None:
    for link in _existing_links(name):
        with contextlib.suppress(OSError):
            _mount_info_file(link).unlink(missing_ok=True)
            link.unlink(missing_ok=True)


def _existing_links(name: str) -> list[Path]:
    """Return the links of this cluster that exist in the data home and in its fallback."""
    homes = (data_home(), fallback_home())
    return [home / name for home in homes if home is not None and (home / name).is_symlink()]


def _mount_info_file(link: Path) -> Path:
    return link.with_name(f".{link.name}.disk")
