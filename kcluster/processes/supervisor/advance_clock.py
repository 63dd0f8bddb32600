"""Moves the clock of a running cluster forward (`core/cluster_clock.py`).

supervisor --MoveClock--> controller, which stores the jump and tells the brokers
           --MoveClock--> each running broker, which does what is due at the new time
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.basics.clock import monotonic_ms
from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import InvalidInput, UsageError
from kcluster.wire.bus import control as c
from kcluster.wire.bus.clock_moves import MoveClock
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.servers import ProcessStateName

if TYPE_CHECKING:
    from kcluster.processes.supervisor.supervisor import Supervisor

MOST_MS: Final = 100 * 365 * 86_400_000
"""How far the clock can be ahead: 100 years. Many clients cannot represent much later times."""

RETRY_MS: Final = 200
"""The interval at which `MoveClock` is sent again, because it may be lost."""


ALIVE: Final[tuple[ProcessStateName, ...]] = ("starting", "running")
"""The states in which the coordinator will respond."""


class ClockCommands:
    def __init__(
        self, supervisor: Supervisor, events_after: Callable[[int], list[ClusterEvent]]
    ) -> None:
        self._supervisor = supervisor
        self._events_after = events_after
        self._lock = asyncio.Lock()
        self._number = 0

    async def advance(self, command: c.AdvanceClock) -> c.ClockAdvanced:
        """Move the cluster's clock forward, first on the controller and then on the brokers.

        Raises UsageError when the clock cannot be moved."""
        supervisor = self._supervisor
        name = supervisor.workdir.cluster.name
        coordinator = supervisor.processes[COORDINATOR]
        deadline = monotonic_ms() + command.timeout_ms
        if coordinator.state not in ALIVE:
            repair = "resume-broker" if coordinator.state == "paused" else "start-broker"
            why = f"the coordinator keeps it, and is {coordinator.state}"
            hint = f"kcluster {repair} --coordinator -c {name}"
            raise UsageError("the clock was not moved", why, hint)
        async with self._lock:
            last_event = supervisor.recorder.next_seq - 1
            # The first response says how far the clock is ahead already.
            is_silent = await self._send_until_confirmed([COORDINATOR], 0, deadline)
            ahead_ms = coordinator.ahead_ms + command.by_ms
            if ahead_ms > MOST_MS:
                why = "it can be at most 100 years ahead"
                hint = f"kcluster clock advance 7d -c {name}"
                raise InvalidInput("the clock was not moved", why, hint)
            if is_silent or await self._send_until_confirmed([COORDINATOR], ahead_ms, deadline):
                why = f"the coordinator has not responded; it is {coordinator.state}"
                hint = f"kcluster status -c {name}"
                raise UsageError("the clock may not have been moved", why, hint)
            running = [broker.id for broker in supervisor.running_brokers()]
            # In the second round, followers delete what their leaders have deleted in the first,
            # and offsets expire that were in a transaction of another broker.
            unfinished = await self._send_until_confirmed(running, ahead_ms, deadline)
            unfinished = unfinished or await self._send_until_confirmed(running, ahead_ms, deadline)
        return c.ClockAdvanced(ahead_ms, self._events_after(last_event), unfinished)

    async def _send_until_confirmed(
        self, ids: list[int], ahead_ms: int, deadline: int
    ) -> list[int]:
        """Send `MoveClock` to these processes until all have responded.

        Brokers that exit meanwhile do not count. Returns the ids of the processes that have not
        responded in time."""
        supervisor = self._supervisor
        processes = self._supervisor.processes
        self._number += 1
        while True:
            alive = [processes[COORDINATOR], *supervisor.running_brokers()]
            waiting = [p.id for p in alive if p.id in ids and p.clock_moved != self._number]
            is_lost = COORDINATOR in waiting and processes[COORDINATOR].state not in ALIVE
            if not waiting or is_lost or monotonic_ms() >= deadline:
                return waiting
            supervisor.send(waiting, MoveClock(self._number, ahead_ms))
            await supervisor.waiters.wait_for_change(
                waiting, min(deadline, monotonic_ms() + RETRY_MS)
            )
