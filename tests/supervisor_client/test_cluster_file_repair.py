"""The printed repair of cluster.json neither deletes records nor admits more clients."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from kcluster.config.deletion import deleting_changes
from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client.cluster_file import SETTINGS_COPY, ClusterFile, read_cluster
from kcluster.supervisor_client.find import recorded_cluster
from kcluster.wire.security import Security
from tests.support.processes.stopped_clusters import (
    own_directories,
    running_cluster,
    stopped_cluster,
)

__all__ = ["own_directories"]


def repair(directory: Path) -> ClusterFile:
    """Run the command that a start and other commands offer, and return the repaired file."""
    with pytest.raises(UsageError, match=r"cluster\.json is (damaged|missing)") as refusal:
        Workdir.lock_and_load("dev", directory)
    with pytest.raises(UsageError) as lookup:
        recorded_cluster("dev")
    assert lookup.value.hint == refusal.value.hint
    [command] = re.findall("`(printf .*?)`", refusal.value.hint)
    subprocess.run(["sh", "-c", command], check=True)
    return recorded_cluster("dev")[1]


@pytest.mark.parametrize("is_missing", [False, True])
def test_the_repair_restores_the_settings_of_the_last_start(
    tmp_path: Path, is_missing: bool
) -> None:
    workdir = running_cluster("dev", tmp_path / "data")
    cluster = workdir.cluster
    cluster.security = Security(has_tls=True, mechanisms=("PLAIN",), has_acls=True)
    cluster.options = {"log.retention.hours": "-1"}
    cluster.like_kafka = "3.9"
    workdir.release()
    (workdir.directory / "cluster.json").write_text("")
    if is_missing:
        (workdir.directory / "cluster.json").unlink()
        (workdir.directory / "lock").unlink()
    cluster.incarnations_reserved = 0
    assert repair(workdir.directory) == cluster


@pytest.mark.parametrize("has_tls", [False, True])
def test_without_a_copy_the_repair_chooses_the_strictest_settings(has_tls: bool) -> None:
    directory = stopped_cluster()
    if has_tls:
        (directory / "security").mkdir()
        (directory / "security" / "broker.pem").touch()
    (directory / "cluster.json").unlink()
    (directory / SETTINGS_COPY).unlink()
    cluster = repair(directory)
    assert cluster.security.mechanisms and cluster.security.has_acls
    assert cluster.security.has_tls == has_tls
    for earlier in (
        {"log.retention.ms": "-1", "offsets.retention.minutes": "999999999"},
        {"log.cleanup.policy": "compact", "log.cleaner.enable": "false"},
    ):
        assert deleting_changes(earlier, cluster.options) == []


def test_a_directory_without_the_data_of_servers_has_no_cluster_to_repair() -> None:
    directory = stopped_cluster()
    (directory / "cluster.json").unlink()
    shutil.rmtree(directory / "broker-1")
    assert read_cluster(directory) is None
    Workdir.lock_and_load("dev").abort_start()
