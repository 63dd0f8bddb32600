"""Serves the Prometheus metrics of a local cluster over HTTP, from threads of this process."""

from __future__ import annotations

import contextlib
import socket
import socketserver
import threading
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any, Final
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

from prometheus_client import CollectorRegistry, make_wsgi_app
from prometheus_client.core import Metric

from kcluster.basics.addresses import format_address
from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.process_ids import MONITORING_CLIENT_ID
from kcluster.client.admin import GROUPS_MS, connect_admin
from kcluster.client.transport import by_name  # noqa: F401 - not at the first request
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.results import Group
from kcluster.errors import KclusterError, UsageError
from kcluster.observe.metrics import metric_families
from kcluster.observe.readers import Reader, groupless_readers
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.observe.watch import watch
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect
from kcluster.world.host_header import may_be_dns_rebinding
from kcluster.world.threaded_server import ThreadedServer

SNAPSHOT_MS: Final = 1_000
"""How often the metrics of the processes are renewed."""
GROUPS_S: Final = 5.0
"""How often the consumer groups and the other readers are described anew, for their lag."""
OUTAGE_GROUPS_MS: Final = 5_000
"""How long the first metrics wait for the groups while a broker that they need is down. It is
enough for an election. The usual timeout would use up the 10 s that Prometheus gives a scrape."""


@contextlib.contextmanager
def serve_metrics(
    cluster: str, port: int, host: str = "127.0.0.1"
) -> Iterator[tuple[str, ClusterCollector]]:
    """Serve the metrics during the block, and yield their URL. The port 0 is any free one."""
    registry = CollectorRegistry()
    with ClusterCollector(cluster) as collector:
        collector.start_refreshing()
        registry.register(collector)
        try:
            server = _MetricsServer(host, port, registry)
        except OSError as error:
            what = f"cannot listen on port {port} of {host}"
            raise UsageError(what, str(error.strerror), "kcluster metrics --port 0") from None
        with server:
            thread = threading.Thread(target=server.serve_forever, daemon=True)
            thread.start()
            try:
                yield f"http://{format_address(host, server.server_port)}/metrics", collector
            finally:
                server.shutdown()
                thread.join()


class _MetricsServer(ThreadedServer, WSGIServer):
    """Takes the place of prometheus_client's `start_http_server`, which looks up the name of its
    own address. That can take over 30 s on a Mac (actions/setup-python, issue 1223)."""

    def __init__(self, host: str, port: int, registry: CollectorRegistry) -> None:
        infos = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, _, _, _, address = infos[0]
        self.address_family = family
        self.server_name = host
        super().__init__((str(address[0]), port), _MetricsHandler)
        self.set_app(make_wsgi_app(registry))

    def server_bind(self) -> None:
        socketserver.TCPServer.server_bind(self)  # `HTTPServer` would add the lookup.
        self.server_port = self.server_address[1]
        self.setup_environ()


class _MetricsHandler(WSGIRequestHandler):
    server: _MetricsServer

    def parse_request(self) -> bool:
        """Read the request, and refuse it if a web page of another site may have sent it."""
        if not super().parse_request():
            return False
        names = [self.server.server_name.lower()]
        if may_be_dns_rebinding(self.headers, self.connection, names):
            why = "A browser cannot read the metrics under this host name. Use localhost"
            self.send_error(HTTPStatus.FORBIDDEN, explain=why)
            return False
        return True

    def log_message(self, format: str, *args: Any) -> None:
        """Requests are not logged."""


class ClusterCollector:
    """A Prometheus collector with the state of the cluster. After `start_refreshing`, its threads
    keep that state current."""

    def __init__(self, cluster: str) -> None:
        self._target = ConnectionTarget(cluster=cluster)
        self._watch = watch(cluster, interval_ms=SNAPSHOT_MS)
        self._snapshot: ClusterSnapshot = self._watch.next_update().snapshot
        self._groups: list[Group] = []
        self.has_described_groups = False
        self._cluster = cluster
        self._readers: list[Reader] = []
        self._ended = threading.Event()
        self._problem: KclusterError | None = None
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> ClusterCollector:
        timeout_ms = OUTAGE_GROUPS_MS if _lacks_leader_for_groups(self._snapshot) else GROUPS_MS
        self._renew_groups(timeout_ms)
        self._readers = self._describe_readers()
        return self

    def start_refreshing(self) -> None:
        for refresh in (self._refresh_snapshots, self._refresh_groups, self._refresh_readers):
            thread = threading.Thread(target=refresh, daemon=True)
            thread.start()
            self._threads.append(thread)

    def __exit__(self, *exc: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()
        self._watch.close()

    def wait(self) -> None:
        """Block until the cluster has stopped, and raise the error that revealed the stop."""
        while not self._ended.wait(1.0):
            pass
        if self._problem is not None:
            raise self._problem

    def collect(self) -> Iterator[Metric]:
        yield from metric_families(self._snapshot, self._groups, self._readers)

    def _refresh_snapshots(self) -> None:
        try:
            while not self._ended.is_set():
                self._snapshot = self._watch.next_update().snapshot
        except KclusterError as problem:
            self._problem = problem
            self._ended.set()

    def _refresh_groups(self) -> None:
        while not self._ended.wait(GROUPS_S):
            self._renew_groups(GROUPS_MS)

    def _refresh_readers(self) -> None:
        while not self._ended.wait(GROUPS_S):
            self._readers = self._describe_readers()

    def _describe_readers(self) -> list[Reader]:
        """Return the readers without a group, or none if the supervisor does not respond."""
        with (
            contextlib.suppress(KclusterError),
            connect(self._cluster) as control,
            BusClient() as servers,
        ):
            return groupless_readers(control, servers)
        return []

    def _renew_groups(self, timeout_ms: int) -> None:
        """Keep the last known groups if a broker does not respond."""
        with contextlib.suppress(KclusterError):
            self._groups = self._describe_groups(timeout_ms)
            self.has_described_groups = True

    def _describe_groups(self, timeout_ms: int) -> list[Group]:
        # No group exists before this topic does. A client cannot tell a missing topic from a hidden
        # one, so it would wait for every broker that is not fenced, also for one that is paused.
        if not any(partition.topic == OFFSETS_TOPIC for partition in self._snapshot.partitions):
            return []
        with connect_admin(self._target, timeout_ms, client_id=MONITORING_CLIENT_ID) as admin:
            return admin.describe_groups()


def _lacks_leader_for_groups(snapshot: ClusterSnapshot) -> bool:
    """Whether describing the groups may have to wait for an election. It needs every group
    coordinator, and asks each partition that has a leader for its offsets."""
    running = {broker.id for broker in snapshot.brokers if broker.state == "running"}
    return any(
        partition.leader not in running
        for partition in snapshot.partitions
        if partition.topic == OFFSETS_TOPIC or not partition.is_offline
    )
