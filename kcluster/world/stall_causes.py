"""Tells why a broker's event loop has stalled, and leaves an event that says so.

The event only informs. What a broker does after a stall depends on `ProcessStalled` alone (INV-19).
"""

from __future__ import annotations

import time
from typing import Final

from kcluster.core.traces import BrokerStalled
from kcluster.world.heartbeat_thread import HeartbeatThread
from kcluster.world.world import RealWorld

STALL_S: Final = 1.0
"""A shorter time from one turn to the next leaves no event. An idle broker has two turns in this
time, so the duration in an event can be half a second too long."""


class StallReporter:
    """Measures the time from each turn of a broker to the next, and reports the long ones."""

    def __init__(self, broker_id: int, world: RealWorld, heartbeats: HeartbeatThread) -> None:
        self._broker_id = broker_id
        self._world = world
        self._heartbeats = heartbeats
        self._turn_s = 0.0
        self._cpu_s = 0.0

    def before_turn(self, now_s: float) -> None:
        """Report a stall since the beginning of the previous turn, if there was one."""
        cpu_s = time.thread_time()
        if now_s - self._turn_s >= STALL_S and self._turn_s:
            self._report(now_s - self._turn_s, cpu_s - self._cpu_s)
        self._turn_s = now_s
        self._cpu_s = cpu_s
        self._world.disk_s = 0.0

    def _report(self, gap_s: float, busy_s: float) -> None:
        # A pause may begin in the middle of a write, which then seems to be slow.
        paused_s = self._heartbeats.paused_s_since(self._turn_s)
        disk_s = max(0.0, min(self._world.disk_s, gap_s - busy_s - paused_s))
        if disk_s >= STALL_S:
            self._world.trace([BrokerStalled(self._broker_id, int(disk_s * 1000), is_disk=True)])
        idle_s = gap_s - busy_s - disk_s
        if idle_s >= STALL_S:
            self._world.trace([BrokerStalled(self._broker_id, int(idle_s * 1000), is_disk=False)])
