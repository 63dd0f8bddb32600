"""What `kcluster up` says and does about the processes of a running cluster that are down."""

from __future__ import annotations

from kcluster.basics.command_hints import runnable
from kcluster.basics.wording import state_phrase
from kcluster.cli.framework import output
from kcluster.cli.reports.recovery import show_log_recovery
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus import control as c


def warn_of_down_processes(control: ControlClient) -> list[int]:
    """Name the processes that do not run. Return their ids if no broker runs, so that `up` has to
    start them. Otherwise they stay down, because a test may have killed them on purpose."""
    processes = control.process_states()
    down = [process for process in processes if process.state != "running"]
    if not down:
        return []
    states = ", ".join(
        f"{process_names([process.id])} {state_phrase(process.state)}" for process in down
    )
    output.warning(states)
    if any(process.id >= 0 and process.state == "running" for process in processes):
        output.note(f"to bring everything back: {runnable('kcluster repair')}")
        return []
    return [process.id for process in down]


def start_if_no_broker_runs(control: ControlClient, timeout_ms: int) -> None:
    """Name the processes that do not run, and start or resume them if no broker runs. Raises
    UsageError if one does not start."""
    ids = warn_of_down_processes(control)
    if not ids:
        return
    paused = [process.id for process in control.process_states() if process.state == "paused"]
    if paused:
        control.run_command(c.Resume(paused))
    with show_log_recovery(control):
        control.run_command(c.Start(ids, timeout_ms))
    output.success(f"{process_names(ids)}: running")
