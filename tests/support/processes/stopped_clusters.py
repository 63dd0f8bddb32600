"""Sets up the directories of clusters without processes, for tests of what gets deleted."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from kcluster.processes.datadir import leftovers
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network import socket_directory
from kcluster.supervisor_client import directories, ephemeral
from kcluster.supervisor_client.cluster_file import BrokerEntry

SEGMENT = "broker-1/orders-0/00000000000000000000.log"


@pytest.fixture(autouse=True)
def own_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Put all places in which kcluster deletes below `tmp_path`: `home` and `temporary`."""
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(directories, "SPARE_HOMES", str(temporary))
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    monkeypatch.setattr(ephemeral, "MEMORY", str(temporary))
    monkeypatch.setattr(ephemeral, "ephemeral_parent_dirs", lambda: [str(temporary)])
    monkeypatch.setattr(leftovers, "ephemeral_parent_dirs", lambda: [str(temporary)])
    monkeypatch.setattr(socket_directory, "socket_parent_dirs", lambda: [str(temporary)])


def running_cluster(
    name: str = "dev", directory: Path | None = None, *, is_ephemeral: bool = False
) -> Workdir:
    """Lock the directory of a cluster that has one broker, and write records into it."""
    workdir = Workdir.lock_and_load(name, directory, is_ephemeral=is_ephemeral)
    workdir.cluster.brokers = [BrokerEntry(1, 9092)]
    workdir.commit_start()
    segment = workdir.directory / SEGMENT
    segment.parent.mkdir(parents=True, exist_ok=True)
    segment.write_bytes(b"records")
    return workdir


def stopped_cluster(
    name: str = "dev", directory: Path | None = None, configs: dict[str, str] | None = None
) -> Path:
    """Return the directory of a cluster that has records, and was stopped."""
    workdir = running_cluster(name, directory)
    workdir.cluster.options = configs or {}
    workdir.release()
    return workdir.directory


def killed_cluster(
    name: str = "dev", directory: Path | None = None, *, is_ephemeral: bool = False
) -> Path:
    """Return the directory of a cluster that has records, and whose supervisor was killed."""
    workdir = running_cluster(name, directory, is_ephemeral=is_ephemeral)
    workdir._unlock()
    return workdir.directory


def has_records(directory: Path) -> bool:
    """Whether the directory still has its cluster, with the records of `running_cluster`."""
    return (directory / "cluster.json").exists() and (directory / SEGMENT).exists()
