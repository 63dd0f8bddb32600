"""Fixtures with a real PostgreSQL and a real Redis, and with an HTTP service that stores requests.

Each listens on a free port of loopback. On Debian: apt install postgresql redis-server curl
"""

from __future__ import annotations

import contextlib
import http.server
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

PASSWORD = "correct-horse-battery"


def installed(name: str, package: str) -> str:
    """Debian has the programs of PostgreSQL's server outside of the PATH."""
    debian = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"))
    path = str(debian[-1]) if debian else shutil.which(name)
    if not path:
        pytest.fail(f"{name} is not installed; on Debian: apt install {package}")
    return path


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def serving(command: Sequence[str], ready: str, **more) -> Iterator[None]:
    """The block begins when the server has printed `ready`."""
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, **output, **more) as server:
        try:
            assert any(ready in line for line in server.stdout), f"{command[0]} has not started"
            threading.Thread(target=server.stdout.read, daemon=True).start()
            yield
        finally:
            server.send_signal(signal.SIGINT)


@contextlib.contextmanager
def postgres_server(
    *settings: str, prepare: Callable[[Path], object] = lambda folder: None
) -> Iterator[int]:
    """Yield the port of a new server with these NAME=VALUE settings and the superuser `shop`.
    `prepare` may change the data directory before the start. PostgreSQL does not run as root."""
    user = {"user": "nobody"} if os.geteuid() == 0 else {}
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, **user)
        create = [installed("initdb", "postgresql"), "-NA", "trust", "-U", "shop", folder]
        subprocess.run(create, check=True, capture_output=True, cwd=folder, **user)
        prepare(Path(folder))
        for file in Path(folder).iterdir() if user else ():
            shutil.chown(file, **user)
        port = free_port()
        command = [installed("postgres", "postgresql"), "-FD", folder, "-k", "", "-p", str(port)]
        command += ["-h", "127.0.0.1", *(f"--{setting}" for setting in settings)]
        with serving(command, "ready to accept", cwd=folder, **user):
            yield port


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    """The URL of the server, without a database."""
    with postgres_server("wal_level=logical") as port:  # for Debezium
        yield f"postgresql://shop:{PASSWORD}@localhost:{port}"


@pytest.fixture(scope="session")
def redis() -> Iterator[str]:
    """The URL of the server, without a database."""
    port = free_port()
    options = ["--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with serving([installed("redis-server", "redis-server"), *options], "Ready to accept"):
        yield f"redis://127.0.0.1:{port}"


@pytest.fixture
def http_store() -> Iterator[str]:
    """The URL of a service in which POST, PUT and PATCH add a line to a path, GET prints its
    lines, and DELETE removes them."""
    lines: dict[str, list[bytes]] = {}

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self) -> None:
            own_lines = lines.setdefault(self.path, [])
            if self.command == "DELETE":
                own_lines.clear()
            if body := self.rfile.read(int(self.headers.get("Content-Length", 0))):
                own_lines.append(body + b"\n")
            self.send_response(200)
            self.end_headers()
            self.wfile.writelines(own_lines if self.command == "GET" else [])

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.1,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
