"""Runs a program in a fork of a server that has imported its code, instead of a new interpreter.

    test, or fork_client.py --socket--> server: has imported the program --fork--> runs it

A new interpreter needs 0.4 s of processor time for the imports of a command or a supervisor, and a
fork 0.02 s. The server has no threads and never runs the program itself, so each run begins with
the same state. It gets the arguments, environment, working directory and standard streams of the
client, but not its signals or limits. Tests of those start a process of their own.
"""

from __future__ import annotations

import atexit
import gc
import importlib
import marshal
import os
import pkgutil
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from kcluster.wire.apis import APIS
from kcluster.wire.codec.message import precompile_codec

ROOT = Path(__file__).parents[2]

SIZE_BYTES = 4
"""A request begins with its size, and with the standard streams of the program."""
NUMBER_BYTES = 16
"""The responses are the pid and the exit code, as text of this length."""


def server_address(module: str, *arguments: str) -> Path:
    """Return the socket of the server that this module runs. The first call starts the server,
    which exits with this process. Child processes that start later use the same server."""
    variable = f"{module.upper().replace('.', '_')}_SOCKET"
    if variable in os.environ:
        return Path(os.environ[variable])
    address = Path(tempfile.mkdtemp(prefix="kcluster-tests-"), "socket")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(address))
        listener.listen()
        server = subprocess.Popen(
            [sys.executable, "-m", module, *arguments, str(listener.fileno())],
            pass_fds=[listener.fileno()], stdin=subprocess.PIPE, cwd=ROOT,
        )  # fmt: skip
    os.environ[variable] = str(address)
    owner = os.getpid()

    @atexit.register
    def stop() -> None:
        if os.getpid() == owner:
            server.communicate()
            shutil.rmtree(address.parent)

    return address


def client_command(address: Path) -> list[str]:
    """Return a command line that runs the server's program with the arguments that follow it."""
    return [sys.executable, "-IS", str(Path(__file__).with_name("fork_client.py")), str(address)]


def preload(*packages: str) -> None:
    """Import the modules of these packages, and generate the codecs of the newest version of each
    API. Each fork would otherwise do that again when it first needs them."""
    for package in map(importlib.import_module, packages):
        for module in pkgutil.iter_modules(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    for api in APIS.values():
        precompile_codec(api.request_class, api.versions.high)
        precompile_codec(api.response_class, api.versions.high)


def serve(program: Callable[[list[str]], int]) -> None:
    """Fork for each request, and call `program` there. It returns the exit code."""
    listener = socket.socket(fileno=int(sys.argv[-1]))
    gc.freeze()  # A collection in a fork would copy all pages of the server.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel then forgets forks that exit.
    # The test process closes our standard input when it exits.
    while 0 not in select.select([listener, 0], [], [])[0]:
        connection, _ = listener.accept()
        size, streams, _, _ = socket.recv_fds(connection, SIZE_BYTES, 3)
        message = connection.recv(int.from_bytes(size), socket.MSG_WAITALL)
        if message and os.fork() == 0:
            listener.close()
            _run(program, connection, streams, *marshal.loads(message))
        for descriptor in (connection.detach(), *streams):
            os.close(descriptor)
    os._exit(0)


def _run(
    program: Callable[[list[str]], int],
    connection: socket.socket,
    streams: list[int],
    words: list[str],
    environment: dict[str, str],
    cwd: str,
) -> None:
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
        code = program(words)
    except SystemExit as leaving:
        code = leaving.code if isinstance(leaving.code, int) else 1
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        try:
            sys.stdout.flush()
            sys.stderr.flush()
            connection.send(b"%*d" % (NUMBER_BYTES, code))
        finally:
            os._exit(code)
