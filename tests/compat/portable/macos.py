"""Imitates macOS on Linux, in the current process and in the processes that kcluster starts.

    functions   those that only Linux has are removed from Python's modules
    /proc       kcluster and its tests do not find it; psutil does
    files       names that differ only in case are the same
    limits      a program starts with a soft limit of 256 open files
    sysctl      tells the id of this boot
    sockets     a loopback address and a wildcard can share a port; options of a connection that was
                reset are refused, and on IPv6 `accept` gives no address for it; 127.0.0.1 is the
                only IPv4 loopback address; unix sockets have short paths, no abstract names and no
                SOCK_SEQPACKET
    poll        watches a descriptor only for reading or writing, and reports POLLHUP for a pipe
                without a reader
    names       a reverse lookup by kcluster fails; on a real Mac it can take over 30 s
    psutil      cannot tell the available memory, nor the environment of the process 1; that of the
                system's own `sh` and `sleep` is empty
    calls       `macos_calls.py` has the rules for `isatty`, `getpeername` and `sendfile`

Not imitated: kqueue, the flush of a drive by F_FULLFSYNC, the dangers of a fork, the limits of
buffers and backlogs, psutil without root, and `sys.platform`, which other packages use as well.

Sources: apple-oss-distributions/xnu, bsd/netinet/in_pcb.c (ports), bsd/kern/uipc_socket.c
(options), bsd/netinet/tcp_usrreq.c (accept), bsd/kern/sys_generic.c (poll) and bsd/sys/un.h
(paths); mkapfs(8) (case); actions/setup-python, issue 1223 (names); giampaolo/psutil, issues 2084,
2853 and 2854.
"""

from __future__ import annotations

import builtins
import contextlib
import errno
import importlib.machinery
import io
import os
import resource
import select
import selectors
import signal
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any

from tests.compat.portable import macos_calls

LINUX_ONLY = {
    os: (
        "EFD_CLOEXEC EFD_NONBLOCK O_DIRECT O_PATH O_TMPFILE SCHED_BATCH copy_file_range eventfd "
        "eventfd_read eventfd_write fdatasync getrandom memfd_create pidfd_open posix_fadvise "
        "posix_fallocate sched_getaffinity sched_setaffinity sched_setscheduler setns splice "
        "unshare"
    ),
    select: " ".join(name for name in dir(select) if name.lower().startswith("epoll")),
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo",
    socket: "MSG_MORE SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED TCP_CORK TCP_QUICKACK",
}
"""Names of Python's modules that are missing on macOS. kcluster uses some of them."""

OPEN_FILES = 256
SOCKET_PATH_MAX = 103
TCP_CLOSE = 7
"""`TCP_INFO` begins with this state when a connection has been reset."""
TCP_LISTEN = "0A"
POLL_FILTERS = select.POLLIN | select.POLLPRI | select.POLLHUP | select.POLLOUT
"""`poll` ignores a descriptor whose mask has none of these events."""

BREAKS_PSUTIL = "KCLUSTER_TEST_BREAKS_PSUTIL"
"""With this environment variable, each call of psutil by kcluster fails."""

_open = os.open
_lstat = os.lstat
_listdir = os.listdir
_poll = select.poll
_accept = socket.socket.accept
_bind = socket.socket.bind
_setsockopt = socket.socket.setsockopt


def imitate() -> None:
    """Change this process. Call it before other modules are imported, which look for functions."""
    # Python's own event loops keep epoll, in place of kqueue.
    vars(selectors)["select"] = SimpleNamespace(**vars(select))
    vars(selectors).pop("EpollSelector", None)
    for module, names in LINUX_ONLY.items():
        for name in names.split():
            if hasattr(module, name):
                delattr(module, name)
    _imitate_files()
    macos_calls.imitate()
    socket.socket.bind = _bind_as_macos  # type: ignore[method-assign, assignment]
    socket.socket.setsockopt = _setsockopt_as_macos  # type: ignore[method-assign, assignment]
    socket.socket.accept = _accept_as_macos  # type: ignore[method-assign, assignment]
    select.poll = _PollAsMacos  # type: ignore[misc, assignment]
    for name in ("getfqdn", "gethostbyaddr", "getnameinfo"):
        setattr(socket, name, _failing_for_kcluster(getattr(socket, name), _ReverseLookupError))
    sys.meta_path.insert(0, _PsutilFinder())

    from kcluster.basics import interpreter
    from kcluster.world import platform, process_table

    platform.IS_LINUX = process_table.IS_LINUX = False
    process_table.io = SimpleNamespace(FileIO=_with_actual_path(io.FileIO))
    platform.SYSCTL = str(Path(__file__).with_name("sysctl"))
    command = interpreter.python_command
    interpreter.python_command = lambda module, *words: command(
        "tests.compat.portable.run", module, *words
    )


def limit_open_files() -> None:
    """Set the soft limit of a terminal of macOS. It is not part of `imitate`, because the processes
    that kcluster starts have raised their limit by then."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(soft, OPEN_FILES), hard))


# --- files --------------------------------------------------------------------------------------


def _imitate_files() -> None:
    for name in (
        "access", "chmod", "listdir", "lstat", "mkdir", "open", "readlink", "rmdir", "scandir",
        "stat", "statvfs", "truncate", "unlink", "utime",
    ):  # fmt: skip
        setattr(os, name, _with_actual_path(getattr(os, name)))
    os.remove = os.unlink
    for name in ("link", "rename", "replace"):
        setattr(os, name, _with_actual_paths(getattr(os, name)))
    builtins.open = io.open = _with_actual_path(io.open)


def _with_actual_path(call: Callable[..., Any]) -> Callable[..., Any]:
    def wrapped(path: Any = ".", *arguments: Any, **options: Any) -> Any:
        if options.get("dir_fd") is None:
            path = actual(path)
        return call(path, *arguments, **options)

    return wrapped


def _with_actual_paths(call: Callable[..., Any]) -> Callable[..., Any]:
    def wrapped(source: Any, target: Any, **options: Any) -> Any:
        source = actual(source)
        existing = actual(target)
        # A file can be renamed to its own name in another case.
        return call(source, target if existing == source else existing, **options)

    return wrapped


def actual(path: Any) -> Any:
    """The path of an existing file as the disk has it, whatever the case of `path`. Directories
    above a missing file are found in the same way."""
    if not isinstance(path, str | os.PathLike):
        return path
    text = os.fspath(path)
    if not isinstance(text, str):
        return path
    if f"{text}/".startswith("/proc/") and not _is_for_others():
        raise FileNotFoundError(errno.ENOENT, "macOS has no /proc", text)
    try:
        _lstat(text)
    except FileNotFoundError:
        above, _, name = text.rstrip("/").rpartition("/")
        if text.startswith("/") and not above:
            return path
        above = actual(above) if above else "."
        try:
            names = _listdir(above)
        except OSError:
            return path
        existing_name = next((other for other in names if other.lower() == name.lower()), name)
        return f"{above}/{existing_name}"
    except OSError, ValueError:
        pass
    return path


def _is_for_others() -> bool:
    """Whether neither kcluster nor its tests have made this call, or only by means of psutil."""
    frame = sys._getframe(1)
    while frame is not None:
        name = str(frame.f_globals.get("__name__"))
        if name.startswith(("kcluster.", "tests.", "psutil")) and name != __name__:
            return name.startswith("psutil")
        frame = frame.f_back  # type: ignore[assignment]
    return True


# --- sockets ------------------------------------------------------------------------------------


def _bind_as_macos(self: socket.socket, address: Any) -> None:
    if self.family == socket.AF_UNIX:
        if self.type == socket.SOCK_SEQPACKET:
            raise OSError(errno.EPROTONOSUPPORT, "macOS has no SOCK_SEQPACKET")
        if not address or address[0] in ("\0", 0):
            raise OSError(errno.ENOENT, "macOS has no abstract names of sockets")
        if len(os.fsencode(address)) > SOCKET_PATH_MAX:
            raise OSError("AF_UNIX path too long")
    elif self.family in (socket.AF_INET, socket.AF_INET6) and self.type == socket.SOCK_STREAM:
        host, port = address[:2]
        if host.startswith("127.") and host != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, "macOS has no such address")
        if port and self.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR):
            if _is_shared(self.family, host, port) and _listens(self.family, host, port):
                raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
            # With this option, Linux allows what macOS allows with SO_REUSEADDR.
            _setsockopt(self, socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    _bind(self, address)


def _is_shared(family: int, host: str, port: int) -> bool:
    """Whether another socket listens on this port, with this address or another one."""
    with socket.socket(family) as probe:
        _setsockopt(probe, socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            _setsockopt(probe, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            _bind(probe, (host, port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False


def _listens(family: int, host: str, port: int) -> bool:
    """Whether another socket listens with exactly this address."""
    [first, *_] = socket.getaddrinfo(host or None, 0, family, flags=socket.AI_PASSIVE)
    packed = socket.inet_pton(family, str(first[4][0]))
    # /proc has an address as words of 32 bits in the byte order of the machine.
    words = (packed[at : at + 4] for at in range(0, len(packed), 4))
    wanted = "".join(f"{int.from_bytes(word, sys.byteorder):08X}" for word in words)
    table = Path("/proc/self/net", "tcp6" if family == socket.AF_INET6 else "tcp")
    with io.FileIO(_open(table, os.O_RDONLY)) as file:
        lines = file.readall().decode().splitlines()[1:]
    return any(line.split()[1:4:2] == [f"{wanted}:{port:04X}", TCP_LISTEN] for line in lines)


def _is_reset(connection: socket.socket) -> bool:
    if connection.family == socket.AF_UNIX or connection.type != socket.SOCK_STREAM:
        return False
    state = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]
    return state == TCP_CLOSE and connection.getsockname()[1] != 0


def _accept_as_macos(self: socket.socket) -> tuple[socket.socket, Any]:
    accepted, address = _accept(self)
    if self.family == socket.AF_INET6 and _is_reset(accepted):
        return accepted, None
    return accepted, address


def _setsockopt_as_macos(self: socket.socket, level: int, *option: Any) -> None:
    if _is_reset(self):
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    _setsockopt(self, level, *option)


class _PollAsMacos:
    def __init__(self) -> None:
        self._poll = _poll()

    def register(self, descriptor: Any, events: int = POLL_FILTERS) -> None:
        if events & POLL_FILTERS:
            self._poll.register(descriptor, events)

    def modify(self, descriptor: Any, events: int) -> None:
        self.unregister(descriptor)
        self.register(descriptor, events)

    def unregister(self, descriptor: Any) -> None:
        with contextlib.suppress(KeyError):  # `register` has ignored it.
            self._poll.unregister(descriptor)

    def poll(self, timeout: float | None = None) -> list[tuple[int, int]]:
        results = []
        for descriptor, events in self._poll.poll(timeout):
            if events & select.POLLERR:
                results.append((descriptor, events & select.POLLIN | select.POLLHUP))
            else:
                results.append((descriptor, events))
        return results


# --- libraries ----------------------------------------------------------------------------------


class _ReverseLookupError(BaseException):
    """No handler of kcluster can hide this error."""


def _failing_for_kcluster(
    call: Callable[..., Any], error: type[BaseException]
) -> Callable[..., Any]:
    """Wrap a function, so that it fails when kcluster calls it, also through a library. The tests
    can still use it."""

    def wrapped(*arguments: Any, **options: Any) -> Any:
        frame = sys._getframe(1)
        while frame is not None:
            name = str(frame.f_globals.get("__name__"))
            if name.startswith("kcluster."):
                raise error(f"{call.__name__} fails in the imitation of macOS")
            if name.startswith("tests.") and name != __name__:
                break
            frame = frame.f_back  # type: ignore[assignment]
        return call(*arguments, **options)

    return wrapped


class _PsutilFinder(importlib.machinery.PathFinder):
    """Changes psutil once it is imported. Some tests check that it is not imported at all."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if name != "psutil":
            return None
        spec = super().find_spec(name, path, target)
        execute = spec.loader.exec_module

        def execute_and_change(module: ModuleType) -> None:
            execute(module)
            _imitate_psutil(module)

        spec.loader.exec_module = execute_and_change
        return spec


def _imitate_psutil(psutil: Any) -> None:
    real_environ = psutil.Process.environ
    failing_environ = _failing_for_kcluster(real_environ, SystemError)

    def environ(process: Any) -> Any:
        if process.name() in ("sh", "sleep"):
            return {}
        return failing_environ(process) if process.pid == 1 else real_environ(process)

    psutil.Process.environ = environ
    psutil.virtual_memory = _failing_for_kcluster(psutil.virtual_memory, RuntimeError)
    if BREAKS_PSUTIL in os.environ:
        psutil.Process.__init__ = _failing_for_kcluster(psutil.Process.__init__, SystemError)
        for name in psutil.__all__:
            if isinstance(getattr(psutil, name), FunctionType):
                setattr(psutil, name, _failing_for_kcluster(getattr(psutil, name), SystemError))
