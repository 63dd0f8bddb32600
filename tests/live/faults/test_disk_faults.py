"""Disks that fill up, fail, and lose power under real processes: a log stops, the cluster does
not, and nothing that was acknowledged is lost. CI runs some of each, `make test-long` all.
"""

from __future__ import annotations

import resource
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from kcluster.basics.process_ids import COORDINATOR, process_name
from kcluster.processes.supervisor.power_failure import damage_unsynced_files
from kcluster.wire.bus import control as c
from kcluster.wire.bus.faults import DiskFault
from kcluster.world.failpoints import Failpoint, set_failpoints
from tests.support.live.damaged_cluster import DamagedCluster, log_of

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]

LONG = pytest.mark.long
BROKERS = (1, 2, 3)


@pytest.fixture(scope="module")
def faulty(live_home: Path) -> Iterator[DamagedCluster]:
    damaged = DamagedCluster("faults")
    yield damaged
    damaged.cluster.close()


@pytest.fixture
def damaged(faulty: DamagedCluster) -> Iterator[DamagedCluster]:
    faulty.fill_active()
    faulty.lead()
    yield faulty
    for id in (COORDINATOR, *BROKERS):
        fail(faulty, id)


def fail(damaged: DamagedCluster, id: int, *failpoints: Failpoint) -> None:
    """Set the failpoints of a process, or remove them."""
    pid = next(state.pid for state in damaged.cluster.states() if state.id == id)
    set_failpoints(data_dir(damaged, id), failpoints, pid)


def data_dir(damaged: DamagedCluster, id: int) -> Path:
    return damaged.cluster.directory / process_name(id)


def incarnation(damaged: DamagedCluster, id: int) -> int:
    return next(state.incarnation for state in damaged.cluster.states() if state.id == id)


def assert_nothing_is_lost(damaged: DamagedCluster) -> None:
    damaged.cluster.wait_healthy()
    damaged.lead()
    assert damaged.read() == damaged.acknowledged
    damaged.assert_replicas_agree()


FAILURES = [
    Failpoint("log.append", "errno", errno="ENOSPC", path="damaged"),
    Failpoint("log.append", "short", errno="ENOSPC", size=20_011, path="damaged", times=-1),
    Failpoint("log.append", "short", errno="EIO", size=61, path="damaged"),
    Failpoint("segment.roll", "errno", errno="ENOSPC", path="damaged"),
    Failpoint("index.write", "errno", errno="ENOSPC", path="damaged"),
    Failpoint("log.fsync", "errno", errno="EIO", path="damaged"),
]


@pytest.mark.extended
@pytest.mark.parametrize("where", ["leader", pytest.param("follower", marks=LONG)])
@pytest.mark.parametrize("failure", FAILURES, ids=lambda f: f"{f.point}-{f.action}-{f.errno}")
def test_a_disk_that_fails_stops_one_log_and_no_write(
    damaged: DamagedCluster, failure: Failpoint, where: str
) -> None:
    cluster = damaged.cluster
    broker = damaged.victim if where == "leader" else damaged.replicas()[1]
    fail(damaged, broker, failure)
    damaged.write(50)
    status = cluster.wait(
        lambda now: any("failed log" in problem for problem in now.problems), "the log has failed"
    )
    assert failure.errno in " ".join(status.problems)
    cluster.wait(lambda _: cluster.leader(damaged.topic) != broker, "another one leads")
    assert damaged.read() == damaged.acknowledged
    fail(damaged, broker)
    cluster.stop(broker)
    cluster.start(broker)
    assert_nothing_is_lost(damaged)


@pytest.mark.extended
@pytest.mark.parametrize("brokers", [[1], pytest.param([], marks=LONG)], ids=["one", "all"])
def test_heal_brings_back_the_logs_that_full_disks_have_stopped(
    damaged: DamagedCluster, brokers: list[int]
) -> None:
    """INV-15"""
    cluster = damaged.cluster
    fault = DiskFault(brokers, is_full=True)
    before = {id: incarnation(damaged, id) for id in BROKERS}
    cluster.control.run_command(c.SetFault(fault, for_ms=None if brokers else 1_000))
    damaged.write(30)
    cluster.heal()
    after = {id: incarnation(damaged, id) for id in BROKERS}
    assert [id for id in BROKERS if after[id] > before[id]] == (brokers or list(BROKERS))
    assert_nothing_is_lost(damaged)


@pytest.mark.extended
def test_a_file_size_limit_is_a_full_disk_for_the_broker_that_has_it(
    damaged: DamagedCluster,
) -> None:
    cluster = damaged.cluster
    pid = next(state.pid for state in cluster.states() if state.id == damaged.victim)
    limit = max(damaged.segments()).stat().st_size + 100_001
    hard = resource.prlimit(pid, resource.RLIMIT_FSIZE)[1]
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (limit, hard))
    damaged.write(30)
    cluster.wait(lambda _: cluster.leader(damaged.topic) != damaged.victim, "another one leads")
    assert "EFBIG" in log_of(cluster, damaged.victim)
    assert damaged.read() == damaged.acknowledged
    cluster.stop(damaged.victim)
    cluster.start(damaged.victim)
    assert_nothing_is_lost(damaged)


@pytest.mark.extended
@pytest.mark.parametrize(
    "point",
    [
        "log.append",
        "segment.roll",
        pytest.param("log.after_write_before_index", marks=LONG),
        pytest.param("index.write", marks=LONG),
        pytest.param("snapshot.before_rename", marks=LONG),
        pytest.param("log.fsync", marks=LONG),
        pytest.param("checkpoint.before_rename", marks=LONG),
    ],
)
def test_a_kill_at_a_point_between_two_operations_loses_nothing(
    damaged: DamagedCluster, point: str
) -> None:
    before = incarnation(damaged, damaged.victim)
    fail(damaged, damaged.victim, Failpoint(point, "kill"))
    damaged.write(50)
    damaged.cluster.wait(lambda _: incarnation(damaged, damaged.victim) > before, "it was killed")
    assert_nothing_is_lost(damaged)


@pytest.mark.extended
@pytest.mark.parametrize(
    "failpoint",
    [
        Failpoint("metadata.append", "short", errno="EIO", size=70),
        Failpoint("metadata.before_fsync", "kill"),
        pytest.param(Failpoint("metadata.append", "errno", errno="ENOSPC"), marks=LONG),
        pytest.param(Failpoint("metadata.after_write", "kill"), marks=LONG),
    ],
    ids=lambda f: f"{f.point}-{f.action}",
)
@pytest.mark.expects_traceback("DiskError: .*metadata log")
def test_a_coordinator_whose_disk_fails_ends_and_comes_back_with_all_it_promised(
    damaged: DamagedCluster, failpoint: Failpoint
) -> None:
    cluster = damaged.cluster
    before = incarnation(damaged, COORDINATOR)
    topics = {partition.topic for partition in cluster.status().partitions}
    fail(damaged, COORDINATOR, failpoint)
    cluster.kill(3)
    cluster.wait(lambda _: incarnation(damaged, COORDINATOR) > before, "the coordinator came back")
    fail(damaged, COORDINATOR)
    damaged.write(3)
    cluster.start(3)
    assert_nothing_is_lost(damaged)
    assert topics == {partition.topic for partition in cluster.status().partitions}


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=LONG) for n in range(1, 6))])
def test_power_loss_of_one_replica_with_lazy_flush_loses_nothing(
    damaged: DamagedCluster, seed: int
) -> None:
    """C2: min.insync.replicas - 1 may lose what was not synced."""
    cluster = damaged.cluster
    random = Random(seed)
    victim = random.choice(BROKERS)
    damaged.write(random.randint(1, 40))
    cluster.kill(victim)
    lost = damage_unsynced_files(data_dir(damaged, victim), random)
    assert any(".log" in line for line in lost), "nothing was at stake"
    damaged.write(3)
    cluster.start(victim)
    assert "after a lossy end" in log_of(cluster, victim).rpartition("starts")[2]
    assert_nothing_is_lost(damaged)


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=LONG) for n in range(1, 3))])
def test_power_loss_of_the_whole_machine_loses_nothing_where_each_record_is_flushed(
    flushed: DamagedCluster, seed: int
) -> None:
    cluster = flushed.cluster
    flushed.write(Random(seed).randint(5, 25))
    everyone = [COORDINATOR, *BROKERS]
    cluster.control.run_command(c.Kill(everyone, loses_power=True))
    cluster.start(*everyone)
    assert_nothing_is_lost(flushed)
    flushed.write(3)


@pytest.fixture(scope="module")
def flushed(live_home: Path) -> Iterator[DamagedCluster]:
    damaged = DamagedCluster("flushed", configs={"flush.messages": "1"})
    yield damaged
    damaged.cluster.close()
