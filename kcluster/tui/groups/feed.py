"""Fetches the groups in a thread for as long as the TUI is open, whichever page it shows."""

from __future__ import annotations

import functools
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.errors import KclusterError
from kcluster.tui.view import View
from kcluster.tui.watch_feed import error_text

if TYPE_CHECKING:
    from kcluster.tui.groups.fetcher import GroupFetcher
    from kcluster.tui.groups.watch import GroupWatch

LOOK_S: Final = 0.25
"""How often the feed checks whether the cluster can have groups, until it can."""
LATE_S: Final = 3.0
"""When a fetch takes longer than this, the lags that it would replace no longer count as known."""


class GroupFeed(threading.Thread):
    def __init__(self, view: View, do_soon: Callable[[Callable[[], object]], object]) -> None:
        """Create the thread. `do_soon` runs a function in the event loop."""
        super().__init__(name="groups", daemon=True)
        self._view = view
        self._do_soon = do_soon
        self._stops = threading.Event()

    def stop(self) -> None:
        self._stops.set()

    def run(self) -> None:
        while not self._is_needed():
            if self._stops.wait(LOOK_S):
                return
        from kcluster.tui.groups.fetcher import GroupFetcher  # noqa: PLC0415 - imports the client

        fetcher = GroupFetcher(self._view)
        while not self._stops.is_set():
            self.fetch_once(fetcher)
            self._stops.wait(fetcher.every_s)
        fetcher.connections.close()

    def _is_needed(self) -> bool:
        """Whether a page shows groups, or the cluster can have any. A local cluster creates its
        offsets topic for the first group. An external cluster may hide that topic."""
        view = self._view
        if view.snapshot is None:
            return False
        if view.is_external or view.groups is not None:
            return True
        return any(partition.topic == OFFSETS_TOPIC for partition in view.partitions)

    def fetch_once(self, fetcher: GroupFetcher) -> None:
        groups = self._view.groups
        timer = threading.Timer(LATE_S, self._report, ["the group coordinators respond late"])
        timer.start()
        try:
            fetched = fetcher.fetch(() if groups is None else groups.shown_names)
        except (KclusterError, OSError) as problem:
            fetcher.connections.close()
            self._report(error_text(problem))
        else:
            self._change(lambda watch: watch.apply_fetched(fetched, fetched.snapshot))
        finally:
            timer.cancel()

    def _report(self, problem: str) -> None:
        at_ms = int(time.monotonic() * 1000)
        self._change(lambda watch: watch.apply_problem(problem, at_ms))

    def _change(self, change: Callable[[GroupWatch], None]) -> None:
        self._do_soon(functools.partial(self._change_unless_frozen, change))

    def _change_unless_frozen(self, change: Callable[[GroupWatch], None]) -> None:
        if not self._view.is_frozen:
            change(self._view.group_watch())
