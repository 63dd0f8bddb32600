"""Names for Kafka clusters that kcluster does not run, as `kcluster top --save NAME` gives them.

Each is a file in the data home, since a name means either such a cluster or a local one. The file
has the addresses, and the names of the files with passwords and certificates, but no secret.

The file of a read-only name has all this inside the key `read_only`. Releases that do not know such
names would ignore a flag and change the cluster; this way they find no address, and refuse it.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.directories import data_home, is_valid_cluster_name
from kcluster.supervisor_client.find import is_saved_name, saved_cluster_file


class SavedCluster(msgspec.Struct, frozen=True, omit_defaults=True):
    """The saved connection options of a cluster that kcluster does not run.

    The fields up to `registry_password_file` have the values of the options of the same names.
    Paths are absolute."""

    bootstrap: str
    tls: bool = False
    ca: str = ""
    user: str = ""
    password_file: str = ""
    client_config: str = ""
    registry: str = ""
    registry_ca: str = ""
    registry_user: str = ""
    registry_password_file: str = ""
    is_read_only: bool = False
    """Whether nothing can be changed through this name."""
    brokers: list[str] = []
    """For a read-only name, the addresses that its brokers advertised when it was saved."""

    def options(self) -> dict[str, Any]:
        """The options that are set, without the address."""
        values: dict[str, Any] = msgspec.to_builtins(self)
        others = ("bootstrap", "is_read_only", "brokers")
        return {name: value for name, value in values.items() if name not in others}

    def to_json(self) -> bytes:
        """Return the content of the file in which this cluster is saved."""
        return msgspec.json.encode(_ReadOnlyFileFormat(self) if self.is_read_only else self)


class _ReadOnlyFileFormat(msgspec.Struct, frozen=True):
    read_only: SavedCluster | None = None


# Before any thread needs it: see `_DECODER` in cluster_file.py.
msgspec.json.Decoder(_ReadOnlyFileFormat)


def read_saved_cluster(name: str) -> SavedCluster | None:
    """Return the cluster that is saved under this name, or None.

    Raises UsageError for a damaged file."""
    if not is_saved_name(name):
        return None
    path = saved_cluster_file(name)
    try:
        content = path.read_bytes()
        if (inner := msgspec.json.decode(content, type=_ReadOnlyFileFormat).read_only) is not None:
            return msgspec.structs.replace(inner, is_read_only=True)
        return msgspec.json.decode(content, type=SavedCluster)
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise UsageError(f"cannot read {path}", str(error), f"kcluster forget -c {name}") from None


def require_writable(name: str, what: str, hint: str = "kcluster ls") -> None:
    """Raise UsageError if the cluster with this name was saved as read-only.

    `what` names the command or option that is refused."""
    saved = read_saved_cluster(name)
    if saved is not None and saved.is_read_only:
        why = f"it was saved with --save-read-only, for the cluster at {saved.bootstrap}"
        raise InvalidInput(f"{what} is refused: the name {name} is read-only", why, hint)


def saved_names() -> list[str]:
    names = (file.stem for file in data_home().glob(".saved/*.json"))
    return sorted(filter(is_valid_cluster_name, names))
