"""Option values from config files and environment variables, and errors in config files."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from kcluster.cli import main
from kcluster.cli.commands import up
from kcluster.cli.framework import command_loader, option_defaults, supervisor_prestart
from kcluster.cluster.spec import ClusterSpec

Requests = list[dict[str, Any]]


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working directory, in which a test writes kcluster.toml."""
    place = tmp_path / "project"
    place.mkdir()
    monkeypatch.chdir(place)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    return place


@pytest.fixture
def up_requests(monkeypatch: pytest.MonkeyPatch) -> Requests:
    """The requests that `up` would have sent to its supervisor."""
    requests: Requests = []

    class Recorded:
        def __init__(self, spec: ClusterSpec, *_: object, **_options: object) -> None:
            content = {"topics": spec.topics, "schemas": spec.schemas}
            requests.append(spec.up_request() | content)

        def run(self) -> int:
            return 0

    monkeypatch.setattr(supervisor_prestart, "launch_supervisor", lambda: None)
    monkeypatch.setattr(supervisor_prestart, "take_supervisor", lambda: None)
    monkeypatch.setattr(up, "_UpCommand", Recorded)
    return requests


def user(config_home: Path, text: str) -> None:
    place = config_home / "kcluster" / "config.toml"
    place.parent.mkdir(parents=True)
    place.write_text(text)


def test_command_line_environment_project_file_and_user_file_override_in_this_order(
    project: Path, config_home: Path, up_requests: Requests, monkeypatch: pytest.MonkeyPatch
) -> None:
    def brokers(*words: str) -> Any:
        assert main.run(["up", *words]) == 0
        return up_requests[-1]["brokers"]

    assert brokers() is None
    user(config_home, "[up]\nbrokers = 2\ntimeout = '40s'\n")
    assert brokers() == 2
    (project / "kcluster.toml").write_text("[up]\nbrokers = 3\n")
    assert brokers() == 3
    assert up_requests[-1]["timeout_ms"] == 40_000
    monkeypatch.setenv("KCLUSTER_UP_BROKERS", "4")
    assert brokers() == 4
    assert brokers("-n", "5") == 5


def test_the_command_line_decides_between_schemas_and_no_registry(
    project: Path, up_requests: Requests
) -> None:
    (project / "kcluster.toml").write_text("[up]\nschemas = '.'")
    assert main.run(["up"]) == main.run(["up", "--no-schema-registry"]) == 0
    (project / "kcluster.toml").write_text("[up]\nschema-registry = false")
    assert main.run(["up", "--schemas", "."]) == 0
    registry_settings = [(call["has_registry"], call["schemas"]) for call in up_requests]
    assert registry_settings == [
        (True, project.resolve()),
        (False, None),
        (True, project.resolve()),
    ]
    assert main.run(["up", "--schemas", ".", "--no-schema-registry"]) == 2
    assert main.run(["up", "--schemas", "missing"]) == 2


def test_every_kind_of_option_can_be_set(project: Path, up_requests: Requests) -> None:
    (project / "kcluster.toml").write_text(
        """
        cluster = "staging"
        [up]
        any-port = true
        detach = true
        restart = "no"
        topic = ["orders:2", "clicks"]
        timeout = 5
        [up.options]
        "log.retention.ms" = 60000
        num.partitions = 2
        auto.create.topics.enable = false
        log.cleanup.policy = ["compact", "delete"]
        KAFKA_LOG_RETENTION_HOURS = 24
        """
    )
    assert main.run(["up", "-X", "num.partitions=7", "-X", "log.segment.bytes=1048576"]) == 0
    [request] = up_requests
    assert (request["name"], request["is_any_port"], request["is_detached"]) == (
        "staging",
        True,
        True,
    )
    assert (request["restart"], request["timeout_ms"]) == ("no", 5000)
    assert request["topics"] == [("orders", 2, -1), ("clicks", -1, -1)]
    assert request["options"] == {
        "log.retention.ms": "60000",
        "num.partitions": "7",
        "auto.create.topics.enable": "false",
        "log.segment.bytes": "1048576",
        "log.cleanup.policy": "compact,delete",
        "log.retention.hours": "24",
    }
    assert main.run(["up", "-c", "mine"]) == 0
    assert up_requests[-1]["name"] == "mine"


def test_up_with_file_reads_that_file_instead_of_the_projects(
    project: Path, config_home: Path, up_requests: Requests
) -> None:
    user(config_home, "[up]\ntransport = 'tcp'\nbrokers = 2\n")
    (project / "kcluster.toml").write_text("this is not even TOML")
    (project / "five.toml").write_text(
        "cluster = 'five'\n[up]\nbrokers = 5\n[up.options]\nnum.partitions = 2\n"
    )
    for words in (["-f", "five.toml"], ["--file=five.toml"], ["-df", "five.toml"]):
        assert main.run(["up", *words]) == 0
        request = up_requests[-1]
        assert (request["name"], request["brokers"], request["transport"]) == ("five", 5, "tcp")
        assert request["options"] == {"num.partitions": "2"}
    assert main.run(["up", "-f", "five.toml", "-n", "7", "-X", "num.partitions=3"]) == 0
    assert (up_requests[-1]["brokers"], up_requests[-1]["options"]) == (7, {"num.partitions": "3"})


def test_cluster_at_the_top_of_the_file_applies_to_every_command(
    project: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (project / "kcluster.toml").write_text("cluster = 'staging'\n")
    for words in (["status"], ["topic", "ls"], ["segments"], ["logs"]):
        assert main.run(words) == 3
        assert "no cluster staging" in capsys.readouterr().err
    monkeypatch.setenv("KCLUSTER_CLUSTER", "other")
    assert main.run(["status"]) == 3
    assert "no cluster other" in capsys.readouterr().err


def test_a_nested_table_sets_options_of_a_command_in_a_group(project: Path) -> None:
    (project / "kcluster.toml").write_text("[topic.create]\npartitions = 6\n[group.ls]\n")

    root: Any = command_loader.load_commands("topic")
    values = option_defaults.read_values(option_defaults.existing_config_files())
    assert option_defaults.default_map(root, "topic", values)["topic"]["create"] == {
        "partitions": "6"
    }


INVALID: list[tuple[str, str, str, str]] = [  # file, command, and the error's first two lines
    ("[upp]\nbrokers = 3", "ls", "unknown key upp.brokers", "did you mean up"),
    ("clutser = 'x'", "ls", "unknown key clutser", "did you mean cluster or"),
    ("up = 3", "ls", "unknown key up", "up is a table, not a value"),
    ("topic = 3", "topic ls", "unknown key topic", "topic is a table, not a value"),
    ("status = 3", "status", "unknown key status", "status is a table, not a value"),
    ("[up]\nbroker = 3", "up", "unknown key up.broker", "brokers"),
    ("[up.option]\na = 1", "up", "unknown key up.option.a", "did you mean options"),
    ("[up]\noptions = 1", "up", "unknown key up.options", "options is a table, not a value"),
    ("[up.brokers]\na = 1", "up", "unknown key up.brokers.a", "brokers is not a table"),
    ("[topic.creat]\nx = 1", "topic ls", "unknown key topic.creat.x", "did you mean create?"),
    ("[topic]\nx = 1", "topic ls", "unknown key topic.x", "known keys: create"),
    ("[status]\nbrokers = 1", "status", "unknown key status.brokers", "known keys: cluster"),
    ("[up]\nbrokers = 'many'", "up", "up.brokers = many", "is not a number"),
    ("[up]\nbrokers = 0", "up", "up.brokers = 0", "1<=x<=64"),
    ("[up]\ndetach = 'yes'", "up", "up.detach = yes", "true or false"),
    ("[up]\ntopic = 'orders'", "up", "up.topic = orders", "has to be a list"),
    ("[up]\nport = [1]", "up", "up.port", "only one value"),
    ("[status]\noutput = 'xml'", "status", "status.output = xml", "json"),
    ("[up", "ls", "is not valid TOML", "Expected"),
]


@pytest.mark.parametrize(("text", "line", "what", "why"), INVALID)
def test_an_error_names_the_file_and_the_key_and_says_what_to_try(
    text: str,
    line: str,
    what: str,
    why: str,
    project: Path,
    up_requests: Requests,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (project / "kcluster.toml").write_text(text)
    assert main.run(line.split()) == 2
    first, second, third = capsys.readouterr().err.splitlines()
    assert first.startswith("error: kcluster.toml") and what in first
    assert why in second
    assert third.startswith("try: kcluster config ")
    assert not up_requests


@pytest.mark.parametrize(("command", "key"), [("up", "fresh = true"), ("purge", "confirm = 'dev'")])
def test_options_that_delete_data_can_only_be_set_on_the_command_line(
    command: str,
    key: str,
    project: Path,
    up_requests: Requests,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("KCLUSTER_UP_FRESH", "1")
    assert main.run(["up"]) == 0
    assert up_requests.pop()["is_fresh"] is False
    (project / "kcluster.toml").write_text(f"[{command}]\n{key}\n")
    assert main.run([command]) == 2
    assert "can only be set on the command line" in capsys.readouterr().err
    assert not up_requests


def test_an_invalid_option_of_one_command_does_not_affect_other_commands(
    project: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (project / "kcluster.toml").write_text("[up]\nbroker = 3")
    assert main.run(["version", "-q"]) == 0
    assert main.run(["up", "--help"]) == 0
    assert main.run(["config", "path"]) == 0
    assert main.run(["config", "show"]) == 2
    assert "unknown key up.broker" in capsys.readouterr().err


def test_config_show_prints_each_value_with_its_source(
    project: Path,
    config_home: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    user(config_home, "[up]\nbrokers = 2\nport = 20000\n")
    (project / "kcluster.toml").write_text("[up]\nbrokers = 3\n[up.options]\nnum.partitions = 2\n")
    monkeypatch.setenv("KCLUSTER_CLUSTER", "staging")
    monkeypatch.setenv("KCLUSTER_STATUS_OUTPUT", "wide")
    assert main.run(["config", "show", "-o", "json"]) == 0
    values = json.loads(capsys.readouterr().out)["values"]
    assert {entry["key"]: (entry["value"], Path(entry["from"]).name) for entry in values} == {
        "cluster": ("staging", "KCLUSTER_CLUSTER"),
        "status.output": ("wide", "KCLUSTER_STATUS_OUTPUT"),
        "up.brokers": (3, "kcluster.toml"),
        "up.options.num.partitions": (2, "kcluster.toml"),
        "up.port": (20000, "config.toml"),
    }
    assert main.run(["config", "path"]) == 0
    head, first, second = capsys.readouterr().out.splitlines()
    assert head.split() == ["OF", "FILE", "STATE"]
    assert first.split()[::2] == ["project", "read"] and second.split()[::2] == ["user", "read"]


def test_without_a_file_none_is_parsed_and_up_starts_its_supervisor_first(
    project: Path, config_home: Path
) -> None:
    code = """
import sys
from kcluster.cli import main
from kcluster.cli.framework import supervisor_prestart
def launch():
    late = ('typer', 'tomllib', 'kcluster.cli.framework.option_defaults')
    early = [m for m in late if m in sys.modules]
    print('launched before', early)
supervisor_prestart.launch_supervisor = launch
main.run(['up', '--restart', 'sometimes'])
print([m for m in ('tomllib', 'platformdirs') if m in sys.modules])
"""
    result = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert result.stdout.splitlines() == ["launched before []", "[]"]
