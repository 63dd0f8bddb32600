"""Commands that start, stop, restart, pause, resume and add brokers."""

from __future__ import annotations

from typing import Annotated

import typer

from kcluster.basics.addresses import format_address
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    optional_ms,
    parse_duration_ms,
    parse_partition,
    parse_process_ids,
)
from kcluster.cli.framework.parameters import argument, option, shared_option
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports.recovery import show_log_recovery
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import VERBS, ProcessCommand, process_names
from kcluster.wire.bus import control as c

app = typer.Typer()

Ids = Annotated[list[str] | None, argument("[ID]...", "Broker ids.")]
Coordinator = Annotated[
    bool, shared_option("--coordinator", "Apply the command to the coordinator.")
]
All = Annotated[bool, shared_option("--all", "Apply the command to all brokers.")]
Timeout = Annotated[str, shared_option("--timeout TIME", "Longest time to wait.")]


def selected_ids(
    control: ControlClient, ids: list[str] | None, *, coordinator: bool = False
) -> list[int]:
    """Return the ids of the processes that the command line names."""
    return parse_process_ids(ids, all_broker_ids(control)) + ([COORDINATOR] if coordinator else [])


def require_broker_ids(
    ids: list[str] | None, command: str, *, has_other_selector: bool = False
) -> None:
    """Raise UsageError when no id is given, or when one is not valid.

    `has_other_selector` says that another option selects a broker, so that no id is needed.
    `command` is the name of the command.
    """
    parse_process_ids(ids, ())
    if not ids and not has_other_selector:
        why = "no id was given"
        raise InvalidInput(f"{command} needs the id of a broker", why, f"kcluster {command} 2")


def all_broker_ids(control: ControlClient) -> list[int]:
    return [info.state.id for info in control.describe().processes if info.state.id >= 0]


def _run_process_command(cluster: str, control: ControlClient, command: ProcessCommand) -> None:
    """Send the command, and print the state of its processes and its effects afterwards."""
    from kcluster.cli.reports.process_change import ProcessChangeNotes
    from kcluster.cluster.process_connections import ProcessConnections

    with ProcessConnections.for_cluster(cluster) as connections:
        notes = ProcessChangeNotes(connections)
        with show_log_recovery(control):
            control.run_command(command)
        output.success(f"{process_names(command.ids)}: {VERBS[type(command)].state}")
        notes.print(
            command.ids, back_after_ms=command.for_ms if isinstance(command, c.Pause) else None
        )


@app.command(name="start-broker")
@traits(needs_one_of=("ids", "all", "coordinator"), example="--all")
def start_broker(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    timeout: Timeout = "30s",
) -> None:
    """Start brokers and wait until they are ready.

    After a silent kill, --timeout counts from the end of the broker's session.

    \b
    kcluster start-broker 2
    kcluster start-broker --all
    """
    require_broker_ids(ids, "start-broker", has_other_selector=coordinator or all)
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control:
        process_ids = selected_ids(control, ids, coordinator=coordinator)
        process_ids += [id for id in all_broker_ids(control) if all and id not in process_ids]
        _run_process_command(cluster, control, c.Start(process_ids, timeout_ms))


@app.command(name="stop-broker")
@traits(needs_one_of=("ids",), example="2")
def stop_broker(
    ids: Ids = None, cluster: ClusterName = DEFAULT_CLUSTER, timeout: Timeout = "30s"
) -> None:
    """Shut brokers down cleanly.

    Other brokers take over as leaders of their partitions first, so that clients can continue.

    \b
    kcluster stop-broker 2
    """
    require_broker_ids(ids, "stop-broker")
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control:
        broker_ids = selected_ids(control, ids)
        _run_process_command(cluster, control, c.Stop(broker_ids, timeout_ms))


@app.command(name="restart-broker")
@traits(needs_one_of=("ids", "coordinator"), example="2")
def restart_broker(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    timeout: Timeout = "30s",
) -> None:
    """Shut brokers down cleanly and start them again.

    \b
    kcluster restart-broker 2
    """
    require_broker_ids(ids, "restart-broker", has_other_selector=coordinator)
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control:
        process_ids = selected_ids(control, ids, coordinator=coordinator)
        _run_process_command(cluster, control, c.Restart(process_ids, timeout_ms))


@app.command(name="pause-broker")
@traits(needs_one_of=("ids", "coordinator"), example="2")
def pause_broker(
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    followers_of: str | None = option(
        "--followers-of TOPIC-PARTITION", "Pause the running followers of this partition."
    ),
    for_time: str | None = option("--for TIME", "Resume them after this time."),
) -> None:
    """Suspend brokers with SIGSTOP.

    A suspended broker keeps its connections, but does not respond until you resume it.

    \b
    kcluster pause-broker 2 --for 5s
    kcluster pause-broker --followers-of orders-0 --for 2s
    """
    require_broker_ids(
        ids, "pause-broker", has_other_selector=coordinator or followers_of is not None
    )
    for_ms = optional_ms(for_time)
    example = "kcluster pause-broker --followers-of orders-0"
    tp = None if followers_of is None else parse_partition(followers_of, example)
    with connect(cluster) as control:
        process_ids = selected_ids(control, ids, coordinator=coordinator)
        if tp is not None:
            process_ids += [id for id in _followers_of(cluster, tp) if id not in process_ids]
        _run_process_command(cluster, control, c.Pause(process_ids, for_ms))


def _followers_of(cluster: str, tp: TopicPartition) -> list[int]:
    from kcluster.cluster import process_lookup
    from kcluster.cluster.process_connections import ProcessConnections

    with ProcessConnections.for_cluster(cluster) as connections:
        return process_lookup.followers_of(
            tp, connections.metadata_image(), connections.ids_in_state("running")
        )


@app.command(name="resume-broker")
@traits(needs_one_of=("ids", "coordinator"), example="2")
def resume_broker(
    ids: Ids = None, cluster: ClusterName = DEFAULT_CLUSTER, coordinator: Coordinator = False
) -> None:
    """Resume paused brokers.

    \b
    kcluster resume-broker 2
    """
    require_broker_ids(ids, "resume-broker", has_other_selector=coordinator)
    with connect(cluster) as control:
        _run_process_command(
            cluster, control, c.Resume(selected_ids(control, ids, coordinator=coordinator))
        )


@app.command(name="add-broker")
def add_broker(
    cluster: ClusterName = DEFAULT_CLUSTER,
    rack: str | None = option(
        "--rack NAME", "Rack of the new broker; by default the one with fewest brokers."
    ),
    timeout: Timeout = "30s",
) -> None:
    """Add a broker to a running cluster.

    The new broker has no replicas of existing partitions. To move some to it, use `kcluster
    reassign --balance`.

    \b
    kcluster add-broker
    """
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control:
        with show_log_recovery(control):
            result = control.run_command(c.AddBroker(timeout_ms, rack))
        info = next(i for i in control.describe().processes if i.state.id == result.ids[0])
        address = format_address(info.host, info.port)
        output.success(f"{process_names(result.ids)}: running on {address}")
        output.note("it has no replicas yet; to move some to it: kcluster reassign --balance")
