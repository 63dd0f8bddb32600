"""The supervisor process that `kcluster up` starts before it has parsed its own command line.

The supervisor imports its code meanwhile, which makes the start faster.
"""

from __future__ import annotations

from kcluster.processes.launch import Launch

_started: Launch | None = None


def launch() -> None:
    """Start the supervisor now; `take_supervisor` returns it later."""
    global _started  # noqa: PLW0603 - there is one command line in a process
    _started = Launch()


def take() -> Launch:
    """Return the supervisor that `launch_supervisor` has started, or else start a new one."""
    global _started
    started, _started = _started, None
    return started or Launch()
