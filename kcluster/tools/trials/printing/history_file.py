"""Keeps the histories of all runs as a file for a bug report: JSON, compressed with gzip.

The file has the input and the results, but no command, variable or address. `judge` comes to the
same verdict from it.
"""

from __future__ import annotations

import gzip
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from kcluster.supervisor_client.directories import data_home
from kcluster.tools.trials.printing.secret_mask import SecretMask
from kcluster.tools.trials.program_checks.history import Histories

FILES_MAX: Final = 10
"""Older files are deleted."""

_TEXT_FIELDS: Final = frozenset(
    {
        "key",
        "value",
        "fields",
        "resource",
        "headers",
        "printed",
        "text",
        "reason",
        "client_id",
        "client_ids",
    }
)
"""The fields of the histories that hold text of the program or of its input."""


def save_histories(histories: Histories, mask: SecretMask) -> Path:
    """Write the histories without secrets to a new file that only the user can read. Raises
    OSError."""
    directory = data_home() / ".histories"
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for old in sorted(directory.glob("*.json.gz"), reverse=True)[FILES_MAX - 1 :]:
        old.unlink(missing_ok=True)
    path = directory / f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}-{os.getpid()}.json.gz"

    with gzip.open(path, "wb", compresslevel=1) as file:
        file.writelines(_json_parts(histories, mask))
    return path


def _json_parts(value: object, mask: SecretMask) -> Iterator[bytes]:
    """Yield the masked JSON of a value in parts, because the whole is as large as all results of
    all runs together."""
    if isinstance(value, Histories):
        for index, (name, part) in enumerate(msgspec.structs.asdict(value).items()):
            yield (b"," if index else b"{") + f'"{name}":'.encode()
            yield from _json_parts(part, mask)
        yield b"}"
    elif isinstance(value, list) and value:
        for index, member in enumerate(value):
            yield b"," if index else b"["
            yield from _json_parts(member, mask)
        yield b"]"
    else:
        yield msgspec.json.encode(mask.hide_in_fields(msgspec.to_builtins(value), _TEXT_FIELDS))


def load_histories(path: Path) -> Histories:
    return msgspec.json.decode(gzip.decompress(path.read_bytes()), type=Histories)
