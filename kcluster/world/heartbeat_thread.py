"""Keeps a broker's session alive while its event loop waits, usually for the disk.

Kafka's heartbeats have a thread of their own (`BrokerLifecycleManager`). Here the loop sends them,
and this thread steps in only when one is overdue. A pause or a kill stops the thread too, and it
sends nothing over a cut link, so the controller detects those as quickly as without it. The loop
applies new faults, though, so a link that is cut during a wait stays open until the wait ends.

The loop still gets `ProcessStalled` after a wait that was longer than the session (INV-19), because
it cannot know whether the messages of this thread have arrived.
"""

from __future__ import annotations

import threading
import time
from typing import Final

from kcluster.wire.bus.servers import StillRunning
from kcluster.world.bus import Bus
from kcluster.world.turn_driver import exit_on_bug

LATE_S: Final = 0.5
"""If the thread wakes this much later than it was due, the whole process has not run."""


class HeartbeatThread(threading.Thread):
    """The thread ends with its process. It sends nothing once the bus is closed."""

    def __init__(self, bus: Bus, interval_ms: int) -> None:
        """`interval_ms` is the time between two heartbeats. It is at most a third of the session,
        so the first message of the thread comes at most two thirds of a session after the last
        heartbeat."""
        super().__init__(name="heartbeats", daemon=True)
        self._bus = bus
        self._interval_s = interval_ms / 1000
        self._woke_s = time.monotonic()
        self._woke_late_s = 0.0

    def run(self) -> None:
        try:
            self._woke_s = time.monotonic()
            while True:
                time.sleep(self._interval_s)
                now_s = time.monotonic()
                if self._is_late(now_s):
                    self._woke_late_s = now_s
                self._woke_s = now_s
                self._send_if_overdue(now_s)
        except Exception as error:
            exit_on_bug(error)

    def has_paused_since(self, since_s: float) -> bool:
        """Whether this thread, and thus the whole process, has not run at some time since then."""
        return self._is_late(time.monotonic()) or self._woke_late_s > since_s

    def _is_late(self, now_s: float) -> bool:
        return now_s - self._woke_s > self._interval_s + LATE_S

    def _send_if_overdue(self, now_s: float) -> None:
        last = self._bus.last_heartbeat
        if last is not None and now_s - last.sent_s > self._interval_s:
            self._bus.send_from_thread(StillRunning(last.broker_epoch))
