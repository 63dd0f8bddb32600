"""Compares paths of the file system."""

from __future__ import annotations

from pathlib import Path


def is_same_directory(one: Path, other: Path) -> bool:
    """Whether both paths lead to the same directory, for example through a link."""
    try:
        return one.samefile(other)
    except OSError:
        return one.absolute() == other.absolute()
