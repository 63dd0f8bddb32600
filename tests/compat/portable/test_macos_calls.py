"""System calls with other results on macOS. These tests run there, and on Linux while macOS is
imitated."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import pty
import select
import signal
import socket
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster import Cluster
from kcluster.client.security.connection_security import ConnectionSecurity
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.secure_tcp import SecureTcpTransport
from kcluster.core.turn import ConnectionClosed, FileSpan, Request, Turn
from kcluster.processes.datadir import snapshot_sizes
from kcluster.tools.copy.masks import pseudonyms
from kcluster.world import platform
from kcluster.world.tcp.connection import READ_BYTES
from tests.compat.portable.macos_calls import SYNC_LOG
from tests.support.live.pseudo_terminal import END_S, SEEN_S, Pty
from tests.support.world.frames import frame
from tests.support.world.harness import Harness

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(platform.IS_LINUX, reason="make test-portable imitates macOS for them"),
]


def reset(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


# --- files --------------------------------------------------------------------------------------


@pytest.mark.skipif(sys.platform != "linux", reason="only the imitation logs each fsync")
def test_each_file_of_a_snapshot_is_synced(
    live_home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = tmp_path / "synced"
    monkeypatch.setenv(SYNC_LOG, str(log))
    with Cluster(brokers=1, directory=tmp_path / "cluster", auth="plain") as cluster:
        cluster.topic("orders", num_partitions=1).send("kept")
        log.write_text("")
        saved = cluster.directory / "snapshots" / cluster.snapshot()
        synced = set(map(int, log.read_text().split()))
    # The file of sizes is written later, and a restore can do without it.
    paths = [path for path in saved.rglob("*") if path.name != snapshot_sizes.FILE_NAME]
    assert any(path.match("orders-0/*.log") for path in paths)
    assert any(path.match("passwords/*") for path in paths)
    assert [path for path in paths if path.stat().st_ino not in synced] == []


def test_the_drive_is_flushed_for_a_new_masking_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    full_sync = 51  # xnu: sys/fcntl.h
    calls = []
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    monkeypatch.delenv(pseudonyms.SECRET_VARIABLE, raising=False)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", full_sync, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda fd, code: calls.append((os.fstat(fd).st_ino, code)))
    _, file = pseudonyms.read_secret()
    assert calls == [(Path(file).stat().st_ino, full_sync)]


# --- terminals ----------------------------------------------------------------------------------

WAITS_SILENTLY = """
import threading
from kcluster.cli.framework.signal_handlers import interrupt_on_termination
with interrupt_on_termination():
    print("waiting", flush=True)
    threading.Event().wait()
"""

REPORTS_AFTER_A_SIGNAL = """
import os
from kcluster.cli.framework.signal_handlers import catch_interrupts
with catch_interrupts() as interrupted:
    print("waiting", flush=True)
    while not interrupted.is_set():
        interrupted.wait(0.01)
    os.write(2, b"stopping")
"""

REPORTS_AFTER_THE_TUI = """
import os, threading
from kcluster.tui.terminal.shutdown import TuiShutdownGuard
with TuiShutdownGuard(is_tab=False) as guard:
    guard.is_drawing = False
    is_over = threading.Event()
    guard.set_exit_callback(is_over.set)
    print("waiting", flush=True)
    is_over.wait()
    os.write(2, b"stopping")
"""


@contextlib.contextmanager
def on_a_closed_terminal(script: str) -> Iterator[Pty]:
    """The terminal is not the controlling one, so closing it sends no signal."""
    with contextlib.closing(Pty([sys.executable, "-c", script], os.environ)) as terminal:
        terminal.until_seen(b"waiting\r\n")
        terminal.hang_up()
        yield terminal


def test_a_command_with_nothing_to_print_ends_when_its_terminal_is_closed() -> None:
    with on_a_closed_terminal(WAITS_SILENTLY) as terminal:
        assert terminal.process.wait(END_S) == -signal.SIGTERM


def test_a_closed_terminal_does_not_fail_the_last_steps_after_a_signal() -> None:
    with on_a_closed_terminal(REPORTS_AFTER_A_SIGNAL) as terminal:
        assert terminal.end(signal.SIGTERM) == 0


def test_a_closed_terminal_does_not_fail_the_last_steps_after_the_tui() -> None:
    with on_a_closed_terminal(REPORTS_AFTER_THE_TUI) as terminal:
        assert terminal.process.wait(END_S) == 0


def test_a_terminal_is_open_until_it_is_closed() -> None:
    ours, its = pty.openpty()
    assert platform.is_open_terminal(its)
    assert not select.select([ours], [], [], 0)[0]
    os.close(ours)
    assert not platform.is_open_terminal(its)
    os.close(its)


# --- sockets ------------------------------------------------------------------------------------


def test_a_client_that_resets_during_a_large_fetch_has_only_closed_its_connection(
    tmp_path: Path,
) -> None:
    size = READ_BYTES + 1
    (tmp_path / "segment").write_bytes(bytes(size))

    def reset_and_reply(event: object, turn: Turn) -> None:
        if isinstance(event, Request):
            reset(client)
            turn.reply(event.connection, [FileSpan("segment", 0, size)])

    with (
        contextlib.closing(asyncio.new_event_loop()) as loop,
        contextlib.closing(Harness(loop, tmp_path)) as harness,
    ):
        harness.serve()
        harness.core.on_event = reset_and_reply
        client = harness.connect()
        client.send(frame(b"fetch"))
        harness.run_until(lambda: bool(harness.core.of(ConnectionClosed)))
        assert [event.cause for event in harness.core.of(ConnectionClosed)] == [""]


def test_a_reset_just_before_the_tls_handshake_is_a_failed_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    wrap_socket = ConnectionSecurity.wrap_socket

    def reset_and_wrap(self: ConnectionSecurity, connection: socket.socket, host: str) -> Any:
        reset(broker.accept()[0])
        assert select.select([connection], [], [], SEEN_S)[0]
        return wrap_socket(self, connection, host)

    monkeypatch.setattr(ConnectionSecurity, "wrap_socket", reset_and_wrap)
    with socket.create_server(("127.0.0.1", 0)) as broker:
        transport = SecureTcpTransport([broker.getsockname()], ClientSecurity(has_tls=True))
        with contextlib.closing(transport):
            assert not transport.wait_until_connected()
            assert transport.failure is None
            assert transport.why_lost(*transport.brokers()).endswith("closed the connection")
