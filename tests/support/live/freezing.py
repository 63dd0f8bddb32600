"""A file system for the directory of one broker, which a test can freeze. It needs root."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

IMAGE_BYTES = 200 << 20


@contextlib.contextmanager
def own_file_system(directory: Path, scratch: Path) -> Iterator[None]:
    """Mount a new file system with the files of `directory` over it, or else skip the test.

    No process may use the directory at the beginning of the block."""
    if os.geteuid() != 0 or not all(map(shutil.which, ["mkfs.ext4", "mount", "fsfreeze"])):
        pytest.skip("needs root, mkfs.ext4 and fsfreeze")
    image = scratch / "file-system.img"
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    subprocess.run(["mkfs.ext4", "-q", "-d", directory, image], check=True)
    if subprocess.run(["mount", "-o", "loop", image, directory], check=False).returncode:
        pytest.skip("cannot mount a loop device")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)
        image.unlink()


@contextlib.contextmanager
def frozen(mount_point: Path) -> Iterator[None]:
    """Block all writes to the file system during the block."""
    assert mount_point.is_mount(), "fsfreeze would freeze the file system around the directory"
    subprocess.run(["fsfreeze", "--freeze", mount_point], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", mount_point], check=True)
