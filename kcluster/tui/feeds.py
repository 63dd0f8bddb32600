"""Background threads that fetch data for the screen and pass it to a callback.

carry_out   runs one action in a thread
work        calls any function in a thread
PageFeed    the data of a page, fetched again and again while the page is shown
LoadFeed    figures of a checked load, which runs in a child process
"""

from __future__ import annotations

import functools
import signal
import subprocess
import threading
from collections.abc import Callable
from typing import TypeVar

import msgspec

from kcluster import interpreter
from kcluster.chaos.published import Figures, Verdict
from kcluster.errors import KclusterError
from kcluster.tui.actions import LOAD, Action
from kcluster.tui.page import Page
from kcluster.tui.watch_feed import problem_text

T = TypeVar("T")


def carry_out(action: Action, ended: Callable[[str, str], object]) -> threading.Thread:
    """Run the action in a thread, which then calls `ended` with the error, or with "", and with
    what the action has returned if that is text."""

    def act() -> None:
        try:
            result = action.carry_out()
        except KclusterError as problem:
            ended(problem_text(problem), "")
        else:
            ended("", result if isinstance(result, str) else "")

    thread = threading.Thread(target=act, name=action.command, daemon=True)
    thread.start()
    return thread


class PageFeed(threading.Thread):
    """Calls `fetch` of a page again and again, while the page is the one that is shown."""

    def __init__(self, page: Page, do_soon: Callable[[Callable[[], object]], object]) -> None:
        """`do_soon` runs a function in the event loop."""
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
                found = page.fetch()
            except (KclusterError, OSError) as problem:
                self._tell(functools.partial(page.failed, text_of(problem)))
            else:
                self._tell(functools.partial(page.fetched, found))
            self._stops.wait(page.every_s)
        page.end_fetch()

    def _tell(self, do: Callable[[], object]) -> None:
        if not self._stops.is_set():
            self._do_soon(do)


def text_of(problem: KclusterError | OSError) -> str:
    return problem_text(problem) if isinstance(problem, KclusterError) else str(problem)


def work(
    function: Callable[[], T],
    then: Callable[[T], object],
    failed: Callable[[str], object],
    do_soon: Callable[[Callable[[], object]], object],
) -> None:
    """Call `function` in a thread, and `then` or `failed` in the event loop."""

    def act() -> None:
        try:
            found = function()
        except (KclusterError, OSError) as problem:
            do_soon(functools.partial(failed, text_of(problem)))
        else:
            do_soon(functools.partial(then, found))

    threading.Thread(target=act, name="work", daemon=True).start()


class LoadFeed(threading.Thread):
    """Runs a checked load in a child process, so that it neither slows down the screen nor ends
    with it."""

    def __init__(
        self,
        cluster: str,
        on_figures: Callable[[Figures | Verdict], object],
        on_problem: Callable[[str], object],
    ) -> None:
        super().__init__(name="load", daemon=True)
        self.report = b""
        """The final report, as `kcluster load -o json` prints it at the end."""
        self.problem = ""
        """Why there is no report."""
        self._on_figures = on_figures
        self._on_problem = on_problem
        self._process = subprocess.Popen(
            interpreter.command(
                "kcluster.cli.main", *LOAD, "-c", cluster, "-o", "json", "--progress"
            ),
            env=interpreter.environment(),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip

    @property
    def pid(self) -> int:
        return self._process.pid

    def finish(self) -> None:
        """Have it stop writing, read every replica, and report. A second call would end it at once,
        without a report."""
        self._process.send_signal(signal.SIGINT)

    def kill(self) -> None:
        """End it without a report."""
        self._process.kill()

    def run(self) -> None:
        figures, verdict = msgspec.json.Decoder(Figures), msgspec.json.Decoder(Verdict)
        with self._process as process:
            assert process.stdout is not None
            assert process.stderr is not None
            for line in process.stdout:
                if line.startswith(b'{"schema"'):
                    self.report = line
                    self._on_figures(verdict.decode(line))
                elif line.startswith(b"{"):
                    self._on_figures(figures.decode(line))
            error = process.stderr.read().decode("utf-8", "replace").split("\n", maxsplit=1)[0]
        if not self.report:
            self.problem = error or f"the load ended with exit code {process.returncode}"
            self._on_problem(self.problem)
