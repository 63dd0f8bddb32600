"""Damaged files under real brokers: found, never served, repaired from a peer, nothing lost.

All cases run on one cluster and one topic. Each case stops the broker that is preferred
to lead, damages one file of it, writes on meanwhile, starts it, and has it lead: then everything
that was ever acknowledged is read through it, or through whoever takes over, and all replicas
hold the same bytes. CI runs some cases, `make test-long` the others.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.errors import UsageError
from kcluster.observe.snapshot import ClusterSnapshot
from tests.support.live import damage
from tests.support.live.damage import ATLAS, Case, Damage
from tests.support.live.damaged_cluster import DamagedCluster, log_of

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]


@pytest.fixture(scope="module")
def damaged(live_home: Path) -> Iterator[DamagedCluster]:
    damaged = DamagedCluster("damage")
    yield damaged
    damaged.cluster.close()


def marked() -> Iterator[object]:
    """Every run damages each file once for each way in which that is found and told."""
    known_kinds = set()
    for case in ATLAS:
        kind = case.file, case.warning, case.found
        marks = [pytest.mark.long] if kind in known_kinds else []
        known_kinds.add(kind)
        yield pytest.param(case, id=case.name, marks=marks)


@pytest.mark.extended
@pytest.mark.parametrize("case", list(marked()))
def test_a_damaged_file_costs_nothing_that_was_acknowledged(
    damaged: DamagedCluster, case: Case
) -> None:
    cluster = damaged.cluster
    victim = damaged.victim
    damaged.fill_active()
    if case.file in damage.CHECKPOINTS:
        # Written by now, whatever the case before did to it.
        cluster.stop(victim)
        cluster.start(victim)
        cluster.wait_healthy()
    log_before = len(log_of(cluster, victim))
    (cluster.kill if case.is_killed else cluster.stop)(victim)
    before = damaged.directory(victim)
    kept = {path.name for path in before.parent.iterdir() if path.is_dir()}
    case.damage(damage.target(before, case.file))
    damaged.write(2)
    cluster.start(victim)
    status = cluster.wait_healthy()
    if case.found == "served":
        damaged.lead()
        assert damaged.read() == damaged.acknowledged
        status = cluster.wait(lambda now: not now.is_healthy, "the damage is found")
        assert any("failed log" in problem for problem in status.problems)
        assert cluster.leader(damaged.topic) != victim
        damaged.write(1)
        cluster.stop(victim)
        cluster.start(victim)
        status = cluster.wait_healthy()
    if case.warning:
        assert f"kind={case.warning!r}" in log_of(cluster, victim)[log_before:]
        assert status.notices
    assert not status_lacks_records(status)
    damaged.lead()
    assert damaged.read() == damaged.acknowledged
    damaged.assert_replicas_agree()
    assert {name.partition(".")[0] for name in kept} <= {
        path.name.partition(".")[0] for path in before.parent.iterdir()
    }, "something was deleted"


@pytest.mark.extended
@pytest.mark.parametrize(
    "spoil", [damage.flip(0.999), damage.cut(0.5), damage.missing], ids=lambda d: d.__name__
)
@pytest.mark.expects_traceback("CorruptLogError: .*committed")
def test_a_damaged_metadata_log_is_refused_and_left_as_it_is(
    damaged: DamagedCluster, spoil: Damage
) -> None:
    """Nobody has another copy (C4): it must not be applied, and must not be taken for an older
    or an empty one. Who lives serves on."""
    cluster = damaged.cluster
    path = max((cluster.directory / "coordinator" / "__cluster_metadata-0").glob("*.log"))
    cluster.kill(0)
    whole = path.read_bytes()
    spoil(path)
    spoiled = path.read_bytes() if path.exists() else None
    with pytest.raises(UsageError, match="did not start") as refused:
        cluster.start(0)
    assert "committed" in refused.value.why
    snapshot = cluster.status()
    assert snapshot.coordinator.state in ("failed", "starting")
    assert (path.read_bytes() if path.exists() else None) == spoiled
    damaged.write(2)
    assert damaged.read() == damaged.acknowledged
    path.write_bytes(whole)
    cluster.start(0)
    cluster.wait_healthy()
    assert damaged.read() == damaged.acknowledged


def test_a_torn_write_behind_what_was_committed_is_cut_off_the_metadata_log(
    damaged: DamagedCluster,
) -> None:
    cluster = damaged.cluster
    path = max((cluster.directory / "coordinator" / "__cluster_metadata-0").glob("*.log"))
    cluster.kill(0)
    path.write_bytes(path.read_bytes() + b"torn" * 20)
    cluster.start(0)
    cluster.wait_healthy()
    log = (cluster.directory / "logs" / "coordinator.log").read_text()
    assert "cut 80 bytes that were never committed" in log
    assert damaged.read() == damaged.acknowledged


def status_lacks_records(status: ClusterSnapshot) -> bool:
    return any(partition.may_lack_records for partition in status.partitions)
