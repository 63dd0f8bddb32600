"""Admin: reads and changes topics, groups, ACLs and the other metadata of any Kafka cluster.

    with Admin("localhost:19092") as admin:
        admin.create_topic("orders", num_partitions=6)

Each method takes the arguments of the function with its name in `client_core/operations.py` or in
one of the files `client_core/*_operations.py`. The results are classes of `client_core/results.py`.
A request that the cluster refuses raises ApiError with Kafka's error code.
"""

from __future__ import annotations

from typing import Any, Final, cast

from kcluster.client.generated.admin import AdminMethods
from kcluster.client.runners.interrupts import checked_and_shielded
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core import operations as ops
from kcluster.client_core.admin import ANY, OPERATION_MS, Operation
from kcluster.client_core.argument_types import BrokerLike
from kcluster.client_core.exchange import Timeouts
from kcluster.wire.codec.message import Message

GROUPS_MS: Final = 10_000
"""Timeout of commands that describe groups: how long a group may be without a coordinator."""

QUOTA_MS: Final = 600_000
"""How long an admin operation of a CLI command may wait while the cluster throttles it (KIP-599).
With a quota of 1 partition per second, creating a topic with 600 partitions causes a wait of about
this length."""

FOR_COMMANDS: Final = Timeouts(quota_ms=QUOTA_MS)


class Admin(AdminMethods):
    """Reads and changes topics, configs, offsets, groups, transactions, ACLs, users, quotas and the
    placement of replicas. Any number of threads can share it.

    Unlike Java's client, it repeats a request after each error that Kafka calls retriable, until
    its timeout is over, and then raises the last error. The error for a missing topic is raised at
    once. So is REQUEST_TIMED_OUT from creating, growing or deleting a topic, because the change may
    have taken effect, and a second request would then fail.

    After THROTTLING_QUOTA_EXCEEDED (KIP-599), it waits for the time that the response names, and
    repeats the request for the throttled topics. If that wait does not fit into the rest of
    the timeout and `Timeouts.quota_ms`, the call fails at once and names the time."""

    _needs_background = False

    def __enter__(self) -> Admin:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @checked_and_shielded
    def do[T](self, operation: Operation[T], timeout_ms: int | None = None) -> T:
        """Run an operation of your own: a generator like those in `client_core/operations.py`."""
        return self._run(self._run_operation(operation, timeout_ms))

    @checked_and_shielded
    def ask(
        self, request: Message, broker: BrokerLike | None = None, version: int | None = None
    ) -> Any:
        """Send a request of Kafka's protocol, and return the response. `broker`: None for any.

        The response may have any error. `operations.send_with_retries` retries after retriable
        errors."""
        broker_id = ANY if broker is None else cast("int", broker)
        return self.do(ops.send_until_response(broker_id, request, version))

    def broker_ids(self) -> list[int]:
        """The ids of the brokers that are running."""
        return [broker.id for broker in self.cluster().brokers]


class _ReadOnlyAdmin(Admin):
    """The Admin for a read-only `ConnectionTarget`. It refuses requests that would change the
    cluster."""

    _is_read_only = True


def connect_admin(
    target: ConnectionTarget,
    timeout_ms: int = OPERATION_MS,
    timeouts: Timeouts = FOR_COMMANDS,
    *,
    client_id: str | None = None,
) -> Admin:
    """Connect to the cluster of a `ConnectionTarget`. The caller closes the client."""
    return (_ReadOnlyAdmin if target.is_read_only else Admin)(
        target.where,
        cluster=target.cluster,
        user=target.user,
        security=target.security,
        client_id=client_id,
        timeout_ms=timeout_ms,
        timeouts=timeouts,
    )
