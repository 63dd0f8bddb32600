"""Runs programs of the user in the background, so that none of their processes outlives this one.

Each program gets a process group of its own, and a mark in its environment, which its descendants
inherit. The mark also finds a descendant that has left the group, as a daemon does.

A guard ends the programs when this process is killed. It is a shell that reads from a pipe, and
runs this module when the pipe closes.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import psutil

from kcluster.basics import interpreter

MARK: Final = "KCLUSTER_PROGRAM"

GUARD: Final = 'while read -r line; do groups=$line; done; exec "$@" $groups'
"""Each line has the process groups of the programs that run now."""

ROUNDS_MAX: Final = 20
"""How often a kill looks again for processes, which may have been started meanwhile."""


class Programs:
    """The programs that one piece of work has started, and a temporary directory for them."""

    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="kcluster-program-"))
        self._mark = secrets.token_hex(8)
        self._numbers = itertools.count()
        self._marks: dict[subprocess.Popen[bytes], str] = {}
        """The programs of `start`. The pid of each is also the id of its process group."""
        ending = interpreter.command(__name__, str(self.directory), self._mark)
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", GUARD, "sh", *ending],
            env=interpreter.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def start(
        self, words: Sequence[str], environment: Mapping[str, str], **more: Any
    ) -> subprocess.Popen[bytes]:
        """Start a program, with further arguments of `Popen`. `kill` or `close` ends it."""
        mark = f"{self._mark}/{next(self._numbers)}/"
        process = subprocess.Popen(
            words, env={**environment, MARK: mark}, start_new_session=True, **more
        )
        self._marks[process] = mark
        self._tell_guard()
        return process

    def run(
        self, command: str, environment: Mapping[str, str], **more: Any
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a shell command to its end, with further arguments of `subprocess.run`."""
        return subprocess.run(
            ["/bin/sh", "-c", command], env={**environment, MARK: self._mark}, check=False,
            capture_output=True, start_new_session=True, **more,
        )  # fmt: skip

    def signal(self, process: subprocess.Popen[bytes], number: int) -> None:
        """Send a signal to a program and its descendants."""
        _signal(self._marks[process], [process.pid], number)

    def kill(self, process: subprocess.Popen[bytes]) -> None:
        """Kill a program, if it still runs, and its descendants."""
        if mark := self._marks.pop(process, ""):
            _kill(mark, [process.pid])
            self._tell_guard()
        process.wait()

    def rss_bytes(self) -> int:
        """The memory of all processes of the programs."""
        total = 0
        for process in _marked(self._mark):
            with contextlib.suppress(psutil.Error):
                total += process.memory_info().rss
        return total

    def processor_s(self) -> float:
        """The processor time that the running processes of the programs have used."""
        total = 0.0
        for process in _marked(self._mark):
            with contextlib.suppress(psutil.Error):
                total += sum(process.cpu_times()[:4])  # with that of children that have ended
        return total

    def close(self) -> None:
        """Kill all processes, and delete the directory."""
        for process in [*self._marks]:
            self.kill(process)
        _end(str(self.directory), self._mark)
        self._guard.kill()
        self._guard.communicate()

    def _tell_guard(self) -> None:
        assert self._guard.stdin is not None
        groups = " ".join(str(process.pid) for process in self._marks)
        with contextlib.suppress(BrokenPipeError):  # somebody has killed the guard
            os.write(self._guard.stdin.fileno(), f"{groups}\n".encode())


def _marked(mark: str) -> list[psutil.Process]:
    """The running processes whose mark begins with this text."""
    found = []
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error, OSError):
            if (process := psutil.Process(pid)).environ().get(MARK, "").startswith(mark):
                found.append(process)
    return found


def _signal(mark: str, groups: Collection[int], number: int) -> bool:
    """Signal these process groups, and the marked processes outside of them. Returns whether a
    marked process was running."""
    for group in groups:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(group, number)
    marked = _marked(mark)
    for process in marked:
        with contextlib.suppress(psutil.Error, ProcessLookupError):
            if number == signal.SIGKILL or os.getpgid(process.pid) not in groups:
                process.send_signal(number)
    return bool(marked)


def _kill(mark: str, groups: Collection[int]) -> None:
    for _ in range(ROUNDS_MAX):
        if not _signal(mark, groups, signal.SIGKILL):
            return


def _end(directory: str, mark: str, *groups: str) -> None:
    _kill(mark, [*map(int, groups)])
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    _end(*sys.argv[1:])
