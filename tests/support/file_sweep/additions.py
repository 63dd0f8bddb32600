"""Adds what users and their programs leave in a cluster's directory, beside each of its entries."""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

from tests.support.file_sweep.cluster import BROKERS

HIDDEN_FILES = (".DS_Store", ".notes.swp", "Thumbs.db")


def add_entries(directory: Path) -> list[Path]:
    """Add two copies of each entry, the file in which macOS keeps its attributes on other file
    systems, and hidden files in each directory. Return their paths."""
    entries = sorted(directory.rglob("*"))
    added = []
    for entry in entries:
        for name in (f"{entry.name}.bak", f"{entry.stem} copy{entry.suffix}"):
            copy = shutil.copytree if entry.is_dir() else shutil.copy
            added.append(Path(copy(entry, entry.with_name(name))))
    junk = [entry.with_name(f"._{entry.name}") for entry in entries]
    for parent in (directory, *filter(Path.is_dir, entries)):
        junk += [parent / name for name in HIDDEN_FILES]
    for path in junk:
        path.write_bytes(b"\0\5\26\7 not ours")
    return added + junk


def lasting_entries(directory: Path, added: Iterable[Path]) -> list[Path]:
    """Return the additions that no command may delete: those in the cluster's directory, in that of
    a server, in `ledger` and in `snapshots`."""
    names = (".", "coordinator", "ledger", "snapshots", *(f"broker-{id}" for id in BROKERS))
    return [path for path in added if path.parent in {directory / name for name in names}]


def read_contents(paths: Iterable[Path]) -> dict[Path, bytes]:
    """Return the content of these files, and of all files in these directories."""
    files = (file for path in paths for file in (path, *path.rglob("*")))
    return {file: file.read_bytes() for file in files if file.is_file()}
