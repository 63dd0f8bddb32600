"""The names that kcluster gives to the entries of a cluster's directory.

An entry with any other name is not ours, such as the backup `broker-1.bak` or `.DS_Store`. kcluster
does not read or copy it, and deletes it only as a part of a partition, a snapshot, `logs` or
`security`. `supervisor_client/entries.py` lists our entries on disk.
"""

from __future__ import annotations

import enum
import functools
import re
from typing import Final


class Entry(enum.Flag):
    """The kinds of our entries. The operator `|` combines them."""

    # These are in the directory of a cluster.
    BROKER = enum.auto()
    COORDINATOR = enum.auto()
    LEDGER = enum.auto()
    LOGS = enum.auto()
    SECURITY = enum.auto()
    SNAPSHOTS = enum.auto()
    CLUSTER_FILE = enum.auto()
    # These are in the directory of a broker or of the coordinator.
    PARTITION = enum.auto()
    STRAY_PARTITION = enum.auto()
    DELETED_PARTITION = enum.auto()
    SERVER_FILE = enum.auto()
    # These are in the directory of a partition.
    SEGMENT = enum.auto()
    PARTITION_FILE = enum.auto()
    # These are in `snapshots`.
    SNAPSHOT = enum.auto()
    SNAPSHOT_WORK = enum.auto()
    # These are in `ledger`.
    LEDGER_FILE = enum.auto()
    # These are in `logs`.
    PROCESS_LOG = enum.auto()
    LOAD_STATUS = enum.auto()
    # These are in `security`. A snapshot has such a directory too, and those of the servers.
    PASSWORDS = enum.auto()
    PASSWORD = enum.auto()

    SERVER = BROKER | COORDINATOR
    IN_CLUSTER = SERVER | LEDGER | LOGS | SECURITY | SNAPSHOTS | CLUSTER_FILE
    ANY_PARTITION = PARTITION | STRAY_PARTITION | DELETED_PARTITION
    IN_SERVER = ANY_PARTITION | SERVER_FILE
    IN_SNAPSHOTS = SNAPSHOT | SNAPSHOT_WORK


_NUMBER: Final = "(0|[1-9][0-9]*)"
_TOPIC: Final = "[a-zA-Z0-9._-]+"
_OFFSET: Final = "[0-9]{20}"

_DIRECTORY_NAMES: Final = {
    Entry.BROKER: f"broker-{_NUMBER}",
    Entry.COORDINATOR: "coordinator",
    Entry.LEDGER: "ledger",
    Entry.LOGS: "logs",
    Entry.SECURITY: "security",
    Entry.SNAPSHOTS: "snapshots",
    Entry.PARTITION: f"{_TOPIC}-{_NUMBER}",
    Entry.STRAY_PARTITION: rf"{_TOPIC}\.[0-9a-f]+-stray",
    Entry.DELETED_PARTITION: rf"{_TOPIC}\.[0-9a-f]+-delete",
    Entry.SNAPSHOT: "[a-zA-Z0-9][a-zA-Z0-9._-]*",
    Entry.SNAPSHOT_WORK: r"\.(new|next|ready|old)",
    Entry.PASSWORDS: "passwords",
}

_FILE_NAMES: Final = {
    Entry.CLUSTER_FILE: r"lock|(cluster\.json|\.kcluster_settings)(\.tmp)?",
    Entry.SERVER_FILE: (
        "(lock|(recovery-point|replication|log-start|cleaner)-offset-checkpoint"
        r"|\.kafka_cleanshutdown|\.kcluster_[a-z_]+)(\.tmp)?|case\.tmp"
    ),
    Entry.SEGMENT: rf"{_OFFSET}\.log",
    Entry.PARTITION_FILE: (
        rf"({_OFFSET}\.(log|index|timeindex|txnindex|snapshot|checkpoint)"
        r"|partition\.(metadata|manifest|damage)|leader-epoch-checkpoint|committed-offset)"
        r"(\.(tmp|cleaned|swap|deleted))*"
    ),
    Entry.LEDGER_FILE: rf"broker-{_NUMBER}(\.notes)?",
    Entry.PROCESS_LOG: r"[a-z]+(-[0-9]+)?\.log",
    Entry.LOAD_STATUS: r"load-[0-9]+-[^. ]+\.json(\.tmp)?",
    Entry.PASSWORD: "[^.~][^~]*",
}


def is_directory_name(name: str, kinds: Entry) -> bool:
    """Whether a directory of one of these kinds can have this name."""
    return _pattern(kinds, is_directory=True).fullmatch(name) is not None


def is_file_name(name: str, kinds: Entry) -> bool:
    """Whether a file of one of these kinds can have this name."""
    return _pattern(kinds, is_directory=False).fullmatch(name) is not None


@functools.cache
def _pattern(kinds: Entry, *, is_directory: bool) -> re.Pattern[str]:
    """Return the pattern for these kinds. If it is empty, it matches no name."""
    names = _DIRECTORY_NAMES if is_directory else _FILE_NAMES
    return re.compile("|".join(name for kind, name in names.items() if kind in kinds))
