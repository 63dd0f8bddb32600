"""Where the search for kcluster.toml ends."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from kcluster.basics.command_hints import nearest_project_file


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "shop/src").mkdir(parents=True)
    (tmp_path / "kcluster.toml").touch()
    return tmp_path / "kcluster.toml"


@pytest.mark.parametrize("create", [Path.mkdir, Path.touch], ids=["clone", "worktree"])
def test_the_search_ends_at_the_root_of_a_repository(file: Path, tmp_path: Path, create) -> None:
    create(tmp_path / ".git")
    assert nearest_project_file(tmp_path / "shop/src") == file
    create(tmp_path / "shop/.git")
    assert nearest_project_file(tmp_path / "shop/src") is None
    assert nearest_project_file(tmp_path / "shop") is None


def test_the_search_ends_below_the_home_directory(file: Path, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert nearest_project_file(tmp_path / "shop") is None
    assert nearest_project_file(tmp_path) == file
    (tmp_path / "link").symlink_to("shop")
    monkeypatch.setenv("HOME", str(tmp_path / "link"))
    assert nearest_project_file(tmp_path / "shop") is None


def test_the_file_may_belong_to_the_owner_of_the_directory(
    file: Path, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: file.stat().st_uid + 1)
    assert nearest_project_file(tmp_path / "shop") == file


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")
def test_the_file_of_another_user_counts_only_in_its_directory(file: Path, tmp_path: Path) -> None:
    os.chown(tmp_path / "shop/src", 4321, -1)
    assert nearest_project_file(tmp_path / "shop/src") == file
    os.chown(file, 1234, -1)
    assert nearest_project_file(tmp_path / "shop/src") is None
    assert nearest_project_file(tmp_path) == file


def test_a_deleted_working_directory_has_no_file(file: Path, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path / "shop/src")
    (tmp_path / "shop/src").rmdir()
    assert nearest_project_file() is None


def test_no_test_finds_a_file_above_its_temporary_directory(tmp_path: Path) -> None:
    assert (tmp_path.parent / ".git").exists()
