"""Lets the producers that a program has not closed deliver their records when the program ends."""

from __future__ import annotations

import atexit
import functools
import os
import sys
import weakref
from typing import Final, Protocol

from kcluster.client.runners.runner import Deadline

BRIEF_S: Final = 5.0
"""How long producers deliver at the end of the program, and during an exception."""


class OpenProducer(Protocol):
    def _deliver_at_exit(self, deadline: Deadline) -> None:
        """Deliver until the deadline, and print on standard error which records are missing."""


_producers: Final[weakref.WeakSet[OpenProducer]] = weakref.WeakSet()


def deliver_at_exit(producer: OpenProducer) -> None:
    """Call `_deliver_at_exit` at the end of this process, if the producer still exists then."""
    _producers.add(producer)
    if "multiprocessing.util" in sys.modules:
        _register_with_multiprocessing(os.getpid())


@functools.cache
def _register_with_multiprocessing(_pid: int) -> None:
    """Register once in each process, because a forked child of `multiprocessing` runs its own
    finalizers in place of those of `atexit` (`BaseProcess._bootstrap`)."""
    import multiprocessing.util  # noqa: PLC0415 - only programs that use it pay for the import

    if multiprocessing.parent_process() is not None:
        multiprocessing.util.Finalize(None, _deliver_all, exitpriority=0)


@atexit.register
def _deliver_all() -> None:
    # Python sets `last_value` when an exception ends the program. A finalizer runs before that.
    ending = getattr(sys, "last_value", None) or sys.exception()
    deadline = Deadline(0 if isinstance(ending, KeyboardInterrupt) else BRIEF_S * 1000)
    for producer in list(_producers):
        producer._deliver_at_exit(deadline)
