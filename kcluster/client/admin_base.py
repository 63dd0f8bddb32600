"""The constructor and the methods that Admin and AsyncAdmin share."""

from __future__ import annotations

import os

from kcluster.client.argument_checks import checks_arguments
from kcluster.client.runners.interrupts import defers_interrupts
from kcluster.client.runners.runner import ClientRunner, Waiting
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport.connect import BootstrapServers, ConnectionTarget
from kcluster.client_core.admin import OPERATION_MS, AdminCore, Operation
from kcluster.client_core.exchange import BrokerExchange
from kcluster.client_core.pending_requests import Timeouts


class AdminBase(ClientRunner):
    """The constructor and the methods that Admin and AsyncAdmin share."""

    _core: AdminCore
    _is_read_only = False

    @checks_arguments
    def __init__(
        self,
        bootstrap_servers: BootstrapServers | None = None,
        *,
        cluster: str | None = None,
        user: str | None = None,
        security: ClientSecurity | str | None = None,
        client_id: str | None = None,
        timeout: float | None = None,
        timeout_ms: int = OPERATION_MS,
        timeouts: Timeouts | None = None,
    ) -> None:
        """Connect to the Kafka cluster at `bootstrap_servers` ("host:port,host:port"), or to the
        local cluster with the name `cluster`; there, `user` can be one of its users. `security` has
        the settings for TLS and authentication at any other cluster, or names a properties file.

        A call without a result after `timeout` seconds, or after `timeout_ms`, raises ApiError.
        `Timeouts.quota_ms` allows more time for a cluster that throttles changes of topics."""
        self.timeout_ms = timeout_ms
        target = ConnectionTarget(bootstrap_servers, cluster, security, user, self._is_read_only)

        def make_state_machine(brokers: list[int]) -> AdminCore:
            return AdminCore(BrokerExchange(brokers, timeouts))

        super().__init__(target, make_state_machine, client_id)

    @defers_interrupts
    def close(self) -> None:
        """Close the connections."""
        self._close()

    def _impl_upsert_user_scram_credentials(self, user: str, password: str) -> Waiting[None]:
        """Create a user or change its password, for SCRAM-SHA-256 and SCRAM-SHA-512.

        Raises ApiError when the name or the password is refused. The mechanisms are changed one
        after the other, so after a timeout only the first may have the new password."""
        from kcluster.client_core import security_operations as ops  # noqa: PLC0415 - rare

        return self._run_operation(ops.upsert_user_scram_credentials(user, password, os.urandom))

    def _run_operation[T](
        self, operation: Operation[T], timeout_ms: int | None = None
    ) -> Waiting[T]:
        timeout_ms = self.timeout_ms if timeout_ms is None else timeout_ms
        return self._wait_for_operation(self._core, operation, timeout_ms)
