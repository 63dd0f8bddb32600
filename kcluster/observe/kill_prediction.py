"""Predicts which partitions take no writes after a kill, with the controller's election. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.controller.election import ElectionRules, next_partition_state
from kcluster.core.metadata.records import PartitionChanged
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.observe.timeline.partitions import Condition, LeaderAndIsr, find_condition
from kcluster.observe.write_obstacles import ImpairedBrokers


class Prediction(NamedTuple):
    outages: list[tuple[PartitionStatus, Condition]]
    """The partitions that take no writes with acks=all when the failover is over."""
    unclean: list[PartitionStatus]
    """The partitions whose next leader is not in sync."""


def predict_kill(snapshot: ClusterSnapshot, ids: Collection[int]) -> Prediction:
    """Return the state of the cluster while these processes are down."""
    states = {broker.id: broker.state for broker in snapshot.brokers}
    states[COORDINATOR] = snapshot.coordinator.state
    down = {id for id, state in states.items() if state != "running"}.union(ids)
    unconfirmed = {broker.id for broker in snapshot.brokers if broker.awaits_confirmation}
    fenced = down.union(broker.id for broker in snapshot.brokers if broker.is_fenced)
    prediction = Prediction([], [])
    for partition in snapshot.partitions:
        after = LeaderAndIsr(0, partition.leader, partition.isr)
        if COORDINATOR not in down:
            after, is_unclean = _elect(partition, fenced)
            if is_unclean:
                prediction.unclean.append(partition)
        if condition := find_condition(partition, after, ImpairedBrokers(down, unconfirmed)):
            prediction.outages.append((partition, condition))
    return prediction


def _elect(partition: PartitionStatus, fenced: set[int]) -> tuple[LeaderAndIsr, bool]:
    """Return the state that the controller chooses, and whether its election is unclean."""
    unable = fenced.union(it.broker for it in partition.replicas if it.role == "offline")
    replicas = [replica.broker for replica in partition.replicas]
    state = PartitionChanged(
        topic_id=b"",
        partition=partition.partition,
        replicas=replicas,
        isr=[id for id in replicas if id in partition.isr],
        leader=partition.leader,
        leader_epoch=partition.leader_epoch,
        partition_epoch=0,
        elr=[id for id in replicas if id in partition.elr],
        adding=partition.adding,
        removing=partition.removing,
    )
    rules = ElectionRules(
        min_isr=partition.min_isr,
        allows_unclean=partition.allows_unclean_election,
        can_lead=lambda broker_id: broker_id not in unable,
    )
    result = next_partition_state(state, set(state.isr) - fenced, rules)
    after = state if result is None else result.state
    is_unclean = result is not None and result.elected_from == "unclean"
    return LeaderAndIsr(0, after.leader, after.isr), is_unclean
