"""`tests/server_logs.py` fails each test during which a server has logged a traceback."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.live, pytest.mark.extended]

SAMPLE_TESTS = """
import subprocess, traceback, pytest
from urllib.request import urlopen
from kcluster import Cluster

def plant(cluster, name, error=KeyError):
    with (cluster.directory / "logs" / f"{name}.log").open("a") as log:
        try:
            raise error("planted")
        except error:
            traceback.print_exc(file=log)

@pytest.fixture(scope="session")
def shared():
    with Cluster(1, schema_registry=True) as cluster:
        urlopen(f"{cluster.schema_registry_url}/subjects").close()
        yield cluster
        plant(cluster, "supervisor")

@pytest.mark.parametrize("name", ["supervisor", "coordinator", "broker-1", "registry"])
def test_shared(shared, name):
    plant(shared, name)

def test_innocent(shared):
    shared.kill(1)

@pytest.mark.expects_traceback("KeyError: 'planted'")
@pytest.mark.parametrize("error", [KeyError, ValueError])
def test_expecting(shared, error):
    plant(shared, "coordinator", error)

def test_deleted_cluster_of_a_command():
    subprocess.run("kcluster up -d --ephemeral --any-port -c brief".split(), check=True)
    try:
        with Cluster.attach("brief") as cluster:
            plant(cluster, "broker-2")
    finally:
        subprocess.run("kcluster down -c brief".split(), check=True)
    assert not cluster.directory.exists()

def test_last():
    pass
"""


def test_only_unexpected_tracebacks_fail_a_test(live_home: Path, tmp_path: Path) -> None:
    (tmp_path / "test_sample.py").write_text(SAMPLE_TESTS)
    root = str(Path(__file__).parents[2])
    output = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.server_logs"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": root, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    ).stdout
    assert "9 passed, 7 errors" in output, output
    assert dict(re.findall(r"teardown of test_(\S+) _+\n(\S+)\.log has", output)) == {
        "shared[supervisor]": "supervisor",
        "shared[coordinator]": "coordinator",
        "shared[broker-1]": "broker-1",
        "shared[registry]": "registry",
        "expecting[ValueError]": "coordinator",
        "deleted_cluster_of_a_command": "broker-2",
        "last": "supervisor",
    }
