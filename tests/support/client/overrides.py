"""The table of the ways in which programs override `flush` and `poll`, and of their callers.

This file uses only names that each release since 0.3.0 has, so it can also judge a release. Each
shape is a function that gets the client's own method, and returns the override.
"""

# The signatures of the lambdas are what this table is about.
# ruff: noqa: PLW0108

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Callable
from typing import Any
from unittest import mock

from kcluster.client import AsyncConsumer, AsyncProducer, Consumer, Producer

Method = Callable[..., Any]
Shape = Callable[[Method], Method]

FLUSH_SHAPES: dict[str, Shape] = {
    "no parameter": lambda own: lambda: own(),
    "required": lambda own: lambda timeout: own(timeout),
    "optional": lambda own: lambda timeout=30: own(timeout),
    "old name": lambda own: lambda timeout_s=30: own(timeout_s=timeout_s),
    "*args": lambda own: lambda *args: own(*args),
    "**kwargs": lambda own: lambda **kwargs: own(**kwargs),
    "*args, **kwargs": lambda own: lambda *args, **kwargs: own(*args, **kwargs),
    "own timeout": lambda own: lambda *args, **kwargs: own(*args, timeout_s=30, **kwargs),
    "keyword-only": lambda own: lambda *, timeout: own(timeout),
    "keyword-only, optional": lambda own: lambda *, timeout=30: own(timeout),
    "keyword-only, old name": lambda own: lambda *, timeout_s: own(timeout_s),
    "keyword-only, other name": lambda own: lambda *, is_final=False: own(),
}

POLL_SHAPES: dict[str, Shape] = {
    "required": lambda own: lambda wait, count, **kwargs: own(wait, count, **kwargs),
    "optional": lambda own: lambda wait=100, count=None, **kwargs: own(wait, count, **kwargs),
    "new name": lambda own: (
        lambda timeout_ms=0, max_records=None, **kwargs: own(timeout_ms, max_records, **kwargs)
    ),
    "old name": lambda own: (
        lambda timeout_ms=0, limit=None, *, stops_at_end=False: own(
            timeout_ms, limit=limit, stops_at_end=stops_at_end
        )
    ),
    "only timeout": lambda own: lambda timeout_ms=100, **kwargs: own(timeout_ms, **kwargs),
    "timeout, *args": lambda own: lambda wait, *args, **kwargs: own(wait, *args, **kwargs),
    "**kwargs": lambda own: lambda **kwargs: own(**kwargs),
    "*args, **kwargs": lambda own: lambda *args, **kwargs: own(*args, **kwargs),
    "own timeout": lambda own: lambda *args, **kwargs: own(*args, timeout_ms=100, **kwargs),
    "keyword-only, old name": lambda own: (
        lambda *args, limit=None, **kwargs: own(*args, limit=limit, **kwargs)
    ),
}


def as_subclass(base: type, name: str, shape: Shape, **options: Any) -> Any:
    """Return an instance of a subclass whose method has the signature of the shape."""

    def bind(client: Any) -> Method:
        return shape(getattr(base, name).__get__(client))

    return type("Subclass", (base,), {name: property(bind)})(**options)


def as_attribute(wrap: Shape, base: type, name: str, shape: Shape, **options: Any) -> Any:
    """Return a client that has the wrapped override as an attribute."""
    client = base(**options)
    setattr(client, name, wrap(shape(getattr(client, name))))
    return client


def forward(method: Method) -> Method:
    """Wrap the method as a decorator does that hides its signature."""

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return method(*args, **kwargs)

    return wrapper


def as_autospec(base: type, name: str, shape: Shape, **options: Any) -> Any:
    """Return a client whose class has a mock with the signature of the client's own method."""
    own = getattr(base, name)

    def spy(client: Any, *args: Any, **kwargs: Any) -> Any:
        return shape(own.__get__(client))(*args, **kwargs)

    async def async_spy(*args: Any, **kwargs: Any) -> Any:
        return await spy(*args, **kwargs)

    side_effect = async_spy if inspect.iscoroutinefunction(own) else spy
    method = mock.create_autospec(own, side_effect=side_effect)
    return type("Subclass", (base,), {name: method})(**options)


WRAPPERS: dict[str, Shape] = {
    "attribute": lambda method: method,
    "decorator": forward,
    "functools.wraps": lambda method: functools.wraps(method)(forward(method)),
    "Mock": lambda method: mock.Mock(side_effect=method),
    "autospec": lambda method: mock.create_autospec(method, side_effect=method),
}

INSTALLERS: dict[str, Callable[..., Any]] = {
    "subclass": as_subclass,
    "autospec of the class": as_autospec,
    **{name: functools.partial(as_attribute, wrap) for name, wrap in WRAPPERS.items()},
}
"""Each of these functions creates a client, and puts an override in place in another way."""


def end_with_block(create: Method, topic: str) -> Any:
    with create(Producer) as producer:
        return producer.send(topic, b"book")


def close_with_timeout(create: Method, topic: str) -> Any:
    producer = create(Producer)
    delivery = producer.send(topic, b"book")
    producer.close(timeout=20)
    return delivery


async def end_async_with_block(create: Method, topic: str) -> Any:
    async with create(AsyncProducer) as producer:
        return await producer.send(topic, b"book")


def loop(create: Method) -> list[bytes]:
    with create(Consumer) as consumer:
        return [next(iter(consumer)).value]


def read_to_end(create: Method) -> list[bytes]:
    with create(Consumer) as consumer:
        return [record.value for record in consumer.read_to_end()]


async def async_loop(create: Method) -> list[bytes]:
    async with create(AsyncConsumer) as consumer:
        return [(await anext(aiter(consumer))).value]


async def async_read_to_end(create: Method) -> list[bytes]:
    async with create(AsyncConsumer) as consumer:
        return [record.value async for record in consumer.read_to_end()]


FLUSH_CALLERS: list[Method] = [end_with_block, close_with_timeout, end_async_with_block]
"""Each of these functions sends a record, and returns its delivery. Transactions are not among the
callers, because they do not call `flush`."""

POLL_CALLERS: list[Method] = [loop, read_to_end, async_loop, async_read_to_end]
"""Each of these functions returns the values that it has read. The loops of share consumers are not
among the callers, because they do not call `poll`."""


def run(caller: Method, *arguments: Any) -> Any:
    """Return the result of a caller, which may be a coroutine function."""
    result = caller(*arguments)
    return asyncio.run(result) if inspect.iscoroutine(result) else result
