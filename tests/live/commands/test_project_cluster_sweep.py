"""Runs each command that changes something in the project `shop`, and in its subdirectory, and
compares the contents of the clusters `dev` and `shop` before and after.

A new command is among the cases by itself, with the first example of its help.
"""

from __future__ import annotations

import contextlib
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.cli.framework.parameters import commands_in
from kcluster.client_core.operations import EARLIEST
from kcluster.processes.datadir.snapshot_files import list_snapshots
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.directories import cluster_directory
from tests.support.cli.parsing import ROOT, TRAITS, examples_of
from tests.support.commands import kcluster
from tests.support.deletion_sweep.lasting_cluster import SCHEMA, succeed

pytestmark = [pytest.mark.live, pytest.mark.timeout(900)]

ORDERS = TopicPartition("orders", 0)
START = "--detach --any-port --brokers 1 --schema-registry"

ARGUMENTS = {
    "up": START,
    "top": "--allow-changes",
    "purge": "",
    "reset": "",
    "topic create": "clicks",
    "topic config": "orders -X max.message.bytes=100000",
    "topic delete": "orders",
    "topic trim": "orders --before end",
    "consume": "orders -g readers --from start -e",
    "group reset": "billing --to start",
    "schema delete": "orders-value",
    "schema config": "--level FULL",
    "copy": "--from shop orders --no-schemas",
    "pause-broker": "1 --for 100ms",
    "restart": "1",
    "remove-broker": "2",
    "reassign": "orders --to 1",
    "fault link": "1-coordinator --delay 1ms",
    "fault disk": "1 --slow 1ms",
    "clock advance": "8d",
    "load": "--duration 200ms --rate 10",
    "bench produce": "--duration 100ms",
}
"""The arguments of the commands whose example only reads, takes long, or needs another cluster."""

LOSES_DATA = {"topic delete", "topic trim", "group delete", "group reset", "clock advance"}


def changing_lines() -> dict[str, list[str]]:
    """Return a command line for each command that can change the default cluster."""
    lines = {}
    for name, command in commands_in(ROOT):
        has_default = any(param.name == "cluster" and param.default for param in command.params)
        if has_default and not TRAITS[name].only_reads:
            example = re.sub(r" 2\b", " 1", next(examples_of(command)))  # There is only broker 1.
            line = f"kcluster {name} {ARGUMENTS[name]}" if name in ARGUMENTS else example
            assert not re.search(r":\d{4}|://", line), f"{name} needs arguments without an address"
            lines[name] = shlex.split(line)[1:]
    return lines


class Contents(NamedTuple):
    records: set[int]
    """The offsets of the records in ORDERS."""
    committed: int | None
    """The offset of the group `billing` in ORDERS."""
    rest: object
    """The metadata, the processes, the faults and the snapshots."""

    def has_data_of(self, earlier: Contents) -> bool:
        return self.records >= earlier.records and self.committed == earlier.committed


def is_running(name: str) -> bool:
    return lock_holder_pid(cluster_directory(name)) is not None


def read_contents(name: str) -> Contents:
    with Cluster.attach(name) as cluster, cluster.admin() as admin:
        committed = admin.committed("billing").get(ORDERS)
        image = cluster.image()
        records: set[int] = set()
        if ORDERS.topic in image.topics:
            start = admin.offsets([ORDERS], EARLIEST)[ORDERS].offset
            records.update(range(start, admin.offsets([ORDERS])[ORDERS].offset))
        described = cluster._local.control.describe()
        states = [process.state for process in described.processes]
        rest = image.next_offset, states, described.faults, list_snapshots(cluster.directory)
        return Contents(records, committed, rest)


def fill(name: str) -> None:
    with Cluster.attach(name) as cluster, cluster.admin() as admin:
        cluster.topic(ORDERS.topic).send("precious", partition=ORDERS.partition)
        admin.commit("billing", {ORDERS: admin.offsets([ORDERS])[ORDERS].offset})


def start_or_repair(name: str) -> None:
    if not is_running(name):
        succeed("up", "-c", name, *START.split())
    with Cluster.attach(name) as cluster:
        cluster.repair()


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    project = tmp_path / "project"
    for directory in (project, project / "src"):
        directory.mkdir()
        (directory / "orders-value.avsc").write_text(SCHEMA)
    (project / "kcluster.toml").write_text('cluster = "shop"\n')
    yield project
    succeed("down", "--all", "--force")


def check_command(command: str, words: list[str], directory: Path, running: list[str]) -> None:
    target = "shop"
    before = {name: read_contents(name) for name in running}
    with contextlib.chdir(directory):
        result = kcluster(*words, "-q")
    print(shlex.join(words), "exits with", result.returncode, result.stderr)

    is_changed = target in running
    if is_changed:
        start_or_repair(target)
    elif command == "up":
        succeed("purge", "-c", target, "--confirm", target)
    for name in running:
        after = read_contents(name)
        if name == target and is_changed:
            assert after.has_data_of(before[name]) == (command not in LOSES_DATA)
        else:
            assert after == before[name]
    if is_changed and command in LOSES_DATA:
        fill(target)


def sweep(directory: Path, running: list[str]) -> None:
    for name in running:
        start_or_repair(name)
        fill(name)
    for command, words in changing_lines().items():
        check_command(command, words, directory, running)


@pytest.mark.extended
def test_a_command_in_a_subdirectory_changes_only_the_projects_cluster(project: Path) -> None:
    sweep(project / "src", ["dev", "shop"])


@pytest.mark.long
@pytest.mark.parametrize(
    ("directory", "running"),
    [(".", "dev shop"), (".", "dev"), (".", "shop"), ("src", "dev"), ("src", "shop")],
)
def test_each_command_changes_only_the_cluster_of_its_project(
    project: Path, directory: str, running: str
) -> None:
    sweep(project / directory, running.split())
