"""The listening sockets of a broker.

A broker may listen on several addresses and ports. Each accepted connection gets a `RequestOrigin`,
which says where the client has connected to. Responses that contain broker addresses depend on it.

When the process has no file descriptor left, `accept` fails, and the client would wait in the
backlog until it times out. So one descriptor is kept in reserve. It is closed to accept the
connection, which is then closed at once, so that the client does not wait.
"""

from __future__ import annotations

import contextlib
import errno as errnos
import os
import socket
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from kcluster.basics import open_files
from kcluster.core.turn import Listener, RequestOrigin
from kcluster.world.epoll_loop import Cancellable, Loop
from kcluster.world.tcp.accept import accept_connection

BACKLOG: Final = 1024

ACCEPT_PAUSE_S = 0.1
"""How long nothing is accepted when even the reserved descriptor is gone."""

EXHAUSTED: Final = frozenset({errnos.EMFILE, errnos.ENFILE, errnos.ENOBUFS, errnos.ENOMEM})
"""Errors of `accept` that leave the connection in the backlog."""

ABSENT: Final = frozenset({errnos.EADDRNOTAVAIL, errnos.EAFNOSUPPORT})
"""Errors of `bind` for an address that this machine does not have."""

NO_DESCRIPTOR: Final = "the broker has no file descriptor for another connection"


class ListenAddress(msgspec.Struct, frozen=True):
    """An address to listen on."""

    host: str
    port: int
    """0 for any free port. Several addresses with port 0 use the same port."""
    listener: Listener = Listener()


class Acceptor:
    """Accepts connections on several addresses."""

    def __init__(
        self,
        binds: Sequence[ListenAddress],
        loop: Loop,
        on_accepted: Callable[[socket.socket, RequestOrigin], None],
        on_refused: Callable[[str, str], None],
    ) -> None:
        """Bind all addresses. Connections are accepted from `start` on.

        Raises OSError when a port is in use. An address that this machine does not have is skipped
        and added to `absent`, unless it is the only one: a broker must be able to restart after a
        network has disappeared. `on_accepted` gets each connection. `on_refused` is called for each
        connection that was closed for lack of a descriptor, with the client's address and the
        cause."""
        self._binds = binds
        self._loop = loop
        self._on_accepted = on_accepted
        self._refused = on_refused
        self._sockets: list[tuple[socket.socket, Listener]] = []
        self._pause: Cancellable | None = None
        self._has_started = False
        self._reserve = -1
        self.port = 0
        """The port of the first address."""
        self.absent: list[str] = []
        self._open_all()

    def _open_all(self) -> None:
        self.absent.clear()
        try:
            for bind in self._binds:
                try:
                    self._listen_on(bind)
                except OSError as error:
                    is_last = len(self.absent) == len(self._binds) - 1
                    if error.errno not in ABSENT or is_last:
                        raise
                    self.absent.append(bind.host)
        except OSError:
            self.close()
            raise

    def _listen_on(self, bind: ListenAddress) -> None:
        family = socket.AF_INET6 if ":" in bind.host else socket.AF_INET
        address = (bind.host, bind.port or self.port)
        # `create_server` makes IPv6 sockets that accept no IPv4 connections. Each family has its
        # own socket.
        listening = socket.create_server(address, family=family, backlog=BACKLOG)
        listening.setblocking(False)
        self._sockets.append((listening, bind.listener))
        self.port = self.port or listening.getsockname()[1]

    def start(self) -> None:
        self._has_started = True
        self._reserve = _open_reserve_descriptor()
        self._watch_sockets()

    def reopen(self) -> None:
        """Listen again, if the sockets were closed before `start`.

        Raises OSError when a port is in use."""
        if not self._sockets:
            self._open_all()
            self._watch_sockets()

    def close(self) -> None:
        """Close the listening sockets. Accepted connections stay open. May be called twice."""
        if self._pause is not None:
            self._pause.cancel()
            self._pause = None
        for listening, _ in self._sockets:
            if self._has_started:
                self._loop.remove_reader(listening.fileno())
            listening.close()
        self._sockets.clear()
        if self._reserve >= 0:
            os.close(self._reserve)
            self._reserve = -1

    def _watch_sockets(self) -> None:
        self._pause = None
        for listening, listener in self._sockets:
            self._loop.add_reader(listening.fileno(), self._accept, listening, listener)

    def _accept(self, listening: socket.socket, listener: Listener) -> None:
        """Accept one connection.

        The loop calls this once in each iteration, so that a client that opens hundreds of
        connections does not delay the requests of others."""
        try:
            accepted, client_host = accept_connection(listening)
            local = accepted.getsockname()[0]
        except OSError as error:
            # Any other error concerns only this connection, which its client has closed already.
            if error.errno in EXHAUSTED:
                self._refuse_connection(listening)
            return
        if open_files.is_reserved(accepted.fileno()):
            accepted.close()
            self._refused(client_host, NO_DESCRIPTOR)
            return
        accepted.setblocking(False)
        self._on_accepted(accepted, RequestOrigin(client_host, local, listener))

    def _refuse_connection(self, listening: socket.socket) -> None:
        """Accept and close the first connection in the backlog, with the reserved descriptor."""
        if self._reserve >= 0:
            os.close(self._reserve)
            with contextlib.suppress(OSError):
                accepted, client_host = accept_connection(listening)
                accepted.close()
                self._refused(client_host, NO_DESCRIPTOR)
            self._reserve = _open_reserve_descriptor()
        if self._reserve < 0:
            # The listening sockets stay readable, so without a pause the loop would be busy here.
            for paused, _ in self._sockets:
                self._loop.remove_reader(paused.fileno())
            self._pause = self._loop.call_later(ACCEPT_PAUSE_S, self.start)


def _open_reserve_descriptor() -> int:
    """Open a descriptor to keep in reserve. Returns -1 when there is none left."""
    try:
        return os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return -1
