"""AsyncProducer, AsyncConsumer and AsyncAdmin: the clients for programs that use asyncio.

    async with AsyncProducer("localhost:19092") as producer:
        await producer.send("page-views", b"...", key=b"user-7")

    async with AsyncConsumer("localhost:19092", "page-views", group="counts") as consumer:
        async for record in consumer:
            ...

Create them while an event loop is running, and use them only in that loop. Heartbeats, batches and
retries are handled whenever the program awaits anything.

`async with` raises UsageError when no bootstrap address accepts a connection. Without it, the first
method that waits does.

A client of a cluster given by name asks its supervisor for the brokers. That blocks the event loop,
usually for less than a millisecond: in the constructor, and when a broker does not answer.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, TypeVar

from kcluster.client.admin import AdminCalls, waits
from kcluster.client.arguments import checked
from kcluster.client.connect import Target, Where
from kcluster.client.consumer_calls import BEGINNING, Callback, ConsumerCalls
from kcluster.client.consumer_session import ConsumerSession, member_settings, subscription
from kcluster.client.in_event_loop import AsyncRunner
from kcluster.client.producer_calls import (
    CLOSE_S,
    DEFAULTS,
    SEND,
    ProducerCalls,
    new_core,
    producer_settings,
)
from kcluster.client.running import Awaited
from kcluster.client.security import ClientSecurity
from kcluster.client.transactions import AsyncTransaction, initialize, send_offsets
from kcluster.client_core import group_operations as group_ops
from kcluster.client_core import operations as ops
from kcluster.client_core import transaction_operations as txn_ops
from kcluster.client_core.admin import ANY, OPERATION_MS, AdminCore, Operation
from kcluster.client_core.consumer import Consumed, ConsumerSettings, From
from kcluster.client_core.consumer_settings import consumer_settings
from kcluster.client_core.exchange import Exchange, Patience
from kcluster.client_core.membership import CLASSIC, MembershipSettings
from kcluster.client_core.producer import Delivery, ProducerSettings
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.compression import Compression
from kcluster.wire.message import Message
from kcluster.wire.records import Header

T = TypeVar("T")


class AsyncProducer(ProducerCalls, AsyncRunner):
    """`kcluster.client.Producer` for asyncio: the same arguments, and methods to be awaited."""

    @checked
    def __init__(
        self,
        where: Where | None = None,
        settings: ProducerSettings | None = None,
        *,
        cluster: str | None = None,
        user: str | None = None,
        security: ClientSecurity | str | None = None,
        acks: int | str = "all",
        compression: str | Compression = Compression.NONE,
        linger_ms: int = DEFAULTS.linger_ms,
        batch_bytes: int = DEFAULTS.batch_bytes,
        is_idempotent: bool = True,
        delivery_ms: int = DEFAULTS.delivery_ms,
        transactional_id: str | None = None,
        transaction_timeout_ms: int = DEFAULTS.transaction_timeout_ms,
        patience: Patience | None = None,
        creates_topics: bool = True,
    ) -> None:
        settings = settings or producer_settings(
            acks, compression, linger_ms, batch_bytes, is_idempotent, delivery_ms,
            transactional_id, transaction_timeout_ms,
        )  # fmt: skip
        make_core = partial(new_core, settings, patience, creates_topics=creates_topics)
        AsyncRunner.__init__(self, Target(where, cluster, security, user), make_core)
        self._sent_offsets = []
        self._calls_back = threading.Lock()

    async def __aenter__(self) -> AsyncProducer:
        await self._connected()
        try:
            await self._run(initialize(self))
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                if not await self.flush():
                    raise ApiError(
                        ErrorCode.REQUEST_TIMED_OUT,
                        f"some records were not acknowledged within {CLOSE_S:g} s",
                    )
                self.raise_failure()
        finally:
            self.close()

    def transaction(self) -> AsyncTransaction:
        """A transaction, to be used with `async with`. See `Producer.transaction`."""
        return AsyncTransaction(self, self._run)

    @checked
    async def send_offsets(self, consumer: AsyncConsumer) -> None:
        """Commit the offsets of a consumer with the open transaction. See
        `Producer.send_offsets`."""
        await consumer._run(consumer._prepare_offsets(self._aborted_s))
        await self._run(send_offsets(self, consumer))

    async def send(
        self,
        topic: str,
        value: bytes | str | None,
        key: bytes | str | None = None,
        headers: Sequence[Header] = (),
        *,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        on_delivery: Callable[[Delivery], None] | None = None,
    ) -> Delivery:
        """Add a record to the buffer, as `Producer.send` does. Waits only when the buffer is full.

        `await producer.wait(delivery)` waits until the record is acknowledged."""
        topic, value, key, headers, partition, timestamp_ms, on_delivery = SEND.taken(
            (topic, value, key, headers, partition, timestamp_ms, on_delivery), {}
        )[0]
        core = self._core
        while core.is_full:
            await self._wait(1000)
        if self._failure is not None:
            raise self._failure
        delivery = core.send(
            topic,
            value,  # type: ignore[arg-type]  # bytes by now
            key,  # type: ignore[arg-type]
            headers,
            partition=partition,
            timestamp_ms=time.time_ns() // 1_000_000 if timestamp_ms is None else timestamp_ms,
            now_ms=self._now_ms(),
            on_delivery=on_delivery,
        )
        self._send_soon()
        return delivery

    def _after_step(self) -> None:
        self._call_back()

    flush = Awaited(ProducerCalls._flush)
    wait = Awaited(ProducerCalls._wait_for)

    def close(self) -> None:
        """Close the connections. Records that are not acknowledged are dropped; await `flush`
        first to deliver them."""
        self._close()


class AsyncConsumer(ConsumerCalls, AsyncRunner):
    """`kcluster.client.Consumer` for asyncio: the same arguments, and methods to be awaited.

    Heartbeats are sent whenever the program awaits anything. `on_assigned`, `on_revoked` and
    `on_lost` are called during `poll`, `leave` and `close`."""

    @checked
    def __init__(
        self,
        where: Where | None = None,
        topics: str | re.Pattern[str] | Iterable[str] = (),
        settings: ConsumerSettings | None = None,
        *,
        cluster: str | None = None,
        user: str | None = None,
        security: ClientSecurity | str | None = None,
        group: str | None = None,
        start: From = BEGINNING,
        auto_commit: bool = True,
        commit_ms: int = 1_000,
        on_assigned: Callback | None = None,
        on_revoked: Callback | None = None,
        on_lost: Callback | None = None,
        group_protocol: str = CLASSIC,
        isolation_level: str = "read_uncommitted",
        membership: MembershipSettings | None = None,
        patience: Patience | None = None,
    ) -> None:
        names = subscription(topics)
        target = Target(where, cluster, security, user)
        AsyncRunner.__init__(self, target, lambda brokers: ConsumerSession(
            brokers, names, group, start, consumer_settings(settings, isolation_level),
            member_settings(group_protocol, membership), patience, commit_ms,
        ))  # fmt: skip
        self._begin(names, start, auto_commit, on_assigned, on_revoked, on_lost)
        self._send_soon()

    async def __aenter__(self) -> AsyncConsumer:
        await self._connected()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __aiter__(self) -> AsyncIterator[Consumed]:
        """Yields records, and never ends."""
        while True:
            for consumed in await self.poll():
                yield consumed

    def _now_ms(self) -> int:
        return self._driver.now_ms()

    def _send_soon(self) -> None:
        AsyncRunner._send_soon(self)

    def _using(self) -> AbstractContextManager[Any]:
        return self._lock

    poll = Awaited(ConsumerCalls._poll)
    commit = Awaited(ConsumerCalls._commit)
    committed = Awaited(ConsumerCalls._committed)
    topics = Awaited(ConsumerCalls._topics)
    offsets_for_time = Awaited(ConsumerCalls._offsets_for_time)
    beginnings = Awaited(ConsumerCalls._beginnings)
    ends = Awaited(ConsumerCalls._ends)
    leave = Awaited(ConsumerCalls._leave)

    async def read_to_end(self) -> AsyncIterator[Consumed]:
        """Yields the records that existed when the partitions were assigned, then ends."""
        while not self.is_at_end:
            for consumed in await self.poll(stops_at_end=True):
                yield consumed

    async def close(self) -> None:
        """Commit what has been processed, leave the group and close the connections."""
        try:
            await self.leave()
        finally:
            self._close()


class AsyncAdmin(AdminCalls, AsyncRunner):
    """`kcluster.client.Admin` for asyncio: the same arguments, and methods to be awaited."""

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
        self.timeout_ms = timeout_ms
        target = Target(where, cluster, security, user)
        AsyncRunner.__init__(self, target, lambda brokers: AdminCore(Exchange(brokers, patience)))

    async def __aenter__(self) -> AsyncAdmin:
        await self._connected()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def _now_ms(self) -> int:
        return self._driver.now_ms()

    def close(self) -> None:
        self._close()

    @checked
    async def do(self, operation: Operation[T], timeout_ms: int | None = None) -> T:
        """Run an operation of your own: a generator like those in `client_core/operations.py`."""
        return await self._run(self._do(operation, timeout_ms))

    @checked
    async def ask(
        self, request: Message, broker: int | None = None, version: int | None = None
    ) -> Any:
        """Send a request of Kafka's protocol, and return the response. `broker`: None for any."""
        return await self.do(ops.answered(ANY if broker is None else broker, request, version))

    cluster = Awaited(waits(ops.cluster))
    topics = Awaited(waits(ops.topics))
    create_topic = Awaited(waits(ops.create_topic))
    delete_topics = Awaited(waits(ops.delete_topics))
    add_partitions = Awaited(waits(ops.add_partitions))
    elect_leaders = Awaited(waits(ops.elect_leaders))
    configs = Awaited(waits(ops.configs))
    alter_configs = Awaited(waits(ops.alter_configs))
    led = Awaited(waits(ops.led))
    offsets = Awaited(waits(ops.offsets))
    delete_records = Awaited(waits(ops.delete_records))
    groups = Awaited(waits(group_ops.groups))
    describe_group = Awaited(waits(group_ops.describe_group))
    describe_groups = Awaited(waits(group_ops.describe_groups))
    delete_group = Awaited(waits(group_ops.delete_group))
    committed = Awaited(waits(group_ops.committed))
    commit = Awaited(waits(group_ops.commit))
    delete_offsets = Awaited(waits(group_ops.delete_offsets))
    coordinator = Awaited(waits(group_ops.coordinator))
    transactions = Awaited(waits(txn_ops.transactions))
    describe_transactions = Awaited(waits(txn_ops.describe_transactions))
    open_transactions = Awaited(waits(txn_ops.open_transactions))
    fence_producer = Awaited(waits(txn_ops.fence_producer))
    abort_transaction = Awaited(waits(txn_ops.abort_transaction))
