"""A file system for the directory of one broker, which a test can freeze. It needs root."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

MOUNT_UNTIL_END_OF_INPUT = """
truncate -s 256M "$1" && mkfs.ext4 -q "$1" && mount -o loop "$1" "$2" || exit
trap '' PIPE
if fsfreeze --freeze "$2" && fsfreeze --unfreeze "$2"; then echo mounted; read -r _; fi
fsfreeze --unfreeze "$2" 2>/dev/null
umount "$2" || umount --lazy "$2"
"""
"""A shell in a session of its own thaws and unmounts, so that this also happens when the test is
killed. Not even SIGKILL ends a process that waits for a frozen file system."""


@contextlib.contextmanager
def own_file_system(directory: Path) -> Iterator[None]:
    """Mount a new file system with the files of `directory` over it, or else skip the test.

    No process may use the directory at the beginning of the block."""
    if os.geteuid() != 0:
        pytest.skip("only root can freeze a file system")
    with tempfile.TemporaryDirectory() as scratch:
        files = shutil.copytree(directory, Path(scratch, "files"))
        command = ["sh", "-c", MOUNT_UNTIL_END_OF_INPUT, "sh", Path(scratch, "image"), directory]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, start_new_session=True) as shell:
            if not shell.stdout.readline():
                pytest.skip("this machine cannot mount and freeze an image of ext4")
            (directory / "lost+found").rmdir()
            shutil.copytree(files, directory, dirs_exist_ok=True)
            yield
    assert not directory.is_mount()


@contextlib.contextmanager
def frozen(mount_point: Path) -> Iterator[None]:
    """Block all writes to the file system during the block."""
    assert mount_point.is_mount(), "fsfreeze would freeze the file system around the directory"
    try:
        subprocess.run(["fsfreeze", "--freeze", mount_point], check=True)
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", mount_point], check=True)
