"""What tests put around a browser: a network that can fail, and the site of a stranger."""

from __future__ import annotations

import contextlib
import http.server
import select
import socket
import socketserver
import threading
from collections.abc import Iterator

POLL_S = 0.02


@contextlib.contextmanager
def running[S: socketserver.BaseServer](server: S) -> Iterator[S]:
    threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
    with server:
        try:
            yield server
        finally:
            server.shutdown()


class Network(socketserver.ThreadingTCPServer):
    """Passes connections on to another port of this machine."""

    daemon_threads = True

    def __init__(self, target: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.target = target
        self.state = "up"
        """With "cut", connections are closed. With "silent", their bytes are dropped."""

    def finish_request(self, request: socket.socket, client_address: object) -> None:
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self.target)) as server,
        ):
            other = {request: server, server: request}
            while self.state != "cut":
                for end in select.select(list(other), [], [], POLL_S)[0]:
                    if not (data := end.recv(65536)):
                        return
                    if self.state == "up":
                        other[end].sendall(data)


class Stranger(http.server.ThreadingHTTPServer):
    """Serves an empty page, and keeps the `Referer` of each request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _EmptyPage)
        self.address = f"http://127.0.0.1:{self.server_port}/"
        self.referers: list[str | None] = []


class _EmptyPage(http.server.BaseHTTPRequestHandler):
    server: Stranger

    def do_GET(self) -> None:
        self.server.referers.append(self.headers["Referer"])
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b'<!DOCTYPE html><link rel="icon" href="data:,"><body>')

    def log_message(self, format: str, *args: object) -> None:
        pass
