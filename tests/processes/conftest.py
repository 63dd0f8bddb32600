"""Fixtures for toy clusters: a real supervisor whose servers have no data (see `toy.py`)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kcluster.basics import interpreter
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.servers.zygote import ENTRIES
from tests.support.forked_supervisors import forking_python_command
from tests.support.processes.toy_clusters import TOY_MODULE, ToyCluster


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The data home of this test, and of the processes that it starts."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


@pytest.fixture
def workdir(home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Workdir]:
    """The directory of a toy cluster whose `Supervisor` a test runs in its own process."""
    for server in ENTRIES:
        monkeypatch.setitem(ENTRIES, server, TOY_MODULE)
    workdir = Workdir.lock_and_load("toys")
    workdir.assign_broker_ports(1, None)
    workdir.create_socket_dir()
    workdir.commit_start()
    yield workdir
    workdir.release()


@pytest.fixture
def toys(home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., ToyCluster]]:
    """Start toy clusters; those that still run at the end are killed."""
    monkeypatch.setattr(interpreter, "python_command", forking_python_command(TOY_MODULE))
    started: list[ToyCluster] = []

    def start(**wanted: object) -> ToyCluster:
        cluster = ToyCluster(**wanted)
        started.append(cluster)
        return cluster

    yield start
    for cluster in started:
        cluster.kill()
