"""`with` blocks and loops call the methods that a subclass overrides."""

from __future__ import annotations

import asyncio

import pytest

from kcluster.client import ApiError, AsyncConsumer, AsyncProducer, Consumer, Producer
from tests.support.live.client_transports import Way

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def test_the_end_of_a_block_delivers_what_an_overridden_flush_sends(way: Way) -> None:
    topic = way.topic(partitions=1)

    class Buffering(Producer):
        def flush(self):
            self.send(topic, b"blocking")

    class AsyncBuffering(AsyncProducer):
        async def flush(self, timeout_s=30):
            await self.send(topic, b"async")
            return await super().flush(timeout_s=timeout_s)

    async def main() -> None:
        async with AsyncBuffering(**way.where):
            pass

    with Buffering(**way.where):
        pass
    asyncio.run(main())
    with Consumer(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"blocking", b"async"]


def test_close_with_a_timeout_delivers_what_an_overridden_flush_sends(way: Way) -> None:
    topic = way.topic(partitions=1)

    class WithTimeout(Producer):
        def flush(self, timeout):
            self.send(topic, f"{timeout:g}")

    class WithoutTimeout(Producer):
        def flush(self):
            self.send(topic, "none")

    WithTimeout(**way.where).close(timeout=20)
    WithoutTimeout(**way.where).close(timeout=20)
    with Consumer(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"20", b"none"]


def test_the_end_of_a_block_fails_if_an_overridden_flush_has_timed_out(way: Way) -> None:
    class TimingOut(Producer):
        def flush(self):
            return False

    with pytest.raises(ApiError, match="not acknowledged"), TimingOut(**way.where):
        pass


class OnlyTimeout:
    def poll(self, timeout_ms=100, **options):
        return super().poll(timeout_ms, **options)


class WithLimit:
    def poll(self, timeout_ms=100, limit=None, *, stops_at_end=False):
        return super().poll(timeout_ms, limit=limit, stops_at_end=stops_at_end)


class WithMaxRecords:
    def poll(self, timeout_ms=100, max_records=None, **options):
        return super().poll(timeout_ms, max_records, **options)


class ByPosition:
    def poll(self, timeout_ms, *more, **options):
        return super().poll(timeout_ms, *more, **options)


@pytest.mark.parametrize("override", [OnlyTimeout, WithLimit, WithMaxRecords, ByPosition])
def test_a_loop_can_call_an_overridden_poll(way: Way, override: type) -> None:
    topic = way.topic(partitions=1)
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
