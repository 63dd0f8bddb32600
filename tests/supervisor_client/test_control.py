"""Clients of a supervisor are safe in threads, and leave no socket behind."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
import zmq

from kcluster.observe.watch import ClusterWatch
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.wire.bus import servers as bus

FORGETS = """
import gc
from kcluster.supervisor_client.control import ControlClient
for _ in range(50):
    client = ControlClient("ipc:///nowhere/control")
    client.itself = client
    del client
print("collected", gc.collect() > 0)
"""


def test_threads_may_create_clients_at_the_same_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """msgspec 0.22 may crash when two threads make a decoder, so a client must not make one."""

    def refuse(*_: object) -> None:
        raise AssertionError("a decoder was made")

    monkeypatch.setattr(msgspec.msgpack, "Decoder", refuse)
    ControlClient("ipc:///nowhere/control").close()
    ClusterWatch("nowhere", "ipc:///nowhere/control").close()


def test_the_garbage_collector_does_not_wait_for_clients_that_were_not_closed() -> None:
    """In a process of its own, because a thread that waits there cannot be interrupted."""
    completed = subprocess.run(
        [sys.executable, "-c", FORGETS], capture_output=True, text=True, timeout=30, check=False
    )
    assert (completed.returncode, completed.stdout) == (0, "collected True\n"), completed.stderr


def test_the_socket_for_a_process_is_closed_when_it_has_started_again(tmp_path: Path) -> None:
    """ZeroMQ would otherwise dial the old address for ever."""

    def socket_for(id: int, incarnation: int) -> zmq.Socket[bytes]:
        endpoint = f"ipc://{tmp_path}/{id}-{incarnation}"
        return client._socket_for(bus.ProcessState(id, incarnation, endpoint, 100, "running"))

    with BusClient() as client:
        old = socket_for(1, 1)
        other = socket_for(2, 1)
        new = socket_for(1, 2)
        assert (old.closed, other.closed, new.closed) == (True, False, False)
        assert socket_for(1, 2) is new
