"""AsyncCluster: the methods of `Cluster` as coroutines.

    async with AsyncCluster(brokers=3) as cluster:
        orders = await cluster.topic("orders", num_partitions=3)
        await cluster.kill(leader_of="orders-0")

Each call runs in a thread, so that the event loop and other calls continue meanwhile.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import re
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Final,
    Self,
    Unpack,
    cast,
)

from kcluster.basics.forks import watch_for_fork
from kcluster.client.asynchronous import AsyncAdmin, AsyncConsumer, AsyncProducer
from kcluster.client_core.argument_types import PartitionLike, Topics
from kcluster.cluster.client_options import (
    AdminOptions,
    ConsumerOptions,
    ProducerOptions,
    ShareConsumerOptions,
)
from kcluster.cluster.cluster import Cluster
from kcluster.cluster.copying import IS_CANCELLED
from kcluster.cluster.faults import Faults, InjectedFault
from kcluster.cluster.topic import Topic
from kcluster.cluster.user_warnings import DEFERRED_WARNINGS, warn_caller
from kcluster.errors import UsageError
from kcluster.supervisor_client.client_settings import ClientSettings
from kcluster.wire.security import Security

if TYPE_CHECKING:
    from kcluster.client.async_share_consumer import AsyncShareConsumer

CALLS_MAX: Final = 32
"""How many calls of one object can run at the same time."""


class _ThreadRunner:
    """Runs blocking calls in a thread pool, so that coroutines can await them."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(CALLS_MAX, "kcluster")
        self._is_open = True
        watch_for_fork(self)

    def _after_fork_in_child(self) -> None:
        self._threads = ThreadPoolExecutor(CALLS_MAX, "kcluster")

    async def run[**P, T](self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        if not self._is_open:
            raise UsageError("this AsyncCluster has ended", "its `with` block is over")
        call = functools.partial(function, *args, **kwargs)
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            raise UsageError(
                "AsyncCluster needs an event loop of asyncio",
                "another library runs this coroutine, such as trio",
                'a fixture anyio_backend that returns "asyncio", if anyio runs this test',
            ) from None
        warning_texts: list[str] = []
        context = contextvars.Context()
        context.run(DEFERRED_WARNINGS.set, warning_texts)
        result = await loop.run_in_executor(self._threads, context.run, call)
        for text in warning_texts:
            warn_caller(text)
        return result

    def close(self) -> None:
        """Wait for the end of calls that still run, and end the threads."""
        self._is_open = False
        self._threads.shutdown()


async def _run_despite_cancellation(function: Callable[[], None]) -> None:
    """Call `function` in a thread, and wait for it. If the task is cancelled, even before the
    thread has begun, only the wait ends."""
    await asyncio.shield(asyncio.get_running_loop().run_in_executor(None, function))


class _ForwardedAttribute[T]:
    """An attribute of `AsyncCluster` that has the value of the same attribute of `Cluster`."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: AsyncCluster | None, owner: type | None = None) -> T:
        return cast(T, self if instance is None else getattr(instance._cluster, self._name))


def _wrap_cluster_method[**P, T](
    method: Callable[Concatenate[Cluster, P], T],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, T]]:
    """Turn a method of `Cluster` into a coroutine method."""

    @functools.wraps(method)
    async def call_in_thread(self: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> T:
        # A subclass may have a method of its own.
        bound: Callable[P, T] = getattr(self._cluster, method.__name__)
        return await self._runner.run(bound, *args, **kwargs)

    return call_in_thread


def _wrap_cancellable[**P, T](
    method: Callable[Concatenate[Cluster, P], T],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, T]]:
    """Turn a method of `Cluster` that checks `IS_CANCELLED` into a coroutine method.

    A cancelled call waits until the method has returned, so that nothing is written afterwards."""

    @functools.wraps(method)
    async def call_in_thread_cancellably(
        self: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        bound = functools.partial(getattr(self._cluster, method.__name__), *args, **kwargs)
        cancelled = threading.Event()
        context = contextvars.Context()
        context.run(IS_CANCELLED.set, cancelled.is_set)
        task: asyncio.Task[T] = asyncio.create_task(self._runner.run(lambda: context.run(bound)))
        try:
            await asyncio.wait([task])
        finally:
            cancelled.set()
            await asyncio.gather(task, return_exceptions=True)
        return task.result()

    return call_in_thread_cancellably


def _wrap_topic_factory[**P](
    method: Callable[Concatenate[Cluster, P], Topic],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, AsyncTopic]]:
    """Turn `Cluster.topic` into a coroutine method that returns an `AsyncTopic`."""
    get_topic = _wrap_cluster_method(method)

    @functools.wraps(method)
    async def call_in_thread(
        self: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs
    ) -> AsyncTopic:
        return AsyncTopic(await get_topic(self, *args, **kwargs), self._runner)

    return call_in_thread


def _wrap_topic_method[**P, T](
    method: Callable[Concatenate[Topic, P], T],
) -> Callable[Concatenate[AsyncTopic, P], Coroutine[Any, Any, T]]:
    """Turn a method of `Topic` into a coroutine method."""

    @functools.wraps(method)
    async def call_in_thread(self: AsyncTopic, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._runner.run(method, self._topic, *args, **kwargs)

    return call_in_thread


def _wrap_fault_method[**P](
    method: Callable[Concatenate[Faults, P], InjectedFault],
) -> Callable[Concatenate[AsyncFaults, P], Coroutine[Any, Any, AsyncInjectedFault]]:
    """Turn a method of `Faults` into a coroutine method."""

    @functools.wraps(method)
    async def inject_fault_in_thread(
        self: AsyncFaults, /, *args: P.args, **kwargs: P.kwargs
    ) -> AsyncInjectedFault:
        fault = await self._runner.run(method, self._faults, *args, **kwargs)
        return AsyncInjectedFault(fault, self._runner)

    return inject_fault_in_thread


def _with_arguments_of[**P](
    constructor: Callable[P, object],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Give type checkers the parameters of `constructor` as those of the decorated `__init__`."""
    return lambda initialize: initialize


class AsyncCluster:
    """A cluster of this program, for programs with an event loop. See `Cluster`."""

    @_with_arguments_of(Cluster)
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Takes the arguments of `Cluster`. The cluster starts with `async with`. If the task is
        cancelled meanwhile, the cluster ends before the task does."""
        self._start: Callable[[], Cluster] = functools.partial(Cluster, *args, **kwargs)
        self._runner = _ThreadRunner()

    def __repr__(self) -> str:
        return (
            f"Async{self._cluster!r}" if "_cluster" in vars(self) else "<AsyncCluster: not started>"
        )

    @functools.cached_property
    def _cluster(self) -> Cluster:
        """The wrapped `Cluster`. Reading it before the cluster has started raises UsageError."""
        raise UsageError("this AsyncCluster has not started", "it starts with `async with`")

    @classmethod
    def attach(cls, name: str, *, allow_reset: bool = False) -> Self:
        """Use a cluster that runs already, from `async with` on. See `Cluster.attach`."""
        self = cls()
        self._start = functools.partial(Cluster.attach, name, allow_reset=allow_reset)
        return self

    @classmethod
    @contextmanager
    def of(cls, cluster: Cluster) -> Iterator[AsyncCluster]:
        """Wrap a running `Cluster` in an `AsyncCluster`.

        The cluster keeps running after the `with` block."""
        self = cls()
        self._cluster = cluster
        try:
            yield self
        finally:
            self._runner.close()

    async def __aenter__(self) -> Self:
        try:
            await self._runner.run(self._start_cluster)
        except asyncio.CancelledError:
            await _run_despite_cancellation(self._end)
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            await self.close()
        finally:
            await _run_despite_cancellation(self._end)

    def _start_cluster(self) -> None:
        self._cluster = self._start()

    def _end(self) -> None:
        """Wait for the calls that still run, such as a cancelled start, and end the cluster."""
        self._runner.close()
        if "_cluster" in vars(self):
            self._cluster.close()

    name = _ForwardedAttribute[str]()
    bootstrap = _ForwardedAttribute[str]()
    """The addresses of all brokers, separated by commas."""
    host = _ForwardedAttribute[str]()
    port = _ForwardedAttribute[int]()
    """The port of the first broker."""
    directory = _ForwardedAttribute[Path]()
    security = _ForwardedAttribute[Security]()
    security_dir = _ForwardedAttribute[Path]()
    schemas = _ForwardedAttribute[Path | None]()
    schema_registry_url = _ForwardedAttribute[str]()
    metrics_url = _ForwardedAttribute[str]()

    @property
    def fault(self) -> AsyncFaults:
        """The methods that inject network, request and disk faults."""
        return AsyncFaults(self._cluster.fault, self._runner)

    async def heal(self, *faults: AsyncInjectedFault | Iterable[AsyncInjectedFault]) -> None:
        """End these faults, or all faults if none is given. See `Cluster.heal`."""
        await self._runner.run(self._cluster.heal, *map(_for_blocking_cluster, faults))

    def client_settings(self, user: str | None = None) -> ClientSettings:
        """Return the connection settings for clients of other libraries.

        See `Cluster.client_settings`."""
        return self._cluster.client_settings(user)

    def producer(self, **settings: Unpack[ProducerOptions]) -> AsyncProducer:
        """Return a new `kcluster.client.AsyncProducer` for this cluster, with these arguments."""
        return AsyncProducer(**self._cluster._connection_arguments(settings), **settings)

    def consumer(
        self, topics: Topics | re.Pattern[str] = (), **settings: Unpack[ConsumerOptions]
    ) -> AsyncConsumer:
        """Return a new `kcluster.client.AsyncConsumer` for this cluster, with these arguments."""
        return AsyncConsumer(
            topics=topics, **self._cluster._connection_arguments(settings), **settings
        )

    def share_consumer(
        self, topics: Topics | re.Pattern[str], **settings: Unpack[ShareConsumerOptions]
    ) -> AsyncShareConsumer:
        """Return a new `kcluster.client.AsyncShareConsumer` for this cluster, with these
        arguments."""
        from kcluster.client.async_share_consumer import AsyncShareConsumer  # noqa: PLC0415 - rare

        return AsyncShareConsumer(
            topics=topics, **self._cluster._connection_arguments(settings), **settings
        )

    def admin(self, **settings: Unpack[AdminOptions]) -> AsyncAdmin:
        """Return a new `kcluster.client.AsyncAdmin` for this cluster, with these arguments."""
        return AsyncAdmin(**self._cluster._connection_arguments(settings), **settings)

    topic = _wrap_topic_factory(Cluster.topic)
    close = _wrap_cluster_method(Cluster.close)
    image = _wrap_cluster_method(Cluster.image)
    add_user = _wrap_cluster_method(Cluster.add_user)
    allow = _wrap_cluster_method(Cluster.allow)
    deny = _wrap_cluster_method(Cluster.deny)
    show_certificate = _wrap_cluster_method(Cluster.show_certificate)
    status = _wrap_cluster_method(Cluster.status)
    clients = _wrap_cluster_method(Cluster.clients)
    producer_connections = _wrap_cluster_method(Cluster.producer_connections)
    events = _wrap_cluster_method(Cluster.events)
    kill = _wrap_cluster_method(Cluster.kill)
    failover = _wrap_cluster_method(Cluster.failover)
    pause = _wrap_cluster_method(Cluster.pause)
    stop = _wrap_cluster_method(Cluster.stop)
    restart = _wrap_cluster_method(Cluster.restart)
    start = _wrap_cluster_method(Cluster.start)
    resume = _wrap_cluster_method(Cluster.resume)
    evict = _wrap_cluster_method(Cluster.evict)
    chaos = _wrap_cluster_method(Cluster.chaos)
    copy = _wrap_cancellable(Cluster.copy)
    repair = _wrap_cluster_method(Cluster.repair)
    reset = _wrap_cluster_method(Cluster.reset)
    rolling_restart = _wrap_cluster_method(Cluster.rolling_restart)
    add_broker = _wrap_cluster_method(Cluster.add_broker)
    remove_broker = _wrap_cluster_method(Cluster.remove_broker)
    reassign = _wrap_cluster_method(Cluster.reassign)
    reassignments = _wrap_cluster_method(Cluster.reassignments)
    cancel_reassignments = _wrap_cluster_method(Cluster.cancel_reassignments)
    throttle_reassignments = _wrap_cluster_method(Cluster.throttle_reassignments)
    wait_for_reassignments = _wrap_cluster_method(Cluster.wait_for_reassignments)
    advance = _wrap_cluster_method(Cluster.advance)
    clean_up = _wrap_cluster_method(Cluster.clean_up)
    snapshot = _wrap_cluster_method(Cluster.snapshot)
    restore = _wrap_cluster_method(Cluster.restore)
    delete_snapshot = _wrap_cluster_method(Cluster.delete_snapshot)
    wait_for_leader = _wrap_cluster_method(Cluster.wait_for_leader)
    wait_for_isr = _wrap_cluster_method(Cluster.wait_for_isr)
    wait_for_group = _wrap_cluster_method(Cluster.wait_for_group)
    wait_for_no_lag = _wrap_cluster_method(Cluster.wait_for_no_lag)
    wait_for_records = _wrap_cluster_method(Cluster.wait_for_records)


class AsyncFaults:
    """`cluster.fault` of an `AsyncCluster`. See `Faults`."""

    def __init__(self, faults: Faults, runner: _ThreadRunner) -> None:
        self._faults = faults
        self._runner = runner

    def __repr__(self) -> str:
        return repr(self._faults)

    async def active(self) -> list[AsyncInjectedFault]:
        """Return the faults that are active, whoever has injected them."""
        faults = await self._runner.run(self._faults.active)
        return [AsyncInjectedFault(fault, self._runner) for fault in faults]

    link = _wrap_fault_method(Faults.link)
    clients = _wrap_fault_method(Faults.clients)
    request = _wrap_fault_method(Faults.request)
    disk = _wrap_fault_method(Faults.disk)


class AsyncInjectedFault:
    """A fault that was injected into an `AsyncCluster`. See `InjectedFault`."""

    def __init__(self, fault: InjectedFault, runner: _ThreadRunner) -> None:
        self.number = fault.number
        self.text = fault.text
        self._fault = fault
        self._runner = runner

    def __repr__(self) -> str:
        return repr(self._fault)

    async def is_active(self) -> bool:
        """Return whether the fault has neither ended nor been healed."""
        return await self._runner.run(lambda: self._fault.is_active)

    async def hit_count(self) -> int:
        """Return how many requests have triggered the fault. See `InjectedFault.hit_count`."""
        return await self._runner.run(lambda: self._fault.hit_count)

    async def wait(self, count: int = 1, timeout: float = 30.0) -> list[str]:
        """Wait until `count` requests have triggered the fault, and return their client ids.

        See `InjectedFault.wait`."""
        return await self._runner.run(self._fault.wait, count, timeout)

    async def heal(self) -> None:
        """End the fault. Does nothing when it has ended already."""
        await self._runner.run(self._fault.heal)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.heal()


def _for_blocking_cluster(faults: Any) -> Any:
    """Return an argument of `AsyncCluster.heal` for `Cluster.heal`, which checks it."""
    if isinstance(faults, Iterable) and not isinstance(faults, str):
        return list(map(_for_blocking_cluster, faults))
    return faults._fault if isinstance(faults, AsyncInjectedFault) else faults


class AsyncTopic:
    """A topic of an `AsyncCluster`. See `Topic`."""

    def __init__(self, topic: Topic, runner: _ThreadRunner) -> None:
        self._topic = topic
        self._runner = runner

    def __repr__(self) -> str:
        return f"Async{self._topic!r}"

    @property
    def name(self) -> str:
        return self._topic.name

    @property
    def _topic_name(self) -> str:
        return self.name

    @property
    def partitions(self) -> int:
        """The number of partitions."""
        return self._topic.partitions

    send = _wrap_topic_method(Topic.send)
    records = _wrap_topic_method(Topic.records)
    assert_stays_empty = _wrap_topic_method(Topic.assert_stays_empty)

    async def leader(self, partition: int | PartitionLike = 0) -> int:
        """The id of the broker that leads the partition; -1 when there is none."""
        return await self._runner.run(lambda: self._topic.partition(partition).leader)

    async def isr(self, partition: int | PartitionLike = 0) -> list[int]:
        """The ids of the brokers with an in-sync replica of the partition, sorted."""
        return await self._runner.run(lambda: self._topic.partition(partition).isr)
