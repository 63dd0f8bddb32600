"""The cluster of the sweep with real processes. Each start is a `kcluster up` in the same
directory, whose content is replaced first."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from kcluster.basics.clock import attempts_within
from kcluster.errors import KclusterError
from kcluster.processes.launch import SupervisorProcess
from kcluster.supervisor_client.cluster_file import read_cluster
from kcluster.supervisor_client.find import connect
from kcluster.wire.apis import APIS
from kcluster.wire.bus import control as c
from kcluster.wire.codec.message import Message
from tests.support.file_sweep.cluster import BROKERS, SETTINGS, Files, StartRefused, Stop
from tests.support.raw_connection import Connection

NAME = "file-sweep"
PATIENCE_S = 10
PAUSE_S = 0.01
EXIT_S = 30


class RealCluster:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.bootstrap = ""
        self._supervisor: SupervisorProcess | None = None
        self._ports: dict[int, int] = {}
        self._connections: dict[int, Connection] = {}

    def start(self, files: Files) -> None:
        _write_files(self.directory, files)
        up = c.Up(
            NAME,
            directory=str(self.directory),
            brokers=len(BROKERS),
            is_any_port=True,
            options=SETTINGS,
        )
        self._supervisor = SupervisorProcess()
        self._supervisor.write(msgspec.json.encode(up))
        for text in self._supervisor.read_lines():
            line = msgspec.json.decode(text, type=c.Line)
            if isinstance(line, c.Refused):
                self._end_supervisor()
                # The lines of the process's log that follow may name any file.
                why, _, _ = line.why.partition("\n  |")
                raise StartRefused(f"{line.what}: {why}")
            assert isinstance(line, c.Progress), line
            if line.event == "up":
                self.bootstrap = line.bootstrap
                brokers = read_cluster(self.directory).brokers
                self._ports = {broker.id: broker.port for broker in brokers}
                return
        raise AssertionError("the supervisor ended before the cluster was up")

    def stop(self, stop: Stop) -> Files:
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()
        if self._supervisor is not None:
            try:
                with connect(NAME) as control:
                    control.run_command(c.Down(is_forced=stop == "kill"))
            finally:
                self._end_supervisor()
        return read_files(self.directory)

    def _end_supervisor(self) -> None:
        """Wait for the exit of the supervisor. It first kills the servers that still run."""
        supervisor = self._supervisor
        self._supervisor = None
        supervisor.write(b"stop")
        supervisor.write(b"kill")
        for _ in supervisor.read_lines():
            pass
        supervisor.wait(EXIT_S)
        supervisor.close()

    def restart_broker(self, broker: int) -> None:
        with connect(NAME) as control:
            control.run_command(c.Restart([broker]))

    def ask(self, broker: int, request: Message, version: int) -> Any:
        try:
            if broker not in self._connections:
                self._connections[broker] = Connection(("127.0.0.1", self._ports[broker]))
            return self._connections[broker].ask(request, APIS[request.KEY].response_class, version)
        except KclusterError, OSError:
            if connection := self._connections.pop(broker, None):
                connection.close()
            return None

    def attempts(self) -> Iterator[object]:
        return attempts_within(PATIENCE_S, PAUSE_S)

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


def read_files(directory: Path) -> Files:
    files: Files = {}
    for path in directory.rglob("*"):
        name = path.relative_to(directory).as_posix()
        if path.is_dir():
            files[f"{name}/"] = b""
        else:
            files[name] = path.read_bytes()
    return files


def _write_files(directory: Path, files: Files) -> None:
    """Replace the content of a directory."""
    shutil.rmtree(directory)
    directory.mkdir()
    for name, content in files.items():
        path = directory / name
        if name.endswith("/"):
            path.mkdir(parents=True, exist_ok=True)
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
