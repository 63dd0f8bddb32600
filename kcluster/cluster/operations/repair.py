"""Ends all faults of a cluster, and starts those of its processes that have exited."""

from __future__ import annotations

from kcluster.cluster.process_connections import ProcessConnections
from kcluster.observe.diagnosis.problems import ENDED
from kcluster.wire.bus import control as c


def repair(connections: ProcessConnections, timeout_ms: int | None = None) -> None:
    """End all faults, start all processes, and wait until they serve requests.

    Raises UsageError if a process does not start."""
    timeout_ms = c.Start([]).timeout_ms if timeout_ms is None else timeout_ms
    connections.control.run_command(c.Heal([], timeout_ms))
    # A broker that is starting may wait for the end of its last session.
    if ids := connections.ids_in_state(*ENDED, "starting"):
        connections.control.run_command(c.Start(ids, timeout_ms))
        # Failed logs and the schema registry could not be mended while these processes were down.
        connections.control.run_command(c.Heal([], timeout_ms))
