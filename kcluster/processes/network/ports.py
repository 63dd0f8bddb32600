"""Checks whether ports are free, and reserves ports for a cluster."""

from __future__ import annotations

import errno
import fcntl
import os
import socket
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO

from kcluster.world import platform, psutil_queries
from kcluster.world.tcp.acceptor import ABSENT

CLAIMS = "/tmp/kcluster-ports-{uid}"
"""The directory with the files that reserve ports on systems other than Linux."""


class PortReservations:
    """Reserves the ports of a cluster until it is stopped.

    So no other cluster takes a port before the brokers listen or while one of them is down.

    For each port the supervisor binds a unix socket with a name in Linux's abstract namespace
    (unix(7)). Like ports, these names are shared within a network namespace, and the kernel frees
    them when the supervisor ends for any reason. Other systems do not have such names. There the
    supervisor locks a file for each port, which other clusters of the same user respect."""

    def __init__(self) -> None:
        self._locks: dict[int, socket.socket | BinaryIO] = {}

    def reserve(self, port: int) -> bool:
        """Reserve the port. False when another cluster has reserved it."""
        if port in self._locks:
            return True
        try:
            self._locks[port] = _acquire_named_lock(port_lock_name(port))
        except OSError as error:
            return error.errno not in (errno.EADDRINUSE, errno.EWOULDBLOCK)
        return True

    def reserve_each(self, ports: Iterable[int]) -> list[int]:
        """Reserve as many of these ports as possible.

        Returns the ports that other clusters have reserved."""
        return [port for port in ports if not self.reserve(port)]

    def release(self, port: int) -> None:
        if port in self._locks:
            self._locks.pop(port).close()

    def close(self) -> None:
        """Release all ports."""
        for port in list(self._locks):
            self.release(port)


def port_lock_name(port: int) -> str:
    return f"kcluster-port-{port}"


def _acquire_named_lock(name: str) -> socket.socket | BinaryIO:
    """Take a lock with this name, which is shared between processes and held until the result is
    closed. Raises OSError when another process holds it."""
    if platform.IS_LINUX:
        lock_socket = socket.socket(socket.AF_UNIX)
        try:
            lock_socket.bind(f"\0{name}")
        except OSError:
            lock_socket.close()
            raise
        return lock_socket
    directory = Path(CLAIMS.format(uid=os.getuid()))
    directory.mkdir(mode=0o700, exist_ok=True)
    file = (directory / name.replace("/", "-")).open("ab")
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        file.close()
        raise
    return file


def port_problem(host: str, port: int, *, with_owner: bool = True) -> str | None:
    """Why a broker could not listen on `host` and `port`, or None.

    An address that this machine does not have is no problem, because brokers skip it. `with_owner`
    looks for the process that has the port, which takes long.

    Linux refuses an address when another program listens on the wildcard, and the other way round.
    macOS lets both listen (in_pcbbind in bsd/netinet/in_pcb.c of xnu), and each would get some of
    the connections. So both addresses are tried on macOS."""
    addresses = [host] if platform.IS_LINUX else [host, _overlapping_address(host)]
    for address in addresses:
        error = _bind_error(address, port)
        if error is None or error.errno in ABSENT:
            continue
        if error.errno == errno.EADDRINUSE:
            return f"is in use{describe_port_owner(port) if with_owner else ''}"
        return f"cannot be used on {address}: {error.strerror}"
    return None


def _overlapping_address(host: str) -> str:
    """Return an address whose ports conflict with the ports of `host`.

    That is the loopback address for a wildcard, and the wildcard for any other address."""
    wildcard, loopback = ("::", "::1") if ":" in host else ("0.0.0.0", "127.0.0.1")
    return loopback if host == wildcard else wildcard


def _bind_error(host: str, port: int) -> OSError | None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind((host, port))
            # With SO_REUSEADDR two sockets may bind the port, but only one can listen.
            probe.listen(1)
    except OSError as error:
        return error
    return None


def describe_port_owner(port: int) -> str:
    """The process that uses the port, as " (pid 812, java)". Empty when that cannot be found."""
    pid = (psutil_queries.listening_pids() or {}).get(port)
    if pid and (name := psutil_queries.process_name(pid)):
        return f" (pid {pid}, {name})"
    return ""
