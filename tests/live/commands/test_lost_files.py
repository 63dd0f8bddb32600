"""Commands find and stop a running cluster, whichever of its files is deleted or replaced."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil
import pytest

from kcluster.errors import UsageError
from kcluster.processes import force_kill
from kcluster.processes.datadir.workdir import Workdir
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.supervisor_client.directories import ClusterInUse, cluster_directory
from kcluster.supervisor_client.find import connect
from kcluster.world import platform
from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.processes.toy_clusters import is_alive
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

NAME = "lost-files"


class RunningCluster:
    """A detached cluster with one broker."""

    def __init__(self, *options: str) -> None:
        ok("up", "-d", "-c", NAME, "-n", "1", "--any-port", *options)
        self.directory = cluster_directory(NAME)
        with connect(NAME) as control:
            self.supervisor = psutil.Process(control.describe().supervisor_pid)
            self.pids = [self.supervisor.pid, *(state.pid for state in control.process_states())]

    def has_ended(self) -> bool:
        """Whether the servers have exited. The supervisor exits a moment after it has unlocked."""
        if any(map(is_alive, self.pids[1:])):
            return False
        return wait_until(lambda: not is_alive(self.supervisor.pid), "the supervisor exits", 10)


Start = Callable[..., RunningCluster]


@pytest.fixture
def start(live_home: Path) -> Iterator[Start]:
    started: list[RunningCluster] = []

    def start_cluster(*options: str) -> RunningCluster:
        started.append(RunningCluster(*options))
        return started[-1]

    yield start_cluster
    for cluster in started:
        if cluster.supervisor.is_running():
            cluster.supervisor.kill()
        wait_until(lambda pids=cluster.pids: not any(map(is_alive, pids)), "all have exited")
        shutil.rmtree(cluster.directory, ignore_errors=True)
    (live_home / NAME).unlink(missing_ok=True)


def delete(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def replace_with_copy(path: Path) -> None:
    Path(shutil.copy(path, path.with_name("copy"))).replace(path)


def overwrite(path: Path) -> None:
    path.write_text("x")


def is_running_for_earlier_releases(directory: Path) -> bool:
    """Earlier releases test only the lock on the file, and read the pid there."""
    try:
        with (directory / "lock").open("rb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return file.read().isdigit()
    except FileNotFoundError:
        pass
    return False


@pytest.mark.parametrize("damage", [delete, replace_with_copy])
def test_a_cluster_without_its_lock_files_is_found_kept_and_stopped(
    start: Start, damage: Callable[[Path], None]
) -> None:
    cluster = start()
    cluster.supervisor.suspend()  # so that it does not write the file again
    for lock in list(cluster.directory.glob("**/lock")):
        damage(lock)
    assert lock_holder_pid(cluster.directory) == cluster.supervisor.pid
    with pytest.raises(ClusterInUse):
        Workdir.lock_and_load(NAME, is_fresh=True)
    cluster.supervisor.resume()
    listed = json.loads(ok("ls", "-o", "json"))["clusters"]
    assert [entry["state"] for entry in listed if entry["name"] == NAME] == ["running"]
    ok("status", "-c", NAME)
    ok("down", "-c", NAME)
    assert cluster.has_ended()


@pytest.mark.skipif(not platform.IS_LINUX, reason="other systems have only one kind of lock")
@pytest.mark.parametrize("mode", [fcntl.LOCK_EX, fcntl.LOCK_SH])
def test_a_lock_of_a_script_on_the_directory_changes_nothing(
    start: Start, live_home: Path, mode: int
) -> None:
    directory = live_home / NAME
    directory.mkdir()
    scripts_lock = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(scripts_lock, mode)
        cluster = start()
        cluster.supervisor.suspend()  # so that it does not write the files again
        delete(directory / "lock")
        delete(directory / "cluster.json")
        assert lock_holder_pid(directory) == 0
        with pytest.raises(ClusterInUse):
            Workdir.lock_and_load(NAME, is_fresh=True)
        cluster.supervisor.resume()
        ok("down", "-c", NAME)
        assert cluster.has_ended()
        assert lock_holder_pid(directory) is None
        ok("purge", "-c", NAME, "--confirm", NAME)
        assert not directory.exists()
    finally:
        os.close(scripts_lock)


@pytest.mark.extended
@pytest.mark.parametrize(
    "command", ["up -d --timeout 1", "up -d --timeout 1 --fresh", f"purge --confirm {NAME}"]
)
def test_a_cluster_without_its_lock_and_its_cluster_file_keeps_its_data(
    start: Start, command: str
) -> None:
    cluster = start("--topic", "orders:1:1")
    cluster.supervisor.suspend()
    delete(cluster.directory / "lock")
    delete(cluster.directory / "cluster.json")
    result = kcluster(*command.split(), "-c", NAME)
    assert result.returncode == 1
    assert "is in use" in result.stderr or f"cluster {NAME} is running" in result.stderr
    cluster.supervisor.resume()
    assert "orders" in ok("topic", "ls", "-c", NAME)


def test_the_supervisor_writes_lost_files_again_and_keeps_an_ephemeral_cluster(
    start: Start,
) -> None:
    cluster = start("--ephemeral")
    before = (cluster.directory / "cluster.json").read_bytes()
    delete(cluster.directory / "lock")
    delete(cluster.directory / "cluster.json")
    assert kcluster("up", "-d", "-c", NAME, "--ephemeral", "--fresh").returncode != 0
    assert json.loads(ok("status", "-c", NAME, "-o", "json"))["health"] == "ok"
    assert cluster_directory(NAME) == cluster.directory
    assert (cluster.directory / "cluster.json").read_bytes() == before
    wait_until(lambda: is_running_for_earlier_releases(cluster.directory), "the file is locked")
    ok("purge", "-c", NAME, "--confirm", NAME)
    assert cluster.has_ended()


@pytest.mark.parametrize(
    ("name", "damage"),
    [
        ("lock", delete),
        ("lock", overwrite),
        pytest.param("cluster.json", delete, marks=pytest.mark.extended),
        pytest.param("cluster.json", overwrite, marks=pytest.mark.extended),
    ],
)
def test_force_kills_a_supervisor_that_hangs_and_has_lost_a_file(
    start: Start, name: str, damage: Callable[[Path], None]
) -> None:
    cluster = start()
    cluster.supervisor.suspend()
    damage(cluster.directory / name)
    ok("down", "-c", NAME, "--force")
    assert cluster.has_ended()


def test_force_reports_a_process_that_it_cannot_find(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(force_kill, "ENDS_S", 0)
    (tmp_path / "cluster.json").write_text('{"name": "dev"}')
    (tmp_path / "coordinator").mkdir()
    lock = platform.lock_directory(tmp_path / "coordinator")
    assert lock is not None
    with pytest.raises(UsageError, match="a process of cluster dev still runs"):
        force_kill.kill_cluster("dev", tmp_path)
    os.close(lock)
    assert not force_kill.kill_cluster("dev", tmp_path)


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize("options", [(), ("--force",)])
def test_down_stops_a_cluster_whichever_of_its_files_is_deleted(
    start: Start, options: tuple[str, ...]
) -> None:
    """The directory is listed, so that no future file is left out."""
    cluster = start("--topic", "orders:1:1")
    paths = sorted(path.relative_to(cluster.directory) for path in cluster.directory.rglob("*"))
    assert Path("broker-1/lock") in paths
    for path in paths:
        delete(cluster.directory / path)
        result = kcluster("down", "-c", NAME, *options)
        assert result.returncode == 0, f"without {path}: {result.stderr}"
        assert cluster.has_ended(), f"without {path}"
        shutil.rmtree(cluster.directory)
        cluster = start("--topic", "orders:1:1")
