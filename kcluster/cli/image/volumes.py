"""Finds the volumes that a Compose file mounts for Kafka's data, and checks them.

Nothing here changes a volume.
"""

from __future__ import annotations

import glob
import itertools
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from kcluster.basics.entry_names import Entry
from kcluster.config.startup_settings import env_to_kafka_name
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.entries import own_names

OWN_DIRECTORY = "kcluster"
"""The drop-in keeps all data in this directory of the data path, which may have other entries."""

SHARED_PATH = "/data"
"""Compose files also mount their own files at this data path, such as the input of a producer."""

DATA_PATHS = (
    "/var/lib/kafka/data",  # Confluent and Apache
    "/bitnami/kafka/data",
    "/tmp/kraft-combined-logs",  # Kafka's config/server.properties
    "/tmp/kafka-logs",  # the default of log.dir
    "/kafka",  # wurstmeister
    SHARED_PATH,
)
"""The directories in which images keep their data. The Dockerfile creates each of them."""

NOT_VOLUMES = (Path("/"), Path("/tmp"))
"""A container with a read-only root has a mount at /tmp, which is not meant for Kafka's data."""

KAFKA_FILES = ("meta.properties", "recovery-point-offset-checkpoint", "*-[0-9]*/[0-9]*.log")
"""The patterns of files by which a log directory of Kafka is recognized."""


class Volume(NamedTuple):
    mount_point: Path
    directory: Path
    """The data path, which is the mount point or lies below it."""


def log_dir_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the variables for `log.dirs` and `log.dir`, in this order."""
    return [
        name
        for setting in ("log.dirs", "log.dir")
        for name in sorted(environment)
        if name.startswith("KAFKA_") and env_to_kafka_name(name) == setting
    ]


def data_volumes(environment: Mapping[str, str], mount_points: Sequence[Path]) -> list[Volume]:
    """Return the data paths that lie in a volume. Those of the variables come first."""
    named = [
        text.strip()
        for name in log_dir_variables(environment)
        for text in environment[name].split(",")
    ]
    volumes = []
    for text in filter(None, (*named, *DATA_PATHS)):
        directory = Path(os.path.realpath(text))
        mount_point = _mount_point_of(directory, mount_points)
        if mount_point not in NOT_VOLUMES:
            volumes.append(Volume(mount_point, directory))
    return volumes


def choose_volume(mounted: Sequence[Volume], without_volume: Path) -> Volume | None:
    """Return the one of the `data_volumes` that keeps the data, or None for `without_volume`.

    That is the first one. But unless a variable names SHARED_PATH, the volume there is chosen only
    for the cluster that it has, or if it is empty and no other place has a cluster or a volume."""
    if not mounted or mounted[-1].directory != Path(SHARED_PATH):
        return next(iter(mounted), None)
    *others, shared = mounted
    if others:
        is_only_cluster = _has_cluster(shared.directory) and not _has_cluster(others[0].directory)
        return shared if is_only_cluster else others[0]
    if _has_cluster(shared.directory):
        return shared
    # A restarted container keeps the cluster that it has begun without a volume.
    return None if _has_other_files(shared.directory) or _has_cluster(without_volume) else shared


def _has_cluster(data_path: Path) -> bool:
    """Whether the drop-in has left a cluster here. A damaged or unreadable one counts too, so that
    the start fails with the reason, and does not begin an empty cluster elsewhere."""
    home = data_path / OWN_DIRECTORY
    if not os.path.isdir(home):  # noqa: PTH112 - never raises
        return False
    kinds = Entry.CLUSTER_FILE | Entry.SERVER | Entry.SNAPSHOTS
    try:
        return any(own_names(directory, kinds) for directory in home.iterdir())
    except OSError:
        return True


def _has_other_files(data_path: Path) -> bool:
    """Whether a user's files are here. False if that cannot be known, because the directory may
    then hide a cluster."""
    try:
        return any(
            entry.name not in (OWN_DIRECTORY, "lost+found") or not entry.is_dir()
            for entry in data_path.iterdir()
        )
    except OSError as error:
        return isinstance(error, NotADirectoryError)


def _mount_point_of(path: Path, mount_points: Sequence[Path]) -> Path:
    return next((place for place in (path, *path.parents) if place in mount_points), Path("/"))


def volume_warnings(
    environment: Mapping[str, str], mount_points: Sequence[Path], cluster: str
) -> Iterator[str]:
    """Yield a warning for each volume that stays empty, and for each other cluster in the volume
    that is used, because the user may miss that data."""
    home = Path(os.path.realpath(environment["KCLUSTER_HOME"]))
    mounted = {volume.mount_point for volume in data_volumes(environment, mount_points)}
    for unused in sorted(mounted - {_mount_point_of(home, mount_points)}):
        if unused == Path(SHARED_PATH) and _has_other_files(unused) and not _has_cluster(unused):
            yield f"the mount at {unused} has other files, so it is left alone and keeps no data."
        else:
            yield f"the volume at {unused} is not used, because the data is in {home}."
    for file in sorted(home.glob("*/cluster.json")):
        if file.parent.name != cluster:
            yield f"the volume also has the data of cluster {file.parent.name}, which does not run."


def refuse_kafka_files(volume: Volume) -> None:
    """Raises InvalidInput if Kafka has used the volume, because its topics would seem lost."""
    # An image may give Kafka a directory below the data path. `iglob` skips directories that it
    # cannot read, such as lost+found.
    for directory, below, pattern in itertools.product(volume, ("", "*/"), KAFKA_FILES):
        files = glob.iglob(below + pattern, root_dir=directory)  # noqa: PTH207
        if found := next(files, None):
            raise InvalidInput(
                f"the volume at {volume.mount_point} has Kafka's own files, such as"
                f" {directory / found}",
                "kcluster cannot read them, and has changed nothing. Mount a new volume there."
                " `kcluster copy` brings topics over from a running Kafka.",
            )


def refuse_unwritable(home: Path) -> None:
    """Raises InvalidInput if this user can neither write to the directory nor create it."""
    # `Path.exists` raises an error below a directory that this user cannot enter.
    existing = next(filter(os.path.exists, (home, *home.parents)))
    if existing.is_dir() and os.access(existing, os.R_OK | os.W_OK | os.X_OK):
        return
    status = existing.stat()
    if not existing.is_dir():
        why = "It is not a directory. Mount a directory or a named volume."
    elif os.statvfs(existing).f_flag & os.ST_RDONLY:
        why = "It is mounted read-only. Mount a volume there without `:ro`."
    else:
        why = (
            f"It belongs to user {status.st_uid}, and has the mode {status.st_mode & 0o777:o}. Give"
            f' it to user {os.getuid()}, or add `user: "{status.st_uid}"` to the service.'
        )
    raise InvalidInput(f"user {os.getuid()} cannot write to {existing}", why)
