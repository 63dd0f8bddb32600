"""Writes and reads checked records during the kills of `kcluster kill-broker --check`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from kcluster.basics import clock
from kcluster.cluster.operations.kill import KillResult
from kcluster.supervisor_client.process_commands import process_names
from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from kcluster.tools.chaos.reports.report import LoadReport

FIRST_RECORD_S: Final = 10.0
"""The longest wait for the first acknowledged record of the load."""
POLL_S: Final = 0.02


def kill_under_load(
    cluster: str,
    is_followed_by_restart: bool,
    kill: Callable[[], KillResult],
    on_note: Callable[[str], None],
    is_over: Callable[[], bool],
    command: str,
) -> tuple[KillResult, LoadReport]:
    """Call `kill`, which kills brokers as planned, while a load writes and reads records. Return
    its result and the load's report. `command` is the command line that repeats the run.

    With `is_followed_by_restart`, the check waits until the killed brokers are back in sync."""
    load = CheckedLoad(LoadPlan(duration_s=None), cluster, command)
    load.prepare()
    load.start()
    clock.wait_until(lambda: load.take_figures().acknowledged or is_over(), FIRST_RECORD_S, POLL_S)
    result = kill()
    load.stop_writing()
    on_note("writing has ended; waiting for acknowledgements and until all replicas are in sync")
    killed = {id for timeline in result.timelines for id in timeline.victims if id >= 0}
    down = [] if is_followed_by_restart else sorted(killed)
    if down:
        load.notes.append(f"{process_names(down)} stayed down; try --restart-after 1s")
    load.stop_and_drain(down)
    on_note("reading every replica to look for lost records")
    return result, load.check_and_report()
