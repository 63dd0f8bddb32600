"""Detects forks, so that a child process does not use its parent's clients and clusters.

A forked child has a copy of every object of its parent, and shares the parent's sockets and pipes.
A copy that kept running would take responses that belong to the parent, or stop its cluster. So
each such object calls `watch_for_fork`, and its method `_after_fork_in_child` is called in the
child before it is used there.

Python calls a hook in each child that it forks. A server in C may fork without calling the hook, as
uWSGI does by default. So Linux is also asked to fill the byte `HERE[0]` of each child with 0, and
code that uses such an object checks that byte first.

A child process that is started anew, as with the start method `spawn` of `multiprocessing`, gets
its arguments pickled. `ProcessBound` refuses to be pickled.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import sys
import threading
import weakref
from typing import Any, Final, NoReturn, Protocol

from kcluster.errors import ArgumentError, InvalidInput, UsageError

MADV_WIPEONFORK: Final = 18
"""`madvise(2)`, since Linux 4.14. Python's module `mmap` does not have this constant."""


def _allocate_fork_flag() -> mmap.mmap | bytearray:
    if sys.platform != "linux":
        return bytearray([1])
    page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    with contextlib.suppress(OSError):  # An older kernel lacks this advice.
        page.madvise(MADV_WIPEONFORK)
    page[0] = 1
    return page


HERE: Final = _allocate_fork_flag()
"""`HERE[0]` is 0 in a child process until `notify_if_forked` has been called. Reading it for each
record costs much less than the system call of `os.getpid`."""


class ForkListener(Protocol):
    def _after_fork_in_child(self) -> None:
        """Called on the copy in a forked child process.

        It must close its descriptors without notifying the peer, and discard its locks, which a
        thread of the parent may hold."""
        ...


_watched: Final[weakref.WeakSet[ForkListener]] = weakref.WeakSet()
_after_fork_lock: Final = threading.Lock()


def watch_for_fork(listener: ForkListener) -> None:
    """Call `object._after_fork_in_child` in each child process that is forked from now on."""
    _watched.add(listener)


def notify_if_forked() -> None:
    """If this process was just forked, call `_after_fork_in_child` on all watched objects."""
    if HERE[0]:
        return
    with _after_fork_lock:
        if not HERE[0]:
            for watched in list(_watched):
                watched._after_fork_in_child()
            HERE[0] = 1


def _on_fork() -> None:
    HERE[0] = 0
    notify_if_forked()


os.register_at_fork(after_in_child=_on_fork)


def used_after_fork_error(instance: Any) -> UsageError:
    """Build the error for using an object of the parent in a forked child process."""
    kind = type(instance).__name__
    what = f"this {kind} belongs to the parent of this process"
    why = "a fork has copied it, and both processes cannot use its connections"
    return InvalidInput(what, why, f"create a {kind} in this process")


def not_copyable_error(object: Any) -> ArgumentError:
    """Build the error for pickling or copying an object that has connections."""
    kind = type(object).__name__
    what = f"{kind} objects cannot be copied or sent to another process"
    why = "their connections belong to this process"
    return ArgumentError(what, why, f"create the {kind} in the other process")


class ProcessBound:
    """The base class of objects that belong to the process that created them.

    No other process may use them, and they cannot be pickled or copied."""

    _was_forked = False

    def _after_fork_in_child(self) -> None:
        """Mark this object as a copy in a forked child process.

        See `ForkListener._after_fork_in_child`."""
        self._was_forked = True

    @property
    def _is_forked_copy(self) -> bool:
        notify_if_forked()
        return self._was_forked

    def __reduce_ex__(self, protocol: Any) -> NoReturn:
        raise not_copyable_error(self)
