"""Runs commands of `kcluster` in tests, without a new interpreter for each.

    kcluster("status") --> server process: has built all commands --fork--> runs the command

`program` and `write_program` do the same for commands with an input, and for shell scripts.

A new interpreter needs 0.4 s of processor time to import what a command needs, a fork 0.02 s. The
server has no threads and runs no command itself, so each command begins with the same state as in a
new process. Tests that stop or interrupt a command start a process of their own.
"""

from __future__ import annotations

import atexit
import gc
import importlib
import marshal
import os
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

COMMAND_S = 60
SIZE_BYTES = 4
"""A request begins with its size, and with the standard streams of the command."""
NUMBER_BYTES = 16
"""The answers are the pid and the exit code, as text of this length."""

_server: tuple[int, Path, subprocess.Popen[bytes]] | None = None
"""The pid of the process that uses it, its socket in a directory of its own, and the server."""


def kcluster(*words: str, timeout_s: float = COMMAND_S) -> subprocess.CompletedProcess[str]:
    """Run a command line and wait for its end."""
    with (
        Path(os.devnull).open("rb") as nothing,
        tempfile.TemporaryFile() as out,
        tempfile.TemporaryFile() as err,
        socket.socket(socket.AF_UNIX) as connection,
    ):
        connection.connect(str(_address()))
        message = marshal.dumps(([*words], dict(os.environ), str(Path.cwd())))
        streams = [nothing.fileno(), out.fileno(), err.fileno()]
        socket.send_fds(connection, [len(message).to_bytes(SIZE_BYTES)], streams)
        connection.sendall(message)
        pid = int(connection.recv(NUMBER_BYTES, socket.MSG_WAITALL))
        connection.settimeout(timeout_s)
        try:
            code = connection.recv(NUMBER_BYTES)
        except TimeoutError:
            os.kill(pid, signal.SIGKILL)
            raise subprocess.TimeoutExpired(["kcluster", *words], timeout_s) from None
        assert code, f"a signal has ended kcluster {' '.join(words)}"
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(
            ["kcluster", *words], int(code), out.read().decode(), err.read().decode()
        )


def program() -> list[str]:
    """The words that another process can run in place of `kcluster` while this process lives."""
    client = Path(__file__).with_name("command_client.py")
    return [sys.executable, "-IS", str(client), str(_address())]


def write_program(path: Path) -> None:
    """Write a program that shell scripts can run as `kcluster` while this process lives."""
    path.write_text(f'#!/bin/sh\nexec {shlex.join(program())} "$@"\n')
    path.chmod(0o755)


def _address() -> Path:
    """The server's socket. Starts the server if necessary."""
    global _server  # noqa: PLW0603 - one server for each process
    if _server is None or _server[0] != os.getpid():
        address = Path(tempfile.mkdtemp(prefix="kcluster-tests-"), "commands")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(address))
            listener.listen()
            process = subprocess.Popen(
                [sys.executable, "-m", "tests.support.commands", str(listener.fileno())],
                pass_fds=[listener.fileno()], stdin=subprocess.PIPE,
            )  # fmt: skip
        _server = os.getpid(), address, process
        atexit.register(_close)
    return _server[1]


def _close() -> None:
    if _server is not None and _server[0] == os.getpid():
        _server[2].communicate()
        shutil.rmtree(_server[1].parent)


# --- in the server --------------------------------------------------------------------------


def _serve(listener: socket.socket) -> None:
    main = importlib.import_module("kcluster.cli.main")
    loader = importlib.import_module("kcluster.cli.framework.loader")
    roots = {name: loader.load_commands(name) for name in loader.cached_commands().commands}
    gc.freeze()  # A collection in a command would copy all pages of the server.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel forgets ended commands at once
    # The test process closes our standard input at its end.
    while 0 not in select.select([listener, 0], [], [])[0]:
        connection, _ = listener.accept()
        size, streams, _, _ = socket.recv_fds(connection, SIZE_BYTES, 3)
        message = connection.recv(int.from_bytes(size), socket.MSG_WAITALL)
        if message and os.fork() == 0:
            listener.close()
            _run(partial(main.run, roots=roots), connection, streams, *marshal.loads(message))
        for descriptor in (connection.detach(), *streams):
            os.close(descriptor)


def _run(
    run: object,
    connection: socket.socket,
    streams: list[int],
    words: list[str],
    environment: dict[str, str],
    cwd: str,
) -> None:
    assert callable(run)
    code = 1
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        connection.send(b"%*d" % (NUMBER_BYTES, os.getpid()))
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(cwd)
        sys.argv = ["kcluster", *words]
        code = run(words)
    except SystemExit as leaving:
        code = leaving.code if isinstance(leaving.code, int) else 1
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        connection.send(b"%*d" % (NUMBER_BYTES, code))
        os._exit(code)


if __name__ == "__main__":
    _serve(socket.socket(fileno=int(sys.argv[1])))
