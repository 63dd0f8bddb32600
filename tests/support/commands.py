"""Runs commands of `kcluster` in tests, each in a fork of a server (`fork_server.py`).

`program` and `write_program` do the same for commands with an input, and for shell scripts. Tests
that stop or interrupt a command start a process of their own.
"""

from __future__ import annotations

import gc
import marshal
import os
import shlex
import socket
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from kcluster.basics import interpreter
from tests.support import fork_server, forked_supervisors
from tests.support.fork_server import NUMBER_BYTES, SIZE_BYTES

COMMAND_S = 60


def kcluster(*words: str, timeout_s: float = COMMAND_S) -> subprocess.CompletedProcess[str]:
    """Run a command line and wait for its end."""
    with (
        Path(os.devnull).open("rb") as nothing,
        tempfile.TemporaryFile() as out,
        tempfile.TemporaryFile() as err,
        socket.socket(socket.AF_UNIX) as connection,
    ):
        connection.connect(str(server_address()))
        message = marshal.dumps(([*words], dict(os.environb), str(Path.cwd())))
        streams = [nothing.fileno(), out.fileno(), err.fileno()]
        socket.send_fds(connection, [len(message).to_bytes(SIZE_BYTES)], streams)
        connection.sendall(message)
        connection.recv(NUMBER_BYTES, socket.MSG_WAITALL)  # the pid
        connection.settimeout(timeout_s)
        try:
            code = int(connection.recv(NUMBER_BYTES))
        except TimeoutError:
            raise subprocess.TimeoutExpired(["kcluster", *words], timeout_s) from None
        assert code >= 0, f"a signal has ended kcluster {' '.join(words)}"
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(
            ["kcluster", *words], code, out.read().decode(), err.read().decode()
        )


def program() -> list[str]:
    """The words that another process can run in place of `kcluster` while this process lives."""
    return fork_server.client_command(server_address())


def write_program(path: Path) -> None:
    """Write a program that shell scripts can run as `kcluster` while this process lives."""
    path.write_text(f'#!/bin/sh\nexec {shlex.join(program())} "$@"\n')
    path.chmod(0o755)


def server_address() -> Path:
    forked_supervisors.server_address()  # The server of the commands uses it too.
    return fork_server.server_address("tests.support.commands")


if __name__ == "__main__":
    gc.disable()  # `main.run` enables it, as in a new process.
    from kcluster.cli import main
    from kcluster.cli.framework import command_loader

    interpreter.python_command = forked_supervisors.forking_python_command()
    roots = {
        name: command_loader.load_commands(name)
        for name in command_loader.cached_commands().commands
    }
    fork_server.preload("""
        kcluster.cli.framework.* kcluster.cli.records.* kcluster.cli.reports.* kcluster.client.*
        kcluster.client.transport.* kcluster.client_core.* kcluster.cluster.*
        kcluster.cluster.project.* kcluster.registry.* kcluster.supervisor_client.*
        kcluster.tools.chaos.scenarios.run kcluster.tools.copy.run kcluster.tools.trials.engine
        encodings.idna psutil rich.console tomllib
    """)
    fork_server.serve(partial(main.run, root_cache=roots))
