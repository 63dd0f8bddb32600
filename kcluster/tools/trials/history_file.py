"""Keeps the histories of all runs as a file for a bug report: JSON, compressed with gzip.

The file has the input and the results, but no command, variable or address. `judge` comes to the
same verdict from it.
"""

from __future__ import annotations

import gzip
import json
import os
import re
import time
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from kcluster.supervisor_client.find import data_home
from kcluster.tools.trials.checker.history import Histories
from kcluster.tools.trials.dependency_addresses import find_passwords, without_passwords

FILES_MAX: Final = 10
"""Older files are deleted."""

SECRET_LENGTH_MIN: Final = 6
"""A shorter value of a variable such as `USE_TOKEN=1` would be found all over the results."""
_SECRET_VARIABLE: Final = re.compile(r"PASS(WORD|WD|PHRASE)?$|PASSWORD|SECRET|TOKEN|_KEY$|_PWD$")

_TEXT_FIELDS: Final = frozenset(
    {"key", "value", "fields", "headers", "printed", "text", "reason", "client_id", "client_ids"}
)
"""The fields of the histories that hold text of the program or of its input."""


def save_histories(histories: Histories, passwords: Collection[str]) -> Path:
    """Write the histories to a new file that only the user can read. Besides `passwords`, it leaves
    out the secrets in the environment, which the program may have printed. Raises OSError."""
    directory = data_home() / ".histories"
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for old in sorted(directory.glob("*.json.gz"), reverse=True)[FILES_MAX - 1 :]:
        old.unlink(missing_ok=True)
    path = directory / f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}-{os.getpid()}.json.gz"
    secrets = {
        form
        for secret in (*passwords, *_secrets_in_environment())
        for form in _written_forms(secret)
    }
    content = msgspec.json.encode(_without_secrets(msgspec.to_builtins(histories), secrets))
    path.write_bytes(gzip.compress(content, compresslevel=1))
    return path


def load_histories(path: Path) -> Histories:
    return msgspec.json.decode(gzip.decompress(path.read_bytes()), type=Histories)


def _secrets_in_environment() -> set[str]:
    secrets = {value for name, value in os.environ.items() if _SECRET_VARIABLE.search(name.upper())}
    secrets |= {password for value in os.environ.values() for password in find_passwords(value)}
    return {secret for secret in secrets if len(secret) >= SECRET_LENGTH_MIN}


def _written_forms(secret: str) -> set[str]:
    """Return a secret as it is, in a JSON string, and in a field of a result."""
    in_json = {json.dumps(secret, ensure_ascii=is_ascii)[1:-1] for is_ascii in (True, False)}
    in_fields = {repr(secret)[1:-1], repr(f'{secret}"')[1:-2]}
    return {secret, *in_json, *in_fields}


def _without_secrets(value: object, secrets: Collection[str], *, is_text: bool = False) -> object:
    """Return a copy in which the texts that come from the program or its input have no secrets.
    Other strings stay, because a password such as `topic` would make the file unreadable."""
    if isinstance(value, str) and is_text:
        return without_passwords(value, secrets).encode(errors="backslashreplace").decode()
    if isinstance(value, list | tuple):
        return [_without_secrets(member, secrets, is_text=is_text) for member in value]
    if isinstance(value, dict):
        return {
            name: _without_secrets(member, secrets, is_text=is_text or name in _TEXT_FIELDS)
            for name, member in value.items()
        }
    return value
