"""Names for Kafka clusters that kcluster does not run, as `kcluster top --save NAME` gives them.

Each is a file in the data home, since a name means either such a cluster or a local one. The file
has the addresses, and the names of the files with passwords and certificates, but no secret.
"""

from __future__ import annotations

import msgspec

from kcluster.errors import UsageError
from kcluster.supervisor_client.find import data_home, is_name, is_saved, saved_file


class SavedCluster(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fields have the values of the options with their names. Paths are absolute."""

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


def read_saved(name: str) -> SavedCluster | None:
    """None when no cluster is saved under this name. Raises UsageError for a damaged file."""
    if not is_saved(name):
        return None
    path = saved_file(name)
    try:
        return msgspec.json.decode(path.read_bytes(), type=SavedCluster)
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise UsageError(f"cannot read {path}", str(error), f"kcluster forget -c {name}") from None


def saved_names() -> list[str]:
    return sorted(file.stem for file in data_home().glob(".saved/*.json") if is_name(file.stem))
