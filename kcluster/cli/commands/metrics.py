"""`kcluster metrics`: serve the metrics of a whole cluster to Prometheus."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

import typer

from kcluster.basics import interpreter
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName
from kcluster.cli.framework.parameters import flag, option
from kcluster.errors import KclusterError, UsageError

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from kcluster.client_core.results import Group
    from kcluster.observe.snapshot import ClusterSnapshot

app = typer.Typer()

PORT = 9404
"""The usual port of the JMX exporter of a Kafka broker."""

SNAPSHOT_MS = 1_000
"""How often the metrics of the processes are renewed."""
GROUPS_S = 5.0
"""How often the consumer groups are described anew, for their lag."""


@app.command()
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
    from prometheus_client import CollectorRegistry, generate_latest, start_http_server

    registry = CollectorRegistry()
    with ClusterCollector(cluster) as collector:
        registry.register(collector)
        if once:
            output.document(generate_latest(registry).decode().rstrip())
            return
        try:
            server, thread = start_http_server(port, host, registry)
        except OSError as error:
            raise UsageError(
                f"cannot listen on port {port} of {host}",
                str(error.strerror),
                "kcluster metrics --port 0",
            ) from None
        try:
            output.data(f"http://{host}:{server.server_address[1]}/metrics")
            collector.wait()
        finally:
            server.shutdown()
            thread.join()


def serve_beside(cluster: str, port: int) -> str:
    """Start a separate process that serves the metrics as long as the cluster runs, and return
    their address. UsageError when it fails."""
    import subprocess

    command = ["metrics", "-c", cluster, "--port", str(port)]
    server = subprocess.Popen(
        interpreter.command("kcluster.cli.main", *command),
        env=interpreter.environment(),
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
            # The child is the command, so that its options come from config files, too. The user
            # sees its first line as the reason; nothing depends on what that says.
            why = server.stderr.readline().strip().removeprefix("error: ")
            raise UsageError(
                "the metrics server did not start", why, f"kcluster {' '.join(command)}"
            )
    return address


class ClusterCollector:
    """A Prometheus collector with the newest state of the cluster, which its threads renew."""

    def __init__(self, cluster: str) -> None:
        from kcluster.observe.watch import watch

        self._cluster = cluster
        self._watch = watch(cluster, interval_ms=SNAPSHOT_MS)
        self._snapshot: ClusterSnapshot = self._watch.look().snapshot
        self._groups: list[Group] = []
        self._ended = threading.Event()
        self._problem: KclusterError | None = None
        self._threads = [
            threading.Thread(target=self._follow, daemon=True),
            threading.Thread(target=self._ask_for_groups, daemon=True),
        ]

    def __enter__(self) -> ClusterCollector:
        self._groups = self._described()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()
        self._watch.close()

    def wait(self) -> None:
        """Wait until the cluster has ended, and raise the error that showed it."""
        while not self._ended.wait(1.0):
            pass
        if self._problem is not None:
            raise self._problem

    def collect(self) -> Iterator[Metric]:
        from kcluster.observe.metrics import families

        yield from families(self._snapshot, self._groups)

    def _follow(self) -> None:
        try:
            while not self._ended.is_set():
                self._snapshot = self._watch.look().snapshot
        except KclusterError as problem:
            self._problem = problem
            self._ended.set()

    def _ask_for_groups(self) -> None:
        while not self._ended.wait(GROUPS_S):
            self._groups = self._described()

    def _described(self) -> list[Group]:
        """Return the current groups, or the last known ones if no broker responds."""
        from kcluster.cli.framework.kafka import coordinators_admin

        with contextlib.suppress(KclusterError), coordinators_admin(self._cluster) as admin:
            return admin.describe_groups()
        return self._groups
