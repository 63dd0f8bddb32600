from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE

import pytest

from kcluster.basics import interpreter
from kcluster.errors import UsageError
from kcluster.processes.datadir.workdir import INCARNATION_BLOCK, Workdir
from kcluster.processes.network import ports
from kcluster.processes.servers import shutdown_marker
from kcluster.supervisor_client import directories
from kcluster.supervisor_client.cluster_file import BrokerEntry, lock_holder_pid, read_cluster
from kcluster.supervisor_client.deletion import Caller, permit_deletion


def claimed(name: str = "dev", **options: object) -> Workdir:
    workdir = Workdir.lock_and_load(name, **options)  # type: ignore[arg-type]
    workdir.commit_start()
    return workdir


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    # Ports that other tests reserve at the same time do not matter.
    monkeypatch.setattr(ports, "port_lock_name", lambda port: f"{tmp_path}-{port}")
    # Live tests start clusters on the usual ports meanwhile.
    monkeypatch.setattr("kcluster.processes.network.broker_ports.FIRST_PORT", 31092)
    return tmp_path / "home"


def test_a_directory_is_held_by_one_supervisor_at_a_time(home: Path) -> None:
    first = claimed()
    assert lock_holder_pid(home / "dev") == os.getpid()
    with pytest.raises(UsageError, match=f"in use .pid {os.getpid()}"):
        Workdir.lock_and_load("dev")
    first.release()
    assert lock_holder_pid(home / "dev") is None
    Workdir.lock_and_load("dev").release()


def test_a_cluster_in_another_directory_is_found_by_its_name(tmp_path: Path) -> None:
    claimed(directory=tmp_path / "elsewhere").release()
    assert directories.cluster_directory("dev") == tmp_path / "elsewhere"
    assert directories.list_clusters() == [("dev", tmp_path / "elsewhere")]
    Workdir.lock_and_load("dev").release()  # and needs no --dir the next time


def test_a_home_may_be_relative(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", "here")
    assert interpreter.child_environment()["KCLUSTER_HOME"] == str(tmp_path / "here")
    claimed().release()
    assert directories.list_clusters() == [("dev", tmp_path / "here" / "dev")]


def test_a_link_may_be_deleted_while_it_is_read(
    tmp_path: Path, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # This happens when an ephemeral cluster is stopped during `kcluster down`.
    claimed(directory=tmp_path / "elsewhere").release()
    (home / "dev").unlink()
    monkeypatch.setattr(Path, "is_symlink", lambda self: True)
    assert directories.cluster_directory("dev") == home / "dev"


def test_a_cluster_cannot_have_a_second_directory(tmp_path: Path) -> None:
    claimed().release()
    with pytest.raises(UsageError, match="cluster dev is in"):
        Workdir.lock_and_load("dev", tmp_path / "elsewhere")


def test_a_directory_with_other_files_is_refused(tmp_path: Path) -> None:
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "cat.jpg").touch()
    with pytest.raises(UsageError, match="not empty"):
        Workdir.lock_and_load("dev", tmp_path / "photos")


def test_a_directory_with_the_logs_of_another_program_is_refused(tmp_path: Path) -> None:
    """A refused start and a purge delete the directory `logs`."""
    log = tmp_path / "shop" / "logs" / "access.log"
    log.parent.mkdir(parents=True)
    log.touch()
    with pytest.raises(UsageError, match="not empty"):
        Workdir.lock_and_load("dev", tmp_path / "shop").abort_start()
    assert log.exists()


def test_a_start_that_was_killed_while_it_made_certificates_can_be_repeated(home: Path) -> None:
    (home / "dev" / "security").mkdir(parents=True)
    with pytest.raises(UsageError, match="not empty"):
        Workdir.lock_and_load("dev")
    (home / "dev" / "lock").touch()
    Workdir.lock_and_load("dev").abort_start()


def test_incarnations_rise_over_restarts(home: Path) -> None:
    first = claimed()
    used = [first.next_incarnation() for _ in range(INCARNATION_BLOCK + 5)]
    assert used == sorted(set(used))
    first._unlock()  # as if the process was killed
    assert Workdir.lock_and_load("dev").next_incarnation() > used[-1]


def test_ports_are_kept_and_the_next_cluster_takes_another_block() -> None:
    first = claimed()
    first.assign_broker_ports(3, None)
    ports = [broker.port for broker in first.cluster.brokers]
    first.release()
    second = claimed("other")
    second.assign_broker_ports(2, None)
    assert not set(ports) & {broker.port for broker in second.cluster.brokers}
    again = Workdir.lock_and_load("dev")
    again.assign_broker_ports(3, None)
    assert [broker.port for broker in again.cluster.brokers] == ports


def test_the_error_for_a_port_in_use_names_the_process() -> None:
    workdir = claimed()
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with pytest.raises(UsageError, match=f"port {port} is in use .pid {os.getpid()},") as error:
            workdir.assign_broker_ports(1, port)
        assert error.value.hint == "kcluster up --any-port"
        workdir.assign_broker_ports(1, port, is_any_port=True)
        [broker] = workdir.cluster.brokers
        assert broker.port != port


def test_any_port_keeps_a_requested_port_that_is_free() -> None:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    workdir = claimed()
    workdir.assign_broker_ports(1, port, is_any_port=True)
    assert [broker.port for broker in workdir.cluster.brokers] == [port]
    workdir.assign_broker_ports(1, None, is_any_port=True)
    assert ([broker.port for broker in workdir.cluster.brokers], workdir.notes) == ([port], [])


def test_any_port_says_when_it_moves_the_ports_of_a_cluster() -> None:
    workdir = claimed()
    with socket.create_server(("127.0.0.1", 0)) as other:
        old = other.getsockname()[1]
        workdir.cluster.brokers = [BrokerEntry(1, old)]
        workdir.assign_broker_ports(1, None, is_any_port=True)
    new = workdir.cluster.brokers[0].port
    assert workdir.notes == [f"a port was in use, so the ports now begin at {new}, not {old}"]


KEEPS = """
import sys
from kcluster.processes.network import ports
ports.port_lock_name = lambda port: f"{sys.argv[1]}-{port}"
kept = ports.PortReservations()
print(all(kept.reserve(int(port)) for port in sys.argv[2:]), flush=True)
sys.stdin.read()
"""


@contextmanager
def another_cluster_keeps(*kept: int) -> Iterator[None]:
    """A process that has reserved these ports, like a cluster whose brokers do not run."""
    command = [sys.executable, "-c", KEEPS, ports.port_lock_name(0)[:-2], *map(str, kept)]
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, text=True) as other:
        assert other.stdin is not None and other.stdout is not None
        assert other.stdout.readline() == "True\n"
        yield
        other.stdin.close()


def test_ports_that_another_cluster_has_reserved_are_not_used(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    workdir = claimed()
    workdir.assign_broker_ports(3, None)
    block = [broker.port for broker in workdir.cluster.brokers]
    workdir.release()
    tried_ports = []
    find_problem = ports._bind_error

    def try_to_listen(host: str, port: int) -> OSError | None:
        tried_ports.append(port)
        return find_problem(host, port)

    monkeypatch.setattr(ports, "_bind_error", try_to_listen)
    with another_cluster_keeps(block[1]):
        other = claimed("other")
        other.cluster.brokers = []
        other.assign_broker_ports(3, None, is_any_port=True)
        assert not set(block) & {broker.port for broker in other.cluster.brokers}
        again = Workdir.lock_and_load("dev")
        with pytest.raises(UsageError, match=f"port {block[1]} belongs to another cluster"):
            again.assign_broker_ports(3, None)
        again.abort_start()
        assert block[1] not in tried_ports, "a broker of that cluster could not listen meanwhile"
    again = Workdir.lock_and_load("dev")
    again.assign_broker_ports(3, None)
    assert [broker.port for broker in again.cluster.brokers] == block


@pytest.mark.extended
def test_the_port_of_a_removed_broker_is_free_again(tmp_path: Path) -> None:
    workdir = claimed()
    workdir.assign_broker_ports(2, None)
    [first, second] = [broker.port for broker in workdir.cluster.brokers]
    workdir.remove_broker(2)
    with another_cluster_keeps(second):
        command = [sys.executable, "-c", KEEPS, str(tmp_path), str(first)]
        completed = subprocess.run(command, input="", stdout=PIPE, text=True, check=True)
        assert completed.stdout == "False\n"


def test_a_start_can_add_brokers_but_not_remove_them() -> None:
    workdir = claimed()
    workdir.assign_broker_ports(2, None)
    ports = [broker.port for broker in workdir.cluster.brokers]
    workdir.assign_broker_ports(3, None)
    assert [broker.port for broker in workdir.cluster.brokers][:2] == ports
    with pytest.raises(UsageError, match="has 3 brokers, not 2"):
        workdir.assign_broker_ports(2, None)


def test_purge_deletes_only_files_of_the_cluster(tmp_path: Path) -> None:
    workdir = claimed(directory=tmp_path / "data")
    (tmp_path / "data" / "broker-1").mkdir()
    (tmp_path / "data" / "notes.txt").touch()
    workdir.purge(permit_deletion(workdir.directory, "purge", Caller.USER_CODE))
    assert [entry.name for entry in (tmp_path / "data").iterdir()] == ["notes.txt"]
    assert directories.list_clusters() == []


def test_the_id_of_a_removed_broker_is_not_used_again() -> None:
    workdir = claimed()
    workdir.assign_broker_ports(3, None)
    ports = {broker.id: broker.port for broker in workdir.cluster.brokers}
    workdir.data_dir(2).mkdir()
    (workdir.data_dir(2) / "recovery-point-offset-checkpoint").write_text("0\n0\n")
    workdir.remove_broker(2)
    assert not workdir.data_dir(2).exists()
    workdir.release()
    again = Workdir.lock_and_load("dev")
    again.assign_broker_ports(2, None)
    assert {broker.id: broker.port for broker in again.cluster.brokers} == {
        1: ports[1],
        3: ports[3],
    }
    again.assign_broker_ports(3, None)
    assert [broker.id for broker in again.cluster.brokers] == [1, 3, 4]


def test_a_restored_broker_has_its_old_port_beside_the_others() -> None:
    workdir = claimed()
    workdir.assign_broker_ports(3, None)
    saved = list(workdir.cluster.brokers)
    workdir.remove_broker(2)
    workdir.add_broker()
    workdir.restore_brokers(saved)
    assert workdir.cluster.brokers == saved
    workdir.remove_broker(2)
    workdir.assign_broker_ports(2, 31192)  # the cluster was started with --port meanwhile
    workdir.remove_broker(1)
    workdir.restore_brokers(saved)
    ports = [broker.port for broker in workdir.cluster.brokers]
    assert ports == [31191, 31192, 31193]
    workdir.remove_broker(2)
    with another_cluster_keeps(31192):
        workdir.restore_brokers(saved)
    assert [broker.port for broker in workdir.cluster.brokers] == [31191, 31194, 31193]


def test_removed_and_restored_brokers_are_stored_at_once() -> None:
    """The supervisor may be killed, and the next start must run each broker that has data."""
    workdir = claimed()
    workdir.assign_broker_ports(2, None)
    saved = list(workdir.cluster.brokers)
    workdir.remove_broker(2)
    assert read_cluster(workdir.directory).brokers == saved[:1]
    workdir.restore_brokers(saved)
    assert read_cluster(workdir.directory).brokers == saved


def test_a_partition_that_was_set_aside_stays_when_its_broker_is_removed() -> None:
    workdir = claimed()
    workdir.assign_broker_ports(2, None)
    stray = workdir.data_dir(2) / "orders-0.abc-stray"
    stray.mkdir(parents=True)
    workdir.remove_broker(2)
    assert stray.is_dir()


def test_fresh_deletes_the_cluster_but_keeps_its_directory_and_certificates(tmp_path: Path) -> None:
    workdir = claimed(directory=tmp_path / "data")
    workdir.assign_broker_ports(3, None)
    workdir.save_cluster_file()
    (tmp_path / "data" / "broker-1").mkdir()
    (workdir.security_dir / "passwords").mkdir(parents=True)
    (workdir.security_dir / "ca.pem").touch()
    workdir.release()
    refused = Workdir.lock_and_load("dev", is_fresh=True)
    refused.abort_start()
    assert (tmp_path / "data" / "broker-1").exists()
    again = claimed(is_fresh=True)
    assert again.cluster.brokers == []
    assert not (tmp_path / "data" / "broker-1").exists()
    assert [path.name for path in again.security_dir.iterdir()] == ["ca.pem"]


def test_a_damaged_cluster_file_is_an_error_and_not_a_new_cluster(home: Path) -> None:
    claimed().release()
    (home / "dev" / "cluster.json").write_text("{")
    with pytest.raises(UsageError, match="damaged"):
        Workdir.lock_and_load("dev")


@pytest.mark.parametrize("name", ["", "a/b", "..", "-x", "x" * 65])
def test_a_name_that_could_be_a_path_is_refused(name: str) -> None:
    with pytest.raises(UsageError, match="invalid cluster name"):
        Workdir.lock_and_load(name)


def test_how_a_broker_ended_follows_from_its_directory_and_the_boot_id(tmp_path: Path) -> None:
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 1") == "clean"  # new
    (tmp_path / "orders-0").mkdir()
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 1") == "crash"
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 2") == "lossy"
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 2") == "lossy"  # not reported yet
    shutdown_marker.clear_lossy_mark(tmp_path, "boot 2")
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 2") == "crash"
    (tmp_path / shutdown_marker.CLEAN_MARKER).touch()
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 2") == "clean"
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 3") == "clean"


def test_a_directory_without_a_boot_id_is_lossy(tmp_path: Path) -> None:
    (tmp_path / "orders-0").mkdir()
    assert shutdown_marker.detect_restart_kind(tmp_path, "boot 1") == "lossy"


def test_where_the_boot_id_is_unknown_every_crash_may_have_lost_records(tmp_path: Path) -> None:
    shutdown_marker.clear_lossy_mark(tmp_path, "")
    (tmp_path / "orders-0").mkdir()
    assert shutdown_marker.detect_restart_kind(tmp_path, "") == "lossy"


def test_sockets_get_a_short_private_directory() -> None:
    workdir = claimed()
    workdir.create_socket_dir()
    path = Path(workdir.cluster.sockets)
    assert path.stat().st_mode & 0o777 == 0o700
    assert len(workdir.bus_endpoint(99, 2**31)) - len("ipc://") < 107
    workdir.release()
    assert not path.exists()


def test_a_directory_is_in_place_until_another_one_has_its_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    workdir = Workdir.lock_and_load("dev", tmp_path / "data")
    workdir.create_socket_dir()
    workdir.commit_start()
    assert workdir.is_at_original_path()
    with monkeypatch.context() as patched:
        # Some file systems change the inode number of a directory at any time.
        patched.setattr(os.path, "samestat", lambda one, other: False)
        assert workdir.is_at_original_path()
    (tmp_path / "data").rename(tmp_path / "moved")
    assert not workdir.is_at_original_path()
    (tmp_path / "data").mkdir()
    assert not workdir.is_at_original_path()
    (tmp_path / "data" / "cluster.json").write_text('{"name":"dev"}')
    assert not workdir.is_at_original_path()
    workdir.release()
    assert (tmp_path / "data" / "cluster.json").read_text() == '{"name":"dev"}'


def test_brokers_are_spread_over_racks_and_keep_them(home: Path) -> None:
    workdir = Workdir.lock_and_load("racked")
    workdir.assign_broker_ports(5, None, racks=["a", "b", "c"])
    assert [broker.rack for broker in workdir.cluster.brokers] == ["a", "b", "c", "a", "b"]
    workdir.assign_broker_ports(6, None)
    assert [broker.rack for broker in workdir.cluster.brokers] == ["a", "b", "c", "a", "b", "c"]
    assert workdir.add_broker().rack == "a"
    assert workdir.add_broker("d").rack == "d"
    workdir.assign_broker_ports(8, None, racks=[])
    assert {broker.rack for broker in workdir.cluster.brokers} == {""}
    workdir.abort_start()


def test_broker_ids_begin_at_the_first_id_of_the_cluster(home: Path) -> None:
    workdir = Workdir.lock_and_load("dev")
    workdir.cluster.first_id = 0
    workdir.assign_broker_ports(2, None)
    assert [broker.id for broker in workdir.cluster.brokers] == [0, 1]
    assert workdir.add_broker().id == 2
    workdir.remove_broker(0)
    workdir.release()
    again = Workdir.lock_and_load("dev")
    again.assign_broker_ports(3, None)
    assert [broker.id for broker in again.cluster.brokers] == [1, 2, 3]
    assert again.cluster.first_id == 0
    again.release()


def test_broker_ids_begin_at_1_by_default(home: Path) -> None:
    (home / "dev").mkdir(parents=True)
    (home / "dev" / "cluster.json").write_text('{"name":"dev"}')
    workdir = Workdir.lock_and_load("dev")
    workdir.assign_broker_ports(2, None)
    assert [broker.id for broker in workdir.cluster.brokers] == [1, 2]
    workdir.release()


def test_the_error_for_too_few_brokers_names_the_command_that_removes_one(home: Path) -> None:
    workdir = claimed()
    workdir.assign_broker_ports(4, None)
    with pytest.raises(UsageError, match="has 4 brokers, not 3") as raised:
        workdir.assign_broker_ports(3, None)
    assert "kcluster remove-broker 4 -c dev" in raised.value.hint
    workdir.release()


@pytest.fixture
def unwritable_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A data home that cannot be created, not even by root, because a file has its path."""
    (tmp_path / "file").touch(0o444)
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "file" / "home"))
    monkeypatch.setattr(directories, "SPARE_HOMES", str(tmp_path))
    return tmp_path


def test_a_cluster_in_another_directory_needs_no_data_home(unwritable_home: Path) -> None:
    directory = unwritable_home / "elsewhere"
    claimed(directory=directory).release()
    assert directories.cluster_directory("dev") == directory
    assert directories.list_clusters() == [("dev", directory)]
    Workdir.lock_and_load("dev").purge(permit_deletion(directory, "purge", Caller.USER_CODE))
    assert directories.list_clusters() == []
    ephemeral = claimed(is_ephemeral=True)
    assert directories.cluster_directory("dev") == ephemeral.directory
    ephemeral.release()
    assert not ephemeral.directory.exists()


def test_a_cluster_in_a_data_home_that_cannot_be_made_is_refused(unwritable_home: Path) -> None:
    with pytest.raises(UsageError, match=r"cannot use .*/file/home/dev") as raised:
        Workdir.lock_and_load("dev")
    assert (raised.value.why, raised.value.hint) == ("Not a directory", "kcluster up --dir PATH")


def test_links_in_a_directory_that_others_can_write_are_not_followed(unwritable_home: Path) -> None:
    claimed(directory=unwritable_home / "elsewhere").release()
    spare = directories.fallback_home()
    assert spare is not None
    spare.chmod(0o777)
    assert directories.fallback_home() is None
    assert directories.list_clusters() == []


def test_links_in_a_directory_of_another_user_are_not_followed(
    unwritable_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other_uid = os.getuid() + 1
    monkeypatch.setattr(os, "getuid", lambda: other_uid)
    (unwritable_home / f"kcluster-{other_uid}").mkdir(0o755)
    assert directories.fallback_home() is None


def test_a_start_makes_records_logs_and_snapshots_private(home: Path) -> None:
    claimed().release()
    directories = [home / "dev" / name for name in ("broker-1", "logs", "snapshots")]
    for directory in directories:
        directory.mkdir(exist_ok=True)
        directory.chmod(0o755)
    claimed().release()
    assert {directory.stat().st_mode & 0o777 for directory in directories} == {0o700}
