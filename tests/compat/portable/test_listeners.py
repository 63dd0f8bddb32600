"""Each server of kcluster survives clients that reset their connections before it accepts them,
and prints no traceback."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import struct
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kcluster import Cluster
from kcluster.client import Admin
from kcluster.world import platform, process_table
from tests.support import commands
from tests.support.waiting import TIMEOUT_S

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(platform.IS_LINUX, reason="make test-portable imitates macOS for them"),
]

RESET_AT_CLOSE = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which `close` resets the connection."""

LOOPBACK = ("127.0.0.1", "::1")

PROXIES = """
import sys
from kcluster.tools.trials.dependency_addresses.address import DependencyAddress
from kcluster.tools.trials.proxies.http_sink import HttpSink
from kcluster.tools.trials.proxies.relay import TcpRelay

sink = HttpSink()
port = sink.server_address[1]
relay = TcpRelay(DependencyAddress(text="", host="127.0.0.1", port=port, edits=()))
print(f"http://localhost:{relay.port if sys.argv[1] == 'relay' else port}/", flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def cluster(live_home: Path) -> Iterator[Cluster]:
    with Cluster(brokers=1, schema_registry=True) as cluster:
        yield cluster


def reset_before_accept(pid: int, host: str, port: int) -> None:
    """Reset one connection without bytes and one with a request, while the server is paused."""
    os.kill(pid, signal.SIGSTOP)
    try:
        process_table.await_suspended(pid)
        for request in (b"", b"GET / HTTP/1.0\r\n\r\n"):
            with socket.create_connection((host, port), TIMEOUT_S) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
                client.sendall(request)
    finally:
        os.kill(pid, signal.SIGCONT)


def http_status(host: str, port: int, path: str) -> int:
    url = f"http://{f'[{host}]' if ':' in host else host}:{port}{path}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, timeout=TIMEOUT_S) as response:
        return response.status


@contextlib.contextmanager
def serving(words: list[str]) -> Iterator[tuple[int, int, str]]:
    """Run a server that prints its URL, and yield its pid, its port and the path."""
    pipe = subprocess.PIPE
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as server:
        try:
            url = urlsplit(server.stdout.readline().strip())
            assert url.port, server.stderr.read()
            yield server.pid, url.port, url.path
        finally:
            server.terminate()
        assert "Traceback" not in server.stderr.read()


@pytest.mark.parametrize("host", LOOPBACK)
def test_a_broker(cluster: Cluster, host: str) -> None:
    [broker] = cluster.status().brokers
    reset_before_accept(broker.pid, host, cluster.port)
    with Admin(f"[{host}]:{cluster.port}" if ":" in host else cluster.bootstrap) as admin:
        admin.topics()
    assert [later.pid for later in cluster.status().brokers] == [broker.pid]


@pytest.mark.parametrize("host", LOOPBACK)
def test_the_registry(cluster: Cluster, host: str) -> None:
    port = urlsplit(cluster.schema_registry_url).port
    assert http_status(host, port, "/subjects") == 200
    pid = cluster.status().schema_registry.pid
    reset_before_accept(pid, host, port)
    assert http_status(host, port, "/subjects") == 200
    assert cluster.status().schema_registry.pid == pid


@pytest.mark.parametrize("host", LOOPBACK)
@pytest.mark.parametrize("command", ["metrics", "top --web"])
def test_a_command_that_serves(cluster: Cluster, command: str, host: str) -> None:
    """The imitation also fails the command if it looks up the name of an address."""
    options = ["-c", cluster.name, "--host", host, "--port", "0"]
    words = [sys.executable, "-m", commands.COMMAND_LINE, *command.split(), *options]
    with serving(words) as (pid, port, path):
        reset_before_accept(pid, host, port)
        assert http_status(host, port, path) == 200


@pytest.mark.parametrize(
    ("proxy", "host"), [("sink", "127.0.0.1"), ("relay", "127.0.0.1"), ("relay", "::1")]
)
def test_a_proxy_of_test_app(proxy: str, host: str) -> None:
    with serving([sys.executable, "-c", PROXIES, proxy]) as (pid, port, path):
        reset_before_accept(pid, host, port)
        assert http_status(host, port, path) == 200
