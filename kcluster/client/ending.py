"""Tells `close` whether the program ends a client normally, or because something has gone wrong."""

from __future__ import annotations

import sys
import threading
from typing import TYPE_CHECKING, Any

from kcluster.client.runners import interrupts

if TYPE_CHECKING:
    import asyncio


def is_success(exception: BaseException | None) -> bool:
    """Whether there is no exception, or only one with which the program reports success."""
    if isinstance(exception, SystemExit):
        return exception.code in (0, None)
    return exception is None


def _last_uncaught_exception() -> BaseException | None:
    """Return the exception that has ended the program, a test, or an interactive input."""
    return getattr(sys, "last_value", None)


class _Work:
    """The program's work on the records of one `poll`.

    Programs often catch Ctrl-C or a cancellation, and close their consumer afterwards. No exception
    is left by then, so the interruptions are counted."""

    def __init__(self, task: asyncio.Task[Any] | None) -> None:
        self._thread = threading.current_thread()
        self._task = task
        self._signals_before = interrupts.count_interruptions()
        self._cancellations_before = 0 if task is None else task.cancelling()
        self._uncaught_before = _last_uncaught_exception()

    def is_unfinished(self, closing_task: asyncio.Task[Any] | None) -> bool:
        has_failed = _last_uncaught_exception() not in (None, self._uncaught_before)
        return has_failed or self._is_cut_off_by_signal() or self._is_task_unfinished(closing_task)

    def _is_cut_off_by_signal(self) -> bool:
        """A signal interrupts only the main thread. The work of another thread is cut off if the
        main thread then closes the consumer without waiting for that thread."""
        if interrupts.count_interruptions() <= self._signals_before:
            return False
        is_abandoned = interrupts.is_main_thread() and self._thread.is_alive()
        return is_abandoned or self._thread is threading.main_thread()

    def _is_task_unfinished(self, closing_task: asyncio.Task[Any] | None) -> bool:
        task = self._task
        if task is None:
            return False
        if task.cancelling() > self._cancellations_before:
            return True
        if task is closing_task:
            return False
        # A task that still runs may be at work, or in `finally` with an exception that only it
        # sees, as when it awaits `shield(close())`. A task that has failed keeps its stack; calling
        # `task.exception()` would keep asyncio from logging an exception that nobody retrieves.
        if not task.done() or task.get_stack(limit=1):
            return True
        # The task may only have polled for the closing one, as in `wait_for(consumer.poll(), 5)`.
        return closing_task is not None and closing_task.cancelling() > 0


class ClientEnding:
    """Knows the exception, if there is one, during which a client is closed.

    A `with` block is given its exception. A call of `close` has to ask Python, which does not
    distinguish `finally` from `except`. So both count as an end during an exception."""

    def __init__(self) -> None:
        self._handled_at_start = sys.exception()
        """A client that lives inside an `except` clause does not end because of its exception."""
        self._has_block_ended = False
        self._exception_of_block: BaseException | None = None
        self._work: _Work | None = None

    def begin_work(self, task: asyncio.Task[Any] | None) -> None:
        """Record that this thread or task polls for records."""
        self._work = _Work(task)

    def finish_work(self) -> None:
        """Record that a loop over the consumer has reached its end."""
        self._work = None

    def has_unfinished_work(self, closing_task: asyncio.Task[Any] | None) -> bool:
        """Whether the program may not have processed all records of the last `poll`."""
        if self._work is None:
            return not self.is_normal
        return self.exception is not None or self._work.is_unfinished(closing_task)

    def end_block(self, exception: BaseException | None) -> None:
        """Record how the client's `with` block has ended."""
        self._has_block_ended = True
        self._exception_of_block = exception

    @property
    def exception(self) -> BaseException | None:
        if self._has_block_ended:
            return self._exception_of_block
        current = sys.exception()
        return None if current is self._handled_at_start else current

    @property
    def is_normal(self) -> bool:
        return is_success(self.exception)

    @property
    def is_interrupted(self) -> bool:
        """Whether the exception is Ctrl-C, or the cancellation of a task."""
        # Importing asyncio would slow down each command, and without it nothing is cancelled.
        asyncio = sys.modules.get("asyncio")
        is_cancelled = asyncio is not None and isinstance(self.exception, asyncio.CancelledError)
        return is_cancelled or isinstance(self.exception, KeyboardInterrupt)
