"""Accepts one TCP connection, for the brokers and for the HTTP servers."""

from __future__ import annotations

import contextlib
import socket


def accept_connection(listening: socket.socket) -> tuple[socket.socket, str]:
    """Accept a connection, set TCP_NODELAY, and return it with the IP address of its client.

    Raises OSError, which can also mean that the client has reset the connection already."""
    accepted, address = listening.accept()
    if address is None:
        # On IPv6, macOS gives no address for a connection that is already reset (xnu:
        # `tcp6_usr_accept`, and dotnet/runtime, issue 121848).
        accepted.close()
        raise ConnectionAbortedError
    with contextlib.suppress(OSError):
        # macOS refuses options (EINVAL) once the client has reset the connection. The next read
        # then shows its end.
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return accepted, address[0]
