"""`kcluster remove-broker`: move a broker's replicas to other brokers, then remove the broker."""

from __future__ import annotations

import typer

from kcluster.cli.commands import reassign
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    DryRun,
    Format,
    OutputFormat,
    Throttle,
    parse_broker_ids,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput

app = typer.Typer()


@app.command(name="remove-broker")
@traits(deletes=True, only_reads_with="dry_run")
def remove(
    id: str = argument("ID", "Broker id."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    throttle: Throttle = None,
    dry_run: DryRun = False,
    timeout: str = option(
        "--timeout TIME", "Longest time to wait until all replicas are moved.", "10m"
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Move a broker's replicas to other brokers, then remove it.

    When the command is interrupted, run it again to continue.

    \b
    kcluster remove-broker 4
    """
    from kcluster.cluster.operations.remove_broker import remove_broker

    broker_ids = parse_broker_ids([id])
    if len(broker_ids) != 1:
        what = f"remove-broker {id} names several brokers"
        why = "brokers are removed one at a time, because the others take over their replicas"
        raise InvalidInput(what, why, f"kcluster remove-broker {broker_ids[0]}")
    rate = reassign.parse_throttle_rate(throttle)
    timeout_ms = parse_duration_ms(timeout)
    with reassign.open_reassigner(cluster, output_format) as reassigner:
        remove_broker(reassigner, broker_ids[0], rate, timeout_ms, is_dry_run=dry_run)
    if not dry_run:
        output.success(f"broker {broker_ids[0]} is removed")
