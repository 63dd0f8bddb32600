"""`with` blocks and loops call the methods that a subclass overrides."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from unittest import mock

import pytest

from kcluster.client import AsyncConsumer, AsyncProducer, Consumer, Producer
from tests.support.live.client_transports import Way

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def stored_values(way: Way, topic: str) -> list[bytes | None]:
    with Consumer(topics=topic, **way.where) as consumer:
        return [record.value for record in consumer.read_to_end()]


def end_a_block(way: Way, topic: str, flush: Callable[..., object]) -> None:
    overriding = type("Overriding", (Producer,), {"flush": flush})
    with overriding(linger_ms=30_000, **way.where) as producer:
        producer.send(topic, b"book")


def close_with_a_timeout(way: Way, topic: str, flush: Callable[..., object]) -> None:
    overriding = type("Overriding", (Producer,), {"flush": flush})
    producer = overriding(linger_ms=30_000, **way.where)
    producer.send(topic, b"book")
    producer.close(timeout=20)


def end_an_async_block(way: Way, topic: str, flush: Callable[..., object]) -> None:
    class Overriding(AsyncProducer):
        async def flush(self, timeout=60):
            return flush(self, timeout)

    async def main() -> None:
        async with Overriding(linger_ms=30_000, **way.where) as producer:
            await producer.send(topic, b"book")

    asyncio.run(main())


each_end = pytest.mark.parametrize("end", [end_a_block, close_with_a_timeout, end_an_async_block])


@each_end
@pytest.mark.parametrize("result", [True, False, None])
def test_records_are_delivered_if_an_overridden_flush_returns_early(way: Way, end, result) -> None:
    topic = way.topic()
    flush = mock.Mock(return_value=result)
    end(way, topic, flush)
    assert flush.call_count == 1
    assert stored_values(way, topic) == [b"book"]


@each_end
def test_the_error_of_a_flush_is_raised_after_the_records_are_delivered(way: Way, end) -> None:
    topic = way.topic()
    flush = mock.Mock(side_effect=TypeError("a set is not JSON"))
    with pytest.raises(TypeError, match="not JSON"):
        end(way, topic, flush)
    assert flush.call_count == 1
    assert stored_values(way, topic) == [b"book"]


def test_what_an_overridden_flush_sends_is_delivered(way: Way) -> None:
    topic = way.topic()

    class Buffering(Producer):
        def flush(self, timeout=30):
            self.send(topic, f"{timeout:g}")

    with Buffering(**way.where):
        pass
    Buffering(**way.where).close(timeout=20)
    assert stored_values(way, topic) == [b"30", b"20"]


class AsDocumented:
    def poll(self, timeout_ms, max_records, **options):
        return super().poll(timeout_ms, max_records, **options)


class OnlyTimeout:
    def poll(self, timeout_ms=100, **options):
        return super().poll(timeout_ms, **options)


class Wrapper:
    def poll(self, *args, **kwargs):
        return super().poll(*args, **kwargs)


class AddedParameter:
    def poll(self, timeout_ms=100, is_verbose=False, **options):
        assert is_verbose is False
        return super().poll(timeout_ms, **options)


@pytest.mark.parametrize("override", [AsDocumented, OnlyTimeout, Wrapper, AddedParameter])
def test_a_loop_can_call_an_overridden_poll(way: Way, override: type) -> None:
    topic = way.topic()
    with Producer(**way.where) as producer:
        producer.send(topic, b"book")

    class Blocking(override, Consumer):
        pass

    class Async(override, AsyncConsumer):
        pass

    async def main() -> None:
        async with Async(topics=topic, **way.where) as consumer:
            assert [record.value async for record in consumer.read_to_end()] == [b"book"]
        async with Async(topics=topic, **way.where) as consumer:
            assert (await anext(aiter(consumer))).value == b"book"

    with Blocking(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"book"]
    asyncio.run(main())


def test_an_overridden_poll_filters_the_records_of_a_loop(way: Way) -> None:
    topic = way.topic()
    with Producer(**way.where) as producer:
        producer.send(topic, b"book")
        producer.send(topic, b"pen")

    class Filtering(Consumer):
        def poll(self, timeout_ms, max_records, **options):
            records = super().poll(timeout_ms, max_records, **options)
            return [record for record in records if record.value != b"book"]

    with Filtering(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"pen"]
