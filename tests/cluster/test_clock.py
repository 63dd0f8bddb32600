"""The clock of a real cluster is moved, and what takes days happens at once.

Retention, offsets and transactions have the times that are usual in production.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.errors import ApiError, ArgumentError, ErrorCode, UsageError
from tests.support import commands

pytestmark = pytest.mark.live

DAY_MS = 86_400_000


@pytest.fixture(autouse=True, scope="module")
def right_clock(used_cluster: Cluster) -> Iterator[None]:
    """A snapshot restores its own clock, so the tests after these have the real time again."""
    used_cluster.reset()
    snapshot = used_cluster.snapshot()
    used_cluster.advance(seconds=1)
    yield
    assert used_cluster.image().clock.ahead_ms > 0
    used_cluster.restore(snapshot)
    assert used_cluster.image().clock.ahead_ms == 0


@pytest.mark.extended
def test_records_are_deleted_after_seven_days(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=2, config={"retention.ms": 7 * DAY_MS})
    orders.send("old", partition=0)
    cluster.advance(days=6)
    orders.send("new", partition=1)
    assert len(orders.records(count=2)) == 2
    cluster.advance(days=1, seconds=1)
    assert [record.value for record in orders.records()] == [b"new"]
    cluster.advance(days=5)
    assert [record.value for record in orders.records()] == [b"new"]
    cluster.advance(days=1)
    assert not orders.records()


def test_offsets_expire_after_seven_days(cluster: Cluster) -> None:
    orders = cluster.topic("orders", config={"retention.ms": -1})
    orders.send("book")
    admin = cluster._own_admin
    first = TopicPartition("orders", 0)
    cluster.advance(days=30)
    admin.commit("billing", {first: 1})
    cluster.advance(days=6)
    assert admin.committed("billing") == {first: 1}
    events = cluster.advance(days=1)
    assert admin.committed("billing") == {}
    assert [event.text for event in events if event.type == "group"] == [
        "1 offset of billing expired",
        "billing deleted",
    ]


def test_the_retention_of_offsets_begins_again_at_a_restore(cluster: Cluster) -> None:
    cluster.topic("orders", config={"retention.ms": -1}).send("book")
    offsets = {TopicPartition("orders", 0): 1}
    cluster._own_admin.commit("billing", offsets)
    cluster.advance(days=6)
    cluster.restore(cluster.snapshot())
    cluster.advance(days=6)
    assert cluster._own_admin.committed("billing") == offsets
    cluster.advance(days=1)
    assert cluster._own_admin.committed("billing") == {}


def test_a_transaction_is_aborted_after_fifteen_minutes(cluster: Cluster) -> None:
    cluster.topic("orders").send("before")
    with (
        cluster.producer(transactional_id="billing", transaction_timeout_ms=900_000) as producer,
        cluster.consumer("orders", isolation_level="read_committed") as consumer,
        pytest.raises(ApiError) as refused,
        producer.transaction(),
    ):
        producer.wait(producer.send("orders", "book"))
        cluster.topic("orders").send("after")
        cluster.advance(minutes=14)
        assert [record.value for record in consumer.read_to_end()] == [b"before"]
        cluster.advance(minutes=1)
        assert [record.value for record in consumer.poll(5000)] == [b"after"]
    assert refused.value.code is ErrorCode.PRODUCER_FENCED


def test_log_append_time_is_the_time_of_the_cluster(cluster: Cluster) -> None:
    config = {"message.timestamp.type": "LogAppendTime", "retention.ms": 7 * DAY_MS}
    orders = cluster.topic("orders", config=config)
    orders.send("first")
    cluster.advance(days=3)
    orders.send("second")
    first, second = orders.records()
    assert 3 * DAY_MS <= second.timestamp - first.timestamp < 3 * DAY_MS + 10_000
    cluster.advance(days=5)
    assert len(orders.records()) == 2
    cluster.advance(days=2, seconds=10)
    assert not orders.records()


def test_the_command_lists_what_has_happened(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=2, config={"retention.ms": 7 * DAY_MS})
    for partition in (0, 1):
        orders.send("book", partition=partition)
    cluster._own_admin.commit("[bold]", {TopicPartition("orders", 0): 1})

    def advance(*words: str) -> str:
        done = commands.kcluster("clock", "advance", *words, "-c", cluster.name)
        assert done.returncode == 0, done
        return done.stdout

    assert [line.split() for line in advance("8d").splitlines()] == [
        ["WHAT", "NAME", "RESULT"],
        ["topic", "orders", "2", "segments", "deleted,", "144B"],
        ["group", "[bold]", "1", "offset", "expired"],
        ["group", "[bold]", "deleted,", "because", "it", "is", "empty"],
    ]
    ahead_ms = cluster.image().clock.ahead_ms
    now = json.loads(advance("0", "-o", "json"))
    assert (now["ahead_ms"], now["happened"]) == (ahead_ms, [])
    assert 0 <= now["now_ms"] - ahead_ms - time.time() * 1000 + 10_000 < 10_000


def test_a_time_without_a_unit_is_explained(cluster: Cluster) -> None:
    done = commands.kcluster("clock", "advance", "7", "-c", cluster.name)
    assert "moved by 7 seconds; for days: 7d" in done.stderr


def test_records_that_expire_unread_are_reported_and_are_no_lag(cluster: Cluster) -> None:
    orders = cluster.topic("orders", config={"retention.ms": DAY_MS})
    for value in "abc":
        orders.send(value)
    cluster._own_admin.commit("billing", {TopicPartition("orders", 0): 1})
    cluster.advance(days=2)
    orders.send("new")
    [row] = cluster._own_admin.describe_groups(["billing"])[0].partitions
    assert (row.lag, row.deleted) == (1, 2)
    gone = "2 records were deleted before they were read: orders 0"
    assert gone in commands.kcluster("group", "describe", "billing", "-c", cluster.name).stderr
    done = commands.kcluster("consume", "orders", "-g", "billing", "-e", "-c", cluster.name)
    assert (done.stdout, gone in done.stderr) == ("new\n", True)


def test_a_log_is_compacted_after_a_day(cluster: Cluster) -> None:
    config = {"cleanup.policy": "compact", "min.compaction.lag.ms": DAY_MS, "segment.ms": DAY_MS}
    visits = cluster.topic("visits", config=config)
    for value in ("1", "2"):
        visits.send(value, key="home")
    cluster.advance(days=2)
    assert len(visits.records()) == 2, "the active segment is not compacted"
    visits.send("3", key="office")
    cluster.advance()
    assert [record.value for record in visits.records()] == [b"2", b"3"]


def test_a_clock_that_cannot_be_moved_says_why(cluster: Cluster) -> None:
    with pytest.raises(ArgumentError, match="only moves forward"):
        cluster.advance(days=1, hours=-25)
    with pytest.raises(UsageError) as too_far:
        cluster.advance(days=365 * 101)
    assert too_far.value.why == "it can be at most 100 years ahead"
    cluster.kill(controller=True)
    with pytest.raises(UsageError) as refused:
        cluster.advance(days=1)
    assert refused.value.why == "the coordinator keeps it, and is killed"
    cluster.start()
