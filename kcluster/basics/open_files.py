"""The limit of open files (RLIMIT_NOFILE) of this process.

    kcluster's own processes        call `raise_limit` first: `cli/main.py`, `interpreter.py`
    users' programs that they run   get the user's limit back: `processes/user_programs.py`
    a program that imports kcluster keeps its limit

A program must not inherit the raised limit: select(2) fails with descriptors from 1024 on, and a
test should find the leaks that it finds without kcluster.

libzmq aborts the process when it gets no descriptor for a new context or for a connection to a unix
socket (4.3.5: epoll.cpp, ipc_listener.cpp). So connections never get the last `RESERVE` of them.

This module imports almost nothing, because `kcluster up` starts its supervisor before all else.
"""

from __future__ import annotations

import os
import resource
import sys

TYPE_CHECKING = False  # not imported from `typing`, which would delay the start of the supervisor
if TYPE_CHECKING:
    from kcluster.errors import UsageError

WANTED = 10_240 if sys.platform == "darwin" else 65_536
"""The soft limit that kcluster's processes set. macOS accepts a higher one, but may not grant more
than OPEN_MAX (its setrlimit(2), and kern.maxfilesperproc)."""

RESERVE = 16
"""How many descriptors stay free for libzmq, and for files that are open for a moment."""

HARD_LIMIT_HINT = f"ulimit -Hn {WANTED}, as root or in limits.conf"

_user_limit: int | None = None
"""The soft limit that the user has set, once `raise_limit` has been called."""


def raise_limit(user_soft_limit: int | None = None) -> None:
    """Raise the soft limit to `WANTED`, or to the hard limit if that is lower.

    `user_soft_limit` is the `user_limit` of the parent, if that is a process of kcluster."""
    global _user_limit  # noqa: PLW0603 - the limit belongs to the whole process
    _user_limit = user_limit() if user_soft_limit is None else user_soft_limit
    if limit() < (target := reachable_limit()):
        try:
            _set_soft_limit(target)
        except OSError, ValueError:  # A sandbox may forbid the call.
            return


def limit() -> int:
    """The number of descriptors that this process may have."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return WANTED if soft == resource.RLIM_INFINITY else soft


def reachable_limit() -> int:
    """The limit to which `raise_limit` raises a lower one."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    return WANTED if hard == resource.RLIM_INFINITY else min(WANTED, hard)


def user_limit() -> int:
    """The soft limit that the user has set, as setrlimit(2) takes it."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft if _user_limit is None else _user_limit


def is_raised() -> bool:
    """Whether this process has another soft limit than the user has set."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft != user_limit()


def _set_soft_limit(soft: int) -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def is_reserved(descriptor: int) -> bool:
    """Whether a new connection with this descriptor has to be refused.

    The system gives out the lowest free number, so all lower ones are in use."""
    return descriptor >= limit() - RESERVE


def count_fitting(wanted: int, descriptors_each: int) -> int:
    """Return for how many of `wanted` tasks this process has descriptors besides the reserve."""
    free_count = 0
    # The highest numbers are the last to be used, so that this search is usually short.
    for descriptor in reversed(range(limit())):
        try:
            os.get_inheritable(descriptor)
        except OSError:
            free_count += 1
            if free_count == RESERVE + wanted * descriptors_each:
                break
    return max(free_count - RESERVE, 0) // descriptors_each


def describe_limit() -> str:
    """Return the sentence that names the limit as a cause."""
    return f"the limit of open files is {limit()}"


def limit_hint() -> str:
    """Return how the user can raise the limit of this process."""
    target = reachable_limit()
    return f"ulimit -Sn {target}" if limit() < target else HARD_LIMIT_HINT


def describe_fewer_jobs(jobs: int, wanted: int) -> str:
    """Return the message for a command that runs fewer jobs at a time than it would."""
    return f"{describe_limit()}, so --jobs is {jobs} instead of {wanted}; try {limit_hint()}"


def exhausted_error() -> UsageError:
    """Return the error for a process that has run out of descriptors."""
    from kcluster.errors import UsageError  # noqa: PLC0415 - see the module's docstring

    return UsageError("this process has too many open files", describe_limit(), limit_hint())
