"""`kcluster metrics`: serve the metrics of a whole cluster to Prometheus."""

from __future__ import annotations

import typer

from kcluster.basics import interpreter
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.framework.traits import traits
from kcluster.errors import UsageError

app = typer.Typer()

PORT = 9404
"""The usual port of the JMX exporter of a Kafka broker."""


@app.command()
@traits(only_reads=True)
def metrics(
    cluster: ClusterName = DEFAULT_CLUSTER,
    port: int = option(
        "-p, --port PORT", "Port to listen on; 0 for any free port.", PORT, min=0, max=65535
    ),
    host: str = option("--host HOST", "Address to listen on.", "127.0.0.1"),
    once: bool = flag("--once", "Print the metrics once, and exit."),
) -> None:
    """Serve Prometheus metrics of a cluster.

    They are served over HTTP at /metrics, until the cluster stops or you press Ctrl-C.

    \b
    kcluster metrics --once | grep lag     # print them without a server
    """
    from prometheus_client import generate_latest

    from kcluster.observe.metrics_server import ClusterCollector, serve_metrics

    if once:
        with ClusterCollector(cluster) as collector:
            output.print_document(generate_latest(collector).decode().rstrip())
            if not collector.has_described_groups:
                output.warning(
                    "the metrics of consumer groups are missing: a broker did not respond"
                )
        return
    with serve_metrics(cluster, port, host) as (url, collector):
        output.print_line(url)
        collector.wait()


def start_metrics_process(cluster: str, port: int) -> str:
    """Start a process that serves the metrics while the cluster runs, and return its address.

    Raises UsageError if the process does not start.
    """
    import subprocess

    command = ["metrics", "-c", cluster, "--port", str(port)]
    server = subprocess.Popen(
        interpreter.python_command("kcluster.cli.main", *command),
        env=interpreter.child_environment(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    assert server.stdout is not None and server.stderr is not None
    with server.stdout, server.stderr:
        address = server.stdout.readline().strip()
        if not address:
            # The child runs `kcluster metrics`, so that its options come from config files, too.
            # The user sees the child's first error line as the reason; no code depends on the text
            # of the line.
            why = server.stderr.readline().strip().removeprefix("error: ")
            what = "the metrics server did not start"
            raise UsageError(what, why, f"kcluster {' '.join(command)}")
    return address
