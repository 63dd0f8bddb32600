"""Background threads that fetch data for the TUI and pass it to a callback.

run_in_thread   calls a function in a thread, such as an action
PageFetchThread        the data of a page, fetched again and again while the page is shown
LoadFeed        the state of all loads of the cluster, whichever page is shown
LoadRunThread        figures of a checked load, which runs in a child process
"""

from __future__ import annotations

import functools
import shlex
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.errors import KclusterError
from kcluster.processes.worker import Worker
from kcluster.tools.chaos.load.plan import DEFAULT_TOPIC, LoadPlan, LoadTask, TopicChosen
from kcluster.tools.chaos.load.status_files import PublishedFigures, PublishedVerdict, list_loads
from kcluster.tui.actions import LOAD, ClusterAction
from kcluster.tui.page import Page
from kcluster.tui.view import View
from kcluster.tui.watch_feed import error_text

if TYPE_CHECKING:
    from kcluster.tools.chaos.reports.report import LoadReport


TOPIC: Final = DEFAULT_TOPIC
FIGURES_S: Final = 0.4
"""The minimum time between two updates of the load's figures, so that its rate does not flicker."""
LOADS_S: Final = 1.0
"""How often the status files of loads are read."""


def start_action(action: ClusterAction, on_finished: Callable[[str, str], object]) -> None:
    """Run the action in a thread, and then call `on_finished(error, result)`. `error` is "" after
    a success. `result` is "" unless the action has returned a string."""

    def on_action_done(result: object) -> None:
        on_finished("", result if isinstance(result, str) else "")

    run_in_thread(
        action.carry_out, on_action_done, lambda problem: on_finished(problem, ""), lambda do: do()
    )


class PageFetchThread(threading.Thread):
    """A thread that calls a page's `fetch` repeatedly while that page is shown."""

    def __init__(self, page: Page, do_soon: Callable[[Callable[[], object]], object]) -> None:
        """Create the thread. `do_soon` runs a function in the event loop."""
        super().__init__(name=f"page {page.name}", daemon=True)
        self._page = page
        self._do_soon = do_soon
        self._stops = threading.Event()

    def stop(self) -> None:
        self._stops.set()

    def run(self) -> None:
        page = self._page
        while not self._stops.is_set():
            try:
                show_result = functools.partial(page.apply_fetched, page.fetch())
            except (KclusterError, OSError) as problem:
                show_result = functools.partial(page.show_fetch_error, error_text(problem))
            if not self._stops.is_set():
                self._do_soon(show_result)
            self._stops.wait(page.every_s)
        page.close_connections()


def run_in_thread[T](
    function: Callable[[], T],
    on_result: Callable[[T], object],
    on_error: Callable[[str], object],
    do_soon: Callable[[Callable[[], object]], object],
) -> None:
    """Call `function` in a thread, and `on_result` or `on_error` in the event loop."""

    def call_and_report() -> None:
        try:
            result = function()
        except (KclusterError, OSError) as problem:
            do_soon(functools.partial(on_error, error_text(problem)))
        else:
            do_soon(functools.partial(on_result, result))

    threading.Thread(target=call_and_report, name="work", daemon=True).start()


class LoadFeed(threading.Thread):
    """A thread that reads the status files of a local cluster's loads. It runs on all pages,
    because the file of a load that has ended is kept only for a minute."""

    def __init__(self, view: View, do_soon: Callable[[Callable[[], object]], object]) -> None:
        """Create the thread. `do_soon` runs a function in the event loop."""
        super().__init__(name="loads", daemon=True)
        self._view = view
        self._do_soon = do_soon
        self._stops = threading.Event()

    def stop(self) -> None:
        self._stops.set()

    def run(self) -> None:
        while not self._stops.is_set():
            loads = list_loads(self._view.name)
            self._do_soon(functools.partial(self._view.update_loads, loads))
            self._stops.wait(LOADS_S)


class LoadRunThread(threading.Thread):
    """Runs a load that writes records and then checks that none was lost. It runs in a worker
    process, so that it does not slow down the TUI."""

    def __init__(
        self,
        cluster: str,
        on_figures: Callable[[PublishedFigures | PublishedVerdict], object],
        on_problem: Callable[[str], object],
        on_topic: Callable[[TopicChosen], object],
    ) -> None:
        super().__init__(name="load", daemon=True)
        self.report: LoadReport | None = None
        self.problem = ""
        """The error message of a load that failed and so has no report."""
        self._on_figures = on_figures
        self._on_problem = on_problem
        self._on_topic = on_topic
        self._shown_s = 0.0
        plan = LoadPlan(
            topic=TOPIC, duration_s=None, rate=500, size=1000, settle_s=20, retention_bytes=4 << 20
        )  # as in LOAD
        command = shlex.join(["kcluster", *LOAD, "--cluster", cluster])
        task = LoadTask(plan, command, cluster, waits_for_repair=False)
        self._worker: Worker[LoadReport] = Worker(
            "load", "kcluster.tools.chaos.load.run.run_load", task
        )
        self.pid = self._worker.process.pid

    def stop_and_verify(self) -> None:
        """Have the load stop writing, read every replica, and report."""
        self._worker.request_stop()

    def kill(self) -> None:
        """End the load without a report."""
        self._worker.process.kill()

    def run(self) -> None:
        try:
            self.report = self._worker.wait_for_result(self._show_progress)
        except KclusterError as error:
            self.problem = f"error: {error}"
            self._on_problem(self.problem)
        else:
            self._on_figures(msgspec.convert(self.report, PublishedVerdict, from_attributes=True))

    def _show_progress(self, progress: object) -> None:
        from kcluster.tools.chaos.reports import report  # noqa: PLC0415 - too slow for the start of the TUI

        if isinstance(progress, TopicChosen):
            self._on_topic(progress)
        due_s = self._shown_s + FIGURES_S
        if isinstance(progress, report.LoadFigures) and progress.seconds >= due_s:
            self._shown_s = progress.seconds
            self._on_figures(msgspec.convert(progress, PublishedFigures, from_attributes=True))
