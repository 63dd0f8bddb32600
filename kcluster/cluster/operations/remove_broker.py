"""Removes a broker from a cluster without losing a replica.

    reassign its replicas --> wait --> stop it and remove it from the cluster --> unregister it

Each step does only what is still to be done, so a second call continues after an interruption.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from kcluster.basics.wording import pluralize
from kcluster.cluster.operations import reassignment_plan
from kcluster.cluster.operations.racks import Racks
from kcluster.cluster.operations.reassign import check_brokers, usable_brokers
from kcluster.cluster.operations.reassigner import Reassigner, ReassignmentProgress
from kcluster.cluster.operations.reassignment_plan import Move
from kcluster.errors import UsageError
from kcluster.wire.bus import control as c

REMOVE_MS: Final = 70_000
"""Longest time for the supervisor to check with the controller that the broker has no replicas,
and to stop it."""


def remove_broker(
    reassigner: Reassigner,
    broker: int,
    bytes_per_s: int | None,
    timeout_ms: int,
    *,
    is_dry_run: bool,
) -> list[Move]:
    """Move the replicas of the broker to other brokers with this throttle, and remove the broker.

    Returns the moves. Raises NotFound for an unknown id, UsageError when too few other brokers run,
    and ClusterTimeout when the replicas are not moved within `timeout_ms`."""
    supervised = {process.id for process in reassigner.control.process_states() if process.id >= 0}
    check_brokers(
        [broker], supervised | reassigner.metadata_image().brokers.keys(), reassigner.cluster
    )
    moves = _plan_broker_drain(reassigner, broker)
    reassigner.start(moves, bytes_per_s, is_dry_run=is_dry_run)
    if not is_dry_run:
        reassigner.wait_and_finalize(
            moves, timeout_ms, partial(_continue_drain, reassigner, broker)
        )
        if broker in supervised:
            reassigner.control.run_command(c.RemoveBroker([broker]), REMOVE_MS)
        reassigner.unregister(broker)
    return moves


def _plan_broker_drain(reassigner: Reassigner, broker: int) -> list[Move]:
    """Return the moves that leave `broker` without replicas, besides the moves that are in
    progress."""
    image = reassigner.metadata_image()
    cluster = reassigner.cluster
    current = reassignment_plan.assignments(image)
    others = [id for id in usable_brokers(image) if id != broker]
    held = [tp for tp, ids in current.items() if broker in ids]
    if not held:
        return []
    tp = max(held, key=lambda tp: len(current[tp]))
    if len(current[tp]) > len(others):
        hint = f"kcluster start-broker --all -c {cluster}"
        if others:
            hint = (
                f"kcluster add-broker -c {cluster},"
                f" or kcluster reassign {tp.topic} --replicas {len(others)} -c {cluster}"
            )
        raise UsageError(
            f"broker {broker} cannot be removed: {tp} has {pluralize(len(current[tp]), 'replica')}",
            f"{pluralize(len(others), 'other broker')} of cluster {cluster} can take them, and a"
            " broker holds at most one replica of a partition",
            hint,
        )
    racks = Racks.from_image(image)
    targets = reassignment_plan.assign_to_brokers(current, held, others, racks=racks)
    reassigner.report_shared_racks(targets, racks)
    return reassignment_plan.diff_assignments(current, targets, reassigner.partition_sizes())


def _continue_drain(
    reassigner: Reassigner, broker: int, ongoing: list[ReassignmentProgress]
) -> bool:
    """Return whether the broker has no replicas any more.

    The broker may have been given replicas of partitions that were created meanwhile. This function
    starts to move them."""
    if moves := _plan_broker_drain(reassigner, broker):
        reassigner.alter_reassignments({move.tp: move.target for move in moves})
    return not moves and not any(broker in progress.replicas for progress in ongoing)
