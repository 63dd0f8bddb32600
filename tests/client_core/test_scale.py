"""Memory, requests and steps of the client grow no faster than its work."""

from __future__ import annotations

import tracemalloc
from random import Random

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.assignors import ASSIGNORS
from kcluster.client_core.consumer import OffsetSpec, OffsetSpecType
from kcluster.wire.consumer_protocol import Subscription
from kcluster.wire.messages.list_offsets import ListOffsetsRequest
from kcluster.wire.records.batches import Record, build_batch
from kcluster.wire.records.compression import Compression
from tests.support.client_core.consuming import consumer, filled, read
from tests.support.client_core.fake_cluster import FakeCluster
from tests.support.client_core.group_members import group, member, step_until
from tests.support.line_count import lines_run

BUFFER_BYTES = 1 << 20


def with_records(partitions: int, batches: int, size: int, codec: int = 0) -> FakeCluster:
    cluster = filled(partitions, batches=0)
    value = bytes(size) if codec else Random(0).randbytes(size)
    batch = memoryview(build_batch([Record(value)], compression=Compression(codec)))
    for log in cluster.logs.values():
        for _ in range(batches):
            log.append(batch)
    return cluster


@pytest.mark.extended
@pytest.mark.parametrize("codec", [Compression.NONE, Compression.GZIP], ids=["plain", "gzip"])
def test_a_slow_consumer_holds_no_more_than_its_buffer(codec: Compression) -> None:
    cluster = with_records(partitions=12, batches=10, size=100_000, codec=codec)
    core = consumer(buffer_bytes=BUFFER_BYTES)
    core.assign("orders", None, OffsetSpec(), 0)
    count = 0
    tracemalloc.start()
    try:
        while count < 120:
            for _ in range(5):
                cluster.step(core)
            assert tracemalloc.get_traced_memory()[0] < 1.5 * BUFFER_BYTES
            record_count = len(core.take_records(None if count else 1))
            assert record_count * 100_000 < BUFFER_BYTES
            count += record_count
    finally:
        tracemalloc.stop()
    assert core.buffer.size_bytes == 0


def test_records_that_are_larger_than_the_buffer_are_read_from_all_partitions_in_turn() -> None:
    cluster = with_records(partitions=9, batches=5, size=10_000)
    core = consumer(buffer_bytes=1_000)
    core.assign("orders", None, OffsetSpec(), 0)
    assert read(cluster, core) == [offset for offset in range(5) for _ in range(9)]


def test_paused_partitions_that_fill_the_buffer_do_not_hold_up_the_others() -> None:
    cluster = with_records(partitions=2, batches=5, size=10_000)
    core = consumer(buffer_bytes=1_000)
    core.assign("orders", None, OffsetSpec(), 0)
    for _ in range(10):
        cluster.step(core)
    paused = [TopicPartition("orders", 0)]
    assert core.fetch_positions()[paused[0]] == 1
    core.set_paused(paused, is_paused=True)
    records = []
    for _ in range(30):
        cluster.step(core)
        records += core.take_records()
    assert [(record.partition, record.offset) for record in records] == [(1, n) for n in range(5)]
    core.set_paused(paused, is_paused=False)
    assert read(cluster, core) == list(range(5))


@pytest.mark.parametrize(
    ("start", "rounds"), [(OffsetSpec(), 2), (OffsetSpec(OffsetSpecType.TIME, 100), 3)]
)
def test_the_first_positions_take_one_request_for_each_broker_and_round(
    start: OffsetSpec, rounds: int
) -> None:
    cluster = filled(partitions=90, batches=1)
    core = consumer()
    core.assign("orders", None, start, 0)
    read(cluster, core)
    assert (
        sum(
            isinstance(outgoing.request, ListOffsetsRequest) for outgoing in cluster.served_requests
        )
        == 3 * rounds
    )


def lines_of_a_member(partitions: int) -> dict[str, int]:
    cluster = group(partitions, records=2)
    core = member()
    cores = [core]

    def start() -> None:
        core.join(0)
        while len(core.consumer.assignment) < partitions or not core.consumer.is_at_end():
            cluster.step_all(cores)

    def poll() -> None:
        for _ in range(10):
            core.reset_poll_timer(cluster.now_ms)
            core.tick(cluster.now_ms)
            core.next_deadline()
            core.mark_processed(core.take_records(1))
            core.is_at_end()

    def close() -> None:
        core.leave(cluster.now_ms)
        step_until(cluster, cores, lambda: core.is_out_of_group)

    lines = {"start": lines_run(start)}
    core.tick(cluster.now_ms)
    return lines | {"poll": lines_run(poll), "close": lines_run(close)}


def test_a_member_starts_and_closes_in_proportion_to_its_partitions_and_polls_alike() -> None:
    few = lines_of_a_member(15)
    many = lines_of_a_member(150)
    assert many["start"] < 10 * few["start"]
    assert many["close"] < 10 * few["close"]
    assert many["poll"] < 1.2 * few["poll"]


@pytest.mark.parametrize("assignor", ASSIGNORS)
def test_an_assignment_takes_steps_in_proportion_to_the_group(assignor: str) -> None:
    def lines(members: int) -> int:
        owned = [TopicPartition("orders", index) for index in range(members * 5)]
        joined = {f"m{n}": Subscription(["orders"], [] if n else owned) for n in range(members)}
        return lines_run(lambda: ASSIGNORS[assignor](joined, {"orders": members * 10}))

    assert lines(100) < 11 * lines(10)
