"""Refuses connections to a ZeroMQ socket while its process is about to run out of descriptors.

libzmq accepts each connection in a thread of its own, and aborts the process when it gets no
descriptor for one on a unix socket. It can neither limit connections nor pause a listener. So when
a connection has got a descriptor of the reserve, this module ends it, and puts a socket that does
not listen in the place of the socket's file until there is room again. Clients keep trying.

That does not help when more connections than the reserve arrive in one iteration of the event loop.
"""

from __future__ import annotations

import contextlib
import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

import zmq

from kcluster.basics import open_files

if TYPE_CHECKING:
    from kcluster.world.epoll_loop import Cancellable, Loop

PAUSE_S: Final = 0.1
"""How often a process that refuses connections counts its free descriptors."""


class BusAdmission:
    """Watches the connections that a socket accepts. Close it before that socket."""

    def __init__(self, router: zmq.Socket[bytes], loop: Loop) -> None:
        self._router = router
        self._loop = loop
        self._pause: Cancellable | None = None
        self._monitor = router.get_monitor_socket(zmq.EVENT_ACCEPTED)
        self._fd = self._monitor.fileno()
        loop.add_reader(self._fd, self._check_new_connections)
        self._check_new_connections()  # The descriptor signals nothing before the first read.

    def close(self) -> None:
        self._loop.remove_reader(self._fd)
        self._check_new_connections()  # libzmq's thread may be waiting for room in the monitor.
        if self._pause is not None:
            self._pause.cancel()
        self._router.disable_monitor()
        self._monitor.close(linger=0)

    def _check_new_connections(self) -> None:
        with contextlib.suppress(zmq.Again):
            while True:
                # An event has a number of 16 bits, and then the descriptor (zmq_socket_monitor(3)).
                event, _ = self._monitor.recv_multipart(zmq.DONTWAIT)
                descriptor = int.from_bytes(event[2:], sys.byteorder)
                if open_files.is_reserved(descriptor):
                    _end_connection(descriptor)
                    self._pause_listener()

    def _pause_listener(self) -> None:
        transport, _, path = self._router.getsockopt_string(zmq.LAST_ENDPOINT).partition("://")
        if self._pause is not None or transport != "ipc":
            return
        aside = f"{path}.paused"
        # Without a file at the path, the supervisor would have the socket bound again.
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as placeholder:
            Path(path).replace(aside)
            self._pause = self._loop.call_later(PAUSE_S, self._resume_if_room, aside, path)
            placeholder.bind(path)
            sys.stderr.write(f"new connections are refused: {open_files.describe_limit()}\n")

    def _resume_if_room(self, aside: str, path: str) -> None:
        if not open_files.count_fitting(1, open_files.RESERVE):
            self._pause = self._loop.call_later(PAUSE_S, self._resume_if_room, aside, path)
            return
        self._pause = None
        with contextlib.suppress(OSError):  # Somebody has deleted the directory.
            Path(aside).replace(path)


def _end_connection(descriptor: int) -> None:
    """End a connection. libzmq then closes its descriptor, unless it has done so already."""
    with contextlib.suppress(OSError):
        connection = socket.socket(fileno=descriptor)
        try:
            connection.shutdown(socket.SHUT_RDWR)
        finally:
            connection.detach()
