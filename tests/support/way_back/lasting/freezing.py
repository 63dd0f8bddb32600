"""Moves a broker's directory to a file system of its own, which fsfreeze(8) can freeze."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.way_back.run import SweptCluster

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
def own_file_system(cluster: SweptCluster, broker: str) -> Iterator[Path]:
    """Yield the broker's directory as a mount point, when the broker leads its partitions again.

    The broker is killed at the end. The test is skipped if it cannot mount a file system."""
    if os.geteuid() != 0:
        pytest.skip("only root can freeze a file system")
    directory = Path(cluster.status().directory_of(broker))
    cluster.take_step(f"kcluster stop-broker {broker} -c {cluster.name}")
    with tempfile.TemporaryDirectory() as scratch:
        files = shutil.copytree(directory, Path(scratch, "files"))
        with _mounted(Path(scratch, "image"), directory):
            (directory / "lost+found").rmdir()
            shutil.copytree(files, directory, dirs_exist_ok=True)
            try:
                for command in (f"start-broker {broker}", "repair", "elect-leaders"):
                    cluster.take_step(f"kcluster {command} -c {cluster.name}")
                yield directory
            finally:
                cluster.run("kill-broker", broker, "-c", cluster.name)


@contextlib.contextmanager
def frozen(mount_point: Path) -> Iterator[None]:
    # For any other directory, fsfreeze would freeze the file system of the whole machine.
    assert mount_point.is_mount()
    try:
        subprocess.run(["fsfreeze", "--freeze", mount_point], check=True)
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", mount_point], check=True)


@contextlib.contextmanager
def _mounted(image: Path, directory: Path) -> Iterator[None]:
    command = ["sh", "-c", MOUNT_UNTIL_END_OF_INPUT, "sh", image, directory]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, start_new_session=True) as shell:
        if not shell.stdout.readline():
            pytest.skip("this machine cannot mount and freeze an image of ext4")
        yield
    assert not directory.is_mount()
