"""Follows the cluster in a thread, for the TUI. The start of the TUI imports this first."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kcluster.basics.command_hints import runnable
from kcluster.errors import KclusterError, UsageError
from kcluster.observe.watch import ClusterUpdate, watch
from kcluster.processes.datadir.journal import read_events
from kcluster.supervisor_client.control import ControlTimeout
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.find import running_cluster

if TYPE_CHECKING:
    from kcluster.client.transport.connect import ConnectionTarget
    from kcluster.observe.remote.watch import ExternalWatch

AGAIN_S = 1.0
"""How often a lost connection is tried again."""


class WatchFeed(threading.Thread):
    """A thread that watches the cluster. It queues the updates until the application takes them, so
    it can start before the application."""

    def __init__(
        self, name: str, interval_ms: int = 250, external_target: ConnectionTarget | None = None
    ) -> None:
        """Create the thread.

        Raises UsageError when the cluster cannot be reached. With `external_target`, the feed
        follows that cluster at a pace that depends on its size, and `name` is only its title."""
        super().__init__(name="watch", daemon=True)
        self.external = external_target
        self._watch: ExternalWatch | None = None
        if external_target is not None:
            from kcluster.observe.remote import watch as kafka  # noqa: PLC0415 - it imports the client

            self._watch = kafka.ExternalWatch(external_target, name)
        else:
            running_cluster(name)
        self.updates: queue.SimpleQueue[ClusterUpdate | str] = queue.SimpleQueue()
        """Updates, and texts that say why there are none."""
        self.on_found: Callable[[], object] = lambda: None
        """Called after something was put into `updates`."""
        self.cluster = name
        self._interval_ms = interval_ms
        self._stops = threading.Event()

    def stop(self) -> None:
        self._stops.set()

    def set_visible_partitions(self, partitions: Sequence[tuple[str, int]]) -> None:
        """Name the partitions that are shown. Their offsets are requested more often."""
        if self._watch is not None:
            self._watch.set_visible_partitions(partitions)

    def run(self) -> None:
        if self._watch is None:
            self._follow_local()
        else:
            self._follow_external(self._watch)

    def _follow_external(self, external_watch: ExternalWatch) -> None:
        """Poll an external cluster. The same watch is kept across failures, so that it reports what
        has changed meanwhile."""
        with external_watch:
            while not self._stops.is_set():
                try:
                    self._publish(external_watch.next_update())
                except UsageError as problem:
                    self._publish(f"{problem.what}: {problem.why}")
                    self._stops.wait(AGAIN_S)

    def _follow_local(self) -> None:
        while not self._stops.is_set():
            try:
                self._follow_supervisor()
                self._stops.wait(self._interval_ms / 1000)
            except (UsageError, OSError) as problem:
                self._publish(error_text(problem))
                self._stops.wait(AGAIN_S)

    def _follow_supervisor(self) -> None:
        """Follow the cluster until another supervisor responds. The events of that one may be
        numbered from 1 again, as after `up --fresh`."""
        pid = running_cluster(self.cluster).supervisor_pid
        events = list(read_events(cluster_directory(self.cluster) / "logs"))
        after = events[-1].seq if events else 0
        with watch(self.cluster, interval_ms=self._interval_ms, after=after) as watched:
            update = watched.next_update()._replace(journal=events)
            del events
            while update.snapshot.supervisor.pid == pid and not self._stops.is_set():
                self._publish(update)
                update = watched.next_update()

    def _publish(self, update: ClusterUpdate | str) -> None:
        self.updates.put(update)
        self.on_found()


def error_text(problem: KclusterError | OSError) -> str:
    if isinstance(problem, ControlTimeout | UsageError):
        hint = f"; try: {runnable(problem.hint)}" if problem.hint else ""
        return problem.what + hint
    return str(problem)
