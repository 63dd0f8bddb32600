"""Runs the work of many partitions in one thread. It has no clock and no socket.

The work of a partition is a generator. It yields a `Call`, and continues with the result when the
call is done. So its code reads like that of a program which waits for each response.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final, TypeVar

T = TypeVar("T")

TURNS: Final = 16
"""So many partitions at a time have records in memory. Each has up to two fetch responses, one
decoded part of a batch and one batch for the target."""

TICK_MS: Final = 100


class Stopped(Exception):
    """The work on a partition cannot go on."""

    def __init__(self, text: str, hint: str = "") -> None:
        super().__init__(text)
        self.text, self.hint = text, hint


class Call:
    """A result that may come later. If it is a `Stopped`, the `yield` raises it."""

    __slots__ = ("is_done", "on_done", "result")

    def __init__(self) -> None:
        self.is_done = False
        self.result: Any = None
        self.on_done: Callable[[], None] | None = None

    def end(self, result: Any = None) -> None:
        self.is_done, self.result = True, result
        on_done, self.on_done = self.on_done, None
        if on_done is not None:
            on_done()


Work = Generator[Call, Any, T]


class Scheduler:
    def __init__(self) -> None:
        self.now_ms = 0
        self._ready: deque[tuple[Work[Any], Call, Any]] = deque()
        """Work that can continue, the call that gets its result, and what its `yield` returns."""
        self._paused: list[Call] = []
        self._tick_ms = 0
        self._free_turns = TURNS
        self._in_line: deque[Call] = deque()

    def start(self, work: Work[Any]) -> Call:
        whole = Call()
        self._ready.append((work, whole, None))
        return whole

    def together(self, works: list[Work[T]]) -> Work[list[T]]:
        results = []
        for call in [self.start(work) for work in works]:
            results.append((yield call))
        return results

    def pause(self) -> Call:
        """Wait for up to TICK_MS. All pauses end together, so that partitions share requests."""
        if not self._paused:
            self._tick_ms = self.now_ms + TICK_MS
        self._paused.append(call := Call())
        return call

    def in_turn(self, work: Work[T]) -> Work[T]:
        """Do work that reads records, as one of at most TURNS."""
        if self._free_turns:
            self._free_turns -= 1
        else:
            self._in_line.append(turn := Call())
            yield turn
        try:
            return (yield from work)
        finally:
            if self._in_line:
                self._in_line.popleft().end()
            else:
                self._free_turns += 1

    def next_deadline(self) -> int | None:
        return 0 if self._ready else self._tick_ms if self._paused else None

    def tick(self, now_ms: int) -> None:
        self.now_ms = now_ms
        if now_ms >= self._tick_ms:
            paused, self._paused = self._paused, []
            for call in paused:
                call.end()
        while self._ready:
            self._continue(*self._ready.popleft())

    def _continue(self, work: Work[Any], whole: Call, result: Any) -> None:
        try:
            call = work.throw(result) if isinstance(result, Stopped) else work.send(result)
        except StopIteration as end:
            whole.end(end.value)
        except Stopped as stopped:
            whole.end(stopped.with_traceback(None))
        else:
            call.on_done = lambda: self._ready.append((work, whole, call.result))
            if call.is_done:
                call.end(call.result)
