"""Makes a process exit when the process that started it has exited."""

from __future__ import annotations

import os
import signal

POLL_S = 1.0


def exit_with_parent() -> None:
    """Check every second whether the parent process still runs, and exit when it does not."""
    starter = os.getppid()

    def exit_if_orphaned(*_: object) -> None:
        if os.getppid() != starter:
            os._exit(1)

    signal.signal(signal.SIGALRM, exit_if_orphaned)
    signal.setitimer(signal.ITIMER_REAL, POLL_S, POLL_S)
