"""A process that has imported the code of the servers, and forks each server from itself.

On Linux, the kernel makes the supervisor the parent of each server:

    supervisor --fork--> zygote --fork--> (middle) --fork--> server
        ^                                  exits at once        |
        '-------- the supervisor is a subreaper (prctl(2)) -----'

So the supervisor receives the server's exit status, and the kernel kills the server when the
supervisor exits. Other systems can do neither. There the zygote stays the parent, and is the guard
of the servers:

    supervisor --fork--> zygote --fork, or a new interpreter--> server
        ^                   |
        '---- Ended --------'  when a server has ended

When the supervisor has ended, the guard kills all servers, also those that are paused.

The supervisor forks the zygote before it creates a ZeroMQ context or a thread, because neither
works after a fork. The zygote then imports the code of the servers, while the supervisor imports
its own code. The zygote receives requests over a socketpair, each as one line of JSON, and responds
in the same way. `spawner.py` has the supervisor's side.
"""

from __future__ import annotations

import gc
import importlib
import os
import select
import signal
import socket
import subprocess
import sys
import time
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from kcluster.basics import interpreter
from kcluster.processes.datadir.small_files import open_log
from kcluster.processes.inherited_state import detach_stdin_and_stdout
from kcluster.processes.servers.server import ServerArguments, run_server
from kcluster.world import platform
from kcluster.world.turn_driver import EXIT_BUG

ENTRIES = {
    "coordinator": "kcluster.processes.servers.coordinator",
    "broker": "kcluster.processes.servers.broker",
    "compactor": "kcluster.processes.servers.compactor",
}
"""By kind of process: the module whose function `run` it executes."""

READ_BYTES = 1 << 16

REPARENT_POLL_S = 0.0002


class Start(msgspec.Struct, frozen=True, tag=True):
    """Requests a process that runs `<entry>.run(arguments)`. Its output goes to its log file."""

    entry: str
    """The name of the module."""
    arguments: ServerArguments
    may_fork: bool = True
    """Whether the server may be forked. Otherwise the guard starts a new interpreter."""


class Speak(msgspec.Struct, frozen=True, tag=True):
    """A request that sets the log file to which the zygote writes its own errors."""

    log_path: str


class Started(msgspec.Struct, frozen=True, tag=True):
    """The response to `Start`."""

    pid: int
    """0 when the system could not create a process."""


class Ended(msgspec.Struct, frozen=True, tag=True):
    """A notification that a server, which is a child of the zygote, has exited with this `status`
    of waitpid(2)."""

    pid: int
    status: int


_decoder: msgspec.json.Decoder[Start | Speak] = msgspec.json.Decoder(Start | Speak)


def run(channel: socket.socket, supervisor: int, entries: Sequence[str], *, is_guard: bool) -> int:
    """Run the zygote until the supervisor has closed the connection, or has ended."""
    platform.name_process("kc-zygote")
    platform.detach_from_terminal()
    if not is_guard and not platform.die_with_parent(supervisor):
        return 1
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    # The starter reads the supervisor's output to its end, so the zygote must not keep it open.
    detach_stdin_and_stdout()
    launcher = DirectChildLauncher(channel) if is_guard else DoubleForkLauncher(supervisor)
    try:
        _serve_requests(channel, launcher, list(entries))
    except ConnectionError:
        pass  # the supervisor has ended
    finally:
        launcher.close()
    return 0


def _serve_requests(
    channel: socket.socket, launcher: DirectChildLauncher | DoubleForkLauncher, entries: list[str]
) -> None:
    unread = b""
    while True:
        # Import the next module only while no request waits. So the coordinator starts before the
        # code of the brokers is imported.
        while entries and not select.select([channel], [], [], 0)[0]:
            importlib.import_module(entries.pop(0))
        launcher.reap_until_request(channel)
        data = channel.recv(READ_BYTES)
        if not data:
            return
        *lines, unread = (unread + data).split(b"\n")
        for line in lines:
            match _decoder.decode(line):
                case Speak(log_path):
                    _redirect_to_log(log_path, 2)
                case Start() as start:
                    importlib.import_module(start.entry)
                    if start.arguments.security.has_tls:
                        importlib.import_module("kcluster.world.tcp.tls_handshakes")
                    if start.arguments.security.mechanisms and start.entry == ENTRIES["broker"]:
                        importlib.import_module("kcluster.processes.servers.authentication")
                    # The garbage collector does not touch frozen objects, so their memory stays
                    # shared between the servers. A collection before that would take 20 ms and free
                    # little.
                    gc.freeze()
                    try:
                        pid = launcher.start_server(start)
                    except OSError:
                        pid = 0
                    send_to_supervisor(channel, Started(pid))


def send_to_supervisor(channel: socket.socket, message: Started | Ended) -> None:
    channel.sendall(msgspec.json.encode(message) + b"\n")


class DoubleForkLauncher:
    """Forks servers on Linux, where the kernel makes them children of the supervisor."""

    def __init__(self, supervisor: int) -> None:
        self._supervisor = supervisor

    def reap_until_request(self, channel: socket.socket) -> None:
        """Return at once: there are no children to monitor, so the next read may block."""

    def start_server(self, request: Start) -> int:
        """Start a server with a double fork, and return its pid.

        The process in the middle exits at once, so that the kernel gives the server a new
        parent."""
        reader, writer = os.pipe()
        middle_pid = os.fork()
        if middle_pid == 0:
            try:
                middle_pid = os.getpid()
                pid = os.fork()
                if pid == 0:
                    self._await_reparenting(middle_pid)
                    _become_server(request)
                os.write(writer, str(pid).encode())
            finally:
                os._exit(0)
        os.close(writer)
        pid = int(os.read(reader, 32) or b"0")
        os.close(reader)
        os.waitpid(middle_pid, 0)
        return pid

    def _await_reparenting(self, intermediate_pid: int) -> None:
        while (parent_pid := os.getppid()) != self._supervisor:
            if parent_pid != intermediate_pid:
                os._exit(1)  # the supervisor has ended
            time.sleep(REPARENT_POLL_S)

    def close(self) -> None:
        """Do nothing, because the kernel kills the servers when the supervisor exits."""


class DirectChildLauncher:
    """Starts servers on systems other than Linux.

    The zygote stays their parent, reports their exits, and kills them when it exits itself."""

    def __init__(self, channel: socket.socket) -> None:
        self._channel = channel
        self._pids: set[int] = set()
        # Python writes to this pipe when a child has ended, so that `select` returns.
        self._signals, writer = os.pipe()
        os.set_blocking(writer, False)
        signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)

    def reap_until_request(self, channel: socket.socket) -> None:
        """Report the exits of children until a request arrives."""
        descriptors = [channel.fileno(), self._signals]
        while channel.fileno() not in select.select(descriptors, [], [])[0]:
            os.read(self._signals, READ_BYTES)
            self._report_exits()

    def _report_exits(self) -> None:
        while self._pids:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return
            self._pids.discard(pid)
            send_to_supervisor(self._channel, Ended(pid, status))

    def start_server(self, request: Start) -> int:
        if request.may_fork and platform.may_fork():
            pid = os.fork()
            if pid == 0:
                signal.set_wakeup_fd(-1)
                _become_server(request)
        else:
            pid = start_interpreter(request.entry, request.arguments)
        self._pids.add(pid)
        return pid

    def close(self) -> None:
        """Kill all servers.

        Their pids cannot belong to other programs, because a process keeps its pid until
        `_report_exits` has collected its status."""
        for pid in self._pids:
            os.kill(pid, signal.SIGKILL)


def _become_server(request: Start) -> NoReturn:
    """Turn this process, which was just forked, into the server."""
    code = EXIT_BUG
    try:
        gc.enable()
        _redirect_to_log(request.arguments.log_path, 1, 2)
        _close_zygote_files()
        code = run_server(importlib.import_module(request.entry).run, request.arguments)
        sys.stdout.flush()
        sys.stderr.flush()
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(code)


def _close_zygote_files() -> None:
    """Close the inherited descriptors, except the standard streams and the copy of the code."""
    first = 3
    for kept in (*interpreter.child_descriptors(), 256):
        os.closerange(first, kept)
        first = kept + 1


def start_interpreter(entry: str, arguments: ServerArguments) -> int:
    """Start a server that shares nothing with this process.

    The caller has to collect its exit status."""
    command = interpreter.python_command(entry, msgspec.json.encode(arguments).decode())
    with os.fdopen(open_log(Path(arguments.log_path)), "ab") as log:
        return _start_process(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def spawn_zygote(channel: socket.socket, entries: Sequence[str]) -> int:
    """Start the zygote in a new interpreter and return its pid.

    This is used when the supervisor may not fork."""
    command = interpreter.python_command(__name__, str(channel.fileno()), *entries)
    return _start_process(command, channel.fileno())


def _start_process(command: Sequence[str], *descriptors: int, **options: Any) -> int:
    process = subprocess.Popen(
        command,
        env=interpreter.child_environment(),
        pass_fds=[*descriptors, *interpreter.child_descriptors()],
        **options,
    )
    process.returncode = 0  # `Popen` must not collect it
    return process.pid


def _redirect_to_log(log_path: str, *descriptors: int) -> None:
    log = open_log(Path(log_path))
    for descriptor in descriptors:
        os.dup2(log, descriptor)
    os.close(log)


if __name__ == "__main__":
    sys.exit(run(socket.socket(fileno=int(sys.argv[1])), os.getppid(), sys.argv[2:], is_guard=True))
