"""What commands say if the user has probably meant another cluster. No process is started."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.cli import main
from kcluster.cli.framework import command_loader, parameters, supervisor_prestart
from tests.support.processes.stopped_clusters import (
    own_directories,
    running_cluster,
    stopped_cluster,
)

__all__ = ["own_directories"]

Capture = pytest.CaptureFixture[str]

WARNING = "warning: this command uses the default cluster dev, although"


@pytest.fixture(autouse=True)
def _in_subdirectory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "kcluster.toml").write_text('cluster = "shop"')
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    monkeypatch.setattr(supervisor_prestart, "launch_supervisor", lambda: None)
    Path("with-address").write_text("bootstrap.servers=kafka.invalid:1")
    Path("without-address").write_text("security.protocol=PLAINTEXT")


@pytest.fixture
def dev() -> Iterator[None]:
    workdir = running_cluster("dev")
    yield
    workdir.release()


@pytest.fixture
def shop() -> Iterator[None]:
    workdir = running_cluster("shop")
    yield
    workdir.release()


def run_guards(line: str) -> int:
    """Run a command line, with a function that does nothing in place of the command."""
    words = line.split()
    root = command_loader.load_commands(words[0])
    for _, command in parameters.commands_in(root):
        command.callback = functools.wraps(command.callback)(lambda **_: None)
    return main.run(words, {words[0]: root})


@pytest.mark.usefixtures("dev", "shop")
@pytest.mark.parametrize(
    "line",
    [
        "topic delete a",
        "group reset a --to start",
        "group delete a --client-config without-address",
    ],
)
def test_a_deletion_is_refused_while_both_clusters_run(line: str, capsys: Capture) -> None:
    assert run_guards(f"{line} --yes") == 1
    assert "cluster dev is only the default" in capsys.readouterr().err


@pytest.mark.usefixtures("dev")
@pytest.mark.parametrize("line", ["topic delete a", "consume a -g g", "copy --from other", "up"])
def test_a_change_names_both_clusters(line: str, tmp_path: Path, capsys: Capture) -> None:
    assert run_guards(f"{line} -q") == 0
    assert f"{WARNING} {tmp_path}/kcluster.toml names cluster shop" in capsys.readouterr().err


@pytest.mark.usefixtures("dev", "shop")
@pytest.mark.parametrize(
    "line",
    [
        "topic delete a -c dev",
        "topic delete a -c shop",
        "topic delete a -b kafka.invalid:1",
        "topic delete a --client-config with-address",
        "schema delete a --registry http://registry.invalid",
        "group reset a --to start --dry-run",
        "consume a",
        "copy --to other",
        "down --all",
        "up --attached",
        "chaos run split",
        "ls",
    ],
)
def test_no_warning_unless_the_default_cluster_is_changed(line: str, capsys: Capture) -> None:
    assert run_guards(f"{line} -q") == 0
    assert capsys.readouterr().err == ""


@pytest.mark.usefixtures("dev", "shop")
@pytest.mark.parametrize("line", ["topic delete a", "topic delete a -b kafka.invalid:1"])
def test_the_variable_gets_no_warning(
    line: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setenv("KCLUSTER_CLUSTER", "dev")
    assert run_guards(line) == 0
    assert capsys.readouterr().err == ""


@pytest.mark.usefixtures("dev")
@pytest.mark.parametrize("text", ["", 'cluster = "dev"', 'cluster = "no name"', "[mistake"])
def test_a_file_without_another_cluster_refuses_nothing(text: str, tmp_path: Path) -> None:
    (tmp_path / "kcluster.toml").write_text(text)
    assert run_guards("topic delete a") == 0


def test_group_reset_mentions_the_unused_file(capsys: Capture) -> None:
    run_guards("group reset a --to start --dry-run")
    assert "kcluster.toml is not used" in capsys.readouterr().err


@pytest.mark.parametrize("line", ["status", "topic delete a", "copy --to other", "ls"])
def test_the_hint_is_to_start_the_projects_cluster(
    line: str, tmp_path: Path, capsys: Capture
) -> None:
    main.run(line.split())
    hint = capsys.readouterr().err.splitlines()[-1]
    assert "start " in hint
    assert f" in {tmp_path}" in hint


@pytest.mark.usefixtures("shop")
def test_the_hint_names_the_projects_cluster_if_that_is_running(capsys: Capture) -> None:
    assert main.run(["topic", "delete", "a"]) == 3
    assert "try: add -c shop" in capsys.readouterr().err


def test_a_typed_name_that_an_address_overrides_gets_a_warning(capsys: Capture) -> None:
    assert run_guards("topic delete a -q -c shop -b kafka.invalid:1") == 0
    assert capsys.readouterr().err == "warning: -b kafka.invalid:1 overrides -c shop\n"
    assert run_guards("consume a -b kafka.invalid:1 -c 2") == 0
    assert "--count 2" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("consume a -c 2", "--count 2"),
        ("consume a -c 7", "up -c 7"),
        ("consume a -c other", "up -c other"),
        ("topic ls -c 2", "up -c 2"),
    ],
)
def test_an_unknown_numeric_cluster_may_be_a_count(line: str, hint: str, capsys: Capture) -> None:
    stopped_cluster("7")
    assert main.run(line.split()) == 3
    assert hint in capsys.readouterr().err
