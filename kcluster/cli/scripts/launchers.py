"""Writes a small program for each name of Kafka's scripts, which calls this kcluster.

The package installs no such programs, because they would shadow those of a real Kafka. The image
writes them with `python -m kcluster.cli.scripts.launchers DIRECTORY...`.
"""

from __future__ import annotations

import os
import shlex
import sys
import zlib
from pathlib import Path

import platformdirs

from kcluster.cli.scripts.catalog import NAMES, OTHER_SCRIPTS


def own_directory() -> Path:
    """Return the directory for the programs. Each installation of kcluster has its own."""
    installation = f"{zlib.crc32(os.fsencode(sys.executable)):08x}"
    return platformdirs.user_state_path("kcluster", appauthor=False) / "scripts" / installation


def write_launchers(directory: Path) -> None:
    """Write each program with and without `.sh`. Another shell may be running them meanwhile."""
    directory.mkdir(parents=True, exist_ok=True)
    # Nothing replaces the other scripts, so those of a real Kafka have to stay in use.
    for name in NAMES.difference(OTHER_SCRIPTS):
        # With -P, Python imports nothing from the user's working directory.
        command = shlex.join([sys.executable, "-P", "-m", "kcluster.cli.main", name])
        for path in (directory / name, directory / f"{name}.sh"):
            unfinished = directory / f".{path.name}.{os.getpid()}"
            unfinished.write_bytes(os.fsencode(f'#!/bin/sh\nexec {command} "$@"\n'))
            unfinished.chmod(0o755)
            unfinished.replace(path)


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        write_launchers(Path(argument))
