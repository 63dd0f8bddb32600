"""Clusters whose directories are renamed, moved, copied or missing for a while."""

from __future__ import annotations

import json
import shlex
import shutil
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network import broker_ports, listeners, ports
from kcluster.processes.servers import shutdown_marker
from kcluster.supervisor_client import directories, mounts
from kcluster.supervisor_client.cluster_file import ClusterFile, read_cluster
from kcluster.supervisor_client.directories import (
    cluster_directory,
    list_clusters,
    list_recorded_clusters,
)
from kcluster.supervisor_client.listener_options import ExtraListener


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    # No broker runs in these tests, so ports that other programs use do not matter.
    monkeypatch.setattr(ports, "port_lock_name", lambda port: f"{tmp_path}-{port}")
    monkeypatch.setattr(broker_ports, "broker_port_problem", lambda cluster, port: None)
    monkeypatch.setattr(broker_ports, "port_problem", lambda host, port: None)
    return tmp_path / "home"


def start(name: str = "dev", directory: Path | None = None, **wanted: bool) -> Workdir:
    """Sets up the directory of a cluster with two brokers. No process is started."""
    workdir = Workdir.lock_and_load(name, directory, **wanted)
    workdir.assign_broker_ports(2, None)
    workdir.commit_start()
    return workdir


def stopped(name: str = "dev", directory: Path | None = None) -> ClusterFile:
    """Sets up a cluster that has run and has data, and returns the content of cluster.json."""
    workdir = start(name, directory)
    for broker in workdir.cluster.brokers:
        (workdir.data_dir(broker.id) / "orders-0").mkdir(parents=True, exist_ok=True)
    workdir.release()
    cluster = read_cluster(workdir.directory)
    assert cluster is not None
    return cluster


def ports_of(cluster: ClusterFile) -> list[int]:
    return [broker.port for broker in cluster.brokers]


def carry_out(hint: str) -> Workdir:
    """Does what the commands in a hint do to directories: `forget` and `up`."""
    workdir = None
    for command in hint.split(" && "):
        _, verb, *options = shlex.split(command)
        given = dict(zip(options[::2], options[1::2], strict=True))
        if verb == "forget":
            link = directories.data_home() / given["-c"]
            link.unlink()
        else:
            assert verb == "up"
            workdir = start(given["-c"], Path(given["--dir"]) if "--dir" in given else None)
    assert workdir is not None, hint
    return workdir


# --- copies ---------------------------------------------------------------------------------


def test_a_copy_gets_its_own_ports_name_and_cluster_id(home: Path) -> None:
    original = stopped()
    shutil.copytree(home / "dev", home / "copy")
    copy = start("copy")
    assert copy.original == home / "dev"
    assert copy.cluster.name == "copy"
    assert copy.cluster.cluster_id != original.cluster_id
    assert not set(ports_of(copy.cluster)) & set(ports_of(original))
    copied = ports_of(copy.cluster), copy.cluster.cluster_id
    copy.release()
    assert read_cluster(home / "dev") == original
    again = start("copy")
    assert again.original is None
    assert (ports_of(again.cluster), again.cluster.cluster_id) == copied


def test_a_copy_gets_its_own_ports_on_all_listeners(home: Path) -> None:
    original = start()
    original.cluster.listeners = [ExtraListener("127.0.0.1", 41_500, "gate", 9092)]
    original.assign_broker_ports(2, None)
    original.commit_start()
    shutil.copytree(home / "dev", home / "copy")
    copy = start("copy")
    taken = [
        port
        for cluster in (original.cluster, copy.cluster)
        for broker in cluster.brokers
        for port in listeners.listener_ports(cluster, broker.port)
    ]
    assert len(set(taken)) == 8
    [other] = copy.cluster.listeners
    assert (other.advertise, other.advertised_port) == ("gate", 0)


def test_a_copy_of_a_directory_of_an_older_version_is_recognized(home: Path) -> None:
    stopped()
    path = home / "dev" / "cluster.json"
    old = json.loads(path.read_text())
    del old["directory"], old["cluster_id"]
    path.write_text(json.dumps(old))
    shutil.copytree(home / "dev", home / "copy")
    assert start("copy").original == home / "dev"
    assert start("dev").original is None


def test_the_start_of_a_copy_of_a_running_cluster_is_lossy(home: Path) -> None:
    """Each replica was copied at another moment, so the one with the longest log has to lead."""
    running = start()
    for id in (1, 2):
        (running.data_dir(id) / "orders-0").mkdir(parents=True)
        (running.data_dir(id) / shutdown_marker.BOOT_ID_FILE).write_text("this boot")
    (running.data_dir(2) / shutdown_marker.CLEAN_MARKER).touch()
    shutil.copytree(home / "dev", home / "copy")
    copy = start("copy")
    assert shutdown_marker.detect_restart_kind(copy.data_dir(1), "this boot") == "lossy"
    assert shutdown_marker.detect_restart_kind(copy.data_dir(2), "this boot") == "clean"
    assert shutdown_marker.detect_restart_kind(running.data_dir(1), "this boot") == "crash"


def test_a_copy_is_recognized_when_its_original_has_no_name_or_is_not_mounted(
    home: Path, tmp_path: Path
) -> None:
    original = tmp_path / "disk"
    stopped(directory=original)
    for name in ("first", "second"):
        shutil.copytree(original, home / name)
    original.rename(tmp_path / "unmounted")
    assert start("first").original == original
    (tmp_path / "unmounted").rename(original)
    directories.remove_link("dev")
    assert start("second").original == original


def test_the_copy_of_an_ephemeral_cluster_is_kept(home: Path, tmp_path: Path) -> None:
    ephemeral = start(is_ephemeral=True)
    (ephemeral.data_dir(1) / "orders-0").mkdir(parents=True)
    shutil.copytree(ephemeral.directory, home / "saved")
    shutil.copytree(ephemeral.directory, tmp_path / ephemeral.directory.name)
    ephemeral.release()
    start("saved").release()
    start("other", tmp_path / ephemeral.directory.name).release()
    assert [name for name, _ in list_clusters()] == ["other", "saved"]
    assert all((path / "broker-1" / "orders-0").is_dir() for _, path in list_clusters())


# --- renamed and moved ----------------------------------------------------------------------


def test_a_renamed_directory_is_the_same_cluster_under_another_name(home: Path) -> None:
    before = stopped()
    (home / "dev").rename(home / "prod")
    moved = start("prod")
    assert moved.original is None
    assert moved.cluster.name == "prod"
    assert ports_of(moved.cluster) == ports_of(before)


def test_a_directory_that_was_moved_is_found_with_the_command_of_the_hint(tmp_path: Path) -> None:
    before = stopped(directory=tmp_path / "one disk" / "c")
    (tmp_path / "other disk").mkdir()
    (tmp_path / "one disk" / "c").rename(tmp_path / "other disk" / "c")
    with pytest.raises(UsageError, match="one disk/c is not there") as raised:
        start("dev", tmp_path / "other disk" / "c")
    workdir = carry_out(raised.value.hint)
    assert workdir.original is None
    assert (workdir.cluster.name, ports_of(workdir.cluster)) == ("dev", ports_of(before))


def test_a_copy_cannot_have_the_name_of_its_original_and_the_hint_gives_another(
    home: Path, tmp_path: Path
) -> None:
    stopped()
    shutil.copytree(home / "dev", tmp_path / "copy")
    with pytest.raises(UsageError, match="cluster dev is in") as raised:
        start("dev", tmp_path / "copy")
    workdir = carry_out(raised.value.hint)
    assert (workdir.cluster.name, workdir.original) == ("dev-2", home / "dev")


def test_one_directory_has_one_name(home: Path) -> None:
    stopped()
    with pytest.raises(UsageError, match="belongs to cluster dev") as raised:
        start("other", home / "dev")
    assert carry_out(raised.value.hint).cluster.name == "dev"


def test_a_directory_that_is_reached_through_a_link_is_the_same(home: Path, tmp_path: Path) -> None:
    stopped()
    (tmp_path / "link").symlink_to(home)
    started = start("dev", tmp_path / "link" / "dev")
    assert started.original is None
    assert cluster_directory("dev") == home / "dev"
    assert not (home / "dev").is_symlink()


# --- missing for a while --------------------------------------------------------------------


@pytest.mark.parametrize("leaves_mount_point", [False, True])
def test_a_cluster_whose_disk_is_not_mounted_does_not_start_elsewhere(
    home: Path, tmp_path: Path, leaves_mount_point: bool
) -> None:
    disk = tmp_path / "disk"
    before = stopped(directory=disk)
    disk.rename(tmp_path / "unmounted")
    if leaves_mount_point:
        disk.mkdir()
    for wanted, hint in (
        (None, "kcluster forget -c dev"),
        (tmp_path / "elsewhere", f"kcluster up -c dev-2 --dir {tmp_path}/elsewhere"),
    ):
        with pytest.raises(UsageError, match=f"its data in {disk} is not there") as raised:
            start("dev", wanted)
        assert raised.value.hint == hint
    assert list_clusters() == []
    assert list_recorded_clusters() == [("dev", disk)]
    assert not (tmp_path / "elsewhere").exists()
    if leaves_mount_point:
        assert list(disk.iterdir()) == []
        disk.rmdir()
    (tmp_path / "unmounted").rename(disk)
    assert ports_of(start().cluster) == ports_of(before)


@pytest.mark.parametrize("leaves_directory", [False, True])
def test_a_cluster_begins_anew_where_its_directory_was_deleted(
    tmp_path: Path, leaves_directory: bool
) -> None:
    """Scripts delete the directory before each start."""
    directory = tmp_path / "clusters" / "dev"
    stopped(directory=directory)
    for _ in range(2):
        shutil.rmtree(directory.parent)
        if leaves_directory:
            directory.mkdir(parents=True)
        with pytest.raises(UsageError, match="is not there"):
            start("dev")  # the directory may have been moved
        anew = start("dev", directory)
        assert anew.notes == ["the data of cluster dev was deleted, so it starts empty"]
        assert not anew.data_dir(1).exists()
        anew.release()
    again = start("dev", directory)
    assert again.notes == []


def test_a_cluster_does_not_begin_anew_while_its_disk_is_not_mounted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = tmp_path / "mountinfo"
    monkeypatch.setattr(mounts, "MOUNTS", table)
    disk = tmp_path / "disk"
    table.write_text(f"1 0 0:1 / / rw - overlay none rw\n2 1 0:2 / {disk} rw - tmpfs none rw\n")
    stopped(directory=disk / "dev")
    disk.rename(tmp_path / "unmounted")
    disk.mkdir()
    table.write_text("1 0 0:1 / / rw - overlay none rw\n")
    with pytest.raises(UsageError, match="mount its disk") as raised:
        start("dev", disk / "dev")
    assert raised.value.hint == f"kcluster forget -c dev && kcluster up -c dev --dir {disk}/dev"
    assert list(disk.iterdir()) == []


def test_an_ephemeral_cluster_whose_directory_was_deleted_is_forgotten(home: Path) -> None:
    ephemeral = start(is_ephemeral=True)
    shutil.rmtree(ephemeral.directory)
    assert list_recorded_clusters() == []
    assert not (home / "dev").is_symlink()


@pytest.mark.parametrize("has_lock", [False, True])
def test_a_cluster_does_not_begin_in_the_deleted_directory_of_an_ephemeral_one(
    home: Path, has_lock: bool
) -> None:
    """The start of any cluster deletes what killed ones have left over, the lock file last."""
    left = start(is_ephemeral=True).directory
    shutil.rmtree(left)
    if has_lock:
        left.mkdir()
        (left / "lock").write_text("1")
    assert start().directory == home / "dev"
    shutil.rmtree(left, ignore_errors=True)


# --- refused starts -------------------------------------------------------------------------


def test_a_refused_start_of_a_new_cluster_leaves_nothing(home: Path, tmp_path: Path) -> None:
    home.mkdir()
    (tmp_path / "mine").mkdir()
    for directory in (None, tmp_path / "some" / "where", tmp_path / "mine"):
        Workdir.lock_and_load("dev", directory).abort_start()
        late = start("dev", directory)
        late.data_dir(1).mkdir()
        late.roll_back_start()
        assert cluster_directory("dev") == home / "dev"
    assert sorted(tmp_path.iterdir()) == [home, tmp_path / "mine"]
    assert list(home.iterdir()) == list((tmp_path / "mine").iterdir()) == []


def test_a_refused_start_keeps_topics_that_a_client_has_created(home: Path) -> None:
    late = start()
    (late.data_dir(1) / "orders-0").mkdir(parents=True)
    late.roll_back_start()
    assert (home / "dev" / "broker-1" / "orders-0").is_dir()
    assert len(start().cluster.brokers) == 2


def test_a_refused_start_does_not_change_an_existing_cluster(home: Path) -> None:
    before = stopped()
    late = Workdir.lock_and_load("dev")
    late.cluster.options = {"num.partitions": "7"}
    late.assign_broker_ports(2, None)
    late.commit_start()
    late.next_incarnation()
    late.roll_back_start()
    after = read_cluster(home / "dev")
    assert after is not None
    assert (after.options, after.brokers) == (before.options, before.brokers)
    assert after.incarnations_reserved > before.incarnations_reserved


def test_a_damaged_cluster_file_does_not_delete_data(home: Path) -> None:
    stopped()
    (home / "dev" / "cluster.json").write_text("{")
    with pytest.raises(UsageError, match="damaged"):
        Workdir.lock_and_load("dev")
    assert (home / "dev" / "broker-1" / "orders-0").is_dir()
