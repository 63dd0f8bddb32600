"""Everything that kcluster asks psutil. No other module imports that library.

Each function returns None when its result is unknown: the process has exited or belongs to another
user, or psutil has failed. So a failure of psutil ends no command.
"""

from __future__ import annotations

import functools
import socket
from collections.abc import Callable
from types import ModuleType
from typing import Concatenate, NamedTuple


def _query[**P, T](function: Callable[Concatenate[ModuleType, P], T]) -> Callable[P, T | None]:
    """Pass psutil to the function as its first argument, and turn each exception into None.

    psutil raises more than the errors that it documents. On macOS, version 7.2.2 raises
    RuntimeError from `virtual_memory`, and SystemError from `environ` (giampaolo/psutil, issues
    2853 and 2854)."""

    @functools.wraps(function)
    def call(*arguments: P.args, **keywords: P.kwargs) -> T | None:
        try:
            import psutil  # noqa: PLC0415, TID251 - it takes 36 ms, and most commands do not need it

            return function(psutil, *arguments, **keywords)
        except Exception:
            return None

    return call


# --- the machine --------------------------------------------------------------------------------


class InterfaceAddress(NamedTuple):
    interface: str
    address: str


@_query
def available_memory_bytes(psutil: ModuleType) -> int:
    return int(psutil.virtual_memory().available)


@_query
def interface_addresses(psutil: ModuleType) -> list[InterfaceAddress]:
    """The IPv4 and IPv6 addresses of this machine."""
    return [
        InterfaceAddress(interface, address.address)
        for interface, addresses in psutil.net_if_addrs().items()
        for address in addresses
        if address.family in (socket.AF_INET, socket.AF_INET6)
    ]


@_query
def listening_pids(psutil: ModuleType) -> dict[int, int]:
    """The pid of a process that listens on each TCP port. On macOS, only root can find them."""
    return {
        connection.laddr.port: connection.pid
        for connection in psutil.net_connections("tcp")
        if connection.status == psutil.CONN_LISTEN and connection.pid
    }


@_query
def all_pids(psutil: ModuleType) -> list[int]:
    return list(psutil.pids())


# --- one process --------------------------------------------------------------------------------


@_query
def process_name(psutil: ModuleType, pid: int) -> str:
    return str(psutil.Process(pid).name())


@_query
def is_suspended(psutil: ModuleType, pid: int) -> bool:
    """Whether the process is stopped, by a signal or a debugger."""
    return psutil.Process(pid).status() in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP)


@_query
def is_active(psutil: ModuleType, pid: int) -> bool:
    """Whether the process is neither stopped nor a zombie."""
    inactive = (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP, psutil.STATUS_ZOMBIE)
    return psutil.Process(pid).status() not in inactive


@_query
def rss_bytes(psutil: ModuleType, pid: int) -> int:
    return int(psutil.Process(pid).memory_info().rss)


@_query
def cpu_time_s(psutil: ModuleType, pid: int, *, with_children: bool = False) -> float:
    """The user and system time of the process, and optionally of its children that have ended."""
    times = psutil.Process(pid).cpu_times()
    children_s = times.children_user + times.children_system if with_children else 0
    return float(times.user + times.system + children_s)


@_query
def environment_of(psutil: ModuleType, pid: int) -> dict[str, str]:
    """The variables with which the process was started."""
    return dict(psutil.Process(pid).environ())


@_query
def working_directory(psutil: ModuleType, pid: int) -> str:
    return str(psutil.Process(pid).cwd())


@_query
def open_paths(psutil: ModuleType, pid: int) -> list[str]:
    """The paths of the regular files that the process has open, with links resolved."""
    return [file.path for file in psutil.Process(pid).open_files()]


@_query
def descendant_pids(psutil: ModuleType, pid: int) -> list[int]:
    return [child.pid for child in psutil.Process(pid).children(recursive=True)]


@_query
def client_ports(psutil: ModuleType, pid: int, server_port: int) -> list[int]:
    """The local ports of the TCP connections that the process has to a server's port."""
    process = psutil.Process(pid)
    # psutil 6 has renamed this method.
    list_connections = getattr(process, "net_connections", None) or process.connections
    return [
        connection.laddr.port
        for connection in list_connections("tcp")
        if connection.raddr and connection.raddr.port == server_port
    ]
