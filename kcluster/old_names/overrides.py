"""Decides how a client calls its own `flush` or `poll`, which a program may have overridden.

No single call fits all overrides, so each method has a list of calls, and the client makes the
first one that the override accepts. The signature rules out most wrong calls. A mock or a wrapper
with `*args` hides the signature behind it, so there only a TypeError shows that a call is wrong.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol, cast

WRONG_CALL: Final = re.compile(
    r"(positional|keyword|keyword-only|required) argument|multiple values for|^(flush|poll) "
)
"""Matches the TypeError with which Python, a mock or the client's own method refuses a call."""


class CountingClient(Protocol):
    _own_calls: int


class Call(NamedTuple):
    args: tuple[float, ...]
    kwargs: dict[str, float]

    def fits(self, method: Callable[..., object]) -> bool:
        try:
            # A decorator may take other arguments than the function that it wraps.
            inspect.signature(method, follow_wrapped=False).bind(*self.args, **self.kwargs)
        except TypeError:
            return False
        return True


def _may_hide_signature(method: Callable[..., object]) -> bool:
    """Whether the method takes `*args` or `**kwargs`, and so may refuse a call that fits."""
    # A mock with `autospec` declares the signature of the original, but its code takes any call.
    code = getattr(method, "__code__", None)
    if inspect.iscode(code) and code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS):
        return True
    parameters = inspect.signature(method, follow_wrapped=False).parameters.values()
    return any(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in parameters)


class OverridableMethod:
    """A method of a client, with the calls that it may accept. The preferred call comes first."""

    def __init__(self, client: CountingClient, name: str, calls: list[Call]) -> None:
        self._client = client
        self._name = name
        self._own_calls_before = client._own_calls
        fitting = [call for call in calls if call.fits(getattr(client, name))]
        self.is_callable: Final = bool(fitting)
        """Whether a call fits the signature. If none does, `call` raises Python's TypeError."""
        self._calls = fitting or calls[:1]

    @property
    def has_reached_client(self) -> bool:
        """Whether an override has called the client's own method, or there is no override."""
        return self._client._own_calls > self._own_calls_before

    def call(self) -> Any:
        """Call the method of a blocking client, and return its result."""
        while True:
            try:
                return self._make_first_call()
            except TypeError as error:
                self._choose_next_call(error)

    async def call_async(self) -> Any:
        """Call the method of an asyncio client, and return its result."""
        while True:
            try:
                result = self._make_first_call()
                return await result if inspect.isawaitable(result) else result
            except TypeError as error:
                self._choose_next_call(error)

    def attempt(self) -> object:
        """Return the result of `call`, or the exception that it raises."""
        try:
            return self.call()
        except Exception as error:
            return error

    async def attempt_async(self) -> object:
        """Return the result of `call_async`, or the exception that it raises."""
        try:
            return await self.call_async()
        except Exception as error:
            return error

    def _make_first_call(self) -> Any:
        call = self._calls[0]
        return getattr(self._client, self._name)(*call.args, **call.kwargs)

    def _choose_next_call(self, error: TypeError) -> None:
        """Give up the first call if the override has refused it, and otherwise raise the error.

        Once the client's own `poll` has run, another call would skip the records that it took."""
        is_refused = WRONG_CALL.search(str(error)) and not self.has_reached_client
        if not is_refused or len(self._calls) == 1:
            raise error
        if not _may_hide_signature(getattr(self._client, self._name)):
            raise error  # The call fits the signature, so the override itself has failed.
        del self._calls[0]


def flush_for_block(producer: CountingClient, timeout: float) -> OverridableMethod:
    """Return `flush` for the end of a `with` block, where an override keeps its default timeout."""
    return OverridableMethod(producer, "flush", [Call((), {}), *_calls_with_timeout(timeout)])


def flush_for_close(producer: CountingClient, timeout: float) -> OverridableMethod:
    """Return `flush` for `close`, which passes its timeout on if the override takes one."""
    return OverridableMethod(producer, "flush", [*_calls_with_timeout(timeout), Call((), {})])


def _calls_with_timeout(timeout: float) -> list[Call]:
    return [Call((timeout,), {}), Call((), {"timeout": timeout}), Call((), {"timeout_s": timeout})]


def poll_for_loop(
    consumer: CountingClient, timeout_ms: int, max_records: int, **options: bool
) -> OverridableMethod:
    """Return `poll` for a loop over a consumer.

    The call by position is not preferred if it would set a parameter that the override has added,
    as in `poll(timeout_ms, decode=False, **options)`."""
    by_position = Call((timeout_ms, max_records), {**options})
    by_old_name = Call((), {"limit": max_records, **options})
    parameters = list(inspect.signature(cast("Any", consumer).poll).parameters.values())
    takes_max_records = any(
        parameter.name in ("max_records", "limit") or parameter.kind is parameter.VAR_POSITIONAL
        for parameter in parameters[:2]
    )
    calls = [by_position, by_old_name] if takes_max_records else [by_old_name, by_position]
    return OverridableMethod(consumer, "poll", calls)
