"""The progress lines of `kcluster test-app`: what is done, what is left, and for how long."""

from __future__ import annotations

import contextlib
import statistics
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final

SILENCE_S: Final = 30
"""A wait is shown only when no line has come for this long."""
OVERDUE_S: Final = 30
"""While a run is this far behind its estimate, its end is unknown, and lines have only counts."""


class ProgressLog:
    """Any thread may call its methods."""

    def __init__(self, show: Callable[[str], object]) -> None:
        self._show = show
        self._lock = threading.RLock()
        self._shown_s = time.monotonic()
        self._jobs = 1
        self._done_count = 0
        self._slowdowns = [1.0]
        """The time of each finished fault, divided by its estimate."""
        self._begun_s: dict[int, float] = {}
        """For each running task, when it began its current fault."""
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
        """Note how many tasks run at a time."""
        self._jobs = jobs

    def expect(self, task: object, estimates_s: Iterable[float]) -> None:
        """Say how long each remaining fault of a task will take."""
        with self._lock:
            self._left[id(task)] = list(estimates_s)

    @contextlib.contextmanager
    def running(self, task: object) -> Iterator[None]:
        """Measure the time of a task's faults, until the end of the `with` block."""
        with self._lock:
            self._begun_s[id(task)] = time.monotonic()
        try:
            yield
        finally:
            with self._lock:
                del self._begun_s[id(task)]

    def say_done(self, task: object, text: str) -> None:
        """Show the outcome of the next fault of a task."""
        with self._lock:
            self._done_count += 1
            if left := self._left.get(id(task)):
                now_s = time.monotonic()
                self._slowdowns.append((now_s - self._begun_s[id(task)]) / left.pop(0))
                self._begun_s[id(task)] = now_s
            self.say(self._with_remainder(text))

    def _left_s(self) -> float | None:
        """Return the time until all tasks are done, or None if a run is overdue."""
        slowdown = statistics.median(self._slowdowns)
        tasks_s = {key: sum(left) * slowdown for key, left in self._left.items()}
        for key, begun_s in self._begun_s.items():
            left = self._left.get(key)
            expected_s = left[0] * slowdown if left else 0
            spent_s = time.monotonic() - begun_s
            if spent_s > expected_s + OVERDUE_S:
                return None
            if left:
                tasks_s[key] -= min(spent_s, expected_s)
        return total_s(tasks_s.values(), self._jobs)

    def _with_remainder(self, text: str) -> str:
        if not self._left:
            return text
        left_count = sum(map(len, self._left.values()))
        counts = f"{self._done_count} of {self._done_count + left_count} done"
        left_s = self._left_s()
        if not left_count or left_s is None:
            return f"[{counts}] {text}"
        return f"[{counts}, {describe_estimate(left_s)} left] {text}"


def total_s(task_seconds: Iterable[float], jobs: int) -> float:
    """Return how long tasks with these durations take, if so many run at a time."""
    seconds = list(task_seconds)
    return max([sum(seconds) / jobs, *seconds])


def describe_estimate(seconds: float) -> str:
    return f"about {max(round(seconds / 60), 1)} min"
