"""The class `Cluster`: a program starts, breaks and repairs a cluster of its own."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kcluster import AsyncCluster, Cluster
from kcluster.client import Producer
from kcluster.cluster import ClusterTimeout, asynchronous
from kcluster.errors import ApiError, ArgumentError, UsageError
from kcluster.world import process_table
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live


def test_a_topic_returns_its_records_in_the_order_of_their_timestamps(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=3)
    for number, timestamp_ms in enumerate((3000, 1000, 2000)):
        orders.send(str(number), partition=number, timestamp_ms=timestamp_ms)
    assert [record.value for record in orders.records(count=3)] == [b"1", b"2", b"0"]
    assert cluster.topic("orders").partitions == 3
    with pytest.raises(UsageError, match="topic orders exists"):
        cluster.topic("orders", num_partitions=4)


def test_the_arguments_also_count_for_a_topic_that_exists(cluster: Cluster) -> None:
    cluster.topic("orders", replication_factor=2)
    cluster.topic("orders", config={"retention.ms": 5}, replication_factor=2)
    configs = {config.name: config.value for config in cluster._own_admin.configs("orders")}
    assert configs["retention.ms"] == "5"
    with pytest.raises(ApiError, match=r"retenton\.ms"):
        cluster.topic("orders", config={"retenton.ms": 5})
    with pytest.raises(UsageError, match="topic orders exists"):
        cluster.topic("orders", replication_factor=3)


def test_too_few_records_are_reported_with_those_that_exist(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    orders.send("book")
    with pytest.raises(ClusterTimeout, match=r"1 record, not 2; the last are \[b'book'\]"):
        orders.records(count=2, timeout=1)


def test_a_thread_writes_while_another_one_waits_for_the_record(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    with ThreadPoolExecutor(1) as threads:
        waiting = threads.submit(orders.records, count=1)
        cluster.kill(follower_of="orders-0")
        orders.send("book")
        assert [record.value for record in waiting.result()] == [b"book"]


def test_a_killed_leader_is_replaced_and_comes_back(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    orders.send("before")
    dead = cluster.kill(leader_of="orders-0")
    leader = cluster.wait_for_leader("orders-0")
    assert leader == orders.leader != dead
    orders.send("after")
    with pytest.raises(ClusterTimeout) as timed_out:
        cluster.wait_for_isr("orders", timeout=0)
    assert f"without [{dead}]" in timed_out.value.what
    assert f"broker {dead} was killed" in timed_out.value.why
    assert cluster.start() == [dead]
    cluster.wait_for_isr()
    assert orders.isr == [1, 2, 3]
    assert [record.value for record in orders.records(count=2)] == [b"before", b"after"]
    assert {"Died", "Elected"} <= {event.event for event in cluster.events()}


@pytest.mark.extended
def test_clients_go_on_soon_after_their_leader_was_paused(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    orders.send("before")
    cluster.pause(leader_of="orders")
    orders.send("after", timeout=15)
    assert [record.value for record in orders.records(count=2)] == [b"before", b"after"]


def test_processes_are_found_by_their_roles(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    follower = cluster.pause(follower_of=("orders", 0))
    assert follower in set(orders.isr) - {orders.leader}
    assert cluster.resume() == [follower]
    followers = {1, 2, 3} - {orders.leader}
    assert cluster.pause(followers_of=orders) in followers
    assert set(cluster.resume(followers_of="orders-0")) == followers
    controller = cluster.kill(controller=True)
    assert cluster.start(controller) == [controller]
    orders.send("book")
    with cluster.consumer("orders", group_id="billing") as consumer:
        assert consumer.poll(5000)
        group = cluster.wait_for_group("billing")
        assert cluster.restart(coordinator_of="billing") == group.coordinator
    with pytest.raises(UsageError, match="there is no topic payments"):
        cluster.kill(leader_of="payments-0")
    with pytest.raises(UsageError, match="there is no partition orders-1"):
        cluster.kill(leader_of="orders-1")
    with pytest.raises(ArgumentError, match="broker, controller"):
        cluster.kill(1, controller=True)


def test_after_a_reset_the_cluster_is_like_a_new_one(cluster: Cluster) -> None:
    cluster.topic("orders", config={"retention.ms": 1000}).send("book")
    admin = cluster.admin()
    admin.alter_configs("", {"log.retention.ms": "5000"}, kind="broker")
    admin.alter_configs("billing", {"consumer.session.timeout.ms": "50000"}, kind="group")
    with cluster.consumer("orders", group_id="billing") as consumer:
        assert consumer.poll(5000)
        old_ids = {topic.id for topic in cluster.image().topics.values()}
        cluster.pause(1)
        cluster.kill(2)
        assert kcluster("fault", "link", "1-3", "-c", cluster.name).returncode == 0
        cluster.reset()
        status = cluster.status()
        assert {broker.state for broker in status.brokers} == {"running"}
        assert not status.faults
        image = cluster.image()
        # The consumer still looks for its coordinator, which creates that topic anew.
        assert image.topics.keys() <= {"__consumer_offsets"}
        assert old_ids.isdisjoint(topic.id for topic in image.topics.values())
        assert not image.configs
    admin.close()


def test_a_member_of_a_share_group_goes_on_after_a_reset(cluster: Cluster) -> None:
    settings = {"share.auto.offset.reset": "earliest"}
    with cluster.admin() as admin, cluster.share_consumer("jobs", group_id="workers") as consumer:
        for value in (b"before", b"after"):
            cluster.reset()
            admin.alter_configs("workers", settings, kind="group")
            cluster.topic("jobs").send(value)
            assert [record.value for record in consumer.poll(15_000)] == [value]


def test_a_producer_goes_on_in_a_new_topic_with_the_same_name(cluster: Cluster) -> None:
    with Producer(cluster.bootstrap) as producer:
        for _ in range(5):
            cluster.reset()
            orders = cluster.topic("orders", num_partitions=3)
            for partition in range(3):
                producer.wait(producer.send("orders", "book", partition=partition))
            assert len(orders.records(count=3)) == 3


async def _use(name: str) -> None:
    async with AsyncCluster(1, name=name) as cluster:
        orders = await cluster.topic("orders")
        await orders.send("book")
        async with cluster.consumer("orders") as consumer:
            assert [record.value for record in await consumer.poll(5000)] == [b"book"]
        async with cluster.share_consumer("orders", group_id="workers") as member:
            assert await member.poll(0) == []
        async with cluster.admin() as admin:
            assert await admin.broker_ids() == [1]
        assert await orders.leader() == await cluster.wait_for_leader("orders") == 1
        assert "SegmentDeleted" in {event.event for event in await cluster.advance(days=8)}
    with pytest.raises(UsageError, match="has ended"):
        await cluster.chaos("kill-leader")


def test_a_program_with_an_event_loop_uses_coroutines(live_home: object) -> None:
    import asyncio

    asyncio.run(_use("coroutines"))


def test_an_async_cluster_that_has_not_started_says_so() -> None:
    with pytest.raises(UsageError, match="has not started"):
        AsyncCluster.attach("x").rolling_restart().send(None)


@pytest.mark.parametrize("cancellations", [1, 2])
def test_a_cluster_ends_if_its_task_is_cancelled_during_the_start(
    live_home: object, monkeypatch: pytest.MonkeyPatch, cancellations: int
) -> None:
    directories = []
    is_cancelled = threading.Event()

    def start_slowly(brokers: int) -> Cluster:
        cluster = Cluster(brokers)
        directories.append(cluster.directory)
        is_cancelled.wait()
        return cluster

    async def cancel_a_start() -> None:
        task = asyncio.create_task(AsyncCluster(1).__aenter__())
        await asyncio.to_thread(wait_until, lambda: directories, "the start")
        for _ in range(cancellations):
            task.cancel()
            await asyncio.sleep(0)
        is_cancelled.set()
        with pytest.raises(asyncio.CancelledError):
            await task
        # A second cancellation ends only the task's wait for the end of the cluster.
        assert cancellations > 1 or not directories[0].exists()

    monkeypatch.setattr(asynchronous, "Cluster", start_slowly)
    asyncio.run(cancel_a_start())
    assert not directories[0].exists()


def test_coroutines_of_other_libraries_are_refused() -> None:
    with pytest.raises(UsageError, match="needs an event loop of asyncio"):
        AsyncCluster().__aenter__().send(None)


@pytest.mark.extended
def test_a_directory_is_kept_and_a_temporary_one_deleted(live_home: object, tmp_path: Path) -> None:
    directory = tmp_path / "kept"
    with Cluster(1, directory=directory) as cluster:
        cluster.topic("orders").send("book")
    with Cluster(1, directory=directory) as cluster:
        assert [record.value for record in cluster.topic("orders").records()] == [b"book"]
    with Cluster(1) as cluster:
        pass
    assert not cluster.directory.exists()
    with pytest.raises(UsageError, match="has ended"):
        cluster.topic("orders")


def test_a_subclass_attaches_without_its_own_constructor(cluster: Cluster) -> None:
    class Shop(Cluster):
        def __init__(self) -> None:
            super().__init__(brokers=5)

    with Shop.attach(cluster.name) as shop:
        assert shop.bootstrap == cluster.bootstrap
        assert isinstance(shop, Shop)
        shop.topic("orders").send("book")
    assert [record.value for record in cluster.topic("orders").records()] == [b"book"]


def test_an_unclosed_cluster_is_named(live_home: object) -> None:
    cluster = Cluster(1, name="forgotten")
    supervisor = cluster._supervisor._process
    with pytest.warns(ResourceWarning, match=r"Cluster\('forgotten', .*test_cluster\.py:\d+"):
        del cluster
    supervisor.write(b"kill")
    supervisor.wait()
    supervisor.close()


def test_a_client_that_has_created_a_deleted_topic_anew_is_named(cluster: Cluster) -> None:
    with cluster.producer() as producer:  # of an application that lives across tests
        producer.wait(producer.send("orders", "book"))
        cluster.reset()
        producer.wait(producer.send("orders", "book"))
        with pytest.raises(UsageError, match="topic orders exists") as refused:
            cluster.topic("orders", num_partitions=7)
    # Clients of earlier tests may still be connected.
    assert re.search(r"creates it again\. Connected clients: .*kcluster 0", refused.value.why)


def test_a_cluster_that_cannot_start_says_why(cluster: Cluster) -> None:
    with pytest.raises(UsageError, match=r"port \d+ is in use") as refused:
        Cluster(1, port=cluster.port)
    assert refused.value.hint == "Cluster() without the argument port"
    with pytest.raises(UsageError, match=r"config num\.partitons=3 is not accepted"):
        Cluster(config={"num.partitons": 3})
    with pytest.raises(ArgumentError, match="Cluster has no argument broker; it has brokers"):
        Cluster(broker=3)  # type: ignore[call-arg]
    with pytest.raises(ArgumentError, match="at least 1 broker, not 0"):
        Cluster(0)


KILLED = """
import os, time
from kcluster import Cluster
cluster = Cluster(1)
control = cluster._local.control
print(cluster.directory, *(state.pid for state in control.process_states()), flush=True)
if os.fork() == 0:
    time.sleep(60)  # it keeps the pipe to the supervisor open
print("forked", flush=True)
time.sleep(60)
"""


def test_nothing_is_left_of_a_killed_program_whose_child_still_runs(live_home: object) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", KILLED], stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as program:
        assert program.stdout is not None
        directory, *pids = program.stdout.readline().split()
        assert program.stdout.readline() == "forked\n"
        program.kill()
        program.wait()
        wait_until(lambda: not Path(directory).exists(), "the directory is deleted")
        assert not any(process_table.is_alive(int(pid)) for pid in pids)
        os.killpg(program.pid, signal.SIGKILL)


def test_old_segments_are_deleted_on_request_and_the_result_says_why_others_stay(
    cluster: Cluster,
) -> None:
    config = {"retention.ms": 60_000}
    quiet, busy = (cluster.topic(name, config=config) for name in ("quiet", "busy"))
    for topic in (quiet, busy):
        topic.send("old", timestamp_ms=time.time_ns() // 1_000_000 - 3_600_000)
    busy.send("new")
    new, old = cluster.clean_up("quiet", "busy")
    assert (old.segments, old.log_start_offset) == (1, 1)
    assert (new.segments, new.log_start_offset) == (0, 0)
    assert "its oldest one is still being written" in new.text
    assert [len(topic.records()) for topic in (quiet, busy)] == [0, 2]
    shown = kcluster("topic", "cleanup", "quiet", "-c", cluster.name)
    assert shown.stdout.splitlines()[1].split(maxsplit=1) == [
        "quiet-0",
        "nothing deleted: it has no records",
    ]
    assert kcluster("topic", "cleanup", "quit", "-c", cluster.name).returncode == 4


def test_a_cluster_takes_topics_and_serves_metrics_as_up_does(live_home: Path) -> None:
    with Cluster(1, topics=["orders:4"], metrics=0, transport="TCP") as cluster:
        cluster.reset()
        assert len(cluster.image().topics["orders"].partitions) == 4
        with urllib.request.urlopen(cluster.metrics_url) as response:
            assert b"kafka_server_" in response.read()
    with pytest.raises(OSError, match="refused"):
        urllib.request.urlopen(cluster.metrics_url)
