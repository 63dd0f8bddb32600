"""A worker process that runs trials: `python -m kcluster.sim.worker SECONDS`.

    starter                                         worker
                     <---------------- READY        all modules are imported
      SimTrial       ---------------->              a line of JSON
                     <---------------- TrialOutcome a line of JSON
      end of input   ---------------->              the worker exits

A worker exits when its starter has exited, which it checks every second. If it hangs so that it
cannot check, a timer kills it after SECONDS of CPU time. On SIGUSR1 it writes its traceback to
standard error.
"""

from __future__ import annotations

import contextlib
import faulthandler
import gc
import os
import signal
import sys

import msgspec

from kcluster.sim.parent_watch import exit_with_parent
from kcluster.sim.trial import SimTrial, run

READY = b"ready\n"
NICE = 10
"""The niceness of workers, so that other programs of the machine go first."""
COLLECT_OBJECTS = 20_000
"""How many new objects start a garbage collection."""


def main() -> int:
    limit_s = float(sys.argv[1])
    exit_with_parent()
    faulthandler.enable()
    faulthandler.register(signal.SIGUSR1)
    with contextlib.suppress(OSError):
        os.nice(NICE)
    # Send all other output to standard error, because standard output is for outcomes.
    out = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    tune_garbage_collector()
    out.write(READY)
    out.flush()
    for line in sys.stdin.buffer:
        signal.setitimer(signal.ITIMER_VIRTUAL, limit_s)
        outcome = run(msgspec.json.decode(line, type=SimTrial))
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        out.write(msgspec.json.encode(outcome) + b"\n")
        out.flush()
    return 0


def tune_garbage_collector() -> None:
    """Make garbage collections rare. A simulation makes many objects and few cycles, and
    collections took a tenth of its time."""
    gc.freeze()
    gc.set_threshold(COLLECT_OBJECTS, 10, 10)


if __name__ == "__main__":
    sys.exit(main())
