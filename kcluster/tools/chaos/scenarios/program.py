"""Starts and ends a program of the user, which finds a cluster in its environment."""

from __future__ import annotations

import contextlib
import ctypes  # noqa: F401 - `end_with_us` needs it, and must not import after the fork
import os
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from kcluster.cluster import Cluster
from kcluster.cluster.of_run import VARIABLE, Run
from kcluster.world import platform

SIGNALLED: Final = 128
"""A shell adds the number of the signal that has ended a program."""

END_S: Final = 10.0
"""How long a program and its descendants have to end, before they are killed."""
POLL_S: Final = 0.01

GUARD: Final = 'read -r _ || kill -TERM "$1"'
"""Where the kernel cannot end a program with its parent, a shell with this script does. It reads
from a pipe that closes when this process ends."""


@contextlib.contextmanager
def started_program(
    program: list[str],
    cluster: Cluster,
    topics: Sequence[tuple[str, int, int]] = (),
    names: Sequence[str] = (),
) -> Iterator[subprocess.Popen[bytes]]:
    """Start a program that finds the cluster in its environment, and gets SIGTERM when this process
    has ended, even if it was killed. The block has to wait for the program.

    `names` are further variables for the bootstrap addresses. Call this before other threads run.
    """
    end_with_us = partial(platform.die_with_parent, os.getpid(), signal.SIGTERM)
    environment = environment_of(cluster, topics, names)
    if platform.IS_LINUX:
        yield subprocess.Popen(program, env=environment, preexec_fn=end_with_us)  # noqa: PLW1509
        return
    process = subprocess.Popen(program, env=environment)
    with subprocess.Popen(
        ["/bin/sh", "-c", GUARD, "sh", str(process.pid)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,  # Ctrl-C is for the program
    ) as guard:
        yield process
        guard.kill()


def environment_of(
    cluster: Cluster, topics: Sequence[tuple[str, int, int]], names: Sequence[str]
) -> dict[str, str]:
    """The environment of this process, with the variables that lead a program to the cluster."""
    run = Run(str(cluster.directory), [*topics], str(cluster.schemas or ""))
    return (
        os.environ
        | cluster.client_settings().environment
        | dict.fromkeys(names, cluster.bootstrap)
        | {"KCLUSTER_CLUSTER": cluster.name, VARIABLE: msgspec.json.encode(run).decode()}
    )


def shell_status(status: int) -> int:
    """The exit code that a shell has for a program that ended with this status."""
    return status if status >= 0 else SIGNALLED - status


def end_program(program: subprocess.Popen[bytes]) -> int | None:
    """Return the exit code of the program. If it still runs, end it with all its descendants, and
    return None.

    The program has no process group of its own, because it could then not read from the terminal.
    """
    if (status := program.poll()) is not None:
        return shell_status(status)
    import psutil  # noqa: PLC0415 - 36 ms to import

    def is_running(process: psutil.Process) -> bool:
        with contextlib.suppress(psutil.Error):
            return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
        return False

    processes = []
    with contextlib.suppress(psutil.Error):
        processes.append(psutil.Process(program.pid))
    for number, wait_s in ((signal.SIGTERM, END_S), (signal.SIGKILL, 0)):
        for process in processes.copy():
            with contextlib.suppress(psutil.Error):
                processes += process.children(recursive=True)
        for process in processes:
            with contextlib.suppress(psutil.Error):
                process.send_signal(number)
        deadline = time.monotonic() + wait_s
        while (processes := [*filter(is_running, processes)]) and time.monotonic() < deadline:
            time.sleep(POLL_S)
    program.wait()
    return None
