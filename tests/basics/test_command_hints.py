"""The commands in hints can be run as they are printed."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.basics import command_hints

SCRIPT = f'#!/bin/sh\nexec {sys.executable} -m kcluster.cli.main "$@"\n'


@pytest.fixture(autouse=True)
def _anew() -> Iterator[None]:
    command_hints.program_name.cache_clear()
    yield
    command_hints.program_name.cache_clear()
    command_hints.remember_command_line([])


@pytest.fixture
def venv(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A virtual environment with kcluster in the working directory. It is not active."""
    directory = tmp_path / ".venv" / "bin"
    directory.mkdir(parents=True)
    (directory / "python").symlink_to(sys.executable)
    (directory / "kcluster").write_text(SCRIPT)
    (directory / "kcluster").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "executable", str(directory / "python"))
    monkeypatch.setattr(sys, "argv", [str(tmp_path / "kcluster" / "cli" / "main.py")])
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    monkeypatch.delenv("UV", raising=False)
    return directory


def test_without_an_active_environment_the_path_is_needed(venv: Path) -> None:
    assert command_hints.program_name() == ".venv/bin/kcluster"
    completed = subprocess.run(
        [command_hints.program_name(), "version"], capture_output=True, text=True, check=True
    )
    assert completed.stdout.startswith("kcluster ")


def test_a_script_of_kafka_gets_the_path_but_not_our_options(venv: Path) -> None:
    command_hints.remember_command_line(["topics", "-c", "other"])
    hint = command_hints.runnable("kcluster kafka-topics --list")
    assert hint == ".venv/bin/kcluster kafka-topics --list"


def test_an_active_environment_needs_no_path(venv: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{venv}:/usr/bin")
    assert command_hints.program_name() == "kcluster"


def test_with_another_kcluster_on_the_path_the_path_is_needed(
    venv: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = tmp_path / "other"
    other.mkdir()
    (other / "kcluster").write_text(SCRIPT)
    (other / "kcluster").chmod(0o755)
    monkeypatch.setenv("PATH", f"{other}:{venv}:/usr/bin")
    assert command_hints.program_name() == ".venv/bin/kcluster"


def test_a_link_on_the_path_is_found(
    venv: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """pipx and `uv tool` install commands as links."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "kcluster").symlink_to(venv / "kcluster")
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:/usr/bin")
    assert command_hints.program_name() == "kcluster"


def test_the_path_is_needed_under_uv_run_which_changes_the_variable_path(
    venv: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", f"{venv}:/usr/bin")
    monkeypatch.setenv("UV", "/usr/bin/uv")
    assert command_hints.program_name() == ".venv/bin/kcluster"


def test_without_a_script_python_runs_the_module(
    venv: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (venv / "kcluster").unlink()
    assert command_hints.program_name() == ".venv/bin/python -m kcluster.cli.main"
    command_hints.program_name.cache_clear()
    monkeypatch.setenv("PATH", f"{venv}:/usr/bin")
    assert command_hints.program_name() == "python -m kcluster.cli.main"


def test_from_another_directory_the_path_is_absolute_and_quoted(
    venv: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = tmp_path / "my tools"
    os.rename(venv, directory)  # noqa: PTH104
    monkeypatch.setattr(sys, "executable", str(directory / "python"))
    monkeypatch.chdir("/")
    assert command_hints.program_name() == f"'{directory}/kcluster'"


@pytest.mark.parametrize(
    ("line", "text", "printed"),
    [
        ("status", "kcluster up, or kcluster ls", "kcluster up, or kcluster ls"),
        ("status -c a", "kcluster up, or kcluster ls", "kcluster up -c a, or kcluster ls"),
        ("status -qc a", "kcluster status --watch", "kcluster status -c a --watch"),
        ("status --cluster=a", "kcluster up -c b --dir x", "kcluster up -c b --dir x"),
        ("topic ls -c a", "kcluster topic create NAME", "kcluster topic create -c a NAME"),
        ("up -c a", "kcluster down, or give -c NAME", "kcluster down -c a, or give -c NAME"),
        ("up -c a", "kcluster up --dir 'x, y' -c b", "kcluster up --dir 'x, y' -c b"),
        ("up -c a", "kcluster up --help", "kcluster up --help"),
        ("topic ls -b h:1", "kcluster topic ls", "kcluster topic ls -b h:1"),
        ("topic ls -b h:1", "kcluster status", "kcluster status -b h:1"),
        ("topic ls -b h:1", "kcluster events", "kcluster events"),
        ("ls -c a", "/x/kcluster up; kcluster 4.2", "/x/kcluster up; kcluster 4.2"),
        ("up -c a", "kcluster down && kcluster up", "kcluster down -c a && kcluster up -c a"),
        ("up -c a", "kcluster down; kcluster up -c b", "kcluster down -c a; kcluster up -c b"),
        ("up -c a", "kcluster has no TLS; kcluster down", "kcluster has no TLS; kcluster down"),
        ("up -c a", "no group kcluster down", "no group kcluster down"),
        ("up -c a", "kcluster why kcluster down", "kcluster why -c a kcluster down"),
        ("up -c a", "kcluster why 'x; kcluster up'", "kcluster why -c a 'x; kcluster up'"),
    ],
)
def test_hints_name_the_cluster_of_the_command_line(line: str, text: str, printed: str) -> None:
    command_hints.remember_command_line(line.split())
    assert command_hints.runnable(text) == printed


def test_each_command_in_a_constant_text_is_adapted() -> None:
    command_hints.remember_command_line(["up", "-c", "a"])
    text = "kcluster has `kcluster top` for -c; seq 3 | kcluster produce t; /x/kcluster up"
    assert command_hints.with_runnable_commands(text) == (
        "kcluster has `kcluster top -c a` for -c; seq 3 | kcluster produce -c a t; /x/kcluster up"
    )


def test_hints_repeat_how_this_command_connects(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command_hints, "program_name", lambda: "kcluster")
    command_hints.remember_command_line(
        ["topic", "describe", "a", "-b", "h:1", "--tls", "--user", "al ice", "--ca=x"]
    )
    options = "--tls --user 'al ice' --ca=x"
    assert command_hints.runnable("kcluster topic ls, which") == (
        f"kcluster topic ls -b h:1 {options}, which"
    )
    assert (
        command_hints.runnable("kcluster consume a -b h:1")
        == f"kcluster consume {options} a -b h:1"
    )
    assert command_hints.runnable("kcluster events") == "kcluster events"
    command_hints.remember_command_line(["produce", "a", "-c", "x", "--user", "alice"])
    assert command_hints.runnable("kcluster acl ls") == "kcluster acl ls -c x"
    command_hints.remember_command_line(["topic", "ls", "--client-config", "f"])
    assert command_hints.runnable("kcluster acl ls") == "kcluster acl ls --client-config f"
    command_hints.remember_command_line(["up", "--tls"])
    assert command_hints.runnable("kcluster topic ls") == "kcluster topic ls"


@pytest.mark.parametrize(
    "name",
    [
        "a",
        "a b",
        "it's",
        "a\x1b[0m\\n\n\u202e1",
        "--help",
        "-c",
        "a -c b",
        "it's -c b",
        "a && kcluster ls",
        "\n; kcluster ls",
    ],
)
def test_a_shell_passes_on_the_name_and_the_cluster_of_a_hint(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command_hints, "program_name", lambda: r"printf '%s\0'")
    monkeypatch.setattr(command_hints, "_target", ("-c", "other"))
    line = command_hints.runnable(command_hints.command_with_name("group members", name))
    assert line.isprintable()
    words = subprocess.check_output(["bash", "-c", line]).decode().split("\0")[:-1]
    separator = ["--"] if name.startswith("-") else []
    assert words == ["group", "members", "-c", "other", *separator, name]


def test_no_hint_has_a_name_that_a_shell_would_cut() -> None:
    assert (
        command_hints.command_with_name("transaction abort", "a\0b")
        == "kcluster transaction abort --help"
    )
