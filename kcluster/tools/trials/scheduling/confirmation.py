"""Makes the reference that confirms a loss, if possible while its run still waits for late results.

Such a reference counts only once that run has ended with the loss, so a result that is merely late
changes nothing. Only a thread without a run makes it early, so `--jobs` still limits the runs.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import Future

import msgspec

from kcluster.errors import TimedOut, Unhealthy
from kcluster.tools.trials.program_checks.history import History
from kcluster.tools.trials.program_checks.options import Line
from kcluster.tools.trials.program_checks.results import Results
from kcluster.tools.trials.runs.run import RunsCancelled


class Confirmation(msgspec.Struct, kw_only=True):
    """The reference that shows whether a run's loss needs the fault."""

    history: History
    results: Results
    """The results of the run before the reference began."""
    lines: list[Line] | None
    """The required input, or None for the whole input if the run has new values."""
    finished: list[History]
    """The runs whose new values the reference checks; empty unless it has the whole input."""
    early_reference: Future[History | None] | None = None
    """Set once a free thread has begun the reference. Its result is None if that has failed."""


class EarlyConfirmation:
    """Hands the confirmation of the first run that waits for missing results to a free thread. One
    run is enough, because only the first loss is confirmed."""

    def __init__(self, run_reference: Callable[[list[Line] | None], History | None]) -> None:
        self._run_reference = run_reference
        self._lock = threading.Lock()
        self._offered: Confirmation | None = None

    def offer(self, confirmation: Confirmation) -> None:
        """Keep the confirmation, unless another run or an equivalent one has come first."""
        with self._lock:
            offered = self._offered
            if offered is None or offered.history is confirmation.history:
                self._offered = _earlier_if_valid(offered, confirmation)

    def run_offered(self) -> None:
        """Make the reference in this thread, if one is offered that no thread has begun."""
        with self._lock:
            offered = self._offered
            if offered is None or offered.early_reference:
                return
            offered.early_reference = Future()
        reference = None
        try:
            with contextlib.suppress(Unhealthy, TimedOut, RunsCancelled):
                reference = self._run_reference(offered.lines)
        finally:
            offered.early_reference.set_result(reference)

    def withdraw(self, history: History) -> Confirmation | None:
        """Remove and return the offer of a run that has ended."""
        with self._lock:
            offered = self._offered
            if offered is None or offered.history is not history:
                return None
            self._offered = None
            return offered

    def complete(self, needed: Confirmation) -> tuple[History | None, list[History]]:
        """Return the reference for a run that has ended with a loss, and the runs that it checks.
        Without a valid early reference, this thread makes one."""
        confirmation = _earlier_if_valid(self.withdraw(needed.history), needed)
        early = confirmation.early_reference
        if early and (reference := early.result()):
            return reference, confirmation.finished
        return self._run_reference(needed.lines), needed.finished


def _earlier_if_valid(earlier: Confirmation | None, later: Confirmation) -> Confirmation:
    """A reference cannot explain a value that the run has written after that reference began."""
    if earlier and (earlier.lines, earlier.results) == (later.lines, later.results):
        return earlier
    return later
