"""`kcluster restart`: restart brokers, all at once or with `--rolling` one after another."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial

import typer

from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.broker_selectors import all_broker_ids
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    parse_broker_ids,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.printer import display
from kcluster.cli.reports.recovery import RecoveryProgressLine, show_log_recovery
from kcluster.cluster.operations.restart import RestartedBroker, rolling_restart
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.wire.bus import control as c

app = typer.Typer()


@app.command()
def restart(
    ids: list[str] | None = argument("[ID]...", "Broker ids; all brokers if none.", default=None),
    cluster: ClusterName = DEFAULT_CLUSTER,
    rolling: bool = flag(
        "--rolling", "Restart one broker after another, instead of all at the same time."
    ),
    timeout: str = option(
        "--timeout TIME", "Longest time for each step: stop, start, and getting in sync.", "60s"
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Restart brokers, all at once or one after another.

    With --rolling, clients can continue meanwhile: each broker is back in sync before the next one
    stops.

    \b
    kcluster restart --rolling
    kcluster restart 2 3
    """
    timeout_ms = parse_duration_ms(timeout)
    with ProcessConnections.for_cluster(cluster) as connections:
        control = connections.control
        broker_ids = parse_broker_ids(ids) or all_broker_ids(control)
        begun = time.monotonic()
        steps: Sequence[object] = [{"id": id} for id in broker_ids]
        with show_log_recovery(control) as line:
            if rolling:
                on_restarted = partial(_print_restart_times, line)
                steps = rolling_restart(
                    connections, broker_ids, timeout_ms, on_restarted, warn=output.warning
                )
            elif warning := control.run_command(c.Restart(broker_ids, timeout_ms)).warning:
                output.warning(warning)
        total_ms = round((time.monotonic() - begun) * 1000, 1)
    summary = f"{pluralize(len(steps), 'broker')} restarted in {duration_text(total_ms)}"
    view = partial(output.success, summary)
    display(output_format, view, rolling=rolling, ms=total_ms, brokers=steps)


def _print_restart_times(line: RecoveryProgressLine, broker: RestartedBroker) -> None:
    line.erase(broker.id)
    output.note(
        f"broker {broker.id}: stopped in {duration_text(broker.stop_ms)},"
        f" started in {duration_text(broker.start_ms)},"
        f" in sync after another {duration_text(broker.in_sync_ms)}"
    )
