"""`kcluster clients`: list the Kafka clients that are connected to a cluster."""

from __future__ import annotations

import typer
from msgspec.structs import asdict

from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, Format, OutputFormat
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits

app = typer.Typer()


@app.command()
@traits(only_reads=True)
def clients(
    cluster: ClusterName = DEFAULT_CLUSTER, output_format: OutputFormat = Format.TABLE
) -> None:
    """List connected clients, with their settings and topics.

    The settings are those that brokers see: acks, idempotence, transactions and the isolation
    level. kcluster's own commands are not listed. JSON has one object for each connection.

    \b
    kcluster clients
    kcluster clients -o json
    """
    from kcluster.observe.clients import HEAD, client_rows, connected_clients
    from kcluster.supervisor_client.control import BusClient
    from kcluster.supervisor_client.find import connect

    with connect(cluster) as control, BusClient() as servers:
        by_broker = connected_clients(control, servers)
    connections = [{"broker": id, **asdict(client)} for id in by_broker for client in by_broker[id]]
    rows = [[cell or None for cell in row] for row in sorted(client_rows(by_broker))]
    no_clients = "no client is connected; kcluster's own commands do not count"
    display(output_format, Table(HEAD, rows, if_empty=no_clients), connections=connections)
