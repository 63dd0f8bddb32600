"""The connections of a `Cluster`: to its supervisor and its servers, and two Kafka clients.

A connection belongs to one thread. So each thread that uses a `Cluster` has `PerThreadConnections`
of its own, and one thread can kill a broker while another one waits for a record.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Final

from kcluster.client.admin import QUOTA_MS, Admin
from kcluster.client.producer import Producer
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.connect import BootstrapServers, connect_over_bus
from kcluster.client_core.exchange import Timeouts
from kcluster.client_core.producer_settings import ProducerSettings
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.supervisor_client.control import ControlClient

REQUEST_MS: Final = 2000
"""The request timeout of the Kafka clients. It is short, because a test may pause the broker that
they wait for."""

PATIENCE: Final = Timeouts(request_ms=REQUEST_MS, quota_ms=QUOTA_MS)


class PerThreadConnections(ProcessConnections):
    """Adds a producer and an admin client to the connections of one thread."""

    _NAMES = ("producer", "admin", "bus_client", "control")

    def __init__(
        self,
        connect: Callable[[], ControlClient],
        bootstrap: str | None = None,
        security: ClientSecurity | None = None,
    ) -> None:
        """`connect` connects to the supervisor. The Kafka clients use `bootstrap` and `security`.
        When `bootstrap` is None, they use ZeroMQ, and brokers do not list them among the clients
        of a test."""
        super().__init__(connect)
        self._bootstrap: Final = bootstrap
        self._security: Final = security

    @cached_property
    def admin(self) -> Admin:
        return Admin(self._client_target(), security=self._security, timeouts=PATIENCE)

    @cached_property
    def producer(self) -> Producer:
        settings = ProducerSettings(request_ms=REQUEST_MS)
        return Producer(
            self._client_target(),
            settings,
            security=self._security,
            timeouts=PATIENCE,
            allow_auto_create_topics=False,
        )

    def _client_target(self) -> BootstrapServers:
        return self._bootstrap or connect_over_bus(self.control)
