"""Puts a change of a partition into the traces that report it."""

from __future__ import annotations

from collections.abc import Iterator

from kcluster.basics.partitions import TopicPartition
from kcluster.core.controller.election import ElectionResult
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.traces import (
    ControllerCause,
    Elected,
    IsrExpanded,
    IsrShrunk,
    ReassignmentCancelled,
    ReassignmentCompleted,
    ReassignmentStarted,
    Trace,
    Warned,
)


def partition_traces(
    tp: TopicPartition, before: PartitionChanged, outcome: ElectionResult, cause: str
) -> Iterator[Trace]:
    """Yield the events that report a change of a partition's replicas, ISR and leader."""
    after = outcome.state
    leader = after.leader
    leader_epoch = after.leader_epoch
    if outcome.has_completed:
        cause = ControllerCause.REASSIGNED
        removed_replicas = sorted(set(before.replicas) - set(after.replicas))
        yield ReassignmentCompleted(*tp, after.replicas, removed_replicas, leader, leader_epoch)
    elif after.is_reassigning and (before.target != after.target or not before.is_reassigning):
        yield ReassignmentStarted(*tp, before.replicas, after.target, after.adding, after.removing)
    elif before.is_reassigning and not after.is_reassigning:
        yield ReassignmentCancelled(*tp, after.replicas, before.adding, leader, leader_epoch)

    if not set(before.isr) <= set(after.isr):
        yield IsrShrunk(*tp, before.isr, after.isr, cause)
    elif len(after.isr) > len(before.isr):
        yield IsrExpanded(*tp, before.isr, after.isr)

    if outcome.elected_from:
        yield Elected(*tp, before.leader, leader, leader_epoch, outcome.elected_from, cause)
    if outcome.elected_from in ("unclean", "lossy"):
        yield Warned.about(tp, f"{tp}: broker {leader} leads although records may be missing")
