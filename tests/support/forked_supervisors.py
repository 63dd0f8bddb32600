"""Starts the supervisors of tests as forks of a server (`fork_server.py`), which saves the imports
of each cluster. A command in a new interpreter starts its supervisor as it does for users."""

from __future__ import annotations

import runpy
import sys
from collections.abc import Callable
from pathlib import Path

from kcluster.basics import interpreter, open_files
from kcluster.processes import launch
from kcluster.world import platform
from tests.support import fork_server


def server_address() -> Path:
    return fork_server.server_address("tests.support.forked_supervisors")


def forking_python_command(supervisor_module: str = launch.MODULE) -> Callable[..., list[str]]:
    """Return a replacement for `interpreter.python_command` that forks supervisors. On macOS it
    does not, because libraries there may crash after a fork."""
    original = interpreter.python_command
    address = server_address()

    def python_command(module: str, *arguments: str) -> list[str]:
        if module == supervisor_module and platform.IS_LINUX:
            return [*fork_server.client_command(address), module]
        return original(module, *arguments)

    return python_command


def _run_supervisor(words: list[str]) -> int:
    open_files.raise_limit()  # as `interpreter.python_command` does
    del sys.argv[1:]
    runpy.run_module(words[0], run_name="__main__")
    return 0


if __name__ == "__main__":
    fork_server.preload("""
        kcluster.processes.fast_startup kcluster.processes.inherited_state
        kcluster.processes.servers.coordinator kcluster.processes.servers.broker
        kcluster.processes.servers.compactor kcluster.processes.supervisor.*
        kcluster.core.broker.apis.* kcluster.core.controller.apis.*
        kcluster.core.coordinators.groups.shard kcluster.core.coordinators.transactions.shard ctypes
    """)
    fork_server.serve(_run_supervisor)
