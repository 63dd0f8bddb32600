"""The entry point of the drop-in, on its way from one broker to three."""

from __future__ import annotations

import contextlib
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.processes.network.ports import port_problem
from kcluster.world import platform
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(180)]

ENTRY_POINT = """
import pathlib, sys
from kcluster.cli.image import drop_in, entrypoint, kafka_listeners
entrypoint.STARTED = pathlib.Path(sys.argv[1])
kafka_listeners.COMMANDS_PORT = int(sys.argv[2])
sys.exit(entrypoint.run([], drop_in.prepare))
"""
"""Outside a container, the socket and the port of the entry point must not be fixed ones."""


def free_ports(start: int) -> int:
    """Return the first of three adjacent free ports, which the kernel gives to no client."""
    return next(
        first
        for first in range(start, start + 1000, 3)
        if not any(port_problem("127.0.0.1", first + i, with_owner=False) for i in range(3))
    )


@contextlib.contextmanager
def container(home: Path, brokers: int) -> Iterator[list[str]]:
    """Yield the lines of the log up to the one which says that the cluster is up."""
    listener = f"PLAINTEXT://127.0.0.1:{free_ports(30400)}"
    environment = os.environ | {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "KAFKA_LISTENERS": listener,
        "KAFKA_ADVERTISED_LISTENERS": listener,
        "KCLUSTER_UP_BROKERS": str(brokers),
    }
    command = [sys.executable, "-c", ENTRY_POINT, str(home / "started"), str(free_ports(30600))]
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as process:
        try:
            log = []
            for line in process.stderr:
                if " is up;" in line:
                    break
                log.append(line)
            else:
                pytest.fail("".join(log))
            yield log
        finally:
            process.terminate()
            process.communicate()


def commands_in(log: list[str]) -> list[list[str]]:
    return [shlex.split(line)[1:] for line in log if line.strip().startswith("kcluster ")]


@pytest.mark.skipif(not platform.IS_LINUX, reason="the entry point of the image needs Linux")
@pytest.mark.usefixtures("live_home")
def test_a_group_survives_broker_1_after_the_command_in_the_log(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path_factory.mktemp("volume")
    monkeypatch.setenv("KCLUSTER_HOME", str(home))

    def read_next(topic: str) -> str:
        return ok("consume", topic, "-g", "billing", "--from", "start", "-n", "1").strip()

    with container(home, brokers=1):
        ok("topic", "create", "old")
        ok("produce", "old", "first")
        assert read_next("old") == "first"
    with container(home, brokers=1) as log:
        assert commands_in(log) == []

    with container(home, brokers=3) as log:
        (command,) = commands_in(log)
        ok(*command)
        ok("topic", "create", "new", "--partitions", "1")
        ok("produce", "new", "before")
        assert read_next("new") == "before"
        ok("kill-broker", "1")
        ok("produce", "new", "after")
        assert read_next("new") == "after"
    with container(home, brokers=3) as log:
        assert commands_in(log) == []
