"""Which entries of a cluster's directory are ours, and what becomes of the others."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from kcluster.basics.entry_names import Entry
from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client.cluster_file import BrokerEntry
from kcluster.supervisor_client.deletion import Caller, permit_deletion
from kcluster.supervisor_client.directories import remove_orphaned_cluster
from kcluster.supervisor_client.entries import own_names
from tests.support.processes.stopped_clusters import (
    has_records,
    killed_cluster,
    own_directories,
    running_cluster,
    stopped_cluster,
)

__all__ = ["own_directories"]


def purge(directory: Path) -> None:
    Workdir.lock_and_load("dev").purge(permit_deletion(directory, "purge", Caller.USER_CODE))


def test_an_entry_is_ours_by_its_whole_name_and_its_type(tmp_path: Path) -> None:
    ours = ["._a-0", "a.0f-delete", "a.0f-stray", "a.bak-10"]
    for name in (*ours, "a-0.bak", "a-01", "a-\u0661", "Copy of a-0", "do-not-delete", "a-stray"):
        (tmp_path / name).mkdir()
    for name in ("._b-0", "notes-1", "lock~"):
        (tmp_path / name).touch()
    assert own_names(tmp_path, Entry.IN_SERVER) == ours


def test_a_damaged_snapshot_is_ours_but_a_copy_is_not(tmp_path: Path) -> None:
    texts = {"a": '{"name": "a"}', "a.bak": '{"name": "a"}', "b.bak": '{"name": "b.bak"}', "c": ""}
    for name, text in texts.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "snapshot.json").write_text(text)
    (tmp_path / "photos").mkdir()
    assert own_names(tmp_path, Entry.SNAPSHOT) == ["a", "b.bak", "c"]


def test_the_default_directory_is_used_again_whatever_a_purge_has_left() -> None:
    directory = stopped_cluster()
    shutil.copytree(directory / "broker-1", directory / "saved")
    purge(directory)
    assert has_records(stopped_cluster())
    assert (directory / "saved" / "orders-0").is_dir()


def test_a_removed_broker_leaves_the_backups_in_its_directory() -> None:
    workdir = running_cluster()
    data_dir = workdir.data_dir(1)
    shutil.copytree(data_dir / "orders-0", data_dir / "orders-0.bak")
    workdir.remove_broker(1)
    workdir.release()
    assert list(data_dir.iterdir()) == [data_dir / "orders-0.bak"]


def test_the_cleanup_of_a_killed_ephemeral_cluster_leaves_backups() -> None:
    directory = killed_cluster(is_ephemeral=True)
    shutil.copytree(directory / "broker-1", directory / "broker-1.bak")
    assert remove_orphaned_cluster("dev")
    assert list(directory.iterdir()) == [directory / "broker-1.bak"]


def test_a_fresh_start_that_finds_a_file_in_its_way_deletes_nothing() -> None:
    directory = stopped_cluster()
    (directory / "broker-2").touch()
    workdir = Workdir.lock_and_load("dev", is_fresh=True)
    workdir.cluster.brokers = [BrokerEntry(1, 9092), BrokerEntry(2, 9093)]
    with pytest.raises(UsageError, match="broker-2 is not a directory"):
        workdir.commit_start()
    workdir.abort_start()
    assert has_records(directory)


def test_a_purge_that_finds_a_read_only_directory_deletes_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    directory = stopped_cluster()
    # A mode would not stop root.
    monkeypatch.setattr(os, "access", lambda path, mode: path != directory / "logs")
    with pytest.raises(UsageError, match=r"cannot delete the files in .*logs"):
        purge(directory)
    assert has_records(directory)
