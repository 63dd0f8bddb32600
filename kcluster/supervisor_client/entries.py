"""Lists the entries of a cluster's directory that are ours. No other module searches it.

Users keep backups there, and editors and file managers leave files. `own_names` tells ours from
those, by the names in `basics/entry_names.py`.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics.entry_names import Entry, is_directory_name, is_file_name
from kcluster.basics.partitions import TopicPartition, parse_partition_name

SNAPSHOT_FILE: Final = "snapshot.json"

CONTENTS: Final = {
    Entry.SERVER: Entry.IN_SERVER,
    Entry.LEDGER: Entry.LEDGER_FILE,
    Entry.SNAPSHOTS: Entry.IN_SNAPSHOTS,
}
"""The directories in which a user's backups are kept, each with the kinds of our entries in it.
Our other directories, such as that of a partition, are deleted as a whole."""


def own_names(directory: Path | str, kinds: Entry) -> list[str]:
    """Return the sorted names of our entries of these kinds. A missing directory has none.
    Raises OSError if the directory cannot be read."""
    return sorted(entry.name for entry in _scan(directory) if _is_own(entry, kinds))


def own_entries(directory: Path, *levels: Entry) -> list[Path]:
    """Return the sorted paths of our entries. As in a glob, each argument is one level deeper:
    `own_entries(cluster_dir, Entry.BROKER, Entry.PARTITION)` returns all replicas."""
    paths = [directory]
    for kinds in levels:
        paths = [path / name for path in paths for name in own_names(path, kinds)]
    return paths


def foreign_entries(directory: Path, own_kinds: Entry) -> list[Path]:
    """Return the sorted paths of the entries that are not ours."""
    return sorted(Path(entry) for entry in _scan(directory) if not _is_own(entry, own_kinds))


def partition_of(directory: Path) -> TopicPartition:
    """Return the partition that a directory of the kind PARTITION holds."""
    tp = parse_partition_name(directory.name)
    assert tp is not None
    return tp


def _scan(directory: Path | str) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(directory) as entries:
            return list(entries)
    except FileNotFoundError, NotADirectoryError:
        return []


def _is_own(entry: os.DirEntry[str], kinds: Entry) -> bool:
    if is_file_name(entry.name, kinds):
        return not entry.is_dir()
    if not (is_directory_name(entry.name, kinds) and entry.is_dir()):
        return False
    is_snapshot = Entry.SNAPSHOT in kinds and is_directory_name(entry.name, Entry.SNAPSHOT)
    return not is_snapshot or _is_saved_here(Path(entry))


class _SavedName(msgspec.Struct):
    name: str


_DECODER: Final = msgspec.json.Decoder(_SavedName)


def _is_saved_here(snapshot_dir: Path) -> bool:
    """Whether a snapshot was saved under the name of its directory. The name alone does not tell a
    copy, because a snapshot may be named `before.bak`. A damaged snapshot is still ours."""
    try:
        saved = _DECODER.decode((snapshot_dir / SNAPSHOT_FILE).read_bytes())
    except OSError:
        return False
    except msgspec.DecodeError:
        return True
    return saved.name == snapshot_dir.name
