"""Resets a cluster that several tests use one after another, and warns of clients left
connected."""

from __future__ import annotations

from typing import Final

import pytest

from kcluster.basics import clock
from kcluster.cluster import Cluster
from kcluster.cluster.reset import CLOSING_S, POLL_S
from kcluster.errors import KclusterError
from kcluster.observe.clients import client_text
from kcluster.wire.bus.monitoring import ClientConnection

OpenConnections = dict[tuple[int, int], ClientConnection]
"""Connections by broker id and number."""


class SharedCluster:
    """A running cluster, and the connections for which no test is responsible."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster: Final = cluster
        self._bootstrap: Final = cluster.bootstrap
        self._ignored: OpenConnections = {}

    def reset(self, test: pytest.Item) -> bool:
        """Reset the cluster for this test, and return whether it can be reused.

        If an earlier test has closed it, moved its clock, added or removed a broker, or broken it
        beyond repair, close it and return False.

        A failed reset is only noted in this test's report, because a warning would blame the wrong
        test.
        """
        if not self.cluster._connection.is_open:
            return False
        try:
            self.cluster.reset()
            is_changed = self.cluster.bootstrap != self._bootstrap
            is_owned = self.cluster._supervisor is not None
            if (is_changed or self.cluster.image().clock.ahead_ms) and is_owned:
                self.cluster.close()  # a reset keeps the brokers and the clock
                return False
        except KclusterError as error:
            self.cluster.close()
            text = f"{self.cluster.name} is not used any more, because a reset failed: {error}"
            test.add_report_section("setup", "kcluster", text)
            return False
        return True

    def ignore_current_clients(self) -> None:
        """Do not warn of the clients that are connected now."""
        self._ignored = self._client_connections()

    def warn_of_leaked_clients(
        self, test: pytest.Item, warning: type[Warning], leaked_ids: set[str]
    ) -> None:
        """Call this at the end of a test.

        It warns of clients that the test has left connected, because they can create topics and
        join groups while the next test runs. It adds their client ids to `leaked_ids`, and skips
        the ids that are there already, because a leaked client opens new connections in later
        tests."""

        def new_leaks() -> list[ClientConnection]:
            return [
                connection
                for key, connection in self._client_connections().items()
                if key not in self._ignored and connection.client_id not in leaked_ids
            ]

        try:
            clock.wait_until(lambda: not new_leaks(), CLOSING_S, POLL_S)
            leaks = new_leaks()
        except KclusterError:
            return  # the test has closed the cluster, or broken it
        if leaks:
            leaked_ids.update(connection.client_id for connection in leaks)
            names = "; ".join(sorted(set(map(client_text, leaks))))
            what = f"Kafka clients are still connected after the test: {names}"
            test.warn(warning(f"{what}. Close them, because they can disturb the next test."))

    def _client_connections(self) -> OpenConnections:
        return {
            (broker, connection.number): connection
            for broker, connections in self.cluster.clients().items()
            for connection in connections
        }
