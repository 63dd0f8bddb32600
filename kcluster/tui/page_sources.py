"""The sources from which pages fetch data in their threads: connections, and the journal."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from kcluster.processes.datadir.journal import read_events
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.tui.view import View
from kcluster.wire.bus.events import ClusterEvent

if TYPE_CHECKING:
    from kcluster.client.admin import Admin

READING_SHARE: Final = 20
"""Limits the time spent reading the journal: after a read, the next read waits this many times as
long as the last read took."""


class PageConnections:
    """The connections of a page. Each is opened at its first use, also after `close`."""

    def __init__(self, view: View, timeout_ms: int | None = None) -> None:
        """`timeout_ms` is the timeout of the admin client."""
        self._view = view
        self._timeout_ms = timeout_ms
        self._admin: Admin | None = None
        self._processes: tuple[ControlClient, BusClient] | None = None

    def admin(self) -> Admin:
        self._admin = self._admin or self._view.admin(self._timeout_ms)
        return self._admin

    def control_and_bus_clients(self) -> tuple[ControlClient, BusClient]:
        """Return the connections to the supervisor and the servers of a local cluster."""
        self._processes = self._processes or (connect(self._view.name), BusClient())
        return self._processes

    def close(self) -> None:
        for connection in filter(None, (self._admin, *(self._processes or ()))):
            connection.close()
        self._admin = self._processes = None


class CachedJournalSummary[T]:
    """A value that is computed from all stored events, and again after a relevant new event."""

    def __init__(
        self,
        compute: Callable[[list[ClusterEvent]], T],
        is_relevant: Callable[[ClusterEvent], bool],
    ) -> None:
        self._compute = compute
        self._is_relevant = is_relevant
        self._value: T | None = None
        self._read_to = 0
        """The sequence number of the last event that was read."""
        self._read_to_ms = 0
        """The latest time of these events. An emptied cluster numbers its events from 1 again."""
        self._read_again_s = 0.0

    def get(self, directory: Path, recent: Iterable[ClusterEvent]) -> T:
        """Return the value. `directory` has the journal, and `recent` the events of the view."""
        began_s = time.monotonic()
        unread = (e for e in recent if e.seq > self._read_to or e.at_ms > self._read_to_ms)
        new = filter(self._is_relevant, unread)
        if self._value is None or (began_s >= self._read_again_s and next(new, None) is not None):
            events = list(read_events(directory))
            self._read_to = events[-1].seq if events else 0
            self._read_to_ms = max((event.at_ms for event in events), default=0)
            self._value = self._compute(events)
            ended_s = time.monotonic()
            self._read_again_s = ended_s + READING_SHARE * (ended_s - began_s)
        return self._value
