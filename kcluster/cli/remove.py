"""`kcluster remove-broker`: move a broker's replicas to other brokers, then remove the broker.

    reassign its replicas --> wait --> stop it and remove it from the cluster --> unregister it

Each step does only what is still to be done. After an interruption, the same command continues.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import typer

from kcluster.cli import output, reassign
from kcluster.cli.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    DryRun,
    Format,
    OutputFormat,
    Throttle,
    broker_ids,
    milliseconds,
)
from kcluster.cli.parameters import argument, option
from kcluster.errors import ErrorCode, InvalidInput, UsageError
from kcluster.model import TopicPartition, counted

if TYPE_CHECKING:
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.reassignment.carry_out import Progress, Reassigner
    from kcluster.reassignment.plan import Move

app = typer.Typer()

REMOVE_MS = 70_000
"""Longest time for the supervisor to check with the coordinator that the broker has no replicas,
and to stop it."""


@app.command(name="remove-broker")
def remove_broker(
    id: str = argument("ID", "Broker id."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    throttle: Throttle = None,
    dry_run: DryRun = False,
    timeout: str = option(
        "--timeout TIME", "Longest time to wait until all replicas are moved.", "10m"
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Move a broker's replicas to other brokers, then remove it.

    When the command is interrupted, run it again to continue.

    \b
    kcluster remove-broker 4
    """
    from kcluster.supervisor_client.find import connect
    from kcluster.wire import control as c

    chosen = broker_ids([id])
    if len(chosen) != 1:
        raise InvalidInput(
            f"remove-broker {id} names several brokers",
            "brokers are removed one at a time, because the others take over their replicas",
            f"kcluster remove-broker {chosen[0]}",
        )
    [broker] = chosen
    with reassign.working(cluster) as work, connect(cluster) as control:
        states = {state.id: state for state in control.states()}
        if broker not in states and broker not in work.image().brokers:
            raise reassign.no_broker(broker, (id for id in states if id >= 0), cluster)
        plan = _plan(work.image(), broker, cluster)
        rate = reassign.throttle_rate(throttle)
        reassign.carry_out(work, plan, reassign.sizes(work), rate, output_format, is_dry=dry_run)
        if dry_run:
            return
        reassign.follow(
            work,
            plan,
            milliseconds(timeout),
            cluster,
            is_over=lambda ongoing: not _has_replicas(work, broker, ongoing),
        )
        if broker in states:
            control.command(c.RemoveBroker([broker]), REMOVE_MS)
        _unregister(work, broker, cluster)
    output.tick(f"broker {broker} is removed")


def _plan(image: ClusterImage, broker: int, cluster: str) -> list[Move]:
    """The moves that leave `broker` without replicas.

    Raises UsageError when too few other brokers are running.
    """
    from kcluster.reassignment import plan as r

    current = r.assignments(image)
    others = [each.id for each in image.alive() if each.id != broker and not each.is_shutting_down]
    held = [tp for tp, ids in current.items() if broker in ids]
    try:
        return r.moves(current, r.to_brokers(current, held, others))
    except r.TooFewBrokers:
        factor = max(len(current[tp]) for tp in held)
        tp = next(tp for tp in held if len(current[tp]) == factor)
        running = counted(len(others), "other broker")
        raise UsageError(
            f"broker {broker} cannot be removed: {tp} has {counted(factor, 'replica')}",
            f"{running} of cluster {cluster} can take them, and a broker holds at most one replica"
            " of a partition",
            f"kcluster add-broker -c {cluster},"
            f" or kcluster reassign {tp.topic} --replicas {len(others)} -c {cluster}"
            if others
            else f"kcluster start-broker --all -c {cluster}",
        ) from None


def _has_replicas(work: Reassigner, broker: int, ongoing: list[Progress]) -> bool:
    """Whether the broker still has replicas.

    It may have been given replicas of partitions that were created meanwhile. Moving these is
    started here.
    """
    from kcluster.reassignment import plan as r

    image = work.image()
    moving = {TopicPartition(each.topic, each.partition) for each in ongoing}
    left = [tp for tp, ids in r.assignments(image).items() if broker in ids and tp not in moving]
    if left:
        work.start(_plan(image, broker, work.cluster))
    return bool(left) or any(broker in each.replicas for each in ongoing)


def _unregister(work: Reassigner, broker: int, cluster: str) -> None:
    error, message = work.unregister(broker)
    if error not in (ErrorCode.NONE, ErrorCode.BROKER_ID_NOT_REGISTERED):
        raise UsageError(
            f"broker {broker} is stopped, but still registered",
            message or error.name,
            f"kcluster status -c {cluster}",
        )
