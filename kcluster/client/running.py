"""How a method of a public client waits: written once, for threads and for asyncio.

Each method that waits is a generator that yields the longest time to wait. `WaitingMethod` makes an
ordinary method of it for a client that blocks, and a coroutine for a client of asyncio:

    class ConsumerCalls(Runner):
        @WaitingMethod
        def poll(self, ...) -> Waiting[list[Consumed]]:
            yield 100                             # wait until something happens, at most 100 ms

    class Consumer(ConsumerCalls, BlockingRunner)       # consumer.poll(...)
    class AsyncConsumer(ConsumerCalls, AsyncRunner)     # await consumer.poll(...)

`in_threads.BlockingRunner` and `in_event_loop.AsyncRunner` run these generators.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Generator
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Final,
    Generic,
    ParamSpec,
    Protocol,
    Self,
    TypeVar,
    overload,
)

from kcluster import clock
from kcluster.client.arguments import Arguments
from kcluster.client.connect import Target
from kcluster.client.driver import Core, Driver, Transport
from kcluster.forks import OfOneProcess, watch

if TYPE_CHECKING:
    from kcluster.client_core.admin import AdminCore, Operation

T = TypeVar("T")
P = ParamSpec("P")

Waiting = Generator[float, None, T]
"""A method that waits. It yields the longest time to wait, in ms, and is continued when something
has happened or that time has passed. Its return value is the result of the method. It may use the
state machine freely, because no other thread does at the same time."""

CALLBACKS: Final = -1.0
"""Yielded in place of a time: call the callbacks of the program that are due now. Other threads may
use the client meanwhile, and so may the callbacks."""


class Runner(OfOneProcess):
    """The base class of all clients: it has a state machine, and the driver that runs it.

    A client has two subclasses of this one as its bases. The first has its arguments and its
    methods, such as `ConsumerCalls`. The second, `BlockingRunner` or `AsyncRunner`, waits."""

    _core: Any
    """The state machine, a `Core`. If it has a method `unsupported`, that gets the requests which
    a broker does not support."""

    def __init__(self, target: Target, make_core: Callable[[list[int]], Core]) -> None:
        """Connect. `make_core` gets the ids of the brokers that can be reached."""
        self._target, self._make_core = target, make_core
        self._open(self._connect())
        watch(self)

    def _open(self, transport: Transport) -> None:
        """Make a new state machine for this transport. Subclasses add their own state."""
        self._core = self._make_core(transport.brokers())
        self._transport = transport
        unsupported = getattr(self._core, "unsupported", None)
        self._driver = Driver(self._core, transport, on_unsupported=unsupported)
        self._lock = self._driver.lock
        """Held while a thread uses the state machine, and never while it waits for something."""

    def _connect(self) -> Transport:
        raise NotImplementedError

    def _send_soon(self) -> None:
        """The program has changed what the state machine wants to send."""
        raise NotImplementedError

    def _close(self) -> None:
        raise NotImplementedError

    def _call_back(self) -> None:
        """Call the callbacks of the program that are due. For subclasses."""

    def _now_ms(self) -> int:
        return self._driver.now_ms()

    def _result(self, admin: AdminCore, operation: Operation[T], timeout_ms: int) -> Waiting[T]:
        """Run an operation, and return its result or raise its error."""
        running = admin.start(operation, self._now_ms(), timeout_ms)
        try:
            while not running.is_done:
                yield 1000
        finally:
            admin.forget(running)
        if running.error is not None:
            raise running.error
        return running.result  # type: ignore[return-value]

    def forked(self) -> None:
        super().forked()
        self._driver.abandon()


class _Awaiting(Protocol):
    """Type checkers recognize the clients of asyncio by this method of `AsyncRunner`."""

    async def _wait(self, timeout_ms: float) -> None: ...


class WaitingMethod(Generic[P, T]):
    """Makes a public method of a generator method. It checks the arguments, and has the `_run` of
    the client run the generator to its end."""

    def __init__(self, method: Callable[Concatenate[Any, P], Waiting[T]]) -> None:
        self._method = method
        self.__doc__ = method.__doc__
        # A method that runs an operation has the arguments of that (see `admin.waits`).
        operation = inspect.unwrap(method)
        self._arguments = Arguments(operation, method.__name__, has_self=operation is method)

    def __set_name__(self, owner: type, name: str) -> None:
        self._arguments.name = name

    @overload
    def __get__(self, client: None, owner: Any) -> Self: ...

    @overload
    def __get__(self, client: _Awaiting, owner: Any) -> Callable[P, Coroutine[Any, Any, T]]: ...

    @overload
    def __get__(self, client: Runner, owner: Any) -> Callable[P, T]: ...

    def __get__(self, client: Any, owner: Any) -> Any:
        if client is None:
            return self
        method, arguments = self._method, self._arguments

        def call(*args: Any, **given: Any) -> Any:
            if args or given:
                args, given = arguments.taken(args, given)
            return client._run(method(client, *args, **given))

        return call


class Deadline:
    """A point in time, `timeout_ms` from now. None means never."""

    def __init__(self, timeout_ms: float | None) -> None:
        self._end = None if timeout_ms is None else clock.monotonic() + timeout_ms / 1000

    @property
    def left_ms(self) -> float:
        """Milliseconds until the deadline, at least 0. Without a deadline, an hour."""
        if self._end is None:
            return 3_600_000
        return max(0.0, (self._end - clock.monotonic()) * 1000)

    @property
    def is_over(self) -> bool:
        return self.left_ms <= 0


class Timeout(Deadline):
    """The deadline of a method that waits. It is not over before the first wait, so that a call
    with a timeout of 0 sends and receives, too."""

    _has_waited = False

    def wait_ms(self) -> float:
        """The time that the method yields."""
        self._has_waited = True
        return self.left_ms

    @property
    def is_over(self) -> bool:
        return self._has_waited and self.left_ms <= 0
