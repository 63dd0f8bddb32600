"""A real supervisor whose servers are toys, and functions that wait for processes."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path

import msgspec
import psutil

from kcluster.processes.launch import SupervisorProcess
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.wire.bus import control as c

TOY_MODULE = "tests.support.processes.toy"
DEADLINE_S = 20


def is_alive(pid: int) -> bool:
    """Whether the process runs or is stopped. A zombie has ended."""
    try:
        return psutil.Process(pid).status() not in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
    except psutil.NoSuchProcess:
        return False


class ToyCluster:
    """A supervisor with toy servers."""

    pid: int
    """The pid of the supervisor, once it is up. `launch` has that of the fork server's client."""

    def __init__(self, **wanted: object) -> None:
        # Any port, because another test may take the ports of a cluster between two starts of it.
        usual = {"name": "toys", "timeout_ms": 15_000, "is_any_port": True}
        self.up = c.Up(**{**usual, **wanted})  # type: ignore[arg-type]
        self.launch = SupervisorProcess(TOY_MODULE)
        self.launch.write(msgspec.json.encode(self.up))
        self.lines: list[c.Line] = []

    def read(self, *, until: str = "up") -> c.Line:
        """Returns the progress line of this event, or the line that says why it does not come."""
        decoder = msgspec.json.Decoder(c.Line)
        for text in self.launch.read_lines():
            line = decoder.decode(text)
            self.lines.append(line)
            if not isinstance(line, c.Progress) or line.event == until:
                return line
        raise AssertionError(f"the supervisor ended before {until}: {self.lines}")

    def wait_up(self) -> ToyCluster:
        line = self.read()
        assert isinstance(line, c.Progress), line
        with self.control() as control:
            self.pid = control.describe().supervisor_pid
        return self

    def control(self) -> ControlClient:
        return connect(self.up.name)

    def pids(self) -> dict[int, int]:
        with self.control() as control:
            return {i.state.id: i.state.pid for i in control.describe().processes}

    def states(self) -> dict[int, str]:
        with self.control() as control:
            return {i.state.id: i.state.state for i in control.describe().processes}

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.launch.pid, signal.SIGKILL)
        self.launch.close()
        self.launch.wait(DEADLINE_S)


def zygote_of(cluster: ToyCluster) -> int:
    """The pid of the child of the supervisor that is no server."""
    children = {child.pid for child in psutil.Process(cluster.pid).children()}
    [zygote] = children - set(cluster.pids().values())
    return zygote


def misbehave(home: Path, broker: int, manner: str) -> None:
    """Sets how the toy behaves at the next start of the cluster: see `toy.py`."""
    data_dir = home / "toys" / f"broker-{broker}"
    data_dir.mkdir(parents=True)
    (home / "toys" / "cluster.json").write_text('{"name":"toys"}')
    (data_dir / "misbehave").write_text(manner)
