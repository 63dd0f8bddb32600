"""`kcluster heal` and `kcluster repair`: end faults, and resume or restart the affected brokers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import typer

from kcluster.basics.command_hints import runnable
from kcluster.cli.commands import wait
from kcluster.cli.commands.brokers import Timeout
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument
from kcluster.cli.framework.printer import display
from kcluster.cli.reports.recovery import show_log_recovery
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.errors import InvalidInput
from kcluster.observe.diagnosis.problems import diagnose
from kcluster.observe.diagnosis.texts import describe_problem, describe_warnings, describe_way_back
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus import control as c

app = typer.Typer()


@app.command()
def heal(
    numbers: list[str] | None = argument(
        "[all|NUMBER]...", "Numbers of faults; without any, all.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = "30s",
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """End faults that `kcluster fault` has injected.

    Without a number, paused brokers are resumed, too, and brokers are restarted whose logs have
    failed. Brokers that were killed or stopped stay down; `kcluster repair` starts them too.

    \b
    kcluster heal
    kcluster heal 2
    """
    command = c.Heal(_parse_fault_numbers(numbers or []), parse_duration_ms(timeout))
    with ProcessConnections.for_cluster(cluster) as connections:
        with show_log_recovery(connections.control):
            result = connections.control.run_command(command)
        if result.warning:
            output.warning(result.warning)
        view = partial(_print_healed, result, connections.snapshot)
        display(output_format, view, healed=result.faults)


def _print_healed(result: c.Done, read_snapshot: Callable[[], ClusterSnapshot]) -> None:
    for fault in result.faults:
        output.success(f"fault {fault.number} has ended: {fault.text}")
    if result.ids:
        output.success(f"{process_names(result.ids)}: running")
    if not result.faults and not result.ids:
        output.note("no fault was active")
    if not output.is_quiet():
        _note_what_remains(read_snapshot())


def _note_what_remains(snapshot: ClusterSnapshot) -> None:
    """Print the problems that do not end by themselves, and the way back."""
    problems = [problem for problem in diagnose(snapshot) if problem.steps or problem.needs_user]
    for problem in problems:
        output.note(f"what remains: {describe_problem(problem)}")
    for line in describe_way_back(problems):
        output.note(line)


@app.command()
def repair(cluster: ClusterName = DEFAULT_CLUSTER, timeout: wait.Timeout = None) -> None:
    """End all faults, and start all brokers.

    The command returns when all replicas are in sync. Unlike `kcluster reset`, it keeps the topics,
    records, groups and settings, so an application can keep running between two tests. It
    leaves two steps to you, and prints those that are needed: `kcluster reassign --throttle none`
    removes a throttle, and `kcluster transaction abort` ends a hanging transaction.

    \b
    kcluster repair
    """
    with wait.attach_with_timeout(cluster, timeout) as (running, seconds):
        running.repair(seconds)
        snapshot = running.status()
    output.success(f"cluster {cluster} has no fault, and all its replicas are in sync")
    _note_what_remains(snapshot)
    for text, hint in describe_warnings(snapshot):
        output.note(f"warning: {text}: {runnable(hint)}")


def _parse_fault_numbers(words: list[str]) -> list[int]:
    """Return the numbers of the faults to heal. An empty list means all faults."""
    texts = [text.strip().lower() for word in words for text in word.split(",")]
    if "all" in texts:
        return []
    for text in texts:
        if not (text.isascii() and text.isdigit() and len(text) < 10):
            why = f"each active fault has a number, which `{runnable('kcluster fault ls')}` shows"
            raise InvalidInput(f"{text!r} is not the number of a fault", why, "kcluster heal")
    return [int(text) for text in texts]
