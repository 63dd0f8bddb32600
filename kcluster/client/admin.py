"""Admin: reads and changes topics, configs, offsets, groups and transactions of any Kafka cluster.

    with Admin("localhost:19092") as admin:
        admin.create_topic("orders", partitions=6)

Each method takes the arguments of the function with its name in `client_core/operations.py`,
`client_core/group_operations.py` or `client_core/transaction_operations.py`. The results are
classes of `client_core/results.py`. A request that the cluster refuses raises ApiError with Kafka's
error code.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, ParamSpec, TypeVar

from kcluster.client.arguments import checked
from kcluster.client.connect import Target, Where
from kcluster.client.in_threads import BlockingRunner
from kcluster.client.running import Runner, Waiting, WaitingMethod
from kcluster.client.security import ClientSecurity
from kcluster.client_core import group_operations as group_ops
from kcluster.client_core import operations as ops
from kcluster.client_core import transaction_operations as txn_ops
from kcluster.client_core.admin import ANY, OPERATION_MS, AdminCore, Operation
from kcluster.client_core.exchange import Exchange, Patience
from kcluster.wire.message import Message

GROUPS_MS: Final = 10_000
"""Timeout of commands that describe groups: how long a group may be without a coordinator."""

QUOTA_MS: Final = 600_000
"""How long an operation of a command may wait for a quota (KIP-599). A quota of 1 partition in a
second asks for about this time after a topic with 600 partitions."""

FOR_COMMANDS: Final = Patience(quota_ms=QUOTA_MS)

P = ParamSpec("P")
T = TypeVar("T")


def waits(operation: Callable[P, Operation[T]]) -> WaitingMethod[P, T]:
    """Make a method of an operation. The method waits until the operation has a result."""

    def method(self: AdminCalls, /, *args: P.args, **given: P.kwargs) -> Waiting[T]:
        return self._do(operation(*args, **given))

    method.__doc__ = operation.__doc__
    method.__wrapped__ = operation  # type: ignore[attr-defined]
    return WaitingMethod(method)


class AdminCalls(Runner):
    """The constructor and the methods that Admin and AsyncAdmin share."""

    _core: AdminCore
    _is_read_only = False

    @checked
    def __init__(
        self,
        where: Where | None = None,
        *,
        cluster: str | None = None,
        user: str | None = None,
        security: ClientSecurity | str | None = None,
        timeout_ms: int = OPERATION_MS,
        patience: Patience | None = None,
    ) -> None:
        """Connect to the Kafka cluster at `where` ("host:port,host:port"), or to the local cluster
        with the name `cluster`; there, `user` can be one of its users. `security` has the settings
        for TLS and the sign-in at any other cluster, or is the name of a properties file.

        A call without a result after `timeout_ms` raises ApiError. `Patience.quota_ms` allows
        more time for a cluster that throttles changes of topics."""
        self.timeout_ms = timeout_ms
        target = Target(where, cluster, security, user, self._is_read_only)
        super().__init__(target, lambda brokers: AdminCore(Exchange(brokers, patience)))

    def close(self) -> None:
        self._close()

    def _do(self, operation: Operation[T], timeout_ms: int | None = None) -> Waiting[T]:
        timeout_ms = self.timeout_ms if timeout_ms is None else timeout_ms
        return self._result(self._core, operation, timeout_ms)

    cluster = waits(ops.cluster)
    topics = waits(ops.topics)
    create_topic = waits(ops.create_topic)
    delete_topics = waits(ops.delete_topics)
    add_partitions = waits(ops.add_partitions)
    elect_leaders = waits(ops.elect_leaders)
    configs = waits(ops.configs)
    alter_configs = waits(ops.alter_configs)
    led = waits(ops.led)
    offsets = waits(ops.offsets)
    delete_records = waits(ops.delete_records)
    groups = waits(group_ops.groups)
    describe_group = waits(group_ops.describe_group)
    describe_groups = waits(group_ops.describe_groups)
    delete_group = waits(group_ops.delete_group)
    committed = waits(group_ops.committed)
    commit = waits(group_ops.commit)
    delete_offsets = waits(group_ops.delete_offsets)
    coordinator = waits(group_ops.coordinator)
    transactions = waits(txn_ops.transactions)
    describe_transactions = waits(txn_ops.describe_transactions)
    open_transactions = waits(txn_ops.open_transactions)
    fence_producer = waits(txn_ops.fence_producer)
    abort_transaction = waits(txn_ops.abort_transaction)


class Admin(AdminCalls, BlockingRunner):
    """Reads and changes topics, configs, offsets, groups and transactions. Any number of
    threads can share it."""

    _needs_background = False

    def __enter__(self) -> Admin:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @checked
    def do(self, operation: Operation[T], timeout_ms: int | None = None) -> T:
        """Run an operation of your own: a generator like those in `client_core/operations.py`."""
        return self._run(self._do(operation, timeout_ms))

    @checked
    def ask(self, request: Message, broker: int | None = None, version: int | None = None) -> Any:
        """Send a request of Kafka's protocol, and return the response. `broker`: None for any.

        The response may have any error. `operations.settled` repeats a request after retriable
        ones."""
        return self.do(ops.answered(ANY if broker is None else broker, request, version))

    def ids(self) -> list[int]:
        """The ids of the brokers that are running."""
        return [each.id for each in self.cluster().brokers]


class _ReadOnlyAdmin(Admin):
    """The client of a read-only `Target`."""

    _is_read_only = True


def admin_for(
    to: Target, timeout_ms: int = OPERATION_MS, patience: Patience = FOR_COMMANDS
) -> Admin:
    """Connect to the cluster of a `Target`. The caller closes the client."""
    return (_ReadOnlyAdmin if to.is_read_only else Admin)(
        to.where,
        cluster=to.cluster,
        user=to.user,
        security=to.security,
        timeout_ms=timeout_ms,
        patience=patience,
    )
