"""`kcluster restart`: restart brokers, all at once or with `--rolling` one after another.

A rolling restart goes on to the next broker when the replicas of the last one are in sync again,
so that never more than one replica of a partition is down:

    wait until all replicas are in sync
    for each broker:  stop (leaders move to other brokers) --> start --> wait until it is in sync
"""

from __future__ import annotations

import itertools
import time
from typing import Any

import typer

from kcluster.cli import output
from kcluster.cli.brokers import brokers
from kcluster.cli.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    broker_ids,
    milliseconds,
)
from kcluster.cli.parameters import argument, flag, option
from kcluster.cli.recovery import recoveries_shown
from kcluster.errors import TimedOut, Unhealthy
from kcluster.observe.composing import read_image
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.wire import control as c

app = typer.Typer()

POLL_S = 0.02
"""Time between two checks of the ISRs."""


@app.command()
def restart(
    ids: list[str] | None = argument("[ID]...", "Broker ids; all brokers if none.", default=None),
    cluster: ClusterName = DEFAULT_CLUSTER,
    rolling: bool = flag(
        "--rolling", "Restart one broker after another, instead of all at the same time."
    ),
    timeout: str = option(
        "--timeout TIME", "Longest time for each step: stop, start, and getting in sync.", "60s"
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Restart brokers, all at once or one after another.

    With --rolling, clients can continue meanwhile: each broker is back in sync before the next one
    stops.

    \b
    kcluster restart --rolling
    kcluster restart 2 3
    """
    timeout_ms = milliseconds(timeout)
    with connect(cluster) as control, BusClient() as servers:
        chosen = broker_ids(ids) or brokers(control)
        begun = time.monotonic()
        if not rolling:
            with recoveries_shown(control):
                control.command(c.Restart(chosen, timeout_ms))
            steps = [{"id": id} for id in chosen]
        else:
            _check_all_running(control, cluster)
            _await_in_sync(control, servers, None, timeout_ms)
            steps = [_restart_one(control, servers, id, timeout_ms) for id in chosen]
        total_ms = round((time.monotonic() - begun) * 1000, 1)
    if output_format is Format.JSON:
        output.json({"schema": 1, "rolling": rolling, "ms": total_ms, "brokers": steps})
    else:
        output.tick(f"{len(steps)} broker(s) restarted in {output.duration(total_ms)}")


def _check_all_running(control: ControlClient, cluster: str) -> None:
    """Raise UsageError when a broker is not running.

    With a second broker down, partitions could have fewer replicas than `min.insync.replicas`.
    """
    for info in control.describe().processes:
        if info.state.id >= 0 and info.state.state != "running":
            raise Unhealthy(
                f"broker {info.state.id} is {info.state.state}",
                "a rolling restart needs all brokers to be running",
                f"kcluster start-broker {info.state.id} -c {cluster}",
            )


def _restart_one(
    control: ControlClient, servers: BusClient, id: int, timeout_ms: int
) -> dict[str, Any]:
    moments = [time.monotonic()]
    control.command(c.Stop([id], timeout_ms))
    moments.append(time.monotonic())
    with recoveries_shown(control):
        control.command(c.Start([id], timeout_ms))
    moments.append(time.monotonic())
    _await_in_sync(control, servers, id, timeout_ms)
    moments.append(time.monotonic())
    stop, start, sync = (
        round((later - earlier) * 1000, 1) for earlier, later in itertools.pairwise(moments)
    )
    output.note(
        f"broker {id}: stopped in {output.duration(stop)}, started in {output.duration(start)},"
        f" in sync after another {output.duration(sync)}"
    )
    return {"id": id, "stop_ms": stop, "start_ms": start, "in_sync_ms": sync}


def _await_in_sync(
    control: ControlClient, servers: BusClient, id: int | None, timeout_ms: int
) -> None:
    """Wait until broker `id` is in the ISR of each of its partitions; None means every broker.

    Raises UsageError when that takes longer than `timeout_ms`.
    """
    deadline = time.monotonic() + timeout_ms / 1000
    while True:
        missing = _missing(control, servers, id)
        if not missing:
            return
        if time.monotonic() >= deadline:
            raise TimedOut(
                f"not all replicas are in sync after {output.duration(timeout_ms)}",
                missing,
                "kcluster status",
            )
        time.sleep(POLL_S)


def _missing(control: ControlClient, servers: BusClient, id: int | None) -> str:
    """A sentence that names a replica out of sync; "" when all are in sync."""
    image = read_image(servers, control.states())
    if image is None:
        return "neither the coordinator nor a broker answers"
    for name, topic in sorted(image.topics.items()):
        for index, state in sorted(topic.partitions.items()):
            for replica in state.replicas:
                if id in (None, replica) and replica not in state.isr:
                    return f"broker {replica} is not in the ISR of {name}-{index}"
    return ""
