"""Calls a function of kcluster in a child process, and passes its progress and its result back.

    parent                                      child
    Worker(function, task)  --- task ------->   function(task, on_progress, interrupts)
    .wait_for_result(...)   <-- progress ----   on_progress(value)
    .request_stop()         --- stop ------->   the event of `interrupts` is set
    it returns or raises    <-- outcome -----   the function returns or raises

A worker is for work that must not share the GIL with its caller, or that the caller wants to kill.
The two processes run the same code and share a private socket pair, so they pickle their messages.
"""

from __future__ import annotations

import contextlib
import os
import pkgutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection, Pipe
from typing import Any, Final

import msgspec

from kcluster.basics import interpreter
from kcluster.errors import KclusterError, UsageError

ORPHAN_S: Final = 4
"""A worker exits at most this long after its parent, unless it is still needed."""

NEEDED_ORPHAN_S: Final = 60
"""A worker that is still needed exits at most this long after its parent."""

Interrupts = Callable[[], contextlib.AbstractContextManager[threading.Event]]
"""A context that a worker's function enters while it can stop gracefully. It yields an event that
is set when the function should stop."""


class WorkerDied(UsageError):
    """The process of a worker has exited without a result, for example because it was killed."""


class WorkerResult(msgspec.Struct, frozen=True):
    result: Any


class WorkerFailure(msgspec.Struct, frozen=True):
    """The error that a worker's function has raised.

    It is sent in parts, because pickle cannot call the constructor of every exception class."""

    kind: type[KclusterError]
    args: tuple[object, ...]
    attributes: dict[str, object]


class Worker[T]:
    def __init__(
        self,
        name: str,
        function: Callable[..., T] | str,
        task: object,
        is_needed: Callable[[], object] | None = None,
    ) -> None:
        """Start a child process that calls `function` with `task`.

        `name` says what it does, for errors and for `ps`. `function` may be a dotted name, if the
        caller does not import it. A worker whose parent has exited gets more time to clean up while
        `is_needed` returns true."""
        self._name = name
        self._connection, child_end = Pipe()
        with child_end:
            self.process = subprocess.Popen(
                interpreter.python_command(__name__, name),
                env=interpreter.child_environment(),
                stdin=child_end.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        self._send((function, task, is_needed))

    def request_stop(self) -> None:
        """Ask the function to stop. The exit of the calling process has the same effect."""
        self._send(None)

    def _send(self, message: object) -> None:
        with contextlib.suppress(OSError):  # the child has ended, which `wait_for_result` reports
            self._connection.send(message)

    def wait_for_result(self, on_progress: Callable[[Any], object] = lambda _: None) -> T:
        """Wait until the process has exited, and return the result of the function.

        Raises the function's error, or WorkerDied. Call this method at once and in a thread,
        because the function waits when its progress is not read."""
        while not isinstance(message := self._receive(), WorkerResult | WorkerFailure):
            on_progress(message)
        self.process.wait()
        if isinstance(message, WorkerFailure):
            error = message.kind.__new__(message.kind, *message.args)
            vars(error).update(message.attributes)
            raise error
        result: T = message.result
        return result

    def _receive(self) -> object:
        try:
            return self._connection.recv()
        except EOFError, OSError:
            code = self.process.wait()
            raise WorkerDied(f"the {self._name} exited with code {code}") from None


def worker_main() -> None:
    """Run in the child process: receive the function and its task, call it, and send back the
    outcome."""
    parent: Connection[Any, Any] = Connection(0)
    stop_requested = threading.Event()

    def watch_parent() -> None:
        with contextlib.suppress(EOFError, OSError):  # the parent has ended
            while True:
                parent.recv()
                stop_requested.set()
        stop_requested.set()
        for _ in range(NEEDED_ORPHAN_S // ORPHAN_S):
            time.sleep(ORPHAN_S)
            if is_needed is None or not is_needed():
                break
        os._exit(1)

    @contextlib.contextmanager
    def catch_stop_signals() -> Iterator[threading.Event]:
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: stop_requested.set())
        yield stop_requested

    def send_progress(value: object) -> None:
        with contextlib.suppress(OSError):  # without a parent, the function still has to clean up
            parent.send(value)

    # A parent that ignores SIGCHLD passes this setting on to its child, and the exit codes of
    # children would be lost.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    function, task, is_needed = parent.recv()
    threading.Thread(target=watch_parent, name="parent", daemon=True).start()
    try:
        call = pkgutil.resolve_name(function) if isinstance(function, str) else function
        parent.send(WorkerResult(call(task, send_progress, catch_stop_signals)))
    except Exception as error:
        if not isinstance(error, KclusterError):
            error = UsageError(f"the {sys.argv[1]} has failed: {error}", traceback.format_exc())
        parent.send(WorkerFailure(type(error), error.args, vars(error)))


if __name__ == "__main__":
    # Pickle names a class by its module, which must not be `__main__`.
    pkgutil.resolve_name("kcluster.processes.worker.worker_main")()
