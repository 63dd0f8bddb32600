"""Directories of ephemeral clusters are in memory where that has room, and none is left over."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.processes.datadir import leftovers
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client import ephemeral, removal
from kcluster.world import disk
from kcluster.world.disk import delete_tree


@pytest.fixture(autouse=True)
def base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Stands for the memory and for the temporary directory."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(ephemeral, "MEMORY", str(tmp_path))
    monkeypatch.setattr(ephemeral, "SESSIONS", str(tmp_path / "seats"))
    monkeypatch.setattr(ephemeral, "ephemeral_parent_dirs", lambda: [str(tmp_path)])
    monkeypatch.setattr(leftovers, "ephemeral_parent_dirs", lambda: [str(tmp_path)])
    return tmp_path


def start(name: str = "test") -> Workdir:
    workdir = Workdir.lock_and_load(name, is_ephemeral=True, in_memory=True)
    workdir.commit_start()
    return workdir


def test_data_lies_in_memory_only_where_there_is_room(
    base: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    free = SimpleNamespace(f_bavail=1 << 20, f_frsize=4096)
    monkeypatch.setattr(os, "statvfs", lambda _: free)
    in_memory = ephemeral.make_ephemeral_directory("a", in_memory=True)
    free.f_bavail = 1 << 14
    elsewhere = ephemeral.make_ephemeral_directory("a", in_memory=True)
    elsewhere.rmdir()
    assert in_memory.parent == base
    assert elsewhere.parent != base


def test_data_is_not_in_memory_that_is_cleared_when_its_user_logs_out(
    base: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_bavail=1 << 20, f_frsize=4096))

    def is_in_memory(user: int) -> bool:
        monkeypatch.setattr(os, "getuid", lambda: user)
        directory = ephemeral.make_ephemeral_directory("a", in_memory=True)
        directory.rmdir()
        return directory.parent == base

    assert is_in_memory(1000)
    (base / "seats").mkdir()
    assert not is_in_memory(1000)
    assert is_in_memory(999)


def test_the_data_of_a_killed_supervisor_is_removed_by_the_next_start() -> None:
    left = start("left")
    running = start("running")
    left._unlock()  # as when the supervisor is killed: no lock is held, and all files stay
    leftovers.remove_left_over_data()
    assert not left.directory.exists()
    assert running.directory.exists()


def test_a_removal_that_was_interrupted_is_finished_by_the_next_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    left = start("left")
    left._unlock()

    def delete_all_but_logs(path: str) -> None:
        if Path(path) in (left.directory, left.directory / "logs"):
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY))
        delete_tree(path)

    with monkeypatch.context() as patch:
        patch.setattr(removal, "PAUSES_S", (0, 0))
        patch.setattr(disk, "delete_tree", delete_all_but_logs)
        leftovers.remove_left_over_data()
        assert left.directory.exists()
    leftovers.remove_left_over_data()
    assert not left.directory.exists()


def test_a_directory_that_is_just_being_locked_is_kept(base: Path) -> None:
    new = base / "kcluster-a-abcdefgh"
    new.mkdir()
    (new / "lock").touch()
    leftovers.remove_left_over_data()
    assert new.exists()


def test_a_copy_that_the_user_has_made_is_kept(base: Path) -> None:
    original = start()
    copy = base / "kcluster-copy-abcdefgh"
    shutil.copytree(original.directory, copy)
    original.release()
    leftovers.remove_left_over_data()
    assert copy.exists()


def test_an_empty_directory_is_removed_when_it_is_old(base: Path) -> None:
    new = base / "kcluster-a-abcdefgh"
    old = base / "kcluster-b-abcdefgh"
    new.mkdir()
    old.mkdir()
    os.utime(old, (0, 0))
    leftovers.remove_left_over_data()
    assert new.exists()
    assert not old.exists()
