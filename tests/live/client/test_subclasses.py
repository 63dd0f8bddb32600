"""`with` blocks and loops call the methods that a subclass overrides."""

from __future__ import annotations

import asyncio
from functools import partial
from unittest import mock

import pytest

from kcluster.client import ApiError, AsyncConsumer, AsyncProducer, Consumer, Producer
from tests.support.client import overrides
from tests.support.live.client_transports import Way
from tests.support.live.clusters import LiveCluster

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

    topic = way.topic(partitions=1)
    with (
        pytest.raises(ApiError, match="not acknowledged"),
        TimingOut(linger_ms=30_000, **way.where) as producer,
    ):
        delivery = producer.send(topic, b"book")
    assert delivery.offset == 0, "the buffered record is still delivered"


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


class AddedParameter:
    def poll(self, timeout_ms=100, is_verbose=False, **options):
        assert is_verbose is False
        return super().poll(timeout_ms, **options)


@pytest.mark.parametrize(
    "override", [OnlyTimeout, WithLimit, WithMaxRecords, ByPosition, AddedParameter]
)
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


@pytest.mark.parametrize("installer", overrides.INSTALLERS)
@pytest.mark.parametrize("caller", overrides.FLUSH_CALLERS)
def test_each_shape_of_flush_is_called_and_the_record_is_delivered(
    cluster: LiveCluster, caller: overrides.Method, installer: str
) -> None:
    topic = cluster.topic(partitions=1)
    install = overrides.INSTALLERS[installer]
    for name, shape in overrides.FLUSH_SHAPES.items():
        spies: list[mock.Mock] = []

        def spy_on(own, shape=shape, spies=spies):
            spies.append(mock.Mock(wraps=own))
            return shape(spies[-1])

        create = partial(install, name="flush", shape=spy_on, where=cluster.bootstrap)
        delivery = overrides.run(caller, create, topic)
        assert delivery.is_done, name
        assert delivery.error is None, name
        assert any(spy.called for spy in spies), name


@pytest.mark.parametrize("installer", overrides.INSTALLERS)
def test_each_loop_reads_through_each_shape_of_poll(cluster: LiveCluster, installer: str) -> None:
    topic = cluster.topic(partitions=1)
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"book")
    install = overrides.INSTALLERS[installer]
    for name, shape in overrides.POLL_SHAPES.items():
        options = {"where": cluster.bootstrap, "topics": topic}
        create = partial(install, name="poll", shape=shape, **options)
        for caller in overrides.POLL_CALLERS:
            assert overrides.run(caller, create) == [b"book"], (name, caller)


def test_a_loop_gives_its_timeout_to_a_mock_of_poll(way: Way) -> None:
    with Consumer(topics=way.topic(partitions=1), **way.where) as consumer:
        with mock.patch.object(consumer, "poll", wraps=consumer.poll) as poll:
            list(consumer.read_to_end())
        poll.assert_called_with(500, 500, stops_at_end=True)


def test_a_loop_does_not_poll_again_after_an_override_has_failed_with_records(way: Way) -> None:
    topic = way.topic(partitions=1)
    with Producer(**way.where) as producer:
        producer.send(topic, b"book")

    def decode(record, encoding):
        return record.value.decode(encoding)

    class Buggy(Consumer):
        def poll(self, *args, **kwargs):
            return [decode(record) for record in super().poll(*args, **kwargs)]

    with pytest.raises(TypeError, match="decode"), Buggy(topics=topic, **way.where) as consumer:
        list(consumer.read_to_end())


@pytest.mark.parametrize("caller", overrides.FLUSH_CALLERS)
def test_records_are_delivered_if_no_call_fits_flush(
    way: Way, caller: overrides.Method, caplog: pytest.LogCaptureFixture
) -> None:
    def shape(own):
        return lambda first, second: own()

    create = partial(overrides.as_subclass, name="flush", shape=shape, **way.where)
    assert overrides.run(caller, create, way.topic(partitions=1)).is_done
    assert "without calling its flush" in caplog.text


@pytest.mark.parametrize("caller", overrides.FLUSH_CALLERS)
def test_the_error_of_a_flush_is_raised_after_the_records_are_delivered(
    way: Way, caller: overrides.Method
) -> None:
    topic = way.topic(partitions=1)
    flush = mock.Mock(side_effect=TypeError("a set is not JSON"))
    create = partial(overrides.as_subclass, name="flush", shape=lambda _: flush, **way.where)
    with pytest.raises(TypeError, match="not JSON"):
        overrides.run(caller, create, topic)
    assert flush.call_count == 1
    with Consumer(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"book"]


def write_report(report: str) -> None:
    """The overrides below forget the argument, so their error looks like a refused call."""


@pytest.mark.parametrize("caller", overrides.FLUSH_CALLERS)
def test_a_flush_with_a_plain_signature_runs_once_if_it_makes_a_wrong_call(
    way: Way, caller: overrides.Method
) -> None:
    runs = []

    def flush(timeout=30):
        runs.append(timeout)
        write_report()

    topic = way.topic(partitions=1)
    create = partial(overrides.as_subclass, name="flush", shape=lambda _: flush, **way.where)
    with pytest.raises(TypeError, match="report"):
        overrides.run(caller, create, topic)
    assert len(runs) == 1
    with Consumer(topics=topic, **way.where) as consumer:
        assert [record.value for record in consumer.read_to_end()] == [b"book"]


@pytest.mark.parametrize("caller", overrides.POLL_CALLERS)
def test_a_poll_with_a_plain_signature_runs_once_if_it_makes_a_wrong_call(
    way: Way, caller: overrides.Method
) -> None:
    runs = []

    def poll(timeout_ms=0, limit=None, *, stops_at_end=False):
        runs.append(timeout_ms)
        write_report()

    options = {"topics": way.topic(partitions=1), **way.where}
    create = partial(overrides.as_subclass, name="poll", shape=lambda _: poll, **options)
    with pytest.raises(TypeError, match="report"):
        overrides.run(caller, create)
    assert len(runs) == 1
