"""What a supervisor does before it starts the servers, and what it tells its starter."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from kcluster.processes.datadir import certificates
from kcluster.processes.network import broker_ports, ports
from kcluster.processes.supervisor import startup
from kcluster.supervisor_client.cluster_file import BrokerEntry, ClusterFile
from kcluster.wire.bus.control import Up

WRITER = """
import os, sys
from kcluster.processes.supervisor.startup import ParentChannel
from kcluster.wire.bus.control import Progress
starter = ParentChannel()
for _ in range(5_000):
    starter.write(Progress("ready", 1))
print("goes on", file=sys.stderr)
"""


@pytest.mark.extended
def test_a_supervisor_does_not_wait_for_a_program_that_reads_nothing() -> None:
    """The library stops reading when the cluster is up. Each restart of a broker writes a line."""
    with subprocess.Popen(
        [sys.executable, "-c", WRITER], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as writer:
        assert writer.stderr is not None
        try:
            writer.wait(30)
        finally:
            writer.kill()
        assert writer.stderr.read() == b"goes on\n"


def test_a_port_that_is_taken_while_certificates_are_made_is_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = 32092
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    monkeypatch.setattr(ports, "port_lock_name", lambda port: f"{tmp_path}-{port}")
    monkeypatch.setattr(broker_ports, "FIRST_PORT", first)
    with contextlib.ExitStack() as stack:

        def prepare(*_: object) -> None:
            stack.enter_context(socket.create_server(("127.0.0.1", first)))

        monkeypatch.setattr(certificates, "ensure_certificate", prepare)
        monkeypatch.setattr(certificates, "require_usable_certificate", lambda directory: None)
        workdir = startup._lock_dir_and_configure(Up("dev", has_tls=True))
        stack.callback(workdir.release)
        assert workdir.cluster.brokers[0].port > first


@pytest.mark.parametrize(
    ("running", "up", "differs"),
    [
        ("a,b,a", Up("dev", racks=["a", "b"]), False),
        ("a,b,a", Up("dev", racks=["b", "a"]), True),
        ("a,b,a", Up("dev", brokers=3, racks=[]), True),
        (",,", Up("dev", brokers=3, racks=[]), False),
    ],
)
def test_racks_are_compared_as_a_start_assigns_them(running: str, up: Up, differs: bool) -> None:
    brokers = [BrokerEntry(id, 0, rack) for id, rack in enumerate(running.split(","))]
    differences = startup._list_option_differences(up, ClusterFile("dev", brokers=brokers))
    assert any(text.startswith("racks") for text in differences) == differs
