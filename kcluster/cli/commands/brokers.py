"""Commands that start, stop, restart, pause, resume and add brokers."""

from __future__ import annotations

from typing import Annotated

import typer

from kcluster.basics.addresses import format_address
from kcluster.basics.command_hints import runnable
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import state_phrase
from kcluster.cli.framework import output
from kcluster.cli.framework.broker_selectors import (
    SELECTORS,
    All,
    Coordinator,
    CoordinatorOf,
    FollowersOf,
    Ids,
    LeaderOf,
    Rack,
    RandomOne,
    all_broker_ids,
    parse_selector,
)
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    optional_ms,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import TYPED, option, shared_option, value_source
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports.process_change import ProcessChangeNotes
from kcluster.cli.reports.recovery import show_log_recovery
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.process_selector import ALIVE
from kcluster.observe.diagnosis.problems import ENDED
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import VERBS, ProcessCommand, process_names
from kcluster.wire.bus import control as c

app = typer.Typer()

Timeout = Annotated[str, shared_option("--timeout TIME", "Longest time to wait.")]


def _run_process_command(connections: ProcessConnections, command: ProcessCommand) -> None:
    """Send the command, and print the state of its processes and its effects afterwards."""
    notes = ProcessChangeNotes(connections)
    with show_log_recovery(connections.control):
        done = connections.control.run_command(command)
    if done.warning:
        output.warning(done.warning)
    # A restart has reached its goal even after a kill, and a stop has not.
    ids = [id for id in done.ids if id not in done.killed or not isinstance(command, c.Stop)]
    if ids:
        output.success(f"{process_names(ids)}: {VERBS[type(command)].state}")
    notes.print(command.ids, back_after_ms=command.for_ms if isinstance(command, c.Pause) else None)


@app.command(name="start-broker")
@traits(needs_one_of=SELECTORS, example="--all")
def start_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
    timeout: Timeout = "30s",
) -> None:
    """Start brokers and wait until they are ready.

    A broker needs the coordinator for its start, so --all starts that too if a broker is down.
    While the coordinator is down, the command waits only if you give --timeout. Otherwise it fails
    at once, and the broker joins when the coordinator is back.
    After a silent kill, --timeout counts from the end of the broker's session.

    \b
    kcluster start-broker 2
    kcluster start-broker --all
    """
    selector = parse_selector(context)
    timeout_ms = parse_duration_ms(timeout)
    with ProcessConnections.for_cluster(cluster) as connections:
        process_ids = selector.resolve(connections, ENDED)
        if all:
            process_ids += all_broker_ids(connections.control)
            down = connections.ids_in_state(*ENDED, "starting")
            if COORDINATOR in down and len(down) > 1:
                process_ids.insert(0, COORDINATOR)
        process_ids = list(dict.fromkeys(process_ids))
        is_typed = value_source(context, "timeout") == TYPED
        if is_typed:
            _note_obstacles(connections.control.describe(), process_ids)
        command = c.Start(process_ids, timeout_ms, waits_for_coordinator=is_typed)
        _run_process_command(connections, command)


def _note_obstacles(description: c.Description, ids: list[int]) -> None:
    """Say what the start of these processes may have to wait for."""
    needed = [info for info in description.processes if info.state.id in (COORDINATOR, *ids)]
    if all(info.state.state == "running" for info in needed if info.state.id in ids):
        return
    for info in needed:
        if info.state.id not in ids and info.state.state != "running":
            output.note(
                f"the coordinator {state_phrase(info.state.state)}; a broker waits until it runs"
            )
    for number in sorted({number for info in needed for number in info.disabling_faults}):
        output.note(f"the start may have to wait for the end of fault {number}")


@app.command(name="stop-broker")
@traits(needs_one_of=SELECTORS, example="2")
def stop_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
    timeout: Timeout = "30s",
) -> None:
    """Shut brokers down cleanly.

    Other brokers take over as leaders of their partitions first, so that clients can continue.
    A broker that still runs after --timeout is killed, with a warning.

    \b
    kcluster stop-broker 2
    """
    selector = parse_selector(context)
    timeout_ms = parse_duration_ms(timeout)
    with ProcessConnections.for_cluster(cluster) as connections:
        process_ids = selector.resolve(connections, ALIVE)
        _run_process_command(connections, c.Stop(process_ids, timeout_ms))


@app.command(name="restart-broker")
@traits(needs_one_of=SELECTORS, example="2")
def restart_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
    timeout: Timeout = "30s",
) -> None:
    """Shut brokers down cleanly and start them again.

    A broker that still runs after --timeout is killed, with a warning.

    \b
    kcluster restart-broker 2
    """
    selector = parse_selector(context)
    timeout_ms = parse_duration_ms(timeout)
    with ProcessConnections.for_cluster(cluster) as connections:
        process_ids = selector.resolve(connections, ALIVE)
        _run_process_command(connections, c.Restart(process_ids, timeout_ms))


@app.command(name="pause-broker")
@traits(needs_one_of=SELECTORS, example="2")
def pause_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
    for_time: str | None = option("--for TIME", "Resume them after this time."),
) -> None:
    """Suspend brokers with SIGSTOP.

    A suspended broker keeps its connections, but does not respond until you resume it.

    \b
    kcluster pause-broker 2 --for 5s
    kcluster pause-broker --followers-of orders-0 --for 2s
    """
    selector = parse_selector(context)
    for_ms = optional_ms(for_time)
    with ProcessConnections.for_cluster(cluster) as connections:
        process_ids = selector.resolve(connections, ["running"])
        _run_process_command(connections, c.Pause(process_ids, for_ms))


@app.command(name="resume-broker")
@traits(needs_one_of=SELECTORS, example="--all")
def resume_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    coordinator: Coordinator = False,
    all: All = False,
    random_one: RandomOne = False,
    leader_of: LeaderOf = None,
    followers_of: FollowersOf = None,
    coordinator_of: CoordinatorOf = None,
    rack: Rack = None,
) -> None:
    """Resume paused brokers.

    \b
    kcluster resume-broker 2
    """
    selector = parse_selector(context)
    with ProcessConnections.for_cluster(cluster) as connections:
        process_ids = selector.resolve(connections, ["paused"])
        _run_process_command(connections, c.Resume(process_ids))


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
        command = runnable("kcluster reassign --balance")
        output.note(f"it has no replicas yet; to move some to it: {command}")
