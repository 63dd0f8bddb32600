"""Tells `close` whether the program ends a client normally, or because of an exception."""

from __future__ import annotations

import sys


class ClientEnding:
    """Knows the exception, if there is one, during which a client is closed.

    A `with` block is given its exception. A call of `close` has to ask Python, which does not
    distinguish `finally` from `except`. So both count as an end during an exception."""

    def __init__(self) -> None:
        self._handled_at_start = sys.exception()
        """A client that lives inside an `except` clause does not end because of its exception."""
        self._has_block_ended = False
        self._exception_of_block: BaseException | None = None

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
        """Whether there is no exception, or only one with which the program reports success."""
        exception = self.exception
        if isinstance(exception, SystemExit):
            return exception.code in (0, None)
        return exception is None

    @property
    def is_interrupted(self) -> bool:
        """Whether the exception is Ctrl-C, or the cancellation of a task."""
        # Importing asyncio would slow down each command, and without it nothing is cancelled.
        asyncio = sys.modules.get("asyncio")
        is_cancelled = asyncio is not None and isinstance(self.exception, asyncio.CancelledError)
        return is_cancelled or isinstance(self.exception, KeyboardInterrupt)
