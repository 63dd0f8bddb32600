"""Commands work, or say why they do not, while a broker is blocked in a frozen file system."""

from __future__ import annotations

import contextlib
import time

import psutil
import pytest

from kcluster import Cluster
from kcluster.world import platform
from tests.support.commands import kcluster
from tests.support.live.freezing import frozen, own_file_system
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]

pauses_each_thread = pytest.mark.skipif(
    not platform.IS_LINUX,
    reason="macOS suspends all threads at once, which its imitation on Linux cannot do",
)


def leader_of(cluster):
    return cluster.image().topics["orders"].partitions[0].leader


@pytest.fixture
def cluster(live_home):
    with Cluster(3) as started:
        yield started


@pytest.fixture
def blocked(cluster):
    """The id and the process of the leader of orders-0, whose main thread waits in a write. The
    fixture's third value thaws the file system."""
    cluster.topic("orders", num_partitions=1).send("first")
    leader = leader_of(cluster)
    directory = cluster.directory / f"broker-{leader}"
    cluster.stop(leader)
    with own_file_system(directory), contextlib.ExitStack() as freeze:
        cluster.start(leader)
        cluster.wait_for_isr("orders-0")
        kcluster("elect-leaders", "-c", cluster.name)
        wait_until(lambda: leader_of(cluster) == leader, "the preferred leader")
        [process] = [psutil.Process(b.pid) for b in cluster.status().brokers if b.id == leader]
        producer = cluster.producer()
        freeze.callback(producer.close, timeout=10)
        producer.send("orders", "second")
        producer.flush()
        freeze.enter_context(frozen(directory))
        producer.send("orders", "third")
        producer.flush(0.1)
        wait_until(lambda: process.status() == psutil.STATUS_DISK_SLEEP, "the blocked write")
        yield leader, process, freeze.close


@pauses_each_thread
def test_a_paused_broker_is_fenced_within_a_session_and_can_be_resumed(cluster, blocked):
    leader, process, thaw = blocked
    cluster.pause(leader)
    paused_s = time.monotonic()
    wait_until(lambda: leader_of(cluster) != leader, "the election")
    assert time.monotonic() - paused_s < 3 + 1, "the session is 3 s"
    cluster.resume(leader)
    thaw()
    cluster.wait_for_isr("orders-0")
    assert process.status() != psutil.STATUS_STOPPED


@pauses_each_thread
def test_a_snapshot_is_refused_and_leaves_each_process_as_it_was(cluster, blocked):
    leader, process, thaw = blocked
    cluster.pause(leader)
    refused = kcluster("snapshot", "save", "hung", "-c", cluster.name)
    assert refused.returncode == 124
    assert f"broker {leader} could not be paused" in refused.stderr
    wait_until(lambda: leader_of(cluster) != leader, "the election")
    thaw()
    wait_until(lambda: process.status() == psutil.STATUS_STOPPED, "the main thread stops too")


def test_commands_say_that_a_killed_broker_has_not_exited(cluster, blocked):
    leader, process, thaw = blocked
    words = [str(leader), "--timeout", "100ms", "-c", cluster.name]
    for command, exit_code in [("kill-broker", 0), ("stop-broker", 124)]:
        result = kcluster(command, *words)
        assert result.returncode == exit_code
        assert f"SIGKILL has not ended broker {leader} yet" in result.stderr
    thaw()
    wait_until(lambda: not process.is_running(), "the exit")
    assert "SIGKILL" not in kcluster("start-broker", str(leader), "-c", cluster.name).stderr
