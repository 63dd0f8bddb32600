"""The supervisor starts, restarts, signals and stops its servers. Uses toy clusters."""

from __future__ import annotations

import asyncio
import os
import posix
import signal
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import UsageError
from kcluster.processes.datadir.journal import read_events
from kcluster.processes.launch import SupervisorProcess
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.supervisor import Supervisor
from kcluster.processes.supervisor.waiting import ProcessWaiters
from kcluster.supervisor_client.cluster_file import lock_holder_pid, read_cluster
from kcluster.supervisor_client.deletion import Caller, permit_deletion
from kcluster.wire.bus import control as c
from kcluster.world.synced_sizes import SyncedSizes
from tests.support.processes.toy_clusters import ToyCluster, is_alive, misbehave
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

Toys = Callable[..., ToyCluster]


def test_a_cluster_is_up_when_all_its_servers_are_ready(toys: Toys) -> None:
    cluster = toys(brokers=2).wait_up()
    assert cluster.states() == {COORDINATOR: "running", 1: "running", 2: "running"}
    progress_lines = [line for line in cluster.lines if isinstance(line, c.Progress)]
    ready = {line.id for line in progress_lines if line.event == "ready"}
    assert ready == {COORDINATOR, 1, 2}


def test_no_process_survives_a_supervisor_killed_while_a_broker_is_paused(toys: Toys) -> None:
    cluster = toys(brokers=3).wait_up()
    pids = cluster.pids()
    with cluster.control() as control:
        control.run_command(c.Pause([2]))
    os.kill(cluster.pid, signal.SIGKILL)
    wait_until(lambda: not any(map(is_alive, pids.values())), "all servers are gone")


def test_the_cluster_comes_back_after_its_supervisor_was_killed(toys: Toys, home: Path) -> None:
    first = toys(brokers=1).wait_up()
    sockets = read_cluster(home / "toys").sockets  # type: ignore[union-attr]
    incarnation = max(i.state.incarnation for i in first.control().describe().processes)
    first.kill()
    second = toys(brokers=1).wait_up()
    assert min(i.state.incarnation for i in second.control().describe().processes) > incarnation
    assert not Path(sockets).exists()


def test_a_foreground_cluster_stops_when_its_starter_has_ended(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1).wait_up()
    pids = cluster.pids()
    cluster.launch.close()
    assert cluster.launch.wait(20) == 0
    assert not any(map(is_alive, pids.values()))
    assert lock_holder_pid(home / "toys") is None


def test_kill_on_its_input_ends_servers_that_ignore_a_stop(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "deaf")
    cluster = toys(brokers=1).wait_up()
    cluster.launch.write(b"stop")
    cluster.launch.write(b"kill")
    assert isinstance(cluster.read(until="stopped"), c.Progress)
    assert cluster.launch.wait(20) == 0


def test_a_stop_that_is_written_with_the_request_stops_the_start(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=2)
    cluster.launch.write(b"stop")
    assert isinstance(cluster.read(until="stopped"), c.Progress)
    assert cluster.launch.wait(20) == 0
    assert not [line for line in cluster.lines if getattr(line, "event", "") == "up"]
    assert lock_holder_pid(home / "toys") is None


def test_a_broker_that_ignores_a_stop_is_killed_after_the_timeout(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "deaf")
    cluster = toys(brokers=2).wait_up()
    pids = cluster.pids()
    with cluster.control() as control:
        assert control.run_command(c.Stop([1], timeout_ms=50)).killed == [1]
        assert not is_alive(pids[1])
        assert control.run_command(c.Down(timeout_ms=10_000)).warning == ""
    assert cluster.launch.wait(20) == 0


def test_a_restart_whose_start_fails_still_reports_its_kill(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "deaf")
    cluster = toys(brokers=1).wait_up()
    (home / "toys" / "broker-1" / "misbehave").write_text("slow")
    with cluster.control() as control, pytest.raises(UsageError, match="did not start") as raised:
        control.run_command(c.Restart([1], timeout_ms=50))
    assert "within 50ms, and was killed" in raised.value.why


def test_a_broker_killed_by_command_is_not_restarted(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=2).wait_up()
    sockets = Path(read_cluster(home / "toys").sockets)  # type: ignore[union-attr]
    assert list(sockets.glob("1-*"))
    with cluster.control() as control:
        done = control.run_command(c.Kill([1]))
        assert [moment.event for moment in done.moments] == ["signalled", "died"]
        assert cluster.states()[1] == "killed"
        assert not list(sockets.glob("1-*")), "its inbox is left behind"
        control.run_command(c.Start([1]))
        assert cluster.states()[1] == "running"


def test_a_broker_killed_by_another_program_is_restarted(toys: Toys) -> None:
    cluster = toys(brokers=2).wait_up()
    before = cluster.pids()
    os.kill(before[1], signal.SIGKILL)
    wait_until(lambda: cluster.pids()[1] not in (0, before[1]), "another process has its broker")
    wait_until(lambda: cluster.states()[1] == "running", "it is ready")


def test_a_start_command_tries_again_when_an_earlier_start_fails(toys: Toys, home: Path) -> None:
    """The user has repaired the server, but the supervisor had begun a restart before that."""
    cluster = toys(brokers=2).wait_up()
    with cluster.control() as control, ThreadPoolExecutor(1) as threads:
        control.run_command(c.Kill([2]))
        (home / "toys" / "broker-1" / "misbehave").write_text("doomed")
        os.kill(cluster.pids()[1], signal.SIGKILL)
        doomed = home / "toys" / "broker-1" / "doomed"
        wait_until(doomed.exists, "it is started again")
        starts = threads.submit(control.run_command, c.Start([2, 1]))
        wait_until(lambda: cluster.states()[2] == "running", "the command is carried out")
        doomed.unlink()
        ready = [moment.id for moment in starts.result().moments if moment.event == "ready"]
    assert ready == [2, 1]


def test_the_restart_policy_no_restarts_nothing(toys: Toys) -> None:
    cluster = toys(brokers=2, restart="no").wait_up()
    os.kill(cluster.pids()[1], signal.SIGKILL)
    wait_until(lambda: cluster.states()[1] == "failed", "its death is noticed")
    with cluster.control() as control:
        assert control.describe().processes[1].last_end == "SIGKILL"


def test_the_restart_policy_always_restarts_servers_killed_by_command(toys: Toys) -> None:
    cluster = toys(brokers=1, restart="always").wait_up()
    before = cluster.pids()
    with cluster.control() as control:
        control.run_command(c.Kill([1]))
    wait_until(lambda: cluster.pids()[1] not in (0, before[1]), "another process has its broker")


def test_restart_after_restarts_a_killed_broker(toys: Toys) -> None:
    cluster = toys(brokers=1).wait_up()
    before = cluster.pids()
    with cluster.control() as control:
        control.run_command(c.Kill([1], restart_after_ms=50))
    wait_until(lambda: cluster.pids()[1] not in (0, before[1]), "another process has its broker")


def test_a_power_failure_takes_unsynced_data_before_the_next_start(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1, restart="always").wait_up()
    data_dir = home / "toys" / "broker-1"
    (data_dir / "t-0").mkdir()
    segment = "t-0/00000000000000000000.log"
    (data_dir / segment).write_bytes(b"synced" + bytes(100_000))
    SyncedSizes(data_dir).set(segment, 6)
    with cluster.control() as control:
        control.run_command(c.Kill([1], loses_power=True))
        content = (data_dir / segment).read_bytes()
        assert content.startswith(b"synced")
        assert content != b"synced" + bytes(100_000)
        control.run_command(c.Start([1]))


def test_a_broker_does_not_start_again_before_its_wipe_is_complete(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1, restart="always").wait_up()
    for number in range(3_000):  # Deleting these takes longer than the delay of the restart.
        (home / "toys" / "broker-1" / f"t-{number}").mkdir()
    permit = permit_deletion(home / "toys", "wipe", Caller.USER_CODE)
    with cluster.control() as control, cluster.control() as other:
        wipe = threading.Thread(target=control.kill_and_wipe, args=(permit, c.Kill([1])))
        wipe.start()
        wait_until(lambda: other.describe().events.get("Died"), "the broker has exited")
        other.run_command(c.Start([1]))
        wipe.join()
    kinds = [event.event for event in read_events(home / "toys" / "logs") if event.broker == 1]
    assert kinds[-4:] == ["Died", "Wiped", "Started", "Ready"]


def test_a_pause_with_a_duration_ends_by_itself(toys: Toys) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        control.run_command(c.Pause([1]))
        assert cluster.states()[1] == "paused"
        with pytest.raises(UsageError, match="paused"):
            control.run_command(c.Start([1]))
        # It is still paused, so only the end of this duration can make it run again.
        control.run_command(c.Pause([1], for_ms=50))
    wait_until(lambda: cluster.states()[1] == "running", "it goes on")


def test_the_error_for_an_unknown_broker_lists_the_existing_ids(toys: Toys) -> None:
    cluster = toys(brokers=2).wait_up()
    with cluster.control() as control, pytest.raises(UsageError) as raised:
        control.run_command(c.Kill([7]))
    assert raised.value.exit_code == 4
    assert raised.value.why == "its brokers are 1, 2"


def test_a_broker_that_does_not_run_cannot_be_killed(toys: Toys) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        control.run_command(c.Stop([1]))
        with pytest.raises(UsageError, match="not running") as raised:
            control.run_command(c.Kill([1]))
    assert "start-broker 1" in raised.value.hint


def test_a_broker_can_be_added(toys: Toys) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        assert control.run_command(c.AddBroker()).ids == [2]
    assert cluster.states()[2] == "running"


def test_the_coordinator_learns_of_the_end_of_a_broker(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=2).wait_up()
    with cluster.control() as control:
        control.run_command(c.Kill([1]))
    log = home / "toys" / "logs" / "coordinator.log"
    wait_until(lambda: "Died(id=1" in log.read_text(), "the coordinator has heard of it")


def test_the_error_for_a_server_that_ends_at_its_start_has_its_last_log_lines(
    toys: Toys, home: Path
) -> None:
    misbehave(home, 1, "exit 3")
    cluster = toys(brokers=2)
    refused = cluster.read()
    assert isinstance(refused, c.Refused)
    assert refused.what == "broker-1 did not start"
    assert "exit 3" in refused.why
    assert "the toy is about to exit" in refused.why
    assert cluster.launch.wait(20) == 1
    assert lock_holder_pid(home / "toys") is None


def test_the_error_for_a_failed_start_has_the_servers_own_reason(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "refuse")
    refused = toys(brokers=1).read()
    assert isinstance(refused, c.Refused)
    assert "the toy does not want to" in refused.why


def test_a_start_fails_when_a_server_is_not_ready_in_time(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "slow")
    refused = toys(brokers=1, timeout_ms=300).read()
    assert isinstance(refused, c.Refused)
    assert "not ready in time" in refused.why


def test_a_supervisor_leaves_the_terminal_also_where_its_start_cannot_request_that(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    spawn = posix.posix_spawn

    def without_setsid(*arguments: Any, setsid: bool = False, **options: Any) -> int:
        if setsid:
            raise NotImplementedError
        return spawn(*arguments, **options)

    monkeypatch.setattr(posix, "posix_spawn", without_setsid)
    supervisor = SupervisorProcess("tests.support.processes.toy")
    wait_until(lambda: os.getsid(supervisor.pid) == supervisor.pid, "it has its own session")
    supervisor.close()
    assert supervisor.wait(20) == 0


def test_two_clusters_run_side_by_side(toys: Toys) -> None:
    one = toys(name="one", brokers=2).wait_up()
    two = toys(name="two", brokers=2).wait_up()
    ports = [
        {info.port for info in cluster.control().describe().processes if info.port}
        for cluster in (one, two)
    ]
    assert not ports[0] & ports[1]
    one.launch.write(b"stop")
    assert one.launch.wait(20) == 0
    assert two.states()[1] == "running"


@pytest.mark.extended
def test_up_on_a_running_cluster_lists_the_differences(toys: Toys) -> None:
    toys(brokers=2).wait_up()
    same = toys(brokers=2).read()
    assert isinstance(same, c.Running)
    assert same.differences == []
    other = toys(brokers=3, options={"num.partitions": "4"}).read()
    assert isinstance(other, c.Running)
    assert other.differences == [
        "brokers: requested 3, running with 2",
        "-X num.partitions: requested 4, running with the default",
    ]


@pytest.mark.extended
def test_a_stored_port_that_is_in_use_is_an_error(toys: Toys) -> None:
    # One of the usual ports could go to the cluster of another test as soon as this one stops.
    first = toys(brokers=1, port=32_192).wait_up()
    port = first.control().describe().processes[1].port
    first.launch.write(b"stop")
    assert first.launch.wait(20) == 0
    with socket.socket() as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", port))
        taken.listen()
        refused = toys(brokers=1, is_any_port=False).read()
        assert isinstance(refused, c.Refused)
        assert refused.what.startswith(f"port {port} is in use")
    assert toys(brokers=1).wait_up().states()[1] == "running"


def test_a_directory_in_use_is_refused(toys: Toys, tmp_path: Path) -> None:
    toys(name="one", brokers=1, directory=str(tmp_path / "data")).wait_up()
    refused = toys(name="two", brokers=1, directory=str(tmp_path / "data")).read()
    assert isinstance(refused, c.Refused)
    assert "belongs to cluster one" in refused.what


def test_an_ephemeral_cluster_leaves_nothing(toys: Toys, home: Path) -> None:
    cluster = toys(brokers=1, is_ephemeral=True).wait_up()
    directory = Path(cluster.control().describe().directory)
    assert directory.exists()
    cluster.launch.write(b"stop")
    assert cluster.launch.wait(20) == 0
    assert not directory.exists()
    assert not (home / "toys").exists()


def test_the_files_of_a_killed_ephemeral_cluster_are_deleted_at_the_next_start(toys: Toys) -> None:
    first = toys(brokers=1, is_ephemeral=True).wait_up()
    left = Path(first.control().describe().directory)
    first.kill()
    assert left.exists()
    toys(brokers=1).wait_up()
    assert not left.exists()


RECOVERY_TIMEOUT_MS = 4000
"""This timeout is shorter than the toy's log recovery, but long enough for a busy machine to start
the toy."""


@pytest.mark.extended
def test_a_start_waits_beyond_its_timeout_while_log_recovery_makes_progress(
    toys: Toys, home: Path
) -> None:
    misbehave(home, 1, "recovers")
    cluster = toys(brokers=1, timeout_ms=RECOVERY_TIMEOUT_MS).wait_up()
    progress_lines = [line for line in cluster.lines if isinstance(line, c.Progress)]
    shares = [
        (progress.done_bytes, progress.total_bytes)
        for progress in progress_lines
        if progress.event == "recovering"
    ]
    assert shares == [(done, 10) for done in range(1, 11)]
    recoveries: list[c.BrokerRecoveryProgress] = []
    with cluster.control() as control:
        control.on_working = lambda working: recoveries.extend(working.recoveries)
        control.run_command(c.Restart([1], timeout_ms=RECOVERY_TIMEOUT_MS))
    assert {(progress.id, progress.total_bytes) for progress in recoveries} == {(1, 10)}
    assert cluster.states()[1] == "running"


@pytest.mark.extended
def test_a_start_fails_when_log_recovery_makes_no_progress(toys: Toys, home: Path) -> None:
    misbehave(home, 1, "stalls")
    refused = toys(brokers=1, timeout_ms=RECOVERY_TIMEOUT_MS).read()
    assert isinstance(refused, c.Refused)
    assert "it had recovered 20 % of its logs, and made no progress for 4.0 s" in refused.why


def test_an_error_of_the_operating_system_at_the_start_is_reported(
    toys: Toys, home: Path, tmp_path: Path
) -> None:
    (home / "toys").mkdir(parents=True)
    (home / "toys" / "lock").touch()
    (home / "toys" / "cluster.json.tmp").mkdir()
    refused = toys(brokers=1).read()
    assert isinstance(refused, c.Refused)
    assert (refused.what, refused.hint) == (
        "cluster toys cannot start",
        "kcluster up -c toys --dir PATH",
    )
    assert refused.why == f"Is a directory at {home}/toys/cluster.json.tmp"


def test_a_file_in_the_place_of_a_directory_is_named(toys: Toys, home: Path) -> None:
    (home / "toys").mkdir(parents=True)
    (home / "toys" / "logs").touch()
    refused = toys(brokers=1).read()
    assert isinstance(refused, c.Refused)
    assert refused.what == f"{home}/toys/logs is not a directory"


@pytest.mark.parametrize("waits", [False, True])
def test_the_error_for_a_broker_that_cannot_register_names_the_killed_coordinator(
    toys: Toys, home: Path, waits: bool
) -> None:
    cluster = toys(brokers=1).wait_up()
    with cluster.control() as control:
        control.run_command(c.Kill([COORDINATOR, 1]))
        (home / "toys" / "broker-1" / "misbehave").write_text("slow")
        with pytest.raises(UsageError, match="broker 1 is not ready yet") as raised:
            control.run_command(c.Start([1], timeout_ms=100, waits_for_coordinator=waits))
    assert "because the coordinator is killed; it keeps trying" in raised.value.why
    assert raised.value.hint == "kcluster start-broker --coordinator -c toys"


def test_a_start_waits_for_the_reason_of_a_process_that_has_just_ended() -> None:
    """The kernel may report the end before the last message of the process has arrived."""

    async def reason() -> str:
        loop = asyncio.get_running_loop()
        supervisor = Supervisor.__new__(Supervisor)
        supervisor.waiters = ProcessWaiters(loop)
        process = ServerProcess(id=1, state="failed", last_end="exit 70")

        def told() -> None:
            process.failure = "the log is damaged"
            supervisor.waiters.notify_change(1)

        loop.call_soon(told)
        return await supervisor._await_exit_reason(process)

    assert asyncio.run(reason()) == "the log is damaged"
