"""The asyncio clients share the event loop with the program's other tasks."""

from __future__ import annotations

import asyncio
import itertools
import time

import pytest

from kcluster import AsyncCluster, AsyncProducer, Cluster
from tests.support.live.stock_clients import ConfluentKafka

pytestmark = pytest.mark.live


def work_for_a_millisecond() -> None:
    ends = time.monotonic() + 0.001
    while time.monotonic() < ends:
        pass


async def most_records_between_turns(records) -> int:
    """Work on each record, and return how many of them another task has had to wait for."""
    count = 0
    counts_at_turns = []

    async def watch() -> None:
        while True:
            counts_at_turns.append(count)
            await asyncio.sleep(0)

    watcher = asyncio.create_task(watch())
    async for _ in records:
        work_for_a_millisecond()
        count += 1
        if count == 200:
            break
    watcher.cancel()
    counts = [0, *counts_at_turns, count]
    return max(later - earlier for earlier, later in itertools.pairwise(counts))


def test_loops_that_need_not_wait_let_other_tasks_run(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    with cluster.admin() as admin:
        admin.alter_configs("workers", {"share.auto.offset.reset": "earliest"}, kind="group")

    async def sends(producer):
        while True:
            yield await producer.send(orders, "book")

    async def polls(consumer):
        while True:
            for record in await consumer.poll(max_records=1):
                yield record

    async def main(same) -> dict[str, int]:
        most = {}
        async with same.producer() as producer:
            most["send"] = await most_records_between_turns(sends(producer))
        async with same.consumer(orders) as consumer:
            most["poll"] = await most_records_between_turns(polls(consumer))
        async with same.consumer(orders) as consumer:
            most["read_to_end"] = await most_records_between_turns(consumer.read_to_end())
        async with same.consumer(orders, group_id="billing") as consumer:
            most["loop"] = await most_records_between_turns(consumer)
        async with same.share_consumer(orders, group_id="workers") as consumer:
            most["share"] = await most_records_between_turns(consumer)
        return most

    with AsyncCluster.of(cluster) as same:
        most = asyncio.run(main(same))
    assert max(most.values()) <= 10, most


def test_records_of_concurrent_sends_keep_their_order(cluster: Cluster) -> None:
    cluster.topic("orders", num_partitions=1)
    values = [str(number).encode() for number in range(5_000)]

    async def main() -> None:
        async with AsyncProducer(cluster.bootstrap) as producer:
            await asyncio.gather(*(producer.send("orders", value) for value in values))

    asyncio.run(main())
    stored = ConfluentKafka().read(cluster.bootstrap, "orders", len(values))
    assert [sent.value for sent in stored] == values
