"""Bugs that seeds have found, each with the shortest course of events that shows it."""

from __future__ import annotations

from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.client_core.assignors import RANGE
from kcluster.guarantee_checks import groups
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.group_members import (
    GROUP_SETTINGS,
    ClassicGroupPlan,
    GroupWorkload,
    SimGroupMember,
)
from kcluster.sim.clients.sim_client import SimClient, SimProducer
from kcluster.sim.cluster import SimCluster
from kcluster.sim.state_machines import make_broker, make_controller

ORDERS = TopicPartition("orders", 0)


def cluster_with(settings: dict[str, str], configs: dict[str, str]) -> tuple[SimCluster, SimClient]:
    """A cluster of three brokers with a topic."""
    cluster = SimCluster(
        "regression", make_broker=make_broker, make_controller=make_controller, settings=settings
    )
    cluster.start_all()
    client = SimClient(cluster, "client", ClientHistory())
    client.run_task(create_topic(client, "orders", 1, 3, configs=configs))
    cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
    return cluster, client


def test_a_broker_deletes_no_records_before_it_knows_the_topics_configs() -> None:
    cluster, client = cluster_with(
        {
            "log.retention.ms": "500",
            "log.retention.check.interval.ms": "100",
            "replica.high.watermark.checkpoint.interval.ms": "100",
        },
        {"retention.ms": "-1"},
    )
    client.run_task(SimProducer(client, ORDERS, limit=5).produce_loop())
    cluster.run_until(lambda: not client.running, 10_000, "five records are written")
    cluster.run(500)  # Followers and checkpoints get the new high watermark.
    cluster.kill(COORDINATOR)
    cluster.kill(1)
    cluster.start(1)
    cluster.run(3_000)
    core: Any = cluster.processes[1].core
    assert core.replicas[ORDERS].log.log_end_offset == 5
    assert core.replicas[ORDERS].log.log_start_offset == 0


def test_the_members_before_and_after_the_expiry_of_a_group_are_not_two_owners() -> None:
    cluster, client = cluster_with(
        GROUP_SETTINGS | {"offsets.retention.check.interval.ms": "100"}, {}
    )
    history = client.history.groups
    load = GroupWorkload(cluster, {"orders": 1})
    plan = ClassicGroupPlan("g", 1, RANGE, restless=0)
    first, second = (
        SimGroupMember(
            SimClient(cluster, name, client.history), plan, ["orders"], load.coordinators
        )
        for name in ("first", "second")
    )
    load.add_member("g", first, 0)
    cluster.run_until(
        lambda: load.have_all_groups_formed, 10_000, "the first member has the partition"
    )
    first.client.is_stopped = True
    first.die()
    cluster.run(5_000)  # Its session expires. The group has no offsets, so it is deleted.
    load.add_member("g", second, 0)
    cluster.run(5_000)
    assert len(history.owners["g", 1, ORDERS]) == 2
    assert list(groups.find_anomalies(history, {})) == []
