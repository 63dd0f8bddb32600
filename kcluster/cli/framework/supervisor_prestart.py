"""The supervisor process that `kcluster up` starts before it has parsed its own command line.

The supervisor imports its code meanwhile, which makes the start faster.
"""

from __future__ import annotations

from kcluster.processes.launch import SupervisorProcess

_started: SupervisorProcess | None = None


def launch_supervisor() -> None:
    """Start the supervisor now, unless one waits already; `take_supervisor` returns it later."""
    global _started  # noqa: PLW0603 - there is one command line in a process
    _started = _started or SupervisorProcess()


def take_supervisor() -> SupervisorProcess:
    """Return the supervisor that `launch_supervisor` has started, or else start a new one."""
    global _started
    started, _started = _started, None
    return started or SupervisorProcess()
