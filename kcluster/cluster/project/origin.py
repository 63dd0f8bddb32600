"""Remembers to what a reset returns a cluster, so that any process can do that reset."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final, Self

import msgspec

from kcluster.basics import clock
from kcluster.processes.datadir.small_files import replace_file

FILE: Final = "logs/origin.json"


class Origin(msgspec.Struct, frozen=True):
    """What the command or program that has started the cluster was given."""

    file: str = ""
    """The absolute path of kcluster.toml."""
    topics: list[tuple[str, int, int]] = []
    """The names, partitions and replicas of the options `--topic`; -1 for the default number."""
    schemas: str = ""
    """The directory of the option `--schemas`."""
    since_ns: int = 0
    """The monotonic time of the start, or of the last reset."""

    @classmethod
    def of(cls, directory: Path) -> Self:
        """It is empty for a cluster that was given nothing and never reset."""
        with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
            return msgspec.json.decode((directory / FILE).read_bytes(), type=cls)
        return cls()

    def save(self, directory: Path) -> None:
        now = msgspec.structs.replace(self, since_ns=clock.monotonic_ns())
        replace_file(directory / FILE, msgspec.json.encode(now))
