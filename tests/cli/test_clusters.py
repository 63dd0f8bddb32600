"""`ls`, `purge` and `forget` with stopped clusters, and the hints that they print."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kcluster.cli import main
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network import broker_ports, ports

Output = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    # These tests open no ports, so ports that other programs use must not make them fail.
    monkeypatch.setattr(ports, "port_lock_name", lambda port: f"{tmp_path}-{port}")
    monkeypatch.setattr(broker_ports, "broker_port_problem", lambda cluster, port: None)
    monkeypatch.setattr(broker_ports, "port_problem", lambda host, port: None)
    return tmp_path / "home"


def stopped(name: str, directory: Path | None = None) -> Path:
    """Create the directory of a stopped cluster, and return its path."""
    workdir = Workdir.lock_and_load(name, directory)
    workdir.assign_broker_ports(1, None)
    workdir.commit_start()
    workdir.data_dir(1).mkdir(exist_ok=True)
    workdir.release()
    return workdir.directory


def run(line: str, output: Output) -> tuple[int, str, str]:
    code = main.run(shlex.split(line))
    return code, *output.readouterr()


def test_a_cluster_whose_directory_is_missing_is_listed_and_reported_by_every_command(
    tmp_path: Path, capsys: Output
) -> None:
    stopped("here")
    disk = stopped("dev", tmp_path / "disk")
    disk.rename(tmp_path / "unmounted")
    code, text, errors = run("ls -o json", capsys)
    assert code == 0
    clusters = {entry["name"]: entry for entry in json.loads(text)["clusters"]}
    assert clusters["here"]["state"] == "stopped"
    assert clusters["dev"] == {
        "name": "dev",
        "state": "away",
        "brokers": None,
        "bootstrap": None,
        "directory": str(disk),
    }
    assert errors == "the data of dev is not there; if it is lost: kcluster forget --missing\n"
    message = f"its data in {disk} is not there"
    for line in ("status", "down", "down --force", "purge --confirm dev", "kill-broker 1",
                 "verify", "events", "logs", "why orders-0", "segments"):  # fmt: skip
        code, _, errors = run(line, capsys)
        assert (line, code) == (line, 3)
        assert message in errors
        assert errors.splitlines()[-1] == "try: kcluster forget -c dev"
    assert (tmp_path / "unmounted" / "broker-1").is_dir()


def test_all_clusters_whose_directory_was_deleted_take_one_line_and_one_command(
    tmp_path: Path, capsys: Output
) -> None:
    stopped("kept", tmp_path / "kept")
    for name in ("one", "two"):
        shutil.rmtree(stopped(name, tmp_path / name))
    [line] = run("ls", capsys)[2].splitlines()
    assert "one, two" in line
    assert run(line.rpartition(": kcluster ")[2], capsys)[0] == 0
    _, text, errors = run("ls -o json", capsys)
    assert ([entry["name"] for entry in json.loads(text)["clusters"]], errors) == (["kept"], "")


def test_forget_deletes_nothing_and_says_how_to_use_the_data_again(
    tmp_path: Path, capsys: Output
) -> None:
    disk = stopped("dev", tmp_path / "a disk")
    code, _, errors = run("forget", capsys)
    assert code == 0
    assert errors.splitlines()[-1] == f"to use its data again: kcluster up -c dev --dir '{disk}'"
    assert (disk / "broker-1").is_dir()
    assert "there is no cluster dev" in run("status", capsys)[2]
    assert stopped("dev", disk) == disk
    disk.rename(tmp_path / "gone")
    assert run("forget", capsys)[0] == 0
    assert json.loads(run("ls -o json", capsys)[1])["clusters"] == []


def test_a_cluster_in_the_default_place_is_renamed_by_renaming_its_directory(
    home: Path, capsys: Output
) -> None:
    stopped("dev")
    code, _, errors = run("forget", capsys)
    assert code == 1
    hint = errors.splitlines()[-1]
    assert hint == f"try: mv {home}/dev {home}/dev-2"
    shutil.move(*shlex.split(hint)[2:])
    for line in ("status", "purge --confirm dev"):
        assert run(line, capsys)[2].splitlines()[-1] == "try: kcluster up -c dev-2"
    assert stopped("dev-2") == home / "dev-2"


def test_one_damaged_cluster_does_not_hide_the_others(home: Path, capsys: Output) -> None:
    stopped("dev")
    stopped("other")
    (home / "dev" / "cluster.json").write_text("{")
    code, text, errors = run("ls -o json", capsys)
    assert code == 0
    states = {entry["name"]: entry["state"] for entry in json.loads(text)["clusters"]}
    assert states == {"dev": "damaged", "other": "stopped"}
    assert "cluster.json is damaged" in errors


def test_ls_imports_neither_the_servers_nor_asyncio(tmp_path: Path) -> None:
    """They would be a third of all modules that the command imports."""
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev" / "cluster.json").write_text('{"name": "dev"}')
    code = """if True:
        import sys
        from kcluster.cli import main
        assert main.run(["ls"]) == 0
        print([name for name in sys.modules if name.startswith(("kcluster.core", "asyncio"))])"""
    environment = os.environ | {"KCLUSTER_HOME": str(tmp_path)}
    listed = subprocess.check_output([sys.executable, "-c", code], env=environment, text=True)
    _, row, imported = listed.splitlines()
    assert row.split()[:2] == ["dev", "stopped"]
    assert imported == "[]"


def test_the_help_of_down_names_the_command_that_deletes_the_data(capsys: Output) -> None:
    code, text, _ = run("down --help", capsys)
    assert code == 0
    assert "kcluster purge" in " ".join(text.split())
