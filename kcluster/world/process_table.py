"""Inspects and signals other processes of this machine, by their ids.

The functions use features of Linux, each with a fallback for other systems. With `portable=True`,
the fallback is used on Linux as well. Tests use this.
"""

from __future__ import annotations

import contextlib
import io
import math
import os
import select
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kcluster.world import psutil_queries
from kcluster.world.platform import IS_LINUX

if TYPE_CHECKING:  # most commands need neither, and the import is slow
    from asyncio import AbstractEventLoop, TimerHandle

POLL_S = 0.01
"""How often the fallback of `ProcessExitWatcher` checks whether a process has exited."""

SUSPEND_POLL_S = 0.0002
"""How often `await_suspended` checks. It is short, because the caller's other processes wait."""

_TGKILL = {"x86_64": 234, "aarch64": 131}
"""The number of tgkill(2) in 64-bit Linux (asm/unistd.h). glibc has a function only since 2.30."""


class ProcessExitWatcher:
    """Calls `on_exit(pid, status)` once, when a process has exited.

    `status` is the status of `waitpid`, or -1 when the process is not a child of this one. The exit
    status of a child is collected, so the caller must not wait for it."""

    def __init__(
        self,
        loop: AbstractEventLoop,
        pid: int,
        on_exit: Callable[[int, int], None],
        *,
        portable: bool = False,
    ) -> None:
        self.pid = pid
        self._loop = loop
        self._on_exit: Callable[[int, int], None] | None = on_exit
        self._fd = -1
        """The pidfd or kqueue descriptor, which becomes readable when the process has exited."""
        self._queue: Any = None
        """The kqueue that owns the descriptor; None for a pidfd."""
        self._poll: TimerHandle | None = None
        try:
            if not portable and hasattr(os, "pidfd_open"):
                self._fd = os.pidfd_open(pid)
            elif hasattr(select, "kqueue"):
                self._queue = _create_exit_kqueue(pid)
                self._fd = self._queue.fileno()
        except ProcessLookupError:
            # The process has ended already. Report it from the loop, not from this constructor.
            self._poll = loop.call_soon(self._check_for_exit)  # type: ignore[assignment]
            return
        except OSError:
            pass  # an old kernel, a sandbox, or no free descriptor
        if self._fd >= 0:
            loop.add_reader(self._fd, self._check_for_exit)
        else:
            self._poll = loop.call_later(POLL_S, self._check_for_exit)

    def close(self) -> None:
        """Stop watching. The caller must wait for a child that exits later."""
        self._on_exit = None
        if self._fd >= 0:
            self._loop.remove_reader(self._fd)
            if self._queue is None:
                os.close(self._fd)
            else:
                self._queue.close()
            self._fd = -1
        if self._poll is not None:
            self._poll.cancel()
            self._poll = None

    def _check_for_exit(self) -> None:
        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            # A kqueue may report the end a moment before the exit status is there. The event stays
            # in the queue, so the loop calls this method again.
            is_running = pid == 0
        except ChildProcessError:
            status = -1
            is_running = self._fd < 0 and is_alive(self.pid)
        if is_running:
            if self._fd < 0:
                self._poll = self._loop.call_later(POLL_S, self._check_for_exit)
            return
        on_exit = self._on_exit
        self.close()
        if on_exit is not None:
            on_exit(self.pid, status)


def _create_exit_kqueue(pid: int) -> Any:
    """Create a kqueue that gets an event when the process exits (kqueue(2) of macOS and the BSDs).

    Raises ProcessLookupError when it has exited already."""
    kernel: Any = select  # type checkers know these names only on macOS and BSD
    queue = kernel.kqueue()
    exit_event = kernel.kevent(
        pid,
        filter=kernel.KQ_FILTER_PROC,
        flags=kernel.KQ_EV_ADD | kernel.KQ_EV_ONESHOT,
        fflags=kernel.KQ_NOTE_EXIT,
    )
    try:
        queue.control([exit_event], 0, 0)
    except OSError:
        queue.close()
        raise
    return queue


def is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True


def _read_proc_file(pid: int, name: str) -> str:
    """Read a file about a process.

    Each status of a cluster reads two for every process, and `Path.read_text` would take twice as
    long."""
    with io.FileIO(f"/proc/{pid}/{name}") as file:
        return file.read().decode("ascii", "replace")


def _stat_fields(pid: int) -> list[str]:
    """The fields of proc_pid_stat(5) after the name, which may contain spaces. Raises OSError."""
    return _read_proc_file(pid, "stat").rpartition(")")[2].split()


def is_suspended(pid: int, *, portable: bool = False) -> bool:
    """Whether the process is stopped, by a signal or a debugger."""
    if not portable:
        try:
            return _stat_fields(pid)[0] in ("T", "t")
        except OSError, IndexError:
            if IS_LINUX:
                return False
    return bool(psutil_queries.is_suspended(pid))


def send_signal(pid: int, number: int) -> None:
    """Send a signal to a process, unless it has exited.

    On Linux, SIGSTOP also goes to each thread. The kernel gives a signal for the process to the
    main thread (`complete_signal` in kernel/signal.c), and the others run until that thread takes
    it, which it cannot while it waits for a hung disk. One SIGCONT discards the pending stop
    signals of all threads (`prepare_signal`)."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)
    if number == signal.SIGSTOP and IS_LINUX and sys.maxsize > 2**32:
        _signal_threads(pid, number)


def _signal_threads(pid: int, number: int) -> None:
    import ctypes  # noqa: PLC0415 - it takes 11 ms, and only a pause needs it

    if tgkill := _TGKILL.get(os.uname().machine):
        libc = ctypes.CDLL(None)
        with contextlib.suppress(OSError):
            for thread in os.listdir(f"/proc/{pid}/task"):  # noqa: PTH208
                libc.syscall(*map(ctypes.c_long, (tgkill, pid, int(thread), number)))


def await_suspended(pid: int, timeout_s: float = math.inf) -> bool:
    """Wait until all threads of a process that has received SIGSTOP are stopped, or until it has
    exited. Returns False after the timeout, as when a thread waits for a hung disk."""
    deadline_s = time.monotonic() + timeout_s
    while _has_active_thread(pid):
        if time.monotonic() >= deadline_s:
            return False
        time.sleep(SUSPEND_POLL_S)
    return True


def _has_active_thread(pid: int) -> bool:
    with contextlib.suppress(ChildProcessError):
        options = os.WSTOPPED | os.WEXITED | os.WNOWAIT | os.WNOHANG
        return os.waitid(os.P_PID, pid, options) is None
    # An unknown state ends the wait too. macOS suspends the process before `kill` returns (xnu:
    # `psignal_internal` in kern_sig.c).
    return bool(psutil_queries.is_active(pid))


def rss_bytes(pid: int, *, portable: bool = False) -> int:
    """The resident memory of a process, or 0 when it has exited or the figure is unknown."""
    if not portable:
        try:
            pages = _read_proc_file(pid, "statm").split()[1]
            return int(pages) * os.sysconf("SC_PAGE_SIZE")
        except OSError, IndexError, ValueError:
            if IS_LINUX:
                return 0
    return psutil_queries.rss_bytes(pid) or 0


def cpu_ms(pid: int, *, portable: bool = False) -> int:
    """The user and system time that a process has used, or 0 when it has exited or the figure is
    unknown."""
    if not portable:
        try:
            ticks = sum(map(int, _stat_fields(pid)[11:13]))
            return ticks * 1000 // os.sysconf("SC_CLK_TCK")
        except OSError, IndexError, ValueError:
            if IS_LINUX:
                return 0
    return int((psutil_queries.cpu_time_s(pid) or 0) * 1000)


def has_file_open(pid: int, path: str | Path, *, portable: bool = False) -> bool:
    """Whether the process has the file open.

    Other systems than Linux do not list open directories, so there a directory counts if it is the
    working directory. Returns False when the process has exited, or belongs to another user."""
    if not portable:
        with contextlib.suppress(OSError):
            wanted = os.stat(path)  # noqa: PTH116
            for name in os.listdir(f"/proc/{pid}/fd"):  # noqa: PTH208
                with contextlib.suppress(OSError):
                    if os.path.samestat(wanted, os.stat(f"/proc/{pid}/fd/{name}")):  # noqa: PTH116
                        return True
        if IS_LINUX:
            return False
    wanted_path = os.path.realpath(path)  # on macOS, /tmp is a link
    if Path(wanted_path).is_dir():
        return psutil_queries.working_directory(pid) == wanted_path
    return wanted_path in (psutil_queries.open_paths(pid) or [])


def kill_if_holding_file(pid: int, path: str | Path, *, portable: bool = False) -> bool:
    """Kill the process with SIGKILL if it has the file open.

    A pidfd makes sure that the signal does not reach a new process with the same pid."""
    fd = -1
    if not portable and hasattr(os, "pidfd_open"):
        with contextlib.suppress(OSError):
            fd = os.pidfd_open(pid)
    try:
        if not has_file_open(pid, path, portable=portable):
            return False
        if fd >= 0 and hasattr(signal, "pidfd_send_signal"):
            signal.pidfd_send_signal(fd, signal.SIGKILL)
        else:
            os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return False
    finally:
        if fd >= 0:
            os.close(fd)
    return True
