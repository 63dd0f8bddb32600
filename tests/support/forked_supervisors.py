"""Starts the supervisors of tests as forks of a server (`fork_server.py`), which saves the imports
of each cluster. A command or a run of pytest in a new interpreter starts its supervisor as it does
for users."""

from __future__ import annotations

import importlib
import os
import traceback
from collections.abc import Callable
from pathlib import Path

from kcluster.basics import interpreter
from kcluster.processes import launch
from kcluster.world import platform
from tests.support import fork_server


def server_address() -> Path:
    return fork_server.server_address("tests.support.forked_supervisors")


def python_command_with(address: Path) -> Callable[..., list[str]]:
    """Return a replacement for `interpreter.python_command` that uses the server at this address
    for supervisors. On macOS it does not, because libraries there may crash after a fork."""
    original = interpreter.python_command

    def python_command(module: str, *arguments: str) -> list[str]:
        if module == launch.MODULE and platform.IS_LINUX:
            return fork_server.client_command(address)
        return original(module, *arguments)

    return python_command


def _run_supervisor(_: list[str]) -> int:
    """Run the supervisor in a further fork, because it closes all files that it inherits, including
    the connection that its exit code is sent to."""
    if (pid := os.fork()) == 0:
        try:
            os._exit(importlib.import_module("kcluster.processes.__main__").main())
        except BaseException:
            traceback.print_exc()
            os._exit(1)
    os.closerange(0, 3)  # The starter reads the supervisor's output to its end.
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


if __name__ == "__main__":
    for name in "__main__", "servers.coordinator", "servers.broker", "servers.compactor":
        importlib.import_module(f"kcluster.processes.{name}")
    fork_server.preload(
        "kcluster.processes.supervisor",
        "kcluster.core.broker.apis",
        "kcluster.core.controller.apis",
    )
    fork_server.serve(_run_supervisor)
