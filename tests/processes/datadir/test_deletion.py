"""Which directories and files are deleted with a cluster, and which stay."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.processes.datadir import snapshot_files
from kcluster.processes.datadir.leftovers import remove_left_over_data
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client.cluster_file import BrokerEntry, read_cluster
from kcluster.supervisor_client.deletion import Caller, permit_deletion
from kcluster.supervisor_client.directories import (
    ClusterInUse,
    cluster_directory,
    is_data_missing,
    list_recorded_clusters,
    remove_link,
    remove_orphaned_cluster,
)
from kcluster.world import platform
from tests.support.processes.stopped_clusters import (
    SEGMENT,
    has_records,
    killed_cluster,
    own_directories,
    running_cluster,
    stopped_cluster,
)

__all__ = ["own_directories"]

LIKE_EPHEMERAL = "kcluster-my-clusters"
"""A name that the directory of an ephemeral cluster could have."""


def create_files(directory: Path, *names: str) -> None:
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text("1")


def files_in(directory: Path) -> set[str]:
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


def change_cluster_file(directory: Path, /, **fields: object) -> None:
    path = directory / "cluster.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | fields))


# --- purges and fresh starts ----------------------------------------------------------------


def test_a_purge_deletes_all_files_of_the_cluster_and_no_others() -> None:
    directory = stopped_cluster()
    users_files = {"notes/todo.txt", "broker-1.backup/records", "broker-2"}
    create_files(directory, *users_files)
    create_files(
        directory, "coordinator/lock", "logs/log", "security/key", "snapshots/one/snapshot.json"
    )
    Workdir.lock_and_load("dev").purge(
        permit_deletion(cluster_directory("dev"), "purge", Caller.USER_CODE)
    )
    assert files_in(directory) == users_files


def test_a_fresh_start_keeps_snapshots_and_deletes_records_and_metadata() -> None:
    directory = stopped_cluster()
    create_files(directory, "coordinator/lock", "snapshots/one/snapshot.json", "notes/todo.txt")
    Workdir.lock_and_load("dev", is_fresh=True).commit_start()
    assert files_in(directory) == {
        ".kcluster_settings",
        "cluster.json",
        "lock",
        "snapshots/one/snapshot.json",
        "notes/todo.txt",
    }


@pytest.mark.parametrize("is_fresh", [False, True])
def test_a_start_finishes_an_interrupted_restore_unless_it_is_fresh(is_fresh: bool) -> None:
    """The restored records must not appear at a later start, in place of newer ones."""
    directory = stopped_cluster()
    ready = directory / "snapshots" / snapshot_files._READY
    create_files(ready, "broker-1/restored-0/log")
    Workdir.lock_and_load("dev", is_fresh=is_fresh).commit_start()
    assert files_in(directory / "broker-1") == (set() if is_fresh else {"restored-0/log"})
    assert not ready.exists()


@pytest.mark.parametrize("server", ["coordinator", "broker-1"])
def test_a_fresh_start_deletes_nothing_while_a_server_of_a_killed_supervisor_runs(
    monkeypatch: pytest.MonkeyPatch, server: str
) -> None:
    monkeypatch.setattr("kcluster.processes.datadir.locked_directory.SERVERS_END_S", 0)
    directory = killed_cluster()
    change_cluster_file(directory, sockets=str(directory / "sockets"))
    create_files(directory, "coordinator/lock")
    servers_lock = platform.lock_directory(directory / server)
    assert servers_lock is not None
    with pytest.raises(UsageError, match=f"{server} is in use"):
        Workdir.lock_and_load("dev", is_fresh=True).commit_start()
    assert has_records(directory)
    os.close(servers_lock)
    Workdir.lock_and_load("dev", is_fresh=True).commit_start()
    assert not has_records(directory)


def test_a_supervisor_does_not_use_a_lock_file_that_a_purge_has_just_deleted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A second supervisor could lock the directory too, and delete its files."""
    directory = stopped_cluster()
    flock = fcntl.flock

    def delete_file_and_lock(descriptor: int, operation: int) -> None:
        monkeypatch.setattr(fcntl, "flock", flock)
        (directory / "lock").unlink()
        flock(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", delete_file_and_lock)
    Workdir.lock_and_load("dev")
    with pytest.raises(ClusterInUse):
        Workdir.lock_and_load("dev", is_fresh=True)


# --- starts that fail -----------------------------------------------------------------------


def test_a_refused_start_deletes_only_the_directories_that_it_has_created(tmp_path: Path) -> None:
    users_directory = tmp_path / "clusters"
    users_directory.mkdir()
    Workdir.lock_and_load("dev", users_directory / "new" / "dev").abort_start()
    assert list(users_directory.iterdir()) == []


def test_a_failed_start_keeps_an_existing_cluster_that_has_no_topics() -> None:
    directory = stopped_cluster()
    shutil.rmtree(directory / "broker-1")
    create_files(directory, "coordinator/lock")
    workdir = Workdir.lock_and_load("dev")
    workdir.cluster.options = {"log.retention.ms": "1"}
    workdir.commit_start()
    workdir.roll_back_start()
    assert files_in(directory) == {".kcluster_settings", "cluster.json", "lock", "coordinator/lock"}
    assert read_cluster(directory).options == {}


def test_a_failed_start_keeps_a_new_cluster_whose_broker_has_a_partition_among_its_files() -> None:
    workdir = running_cluster()
    create_files(workdir.directory, "broker-1/recovery-point-offset-checkpoint")
    workdir.roll_back_start()
    assert has_records(workdir.directory)


def test_a_failed_start_keeps_the_brokers_that_it_has_added() -> None:
    """They may hold the only replica of a partition already."""
    directory = stopped_cluster()
    workdir = Workdir.lock_and_load("dev")
    workdir.cluster.brokers.append(BrokerEntry(2, 9093))
    workdir.commit_start()
    workdir.roll_back_start()
    assert [broker.id for broker in read_cluster(directory).brokers] == [1, 2]


def test_a_failed_start_keeps_the_copy_of_an_ephemeral_cluster(tmp_path: Path) -> None:
    copy = tmp_path / "copy"
    shutil.copytree(running_cluster(is_ephemeral=True).directory, copy)
    workdir = Workdir.lock_and_load("saved", copy)
    workdir.commit_start()
    workdir.roll_back_start()
    assert has_records(copy)


def test_a_refused_start_keeps_a_cluster_whose_disk_was_mounted_meanwhile(tmp_path: Path) -> None:
    mount_point = tmp_path / "data"
    disk = stopped_cluster("other", tmp_path / "disk")
    workdir = Workdir.lock_and_load("dev", mount_point)
    mount_point.rename(tmp_path / "hidden")
    disk.rename(mount_point)
    workdir.abort_start()
    assert has_records(mount_point)


def test_the_second_of_two_starts_with_one_name_leaves_the_first_its_name(tmp_path: Path) -> None:
    second = Workdir.lock_and_load("dev", tmp_path / "second")
    first = running_cluster("dev", tmp_path / "first")
    with pytest.raises(ClusterInUse):
        second.commit_start()
    second.abort_start()
    assert cluster_directory("dev") == first.directory
    assert has_records(first.directory)


@pytest.mark.parametrize("leftover", ["directory", "link"])
def test_what_a_failed_start_has_left_does_not_keep_the_name_from_a_new_cluster(
    tmp_path: Path, leftover: str
) -> None:
    """The next start would find no records under that name, and begin empty."""
    entry = tmp_path / "home" / "dev"
    entry.parent.mkdir()
    if leftover == "directory":
        entry.mkdir()
    else:
        create_files(tmp_path / "refused", "lock")
        entry.symlink_to(tmp_path / "refused")
    stopped_cluster("dev", tmp_path / "data")
    assert has_records(cluster_directory("dev"))


# --- ephemeral clusters ---------------------------------------------------------------------


@pytest.mark.parametrize("sockets", ["", "of another supervisor"])
def test_an_ephemeral_cluster_keeps_what_has_taken_the_place_of_its_directory(
    tmp_path: Path, sockets: str
) -> None:
    workdir = running_cluster(is_ephemeral=True)
    workdir.directory.rename(tmp_path / "moved")
    other = stopped_cluster("other")
    change_cluster_file(other, sockets=sockets)
    other.rename(workdir.directory)
    workdir.release()
    assert has_records(workdir.directory)


def test_an_ephemeral_cluster_cannot_take_the_name_of_a_lasting_one() -> None:
    directory = stopped_cluster()
    with pytest.raises(UsageError, match="cluster dev is in"):
        Workdir.lock_and_load("dev", is_ephemeral=True)
    assert has_records(directory)


def test_a_start_has_none_of_the_records_of_a_killed_ephemeral_cluster(tmp_path: Path) -> None:
    left_over = killed_cluster(is_ephemeral=True)
    workdir = Workdir.lock_and_load("dev")
    assert workdir.directory == tmp_path / "home" / "dev"
    assert not (workdir.directory / SEGMENT).exists()
    assert not left_over.exists()


def test_a_killed_ephemeral_cluster_lasts_when_a_start_names_its_directory() -> None:
    directory = killed_cluster(is_ephemeral=True)
    workdir = Workdir.lock_and_load("dev", directory)
    workdir.commit_start()
    workdir.release()
    remove_left_over_data()
    assert not remove_orphaned_cluster("dev")
    assert has_records(directory)


def test_the_directory_of_a_running_cluster_is_locked_against_systemd_tmpfiles() -> None:
    """That program deletes old files in the temporary directory, unless it fails to lock it."""
    assert platform.lock_directory(running_cluster(is_ephemeral=True).directory) is None


def test_a_running_ephemeral_cluster_is_not_taken_for_an_orphan() -> None:
    directory = running_cluster(is_ephemeral=True).directory
    with pytest.raises(ClusterInUse):
        Workdir.lock_and_load("dev")
    assert has_records(directory)


def test_the_copy_of_an_ephemeral_cluster_of_an_older_version_is_kept(tmp_path: Path) -> None:
    """Its cluster.json does not say in which directory it was written."""
    copy = tmp_path / "home" / "saved"
    shutil.copytree(running_cluster(is_ephemeral=True).directory, copy)
    change_cluster_file(copy, directory="")
    assert not remove_orphaned_cluster("saved")
    assert has_records(copy)


def test_a_name_stays_with_a_cluster_whose_disk_is_not_mounted(tmp_path: Path) -> None:
    directory = stopped_cluster("dev", tmp_path / "disk" / LIKE_EPHEMERAL)
    (tmp_path / "disk").rename(tmp_path / "unmounted")
    assert not remove_orphaned_cluster("dev")
    assert list_recorded_clusters() == [("dev", directory)]


def test_a_list_of_clusters_keeps_the_name_of_an_ephemeral_one_that_is_being_deleted() -> None:
    workdir = running_cluster(is_ephemeral=True)
    (workdir.directory / "cluster.json").unlink()
    list_recorded_clusters()
    assert cluster_directory("dev") == workdir.directory


def test_the_data_of_a_cluster_is_not_missing_when_only_its_lock_file_is(tmp_path: Path) -> None:
    """A backup may lack that file."""
    directory = stopped_cluster("dev", tmp_path / "data")
    (directory / "lock").unlink()
    assert not is_data_missing("dev")


def test_only_links_are_deleted_from_the_data_home(tmp_path: Path) -> None:
    create_files(tmp_path / "home", "notes")
    list_recorded_clusters()
    remove_link("notes")
    assert files_in(tmp_path / "home") == {"notes"}


# --- what other programs have in the temporary directory ------------------------------------


@pytest.mark.parametrize(
    ("name", "files"),
    [
        ("build", []),
        ("database", ["lock", "table"]),
        (LIKE_EPHEMERAL, ["notes.txt"]),
    ],
)
def test_old_directories_of_other_programs_are_not_taken_for_leftovers(
    tmp_path: Path, name: str, files: list[str]
) -> None:
    directory = tmp_path / "temporary" / name
    directory.mkdir()
    create_files(directory, *files)
    os.utime(directory, (0, 0))
    remove_left_over_data()
    assert directory.exists()
    assert files_in(directory) == set(files)


def test_files_beside_an_empty_lock_file_are_not_taken_for_leftovers(tmp_path: Path) -> None:
    directory = tmp_path / "temporary" / LIKE_EPHEMERAL
    create_files(directory, "notes.txt")
    (directory / "lock").touch()
    os.utime(directory, (0, 0))
    remove_left_over_data()
    assert files_in(directory) == {"lock", "notes.txt"}


def test_the_removal_of_leftovers_follows_no_link(tmp_path: Path) -> None:
    create_files(tmp_path / "database", "lock", "table")
    (tmp_path / "temporary" / LIKE_EPHEMERAL).symlink_to(tmp_path / "database")
    remove_left_over_data()
    assert files_in(tmp_path / "database") == {"lock", "table"}


def test_the_leftovers_of_another_user_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    directory = killed_cluster(is_ephemeral=True)
    monkeypatch.setattr(os, "getuid", lambda: directory.stat().st_uid + 1)
    remove_left_over_data()
    assert has_records(directory)


def test_a_cluster_whose_file_is_damaged_is_not_taken_for_a_leftover(tmp_path: Path) -> None:
    directory = stopped_cluster("dev", tmp_path / "temporary" / LIKE_EPHEMERAL)
    (directory / "cluster.json").write_text("{")
    remove_left_over_data()
    assert has_records(directory)


def test_a_cluster_whose_file_is_missing_is_not_taken_for_a_leftover(tmp_path: Path) -> None:
    directory = stopped_cluster("dev", tmp_path / "temporary" / LIKE_EPHEMERAL)
    (directory / "cluster.json").unlink()
    remove_left_over_data()
    assert (directory / SEGMENT).exists()
