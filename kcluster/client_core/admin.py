"""Runs the operations of the admin client.

    operation --request--> AdminCore: exchange --response or None--> operation --return--> result

An operation is a generator (see `operations.py`, `group_operations.py` and
`transaction_operations.py`). It yields requests (`SendRequest`) and pauses (`Pause`), and returns
its result. It repeats requests that fail for a reason that may be temporary, until the operation's
deadline ends it with REQUEST_TIMED_OUT. Pauses for a quota extend the deadline, by at most
`Timeouts.quota_ms` in all.

An operation can also start others (`StartOperation`) and wait for a `Future`; `concurrent.py`
builds on these two steps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from kcluster.client_core.exchange import BrokerExchange, OutgoingRequest, second_connection_id
from kcluster.errors import ApiError, ErrorCode, InvalidInput, KclusterError
from kcluster.wire.apis import api_of
from kcluster.wire.codec.frame import encode_request
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse

ANY: Final = -(1 << 31)
"""The broker id that means any broker.

When a broker does not respond, the next request goes to another broker."""

OPERATION_MS: Final = 30_000
"""Default timeout of an operation."""

LOOKUPS: Final = (MetadataRequest, FindCoordinatorRequest)
"""The requests with which operations begin. They are also sent to another broker when the first one
does not respond soon."""

OPERATION: Final = "an operation"
"""The key under which `OngoingRetries` records that admin operations are waiting to retry a
request."""


@dataclass(frozen=True, slots=True)
class SendRequest:
    """A request that an operation wants to send."""

    broker: int
    """A broker id, or ANY."""
    request: Message
    version: int | None = None
    """The highest version to use; None for the highest that the client supports."""
    timeout_ms: int | None = None
    """How long to wait for the response; None for `Timeouts.request_ms`."""


@dataclass(frozen=True, slots=True)
class Pause:
    """A step that an admin operation yields to wait before it repeats a request."""

    ms: int | None = None
    """The length of the pause; None for `Timeouts.backoff_ms`."""
    why: str = ""
    """What the operation waits for, as a sentence."""
    is_for_quota: bool = False
    """Whether a broker has asked for this pause. If it would outlast the deadline, the operation
    times out at once."""


@dataclass(frozen=True, slots=True)
class ReadClock:
    """A step that an admin operation yields to get the monotonic time in ms."""


@dataclass(frozen=True, slots=True)
class StartOperation:
    """A step that an admin operation yields to start another operation, which runs concurrently
    with the same deadline."""

    operation: Operation[Any]


class OperationError(KclusterError):
    """An operation cannot continue, for a reason that has no Kafka error code."""

    def __init__(self, text: str, hint: str = "") -> None:
        super().__init__(text)
        self.text = text
        self.hint = hint


@dataclass(slots=True, eq=False, kw_only=True)
class Future[T]:
    """A result or an error that comes later. One operation at a time can wait for it."""

    is_done: bool = False
    result: T | None = None
    error: BaseException | None = None
    on_done: Callable[[], None] | None = None

    def end(self, result: T | None = None, error: BaseException | None = None) -> None:
        """Complete the future with a result or an error, and call `on_done`."""
        self.is_done = True
        self.result = result
        self.error = error
        on_done = self.on_done
        self.on_done = None
        if on_done is not None:
            on_done()


Step = SendRequest | Pause | list[SendRequest] | ReadClock | StartOperation | Future[Any]
"""What an operation may yield."""
type Operation[T] = Generator[Step, Any, T]
"""`yield SendRequest(...)` returns the response, or None if there was none.

`yield [SendRequest(...), ...]` returns a list of such results. Both raise ApiError with
UNSUPPORTED_VERSION when a broker lacks a request. `yield StartOperation(...)` returns the
`PendingOperation` at once. Yielding a `PendingOperation` or any other `Future` returns its result
or raises its error."""


@dataclass(slots=True, eq=False)
class PendingOperation[T](Future[T]):
    """An admin operation that was started. It is also the future that receives the operation's
    result."""

    operation: Operation[T]
    deadline_ms: int | None
    quota_ms: int = 0
    """How much further the deadline may be extended while the cluster throttles this operation, in
    ms."""
    responses: list[Any] = field(default_factory=list)
    missing: int = 0
    """How many responses of the current step have not arrived yet."""
    step: int = 0
    """Number of the current step. Responses to an earlier step are ignored."""


class AdminCore:
    def __init__(self, exchange: BrokerExchange, *, uses_second_connection: bool = False) -> None:
        """Create the state machine that runs admin operations. With `uses_second_connection`,
        requests go over the second connection to each broker, because a consumer that shares this
        exchange fetches over the first one."""
        self.exchange = exchange
        self._uses_second_connection = uses_second_connection
        self._deadlines: dict[PendingOperation[Any], None] = {}
        """The running operations that have a deadline."""
        self._ready: deque[tuple[PendingOperation[Any], Any, BaseException | None]] = deque()
        """Operations that the next `tick` continues, each with the result and error of its step.
        Continuing them at once could nest as many calls as there are operations."""

    def start[T](
        self, operation: Operation[T], now_ms: int, timeout_ms: int | None = OPERATION_MS
    ) -> PendingOperation[T]:
        """Run an operation up to its first step. With `timeout_ms=None`, it has no deadline."""
        deadline_ms = None if timeout_ms is None else now_ms + timeout_ms
        running = self._register_operation(operation, deadline_ms)
        self._run_next_step(running, None, now_ms)
        return running

    def _register_operation[T](
        self, operation: Operation[T], deadline_ms: int | None
    ) -> PendingOperation[T]:
        pending = PendingOperation(operation, deadline_ms, self.exchange.timeouts.quota_ms)
        if deadline_ms is not None:
            self._deadlines[pending] = None
        return pending

    def cancel(self, running: PendingOperation[Any]) -> None:
        """End an operation whose result is no longer needed."""
        if not running.is_done:
            self._finish_operation(running, None, None)

    def on_unsupported_request(self, outgoing: OutgoingRequest, error: ApiError) -> None:
        """Fail a request that the broker does not support. The error takes the place of the
        response, so it reaches only the operation that has sent the request."""
        outcome: Any = error
        self.exchange.call_at(0, partial(self.exchange.on_response, outgoing.correlation, outcome))

    def tick(self, now_ms: int) -> None:
        self.exchange.tick(now_ms)
        while self._ready:
            running, result, error = self._ready.popleft()
            if not running.is_done:
                self._run_next_step(running, result, now_ms, error)
        expired = [running for running in self._deadlines if (running.deadline_ms or 0) <= now_ms]
        for running in expired:
            why = self.exchange.why_unreachable()
            message = f"no broker responded in time{': ' if why else ''}{why}"
            self._time_out(running, ApiError(ErrorCode.REQUEST_TIMED_OUT, message))

    def next_deadline(self) -> int | None:
        if self._ready:
            return 0
        deadlines = [running.deadline_ms for running in self._deadlines]
        deadlines.append(self.exchange.next_deadline())
        return min((at for at in deadlines if at is not None), default=None)

    # --- steps

    def _run_next_step(
        self,
        running: PendingOperation[Any],
        result: Any,
        now_ms: int,
        failure: BaseException | None = None,
    ) -> None:
        try:
            operation = running.operation
            step = operation.send(result) if failure is None else operation.throw(failure)
        except StopIteration as end:
            self._finish_operation(running, end.value, None)
            return
        except ApiError as error:
            self._finish_operation(running, None, error)
            return
        except OperationError as stopped:
            # The frames of the traceback would keep their records in memory.
            self._finish_operation(running, None, stopped.with_traceback(None))
            return
        running.step += 1
        match step:
            case Future():
                self._await_future(running, step)
            case StartOperation():
                started = self._register_operation(step.operation, running.deadline_ms)
                self._ready += (started, None, None), (running, started, None)
            case ReadClock():
                self._run_next_step(running, now_ms, now_ms)
            case Pause():
                self._pause(running, step, now_ms)
            case SendRequest():
                running.responses = [None]
                running.missing = 1
                self._send_request(running, 0, step, now_ms, is_one=True)
            case _:
                running.responses = [None] * len(step)
                running.missing = len(step)
                for index, ask in enumerate(step):
                    self._send_request(running, index, ask, now_ms, is_one=False)
                if not step:
                    self._run_next_step(running, [], now_ms)

    def _await_future(self, running: PendingOperation[Any], future: Future[Any]) -> None:
        def resume_with_future_result() -> None:
            self._ready.append((running, future.result, future.error))

        if future.is_done:
            resume_with_future_result()
        else:
            future.on_done = resume_with_future_result

    def _pause(self, running: PendingOperation[Any], pause: Pause, now_ms: int) -> None:
        pause_ms = self.exchange.timeouts.backoff_ms if pause.ms is None else pause.ms
        number = running.step
        self.exchange.waits.record_failure(OPERATION, now_ms, why=pause.why)
        if pause.is_for_quota and running.deadline_ms is not None:
            granted_ms = min(pause_ms, running.quota_ms)
            running.quota_ms -= granted_ms
            running.deadline_ms += granted_ms
            if now_ms + pause_ms >= running.deadline_ms:
                self._time_out(running, ApiError(ErrorCode.REQUEST_TIMED_OUT, pause.why))
                return
            self.exchange.waits.extend(OPERATION, now_ms + pause_ms)

        def resume_after_pause(now_ms: int) -> None:
            if not running.is_done and running.step == number:
                self._run_next_step(running, None, now_ms)

        self.exchange.call_at(now_ms + pause_ms, resume_after_pause)

    def _send_request(
        self,
        running: PendingOperation[Any],
        index: int,
        send_request: SendRequest,
        now_ms: int,
        *,
        is_one: bool,
    ) -> None:
        number = running.step
        is_any = send_request.broker == ANY
        brokers = self.exchange.all_brokers() if is_any else [send_request.broker]
        if self._uses_second_connection:
            brokers = list(map(second_connection_id, brokers))
        if not isinstance(send_request.request, LOOKUPS):
            # Two brokers must not both carry out the request.
            del brokers[1:]

        def on_response(response: Any, now_ms: int) -> None:
            if response is None and is_any:
                self.exchange.try_another_broker()
            if isinstance(response, MetadataResponse):
                self.exchange.learn_brokers(response)
            if running.is_done or running.step != number:
                return
            if isinstance(response, ApiError):
                self._run_next_step(running, None, now_ms, response)
                return
            running.responses[index] = response
            running.missing -= 1
            if not running.missing:
                result = running.responses[0] if is_one else running.responses
                self._run_next_step(running, result, now_ms)

        request = send_request.request
        version = (
            api_of(request).versions.high if send_request.version is None else send_request.version
        )
        try:
            encode_request(request, version)
        except InvalidInput as error:
            # The driver would raise this error in whichever call is waiting.
            if not running.is_done:
                self._finish_operation(running, None, error)
            return
        self.exchange.send_to_any(
            request,
            version,
            on_response,
            now_ms=now_ms,
            timeout_ms=send_request.timeout_ms,
            brokers=brokers,
        )

    def _time_out(self, running: PendingOperation[Any], error: ApiError) -> None:
        """End an operation that has timed out. It may raise a more precise error itself (see
        `operations.LastRetryError`)."""
        try:
            running.operation.throw(error)
        except StopIteration as end:
            self._finish_operation(running, end.value, None)
        except (ApiError, OperationError) as raised:
            self._finish_operation(running, None, raised)
        else:
            self._finish_operation(running, None, error)

    def _finish_operation(
        self, running: PendingOperation[Any], result: Any, error: BaseException | None
    ) -> None:
        self.exchange.waits.end(OPERATION)
        running.operation.close()
        self._deadlines.pop(running, None)
        running.end(result, error)
