"""A program attaches to a cluster, moves replicas, and restarts, adds and removes brokers."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.cluster import ClusterTimeout
from kcluster.cluster.operations.reassigner import Reassigner
from kcluster.cluster.operations.restart import rolling_restart
from kcluster.errors import ArgumentError, NotFound, NotRunning, Unhealthy, UsageError
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live


def test_an_attached_program_neither_ends_nor_resets_the_cluster(cluster: Cluster) -> None:
    cluster.topic("orders").send("book")
    with Cluster.attach(cluster.name) as attached:
        assert (attached.bootstrap, attached.port) == (cluster.bootstrap, cluster.port)
        attached.topic("orders").send("pen")
        with pytest.raises(UsageError, match="reset would delete all topics"):
            attached.reset()
    assert len(cluster.topic("orders").records(count=2)) == 2

    async def reset() -> None:
        async with AsyncCluster.attach(cluster.name, allow_reset=True) as attached:
            assert await attached.reassignments() == []
            await attached.reset()

    asyncio.run(reset())
    assert not cluster.image().topics
    with pytest.raises(NotRunning, match="there is no cluster nowhere"):
        Cluster.attach("nowhere")


def test_replicas_move_with_their_records(cluster: Cluster) -> None:
    orders = cluster.topic("orders", replication_factor=1)
    orders.send("book")
    [old] = orders.isr
    [move] = cluster.reassign("orders", from_brokers=[old], dry_run=True)
    assert (move.before, orders.isr) == ([old], [old]) and move.copy_bytes > 0
    assert cluster.reassign(("orders", 0), from_brokers=[old], throttle=10**6) == [move]
    assert orders.isr == move.target
    assert not cluster.image().configs, "the throttle is removed"
    cluster.reassign(assignment={("orders", 0): [3, 1]})
    assert (orders.partition(0).replicas, orders.leader) == ([3, 1], 3)
    assert [record.value for record in orders.records(count=1)] == [b"book"]


def test_a_move_to_a_broker_that_is_down_times_out_and_is_cancelled(cluster: Cluster) -> None:
    orders = cluster.topic("orders", replication_factor=1)
    [old] = orders.isr
    dead = cluster.kill(1 if old != 1 else 2)
    with pytest.raises(ClusterTimeout, match="1 partition not yet reassigned"):
        cluster.reassign("orders", to=[dead], timeout=0)
    assert [progress.adding for progress in cluster.reassignments()] == [[dead]]
    cluster.throttle_reassignments(1000)
    assert cluster.image().configs
    with pytest.raises(ClusterTimeout):
        cluster.wait_for_reassignments(timeout=0)
    with pytest.raises(Unhealthy, match=f"broker {dead} is killed"):
        cluster.rolling_restart()
    assert cluster.cancel_reassignments() == [("orders", 0)]
    assert orders.partition(0).replicas == [old]
    assert not cluster.image().configs
    cluster.reassign("orders", to=[dead], wait=False)
    cluster.cancel_reassignments()
    cluster.wait_for_reassignments()


@pytest.mark.extended
def test_a_wait_says_that_another_program_has_cancelled_a_reassignment(cluster: Cluster) -> None:
    [old] = cluster.topic("orders", replication_factor=1).isr
    dead = cluster.kill(1 if old != 1 else 2)
    with Cluster.attach(cluster.name) as other:
        cluster.reassign("orders", to=[dead], wait=False)
        other.cancel_reassignments()
        with pytest.raises(UsageError, match="another program has cancelled"):
            cluster.wait_for_reassignments()
        cluster.wait_for_reassignments()

        other.reassign("orders", to=[dead], wait=False)
        waiting = Reassigner(
            cluster._connection.of_thread, lambda step: other.cancel_reassignments()
        )
        with pytest.raises(UsageError, match="another program has cancelled"):
            waiting.wait_and_finalize([], 30_000)


def test_what_cannot_be_moved_raises(cluster: Cluster) -> None:
    cluster.topic("orders", replication_factor=3)
    cases: list[tuple[dict[str, Any], type[Exception], str]] = [
        ({}, ArgumentError, "reassign needs one of"),
        ({"to": [1], "balance": True}, ArgumentError, "reassign needs one of"),
        ({"replication_factor": 0}, ArgumentError, "at least 1 replica"),
        ({"to": [1, 2, 9]}, NotFound, "no broker 9"),
        ({"to": [1, 1, 2]}, UsageError, "cannot have 3 replicas on 2 brokers"),
        ({"assignment": {("orders", 5): [1]}}, NotFound, "no topic or partition orders-5"),
        ({"assignment": {("orders", 0): [9]}}, NotFound, "no broker 9"),
        ({"assignment": {("orders", 0): [2, 9]}, "dry_run": True}, NotFound, "no broker 9"),
        ({"assignment": {("orders", 0): [2, 2]}, "dry_run": True}, UsageError, "cannot have"),
        ({"assignment": {("orders", 0): []}, "dry_run": True}, UsageError, "cannot have"),
    ]
    for arguments, kind, text in cases:
        with pytest.raises(kind, match=text):
            cluster.reassign(**arguments)
    with pytest.raises(ArgumentError, match="either names of partitions or an assignment"):
        cluster.reassign("orders", assignment={("orders", 0): [1]})
    with pytest.raises(UsageError, match="broker 3 cannot be removed"):
        cluster.remove_broker(3)


def test_a_rolling_restart_that_cannot_finish_stops_no_broker(cluster: Cluster) -> None:
    before = cluster._local.control.process_states()[1:]
    with pytest.raises(NotFound, match="no broker 9"):
        cluster.rolling_restart(1, 9)
    cluster.kill(controller=True)
    with pytest.raises(Unhealthy, match="the coordinator is killed"):
        cluster.rolling_restart(timeout=1)
    assert [process.id for process in cluster.rolling_restart(0)] == [0]
    assert cluster._local.control.process_states()[1:] == before


def test_a_second_rolling_restart_is_refused_while_the_first_runs(cluster: Cluster) -> None:
    def begin_another(_: object) -> None:
        with pytest.raises(Unhealthy, match="another rolling restart"):
            cluster.rolling_restart(2)

    assert len(rolling_restart(cluster._connection.of_thread, [1], 60_000, begin_another)) == 1
    assert len(cluster.rolling_restart(2)) == 1


@pytest.mark.long
def test_a_rolling_restart_stops_no_further_broker_when_one_has_failed(cluster: Cluster) -> None:
    orders = cluster.topic("orders", replication_factor=3)

    def fail(_: object) -> None:
        cluster.kill(3)
        wait_until(lambda: 3 not in orders.partition(0).isr)

    before = cluster._local.control.process_states()[2]
    with pytest.raises(ClusterTimeout, match="broker 3 is not in the ISR"):
        rolling_restart(cluster._connection.of_thread, [1, 2], 10_000, fail)
    assert cluster._local.control.process_states()[2] == before


def test_start_and_resume_take_roles_and_unknown_roles_are_refused(cluster: Cluster) -> None:
    cluster.topic("orders", replication_factor=3)
    follower = cluster.pause(follower_of="orders", controller=False)
    assert cluster.resume(follower_of="orders") == [follower]
    cluster.pause(controller=True)
    assert cluster.resume(controller=True) == cluster.start(controller=True) == [0]
    for method in (cluster.kill, cluster.start):
        with pytest.raises(ArgumentError, match=r"no argument coordinator; .* coordinator_of"):
            method(coordinator=True)  # type: ignore[call-arg]


@pytest.mark.extended
def test_a_broker_is_replaced_and_restarted(live_home: object, tmp_path: Path) -> None:
    with Cluster(1, directory=tmp_path / "kept") as cluster:
        orders = cluster.topic("orders")
        orders.send("book")
        with pytest.raises(UsageError, match="broker 2 did not start"):
            cluster.add_broker(timeout=0)
        assert len(cluster.bootstrap.split(",")) == 2
        cluster.start(2)
        assert [move.target for move in cluster.remove_broker(1)] == [[2]]
        assert cluster.bootstrap == f"{cluster.host}:{cluster.port}"
        assert list(cluster.image().brokers) == [2]
        assert [broker.id for broker in cluster.rolling_restart()] == [2]
        assert cluster.status().brokers[0].starts == 2
        assert [record.value for record in orders.records(count=1)] == [b"book"]
        assert cluster.add_broker() == 3
        attached = Cluster.attach(cluster.name)
    with attached:
        for call in (
            attached.status,
            lambda: attached.kill(2),
            lambda: attached.remove_broker(2),
            lambda: attached.reassign(balance=True),
        ):
            with pytest.raises(NotRunning, match="its supervisor has exited"):
                call()
    with pytest.raises(NotRunning, match=cluster.name):
        Cluster.attach(cluster.name)
