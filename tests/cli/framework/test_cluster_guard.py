"""What commands say if the user has probably meant another cluster. No process is started."""

from __future__ import annotations

import functools
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcluster.cli import main
from kcluster.cli.framework import command_loader, option_defaults, parameters, supervisor_prestart
from kcluster.cluster.project.start_options import ClusterOrigin
from tests.support.processes.stopped_clusters import (
    own_directories,
    stopped_cluster,
)

__all__ = ["own_directories"]

Capture = pytest.CaptureFixture[str]

REFUSAL = "cluster dev has another project's data; nothing was deleted"

DELETING_LINES = [
    "topic delete a",
    "topic trim a --before end",
    "topic cleanup a",
    "group reset a --to start",
    "group delete a --client-config without-address",
    "transaction abort a --confirm a",
    "schema delete a",
    "clock advance 8d",
    "remove-broker 1",
    "user rm a",
    "acl rm --topic a",
    "quota unset --user a",
]


@pytest.fixture(autouse=True)
def _in_subdirectory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "kcluster.toml").write_text('cluster = "shop"')
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    monkeypatch.setattr(supervisor_prestart, "launch_supervisor", lambda: None)
    Path("with-address").write_text("bootstrap.servers=kafka.invalid:1")
    Path("without-address").write_text("security.protocol=PLAINTEXT")


@pytest.fixture
def leftover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the variable name the cluster `dev`, which the project `blog` has filled."""
    blog = tmp_path / "blog"
    blog.mkdir()
    (blog / "kcluster.toml").touch()
    origin = ClusterOrigin(applied_files={str(blog / "kcluster.toml"): str(blog)})
    origin.save(stopped_cluster("dev"))
    monkeypatch.setenv("KCLUSTER_CLUSTER", "dev")


def run_guards(line: str) -> int:
    """Run a command line, with a function that does nothing in place of the command."""
    words = line.split()
    root = command_loader.load_commands(words[0])
    for _, command in parameters.commands_in(root):
        command.callback = functools.wraps(command.callback)(lambda **_: None)
    return main.run(words, {words[0]: root})


@pytest.mark.usefixtures("leftover")
@pytest.mark.parametrize("line", DELETING_LINES)
def test_a_leftover_variable_deletes_nothing(line: str, capsys: Capture) -> None:
    assert run_guards(line) == 1
    error = capsys.readouterr().err
    assert REFUSAL in error
    assert "add -c shop for the cluster of this project, or -c dev to delete anyway" in error
    assert run_guards(f"{line} -c shop") == 0
    assert run_guards(f"{line} -c dev") == 0


@pytest.mark.usefixtures("leftover")
@pytest.mark.parametrize(
    "line",
    [
        "topic delete a -b kafka.invalid:1",
        "topic delete a --client-config with-address",
        "schema delete a --registry http://registry.invalid",
        "group reset a --to start --dry-run",
        "remove-broker 1 --dry-run",
        "topic create a",
        "consume a",
    ],
)
def test_a_command_that_deletes_nothing_in_that_cluster_runs(line: str) -> None:
    assert run_guards(line) == 0


@pytest.mark.usefixtures("leftover")
@pytest.mark.parametrize("command", ["topic config", "topic alter"])
@pytest.mark.parametrize(
    ("setting", "code"),
    [
        ("-X retention.ms=999", 1),
        ("-X cleanup.policy=compact", 1),
        ("-X retention.ms=soon", 1),
        ("-X retention.ms=1001", 0),
        ("-X retention.ms=-1", 0),
        ("-X max.message.bytes=1", 0),
    ],
)
def test_a_setting_that_can_delete_records_counts_as_a_deletion(
    command: str, setting: str, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    present = {"retention.ms": "1000", "cleanup.policy": "delete"}
    configs = [SimpleNamespace(name=name, value=value) for name, value in present.items()]
    admin = SimpleNamespace(configs=lambda _: configs)
    monkeypatch.setattr("kcluster.cli.commands.topic.open_admin", lambda *_: nullcontext(admin))
    assert run_guards(f"{command} a {setting}") == code


@pytest.mark.usefixtures("leftover")
def test_the_variable_works_in_all_directories_of_its_project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "blog/src").mkdir()
    for directory in ("blog", "blog/src"):
        monkeypatch.chdir(tmp_path / directory)
        assert run_guards("topic delete a") == 0


@pytest.mark.usefixtures("leftover")
def test_a_variable_that_kcluster_has_set_is_not_left_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KCLUSTER_CHOSEN_CLUSTER", "dev")
    assert run_guards("topic delete a") == 0


def test_the_variable_works_for_a_cluster_of_no_project(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped_cluster("dev")
    monkeypatch.setenv("KCLUSTER_CLUSTER", "dev")
    assert run_guards("topic delete a") == 0


def test_a_subdirectory_uses_the_cluster_of_its_project(capsys: Capture) -> None:
    assert main.run(["status"]) == 3
    assert "cluster shop" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("command", "key", "value", "expected"),
    [
        ("up", "dir", "data", "{}/data"),
        ("up", "dir", "/data", "/data"),
        ("up", "dir", "~/data", "~/data"),
        ("up", "host", "localhost", "localhost"),
        ("consume", "client-config", "a.properties", "{}/a.properties"),
        ("reassign", "file", "-", "-"),
        ("produce", "schema", "orders-value", "orders-value"),
        ("produce", "schema", "order.avsc", "{}/order.avsc"),
        ("test-app", "input", ["in=a.txt"], "in={}/a.txt"),
        ("test-app", "input", ["lines:a.txt"], "lines:{}/a.txt"),
    ],
)
def test_the_path_of_an_option_is_relative_to_the_projects_file(
    command: str, key: str, value: object, expected: str, tmp_path: Path
) -> None:
    (tmp_path / "order.avsc").touch()
    (tmp_path / "kcluster.toml").write_text(f"[{command}]\n{key} = {value!r}")
    values = option_defaults.read_values(option_defaults.existing_config_files())
    root = command_loader.load_commands(command)
    [found] = option_defaults.default_map(root, command, values)[command].values()
    assert "".join(found) == expected.format(tmp_path)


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
