"""Runs commands of `kcluster` in tests, each in a fork of a server (`forked_python.py`).

`program` does the same for commands that have an input or are interrupted, and for shell scripts.
"""

from __future__ import annotations

import marshal
import os
import socket
import subprocess
import tempfile
from pathlib import Path

from tests.support.fork_server import NUMBER_BYTES, SIZE_BYTES
from tests.support.forked_python import COMMAND_LINE, python, server_address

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
        message = marshal.dumps((["-m", COMMAND_LINE, *words], dict(os.environb), str(Path.cwd())))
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
    """Return the words that stand in for `kcluster` while this process lives."""
    return [*python(), "-m", COMMAND_LINE]


def python_path_with(directory: Path) -> str:
    """Return the PYTHONPATH of the tests with this directory in front.

    The imitation of macOS is on that path. A cluster without the imitation reserves its ports in
    another way than the clusters of other tests, and could take the same ones."""
    return os.pathsep.join(filter(None, [str(directory), os.environ.get("PYTHONPATH")]))
