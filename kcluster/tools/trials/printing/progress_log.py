"""The progress lines of `kcluster test-app`: what is done, what is left, and for how long."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from typing import Final

SILENCE_S: Final = 30
"""A wait is shown only when no line has come for this long."""
STEADY_S: Final = 60
"""The speed of the runs so far corrects the estimates, as if this time had passed as estimated."""


class ProgressLog:
    """Any thread may call its methods."""

    def __init__(self, show: Callable[[str], object]) -> None:
        self._show = show
        self._lock = threading.RLock()
        self._shown_s = time.monotonic()
        self._begun_s = 0.0
        self._jobs = 1
        self._slowdown = 1.0
        self._done: dict[int, list[float]] = {}
        self._left: dict[int, list[float]] = {}
        """For each task, the estimates for its faults that are still to come."""

    def say(self, text: str) -> None:
        with self._lock:
            self._shown_s = time.monotonic()
            self._show(text)

    def say_waiting(self, text: str) -> None:
        """Show that a run is still alive, unless other lines show that."""
        with self._lock:
            if time.monotonic() - self._shown_s >= SILENCE_S:
                self.say(self._with_remainder(text))

    def begin(self, jobs: int) -> None:
        """Note that the tasks begin now, and how many of them run at a time."""
        self._begun_s = time.monotonic()
        self._jobs = jobs

    def expect(self, task: object, estimates_s: Iterable[float]) -> None:
        """Say how long each remaining fault of a task will take."""
        with self._lock:
            self._left[id(task)] = list(estimates_s)

    def say_done(self, task: object, text: str) -> None:
        """Show the outcome of the next fault of a task."""
        with self._lock:
            left = self._left.get(id(task))
            self._done.setdefault(id(task), []).append(left.pop(0) if left else 0)
            all_s = (sum(self._done.get(key, ())) + sum(left) for key, left in self._left.items())
            done_s = total_s(all_s, self._jobs) - self._left_s
            self._slowdown = (time.monotonic() - self._begun_s + STEADY_S) / (done_s + STEADY_S)
            self.say(self._with_remainder(text))

    @property
    def _left_s(self) -> float:
        return total_s(map(sum, self._left.values()), self._jobs)

    def _with_remainder(self, text: str) -> str:
        if not self._left:
            return text
        done_count = sum(map(len, self._done.values()))
        left_count = sum(map(len, self._left.values()))
        counts = f"{done_count} of {done_count + left_count} done"
        if not left_count:
            return f"[{counts}] {text}"
        return f"[{counts}, {describe_estimate(self._left_s * self._slowdown)} left] {text}"


def total_s(task_seconds: Iterable[float], jobs: int) -> float:
    """Return how long tasks with these durations take, if so many run at a time."""
    seconds = list(task_seconds)
    return max([sum(seconds) / jobs, *seconds])


def describe_estimate(seconds: float) -> str:
    return f"about {max(round(seconds / 60), 1)} min"
