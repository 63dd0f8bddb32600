"""Registers the schema files of `--schemas DIR`, in the program that has started the cluster."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from kcluster.errors import InvalidInput
from kcluster.supervisor_client.wording import option


def checked_directory(given: str | Path) -> Path:
    """The absolute path. Raises UsageError when it is not a directory, before a cluster starts."""
    path = Path(given).expanduser().resolve()
    if not path.is_dir():
        raise InvalidInput(
            f"{option('schemas')} {given}: there is no such directory",
            "it has to be a directory with schema files, such as orders-value.avsc",
        )
    return path


def register(cluster: str, directory: Path, note: Callable[[str], None]) -> int:
    """Returns the number of files with schemas. `note` gets a sentence about each file that is
    left out. Raises UsageError when a schema is refused."""
    from kcluster.registry.client import local_registry  # noqa: PLC0415 - rarely needed
    from kcluster.registry.schema_files import register_directory  # noqa: PLC0415

    client = local_registry(cluster)
    assert client is not None
    with client:
        return len({each.path for each in register_directory(client, directory, note)})
