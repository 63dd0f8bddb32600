"""Imitates the results that single system calls have on macOS. `macos.imitate` installs them.

Each function names its source in apple-oss-distributions/xnu, below bsd/.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import termios
from typing import Any

SYNC_LOG = "KCLUSTER_TEST_SYNC_LOG"
"""The environment variable that names a file, to which each fsync appends the inode of its file."""

POLLRDHUP = 0x2000
"""Linux reports this event when a socket can receive nothing more. macOS has no such constant."""

_fsync = os.fsync
_getpeername = socket.socket.getpeername
_isatty = os.isatty
_poll = select.poll
_sendfile = os.sendfile
_write = os.write


def imitate() -> None:
    os.process_cpu_count = os.cpu_count  # `os` does the same where sched_getaffinity is missing.
    os.fsync = _fsync_and_log
    os.isatty = _isatty_as_macos
    os.sendfile = _sendfile_as_macos  # type: ignore[assignment]
    os.write = _write_as_macos
    socket.socket.getpeername = _getpeername_as_macos  # type: ignore[method-assign, assignment]


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


# --- files --------------------------------------------------------------------------------------


def _fsync_and_log(file: Any) -> None:
    _fsync(file)
    if SYNC_LOG in os.environ:
        with open(os.environ[SYNC_LOG], "a") as log:  # noqa: PTH123
            print(os.fstat(file).st_ino, file=log)


# --- terminals ----------------------------------------------------------------------------------


def _is_closed_terminal(descriptor: int) -> bool:
    try:
        termios.tcgetattr(descriptor)
    except termios.error as error:
        return bool(error.args[0] == errno.EIO)
    return False


def _isatty_as_macos(descriptor: int) -> bool:
    """Only the type of the device counts (FIODTYPE in vfs/vfs_vnops.c). This is the case in which
    the leader of the session lives on: its exit would revoke the descriptor (kern/kern_exit.c)."""
    return _isatty(descriptor) or _is_closed_terminal(descriptor)


def _write_as_macos(descriptor: int, data: Any) -> int:
    """An empty write to an open terminal does not wait for other writes (`ttwrite` in
    kern/tty.c)."""
    if data == b"" and _isatty(descriptor):
        return 0
    return _write(descriptor, data)


# --- sockets ------------------------------------------------------------------------------------


def _is_disconnected(descriptor: int) -> bool:
    """Whether a socket can neither receive nor send any longer, as after a reset."""
    both = POLLRDHUP | select.POLLHUP
    poll = _poll()
    poll.register(descriptor, both)
    return any(events & both == both for _, events in poll.poll(0))


def _getpeername_as_macos(self: socket.socket) -> Any:
    """See `getpeername` in kern/uipc_syscalls.c."""
    if self.fileno() >= 0 and _is_disconnected(self.fileno()):
        raise _error(errno.EINVAL)
    return _getpeername(self)


def _sendfile_as_macos(target: int, *arguments: Any, **options: Any) -> int:
    """See `sendfile` in kern/uipc_syscalls.c."""
    if _is_disconnected(target):
        raise _error(errno.ENOTCONN)
    return _sendfile(target, *arguments, **options)
