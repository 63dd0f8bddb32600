"""The rolling restart, during which at most one replica of a partition is down.

for each broker:  wait until all replicas are in sync --> stop (leaders move to other brokers)
                  --> start --> wait until it is in sync
"""

from __future__ import annotations

import fcntl
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.process_ids import COORDINATOR, bus_address_of_id
from kcluster.basics.wording import format_duration
from kcluster.cluster.operations.reassign import check_brokers
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.process_lookup import partition_states
from kcluster.cluster.timeout_error import ClusterTimeout
from kcluster.cluster.user_warnings import warn_caller
from kcluster.errors import Unhealthy
from kcluster.observe.diagnosis.texts import explain_problems, format_way_back_of
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.process_commands import new_command_id, process_names
from kcluster.wire.bus import control as c

POLL_S: Final = 0.02
"""Time between two checks of the ISRs."""


class RestartedBroker(msgspec.Struct, frozen=True):
    """How long each step took in the restart of one broker."""

    id: int
    stop_ms: float
    start_ms: float
    in_sync_ms: float
    """Time from the end of the start until the broker was in the ISR of all its partitions."""

    @property
    def _broker_id(self) -> int:
        return self.id


def rolling_restart(
    connections: ProcessConnections,
    ids: Sequence[int],
    timeout_ms: int,
    on_step: Callable[[RestartedBroker], None],
    warn: Callable[[str], None] = warn_caller,
) -> list[RestartedBroker]:
    """Restart these brokers one after another; without `ids`, all brokers. `warn` gets a text about
    each broker that had to be killed.

    Before it stops a broker, it raises NotFound for an unknown id, and Unhealthy when a broker or
    the controller is not running, or when another rolling restart is in progress. Raises TimedOut
    when a step takes longer than `timeout_ms`."""
    control = connections.control
    name = connections.control.name
    command_id = new_command_id()

    def stop(id: int) -> None:
        if warning := control.run_command(c.Stop([id], timeout_ms, command_id)).warning:
            warn(warning)

    with (cluster_directory(name) / "logs" / "restart.lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Unhealthy(
                f"another rolling restart of cluster {name} is in progress",
                "with a second one, two brokers could be down at the same time",
                f"kcluster status -c {name}",
            ) from None
        restarted = []
        for id in _processes_to_restart(connections, ids):
            # Another broker may have failed since the last step.
            _await_in_sync(connections, None, timeout_ms)
            stop_ms = _measure_call_ms(stop, id)
            start_ms = _measure_call_ms(control.run_command, c.Start([id], timeout_ms))
            in_sync_ms = _measure_call_ms(_await_in_sync, connections, id, timeout_ms)
            restarted.append(RestartedBroker(id, stop_ms, start_ms, in_sync_ms))
            on_step(restarted[-1])
        return restarted


def _processes_to_restart(connections: ProcessConnections, ids: Sequence[int]) -> Sequence[int]:
    """Return `ids`, or all brokers if there are none.

    Raises NotFound for an unknown id, and Unhealthy when a process that the restart needs is not
    running."""
    control = connections.control
    states = {process.id: process.state for process in control.process_states()}
    brokers = [id for id in states if id != COORDINATOR]
    chosen = [bus_address_of_id(id, brokers) for id in ids] or brokers
    check_brokers([id for id in chosen if id != COORDINATOR], brokers, control.name)
    # With a second broker down, partitions could have fewer replicas than `min.insync.replicas`.
    # A broker needs the controller to register, unless the controller is the first process to be
    # restarted.
    needed_ids = brokers if chosen[0] == COORDINATOR else list(states)
    for id in needed_ids:
        if states[id] != "running":
            needed = "it" if id == COORDINATOR else "all brokers"
            raise Unhealthy(
                f"{process_names([id])} is {states[id]}",
                f"a rolling restart needs {needed} to be running",
                format_way_back_of(id, connections.snapshot()),
            )
    return ids or brokers


def _measure_call_ms(step: Callable[..., object], *arguments: object) -> float:
    """Call `step` with these arguments, and return how long the call took."""
    started_s = clock.monotonic()
    step(*arguments)
    return round((clock.monotonic() - started_s) * 1000, 1)


def _await_in_sync(connections: ProcessConnections, id: int | None, timeout_ms: int) -> None:
    """Wait until broker `id` is in the ISR of each of its partitions; None means every broker."""
    for _ in clock.attempts_within(timeout_ms / 1000, POLL_S):
        if not (why := _why_out_of_sync(connections, id)):
            return
    what = f"not all replicas are in sync after {format_duration(timeout_ms)}"
    problems, hint = explain_problems(connections.snapshot())
    raise ClusterTimeout(what, f"{why}; {problems}", hint)


def _why_out_of_sync(connections: ProcessConnections, id: int | None) -> str:
    """Return a sentence that names a replica that is out of sync; "" when all are in sync."""
    try:
        states = partition_states(connections.metadata_image())
    except Unhealthy as error:
        return error.why
    for tp, state in states.items():
        for replica in state.replicas:
            if id in (None, replica) and replica not in state.isr:
                return f"broker {replica} is not in the ISR of {tp}"
    return ""
