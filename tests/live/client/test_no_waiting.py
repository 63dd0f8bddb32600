"""Calls with a timeout of 0 send and receive, although they do not wait."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from kcluster.client import (
    AsyncConsumer,
    AsyncProducer,
    AsyncShareConsumer,
    Consumer,
    Producer,
    ShareConsumer,
)
from kcluster.client.runners.threads import BlockingRunner
from tests.support.live.client_transports import Way
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

SOON_S = 10


@pytest.fixture(autouse=True)
def _no_background_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    """That thread would do the work which the calls have to do."""
    monkeypatch.setattr(BlockingRunner, "_run_background_steps", lambda _: None)


def test_calls_that_do_not_wait_write_and_read(way: Way) -> None:
    topic = way.topic()
    way.admin.alter_configs(topic, {"share.auto.offset.reset": "earliest"}, kind="group")
    with Producer(**way.where) as producer:
        producer.send(topic, b"first")
        wait_until(lambda: producer.flush(0), "flush(0)", SOON_S)
        delivery = producer.send(topic, b"second")
        wait_until(lambda: bool(producer.poll(0)) and delivery.is_done, "poll(0)", SOON_S)
    with Consumer(topics=topic, **way.where) as consumer:
        wait_until(lambda: bool(consumer.poll(0)), "poll(0) without a group", SOON_S)
    with ShareConsumer(topics=topic, group_id=topic, **way.where) as member:
        wait_until(lambda: bool(member.poll(0)), "poll(0) in a share group")


def test_coroutines_that_do_not_wait_write_and_read(way: Way) -> None:
    """The loops await nothing else, so the event loop only runs if these calls let it."""
    topic = way.topic()
    way.admin.alter_configs(topic, {"share.auto.offset.reset": "earliest"}, kind="group")

    async def call_until_true(call: Any) -> None:
        end = asyncio.get_running_loop().time() + SOON_S
        while not await call(0):
            assert asyncio.get_running_loop().time() < end, call

    async def main() -> None:
        async with AsyncProducer(**way.where) as producer:
            await producer.send(topic, b"first")
            await call_until_true(producer.flush)
        async with AsyncConsumer(topics=topic, **way.where) as consumer:
            await call_until_true(consumer.poll)
        async with AsyncShareConsumer(topics=topic, group_id=topic, **way.where) as member:
            await call_until_true(member.poll)

    asyncio.run(main())
