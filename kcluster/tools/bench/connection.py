"""Opens the plain sockets over which a benchmark sends the requests that it measures."""

from __future__ import annotations

import socket
from typing import Final

from kcluster.basics.addresses import format_address
from kcluster.client.security.settings import ClientSecurity
from kcluster.errors import (
    NotRunning,
)

CLIENT_ID: Final = "kcluster-bench"
CONNECT_S: Final = 5.0
RESPONSE_S: Final = 30.0
SOCKET_BUFFER_BYTES: Final = 4 << 20
"""Large enough for several batches in flight, so that a send rarely blocks."""

Address = tuple[str, int]
"""(host, port)"""


def open_connection(
    address: Address, security: ClientSecurity | None, timeout_s: float
) -> socket.socket:
    """Return a socket with this timeout that is ready for requests. Raises NotRunning if it cannot
    connect."""
    try:
        if security is None:
            opened = socket.create_connection(address, CONNECT_S)
        else:
            from kcluster.client.security.connection_security import open_broker_socket  # noqa: PLC0415 - it imports ssl

            opened = open_broker_socket(address, security, CONNECT_S)
    except OSError as error:
        raise NotRunning(
            f"cannot connect to {format_address(*address)}",
            error.strerror or str(error),
            "kcluster status, or kcluster up",
        ).suggesting_start() from None
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BUFFER_BYTES)
    opened.settimeout(timeout_s)
    return opened
