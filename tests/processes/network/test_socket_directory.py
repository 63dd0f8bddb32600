"""When a socket directory is created again, and when it may be removed."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from kcluster.processes.network import socket_directory


@pytest.fixture(autouse=True)
def base(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A short temporary directory that no other cluster uses."""
    with TemporaryDirectory(prefix="kt-") as path:
        monkeypatch.setattr(socket_directory, "socket_parent_dirs", lambda: [path])
        yield Path(path)


def test_a_directory_is_removed_when_its_supervisor_has_ended(base: Path) -> None:
    living = socket_directory.make_socket_directory()
    program = (
        "import os, sys; from kcluster.processes.network import socket_directory as sockets;"
        " sockets.socket_parent_dirs = lambda: [sys.argv[1]];"
        " print(sockets.make_socket_directory().path, flush=True);"
        " os.kill(os.getpid(), 9)"
    )
    completed = subprocess.run(
        [sys.executable, "-c", program, str(base)], stdout=subprocess.PIPE, text=True, check=False
    )
    dead = Path(completed.stdout.strip())
    assert dead.is_dir()
    (base / "kcs-of-somebody").symlink_to(base)
    socket_directory.remove_orphaned_sockets()
    assert not dead.exists()
    assert living.path.stat().st_mode & 0o777 == 0o700
    living.remove()
    assert not living.path.exists()


def test_a_deleted_directory_is_created_and_locked_again(base: Path) -> None:
    directory = socket_directory.make_socket_directory()
    directory.path.rmdir()
    assert directory.recreate_if_deleted()
    socket_directory.remove_orphaned_sockets()
    assert directory.path.is_dir()
    assert directory.path.stat().st_mode & 0o777 == 0o700
    directory.path.rmdir()
    directory.path.mkdir()  # by somebody else
    assert not directory.recreate_if_deleted()


def test_a_directory_with_other_files_stays_whatever_its_name_is(base: Path) -> None:
    notes = base / f"{socket_directory.PREFIX}abcdefgh" / "notes.txt"
    notes.parent.mkdir()
    notes.touch()
    socket_directory.remove_orphaned_sockets()
    assert notes.exists()
