"""Runs the operations of the admin client.

    operation --Ask--> AdminCore: exchange --response or None--> operation --return--> Running

An operation is a generator (see `operations.py`, `group_operations.py` and
`transaction_operations.py`). It yields requests (`Ask`) and pauses (`Pause`), and returns its
result. It repeats requests that fail for a reason that may be temporary, until the operation's
deadline ends it with REQUEST_TIMED_OUT. Pauses for a quota put off the deadline, by at most
`Patience.quota_ms` in all.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, Generic, TypeVar

from kcluster.client_core.exchange import Exchange, Outgoing, second_connection
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.apis import api_of
from kcluster.wire.message import Message
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse

ANY: Final = -(1 << 31)
"""In place of a broker id: any broker. When one does not answer, the next request goes to
another."""

OPERATION_MS: Final = 30_000
"""Default timeout of an operation."""

QUESTIONS: Final = (MetadataRequest, FindCoordinatorRequest)
"""The requests with which operations begin. They are also sent to another broker when the first one
does not answer soon."""

OPERATION: Final = "an operation"
"""The subject in `Waits` for the pauses of all operations."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Ask:
    """A request that an operation wants to send."""

    broker: int
    """A broker id, or ANY."""
    request: Message
    version: int | None = None
    """The highest version to use; None for the highest that the client supports."""
    timeout_ms: int | None = None
    """How long to wait for the response; None for `Patience.request_ms`."""


@dataclass(frozen=True, slots=True)
class Pause:
    """A pause before an operation repeats a request."""

    ms: int | None = None
    """None for `Patience.backoff_ms`."""
    why: str = ""
    """What the operation waits for, as a sentence."""
    is_for_quota: bool = False
    """A broker has asked for this pause. If it would outlast the deadline, the operation times out
    at once."""


Step = Ask | Pause | list[Ask]
Operation = Generator[Step, Any, T]
"""`yield Ask(...)` returns the response, or None if there was none. `yield [Ask(...), ...]` returns
a list of those. Both raise ApiError with UNSUPPORTED_VERSION when a broker lacks a request."""


@dataclass(slots=True)
class Running(Generic[T]):
    """An operation that was started, and its result."""

    operation: Operation[T]
    deadline_ms: int
    quota_ms: int = 0
    """By how much pauses for a quota can still put off the deadline."""
    is_done: bool = False
    result: T | None = None
    error: BaseException | None = None
    answers: list[Any] = field(default_factory=list)
    missing: int = 0
    """How many responses of the current step have not arrived yet."""
    step: int = 0
    """Number of the current step. Responses to an earlier step are ignored."""


class AdminCore:
    def __init__(self, exchange: Exchange, *, uses_second_connection: bool = False) -> None:
        """`uses_second_connection`: send requests over the second connection to each broker,
        because a consumer that shares this exchange fetches over the first one."""
        self.exchange = exchange
        self._uses_second_connection = uses_second_connection
        self._running: list[Running[Any]] = []

    def start(
        self, operation: Operation[T], now_ms: int, timeout_ms: int = OPERATION_MS
    ) -> Running[T]:
        running = Running(operation, now_ms + timeout_ms, self.exchange.patience.quota_ms)
        self._running.append(running)
        self._advance(running, None, now_ms)
        return running

    def forget(self, running: Running[Any]) -> None:
        """End an operation whose result is no longer needed."""
        if not running.is_done:
            self._end(running, None, None)

    def unsupported(self, outgoing: Outgoing, error: ApiError) -> None:
        """For the driver: the broker does not support this request. The error takes the place of
        the response, so it reaches only the operation that has sent the request."""
        outcome: Any = error
        self.exchange.later(0, partial(self.exchange.arrived, outgoing.correlation, outcome))

    def tick(self, now_ms: int) -> None:
        self.exchange.tick(now_ms)
        for running in [each for each in self._running if each.deadline_ms <= now_ms]:
            why = self.exchange.why_unreachable()
            message = f"no broker answered in time{': ' if why else ''}{why}"
            self._throw(running, ApiError(ErrorCode.REQUEST_TIMED_OUT, message))

    def next_deadline(self) -> int | None:
        deadlines = [each.deadline_ms for each in self._running]
        exchange = self.exchange.next_deadline()
        return min([*deadlines, exchange] if exchange is not None else deadlines, default=None)

    # --- steps

    def _advance(self, running: Running[Any], outcome: Any, now_ms: int) -> None:
        try:
            operation = running.operation
            is_error = isinstance(outcome, ApiError)
            step = operation.throw(outcome) if is_error else operation.send(outcome)
        except StopIteration as end:
            self._end(running, end.value, None)
            return
        except ApiError as error:
            self._end(running, None, error)
            return
        running.step += 1
        match step:
            case Pause():
                self._pause(running, step, now_ms)
            case Ask():
                running.answers, running.missing = [None], 1
                self._ask(running, 0, step, now_ms, is_one=True)
            case _:
                running.answers, running.missing = [None] * len(step), len(step)
                for index, ask in enumerate(step):
                    self._ask(running, index, ask, now_ms, is_one=False)
                if not step:
                    self._advance(running, [], now_ms)

    def _pause(self, running: Running[Any], pause: Pause, now_ms: int) -> None:
        pause_ms = self.exchange.patience.backoff_ms if pause.ms is None else pause.ms
        number = running.step
        self.exchange.waits.note(OPERATION, now_ms, why=pause.why)
        if pause.is_for_quota:
            granted_ms = min(pause_ms, running.quota_ms)
            running.quota_ms -= granted_ms
            running.deadline_ms += granted_ms
            if now_ms + pause_ms >= running.deadline_ms:
                self._throw(running, ApiError(ErrorCode.REQUEST_TIMED_OUT, pause.why))
                return
            self.exchange.waits.extend(OPERATION, now_ms + pause_ms)

        def go_on(now_ms: int) -> None:
            if not running.is_done and running.step == number:
                self._advance(running, None, now_ms)

        self.exchange.later(now_ms + pause_ms, go_on)

    def _ask(
        self, running: Running[Any], index: int, ask: Ask, now_ms: int, *, is_one: bool
    ) -> None:
        number = running.step
        is_any = ask.broker == ANY
        brokers = self.exchange.all_brokers() if is_any else [ask.broker]
        if self._uses_second_connection:
            brokers = list(map(second_connection, brokers))
        if not isinstance(ask.request, QUESTIONS):
            # Two brokers must not both carry it out.
            del brokers[1:]

        def done(response: Any, now_ms: int) -> None:
            if response is None and is_any:
                self.exchange.try_another()
            if isinstance(response, MetadataResponse):
                self.exchange.learn_brokers(response)
            if running.is_done or running.step != number:
                return
            if isinstance(response, ApiError):
                self._advance(running, response, now_ms)
                return
            running.answers[index] = response
            running.missing -= 1
            if not running.missing:
                self._advance(running, running.answers[0] if is_one else running.answers, now_ms)

        self.exchange.ask_any(
            ask.request,
            api_of(ask.request).versions.high if ask.version is None else ask.version,
            done,
            now_ms=now_ms,
            timeout_ms=ask.timeout_ms,
            brokers=brokers,
        )

    def _throw(self, running: Running[Any], error: ApiError) -> None:
        """End an operation that has timed out. It may raise a more precise error itself (see
        `operations.Reason`)."""
        try:
            running.operation.throw(error)
        except StopIteration as end:
            self._end(running, end.value, None)
        except ApiError as raised:
            self._end(running, None, raised)
        else:
            self._end(running, None, error)

    def _end(self, running: Running[Any], result: Any, error: BaseException | None) -> None:
        running.is_done = True
        self.exchange.waits.end(OPERATION)
        running.result, running.error = result, error
        running.operation.close()
        self._running.remove(running)
