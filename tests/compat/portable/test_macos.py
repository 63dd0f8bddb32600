"""What differs on macOS. These tests run there, and on Linux while macOS is imitated."""

from __future__ import annotations

import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.errors import ApiError, UsageError
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network import ports
from kcluster.world import platform
from tests.support import commands
from tests.support.waiting import TIMEOUT_S

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(platform.IS_LINUX, reason="make test-portable imitates macOS for them"),
]

WITH_256_OPEN_FILES = """
from resource import RLIMIT_NOFILE, getrlimit, setrlimit
setrlimit(RLIMIT_NOFILE, (256, getrlimit(RLIMIT_NOFILE)[1]))
from kcluster import Cluster
with Cluster() as cluster:
    print(len(cluster.status().brokers), getrlimit(RLIMIT_NOFILE)[0])
"""


@pytest.fixture(scope="module")
def cluster(live_home: Path) -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


def test_a_program_with_a_cluster_keeps_its_256_open_files(live_home: Path) -> None:
    words = [sys.executable, "-c", WITH_256_OPEN_FILES]
    assert subprocess.check_output(words, timeout=TIMEOUT_S).split() == [b"3", b"256"]


def test_a_killed_leader_is_replaced_and_comes_back(cluster: Cluster) -> None:
    orders = cluster.topic("killed", num_partitions=1)
    orders.send("before")
    cluster.kill(leader_of="killed-0")
    orders.send("after")
    assert [record.value for record in orders.records(count=2)] == [b"before", b"after"]
    cluster.start()
    cluster.wait_for_isr("killed-0")


@pytest.mark.parametrize(
    "line",
    [
        "consume -b {0} {1} -g {1} --from start",
        "kafka-console-consumer --bootstrap-server {0} --topic {1} --group {1} --from-beginning",
    ],
    ids=["consume", "script"],
)
def test_a_group_commits_no_records_that_a_closed_pipe_has_dropped(
    cluster: Cluster, line: str, request: pytest.FixtureRequest
) -> None:
    name = f"piped-{request.node.callspec.id}"
    cluster.topic(name, num_partitions=1)
    with cluster.producer() as producer:
        for number in range(5000):
            producer.send(name, f"{number:099}")
    words = [*commands.program(), *line.format(cluster.bootstrap, name).split()]
    pipeline = f"{shlex.join(words)} | head -1"
    assert subprocess.check_output(["sh", "-c", pipeline], timeout=TIMEOUT_S).strip(b"0") == b"\n"
    with cluster.admin() as admin:
        assert not any(admin.committed(name).values())


def test_a_topic_is_not_hidden_by_one_in_another_case(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    orders.send("kept")
    with pytest.raises(ApiError, match="collides with 'orders'"):
        cluster.topic("Orders", num_partitions=1)
    assert [record.value for record in orders.records(count=1)] == [b"kept"]


def test_clusters_in_another_case_are_the_same(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    workdir = Workdir.lock_and_load("dev")
    workdir.commit_start()
    workdir.release()
    with pytest.raises(UsageError, match="belongs to cluster dev"):
        Workdir.lock_and_load("Dev")


@pytest.mark.parametrize(
    ("taken", "wanted"), [("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0"), ("::", "::1")]
)
def test_a_port_that_is_taken_on_the_wildcard_or_on_loopback_is_not_free(
    taken: str, wanted: str
) -> None:
    family = socket.AF_INET6 if ":" in taken else socket.AF_INET
    with socket.create_server((taken, 0), family=family) as listening:
        port = listening.getsockname()[1]
        assert (ports.port_problem(wanted, port) or "").startswith("is in use")
    assert ports.port_problem(wanted, port) is None
