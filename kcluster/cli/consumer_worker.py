"""Runs `kcluster consume` in a worker process, as a member of a group that the TUI has started.

The member exits when its worker is stopped, and therefore also when the TUI is killed. The TUI
finds the member in the group by its client id.
"""

from __future__ import annotations

import os
import shlex
import signal
import threading
import time

from kcluster.cli.main import run
from kcluster.client.runners import driver
from kcluster.errors import EXIT_USAGE, InvalidInput
from kcluster.processes.worker import Interrupts

LEAVE_S = 5.0
"""How long the member may take to commit and to leave the group."""


def consume(task: tuple[str, list[str]], _: object, interrupts: Interrupts) -> None:
    """Run `kcluster consume` until the worker is stopped. `task` has the client id and the
    arguments of the command."""
    driver.CLIENT_ID, arguments = task
    with interrupts() as stopped:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)  # until the command has joined the group
        threading.Thread(target=_exit_when_stopped, args=(stopped,), daemon=True).start()
        # With --debug, the command raises its errors, except for those of the parser.
        if run(["--debug", "consume", *arguments]) == EXIT_USAGE:
            raise InvalidInput(f"kcluster consume does not accept {shlex.join(arguments)}")


def _exit_when_stopped(stopped: threading.Event) -> None:
    stopped.wait()
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(LEAVE_S)
    os._exit(1)
