"""A cluster goes on with the code of its start, and names packages that have changed."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import cramjam
import psutil
import pytest

import kcluster as package
from kcluster.supervisor_client.find import connect
from kcluster.world import platform
from tests.support.commands import COMMAND_S, kcluster, python_path_with
from tests.support.live.command_line import ok
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

NAME = "reinstalled"
CLUSTER = ("-c", NAME)


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """A directory with copies of kcluster and of a package that brokers import at its first use."""
    for module in (package, cramjam):
        shutil.copytree(module.__path__[0], tmp_path / "site" / module.__name__)
    return tmp_path / "site"


@pytest.fixture
def up(site: Path, live_home: Path) -> Iterator[Callable[..., None]]:
    """Start a cluster from `site`. The other commands of a test use the installed kcluster."""

    def start(*options: str) -> None:
        words = ["up", "-d", *CLUSTER, "-n", "1", "--any-port", *options]
        subprocess.run(
            [sys.executable, "-Pm", "kcluster.cli.main", *words],
            env={**os.environ, "PYTHONPATH": python_path_with(site)},
            capture_output=True,
            timeout=COMMAND_S,
            check=True,
        )

    yield start
    ok("purge", *CLUSTER, "--confirm", NAME, "--if-exists")


def status() -> dict[str, Any]:
    return dict(json.loads(kcluster("status", *CLUSTER, "-o", "json").stdout))


def write_and_read(topic: str) -> None:
    ok("topic", "create", topic, *CLUSTER)
    ok("produce", topic, "value", *CLUSTER, "--delivery-timeout", "10s")
    assert "value" in ok("consume", topic, *CLUSTER, "--from", "start", "-n", "1")


def kill_zygote() -> None:
    with connect(NAME) as control:
        supervisor = psutil.Process(control.describe().supervisor_pid)
        servers = {state.pid for state in control.process_states()}
    [zygote] = [child for child in supervisor.children() if child.pid not in servers]
    zygote.kill()
    wait_until(lambda: zygote.status() == psutil.STATUS_ZOMBIE, "the zygote has exited")


def test_a_cluster_goes_on_with_its_code_and_names_the_packages_that_have_changed(
    up: Callable[..., None], site: Path
) -> None:
    up()
    for path in (site / "kcluster").rglob("*.py"):
        path.write_text("raise RuntimeError('the new code')")
    write_and_read("changed")
    wait_until(lambda: status()["changed_packages"] == ["kcluster"], "the change is noticed")
    assert [broker["starts"] for broker in status()["brokers"]] == [1]
    for command in ("status", "doctor"):
        result = kcluster(command, *CLUSTER)
        text = " ".join((result.stdout + result.stderr).split())
        assert "the files of kcluster have changed since the cluster started" in text
        assert f"down -c {NAME} &&" in text
    assert status()["health"] == "ok"

    shutil.rmtree(site / "cramjam")
    wait_until(lambda: status()["missing_packages"] == ["cramjam"], "the deletion is noticed")
    for command in ("status", "doctor"):
        result = kcluster(command, *CLUSTER)
        assert "cramjam were deleted" in " ".join((result.stdout + result.stderr).split())
    assert status()["health"] == "degraded"


@pytest.mark.extended
@pytest.mark.skipif(not platform.IS_LINUX, reason="elsewhere the servers end with the zygote")
def test_a_broker_in_a_new_interpreter_gets_the_code_of_the_cluster(
    up: Callable[..., None], site: Path
) -> None:
    up()
    shutil.rmtree(site / "kcluster")
    ok("kill-broker", "1", *CLUSTER)
    ok("start-broker", "1", *CLUSTER)
    write_and_read("forked")
    kill_zygote()
    ok("kill-broker", "1", *CLUSTER)
    ok("start-broker", "1", *CLUSTER)
    write_and_read("spawned")


@pytest.mark.extended
def test_the_registry_and_its_compiler_get_the_code_of_the_cluster(
    up: Callable[..., None], site: Path
) -> None:
    up("--schema-registry")
    shutil.rmtree(site / "kcluster")
    schema = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message A { int32 a = 1; }'}
    request = urllib.request.Request(
        f"{status()['schema_registry']['url']}/subjects/a-value/versions",
        data=json.dumps(schema).encode(),
        headers={"Content-Type": "application/json"},
    )
    with urllib.request.urlopen(request, timeout=COMMAND_S) as response:
        assert json.load(response)["id"] == 1
