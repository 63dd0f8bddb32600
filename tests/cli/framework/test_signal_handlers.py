"""How a command learns of a signal."""

from __future__ import annotations

import subprocess
import sys

from tests.support.waiting import TIMEOUT_S

SIGNALS_IN_EACH_LINE = """
import itertools, signal, sys
from kcluster.cli.framework.signal_handlers import catch_interrupts

for line_count in range(60):
    lines = itertools.count()

    def trace(frame, event, argument):
        if next(lines) == line_count:
            signal.raise_signal(signal.SIGTERM)
        return trace

    with catch_interrupts() as interrupted:
        sys.settrace(trace)
        while not interrupted.wait(0.001):
            pass
        sys.settrace(None)
"""


def test_a_signal_at_any_line_of_the_wait_for_it_ends_that_wait() -> None:
    subprocess.run([sys.executable, "-c", SIGNALS_IN_EACH_LINE], timeout=TIMEOUT_S, check=True)
