"""Keeps a broker's session alive while its event loop waits, usually for the disk.

Kafka's heartbeats have a thread of their own (`BrokerLifecycleManager`). Here the loop sends them,
and this thread steps in only when one is overdue. A pause or a kill stops the thread too, and it
sends nothing over a cut link, so the controller detects those as quickly as without it. The loop
applies new faults, though, so a link that is cut during a wait stays open until the wait ends. Only
the loop learns the address of a restarted controller, so that controller fences a waiting broker.

The loop still gets `ProcessStalled` after a wait that was longer than the session (INV-19), because
it cannot know whether the messages of this thread have arrived.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from typing import Final

from kcluster.wire.bus.servers import StillRunning
from kcluster.world.bus import Bus
from kcluster.world.turn_driver import exit_on_bug

LATE_S: Final = 0.5
"""If the thread wakes this much later than it was due, the whole process has not run."""

PAUSES_KEPT: Final = 16
"""How many pauses the thread remembers. Only those within one turn of the loop are needed."""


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
        self._pauses: deque[tuple[float, float]] = deque(maxlen=PAUSES_KEPT)
        """The times of the last waking before each pause of the process, and the first after it."""
        self._lock = threading.Lock()

    def run(self) -> None:
        try:
            self._woke_s = time.monotonic()
            while True:
                time.sleep(self._interval_s)
                now_s = time.monotonic()
                self.note_waking(now_s)
                self._send_if_overdue(now_s)
        except Exception as error:
            exit_on_bug(error)

    def note_waking(self, now_s: float) -> None:
        with self._lock:
            if self._is_late(now_s):
                self._pauses.append((self._woke_s, now_s))
            self._woke_s = now_s

    def paused_s_since(self, since_s: float) -> float:
        """Return for how long the whole process has not run since then. Each pause counts from the
        last waking before it, so the result can be one interval too long."""
        now_s = time.monotonic()
        with self._lock:
            pauses = list(self._pauses)
            if self._is_late(now_s):
                pauses.append((self._woke_s, now_s))
        return sum(end_s - max(begin_s, since_s) for begin_s, end_s in pauses if end_s > since_s)

    def _is_late(self, now_s: float) -> bool:
        return now_s - self._woke_s > self._interval_s + LATE_S

    def _send_if_overdue(self, now_s: float) -> None:
        last = self._bus.last_heartbeat
        if last is not None and now_s - last.sent_s > self._interval_s:
            self._bus.send_from_thread(StillRunning(last.broker_epoch))
