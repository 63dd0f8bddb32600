"""A TUI that is forced to exit gives the terminal back."""

from __future__ import annotations

import contextlib
import os
import signal
import sys

from kcluster.tui.terminal.shutdown import RESTORE
from tests.support.live.pseudo_terminal import END_S, Pty

STUCK_TUI = """
import os, signal, termios, threading, time
from kcluster.tui.terminal import shutdown

def slow_flush(*_):
    time.sleep(0.1)  # On a busy machine, the writer's thread may run first.
    os.write(2, b"flush")

termios.tcflush = slow_flush
shutdown.GRACE_S = 0
shutdown.RESTORE_S = None
with shutdown.TuiShutdownGuard(is_tab=False):
    signal.raise_signal(signal.SIGTERM)
    threading.Event().wait()
"""


def test_the_terminal_is_restored_after_the_flush_that_discards_its_output() -> None:
    with contextlib.closing(Pty([sys.executable, "-c", STUCK_TUI], env=os.environ)) as terminal:
        assert terminal.until_seen(RESTORE) == b"flush" + RESTORE
        assert terminal.process.wait(END_S) == 128 + signal.SIGTERM
