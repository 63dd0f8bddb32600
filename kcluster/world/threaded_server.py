"""The base of the small HTTP servers that give each connection a thread."""

from __future__ import annotations

import socket
import socketserver
import sys
from typing import Any

from kcluster.world.tcp.accept import accept_connection


class ThreadedServer(socketserver.ThreadingTCPServer):
    """A TCP server that prints nothing when a client resets its connection."""

    daemon_threads = True

    def get_request(self) -> tuple[socket.socket, tuple[str, int]]:
        connection, client_host = accept_connection(self.socket)
        return connection, (client_host, 0)

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)
