"""A broker that waits for its disk keeps its session, and each stall has a cause."""

from __future__ import annotations

import asyncio
import contextlib
import re

import psutil
import pytest

from kcluster import Cluster
from kcluster.cluster.failure_report import report_lines
from kcluster.tui.start import TuiLauncher
from kcluster.tui.watch_feed import WatchFeed
from tests.live.tui.test_top import Screen
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]


@pytest.fixture
def cluster(live_home):
    with Cluster(3) as started:
        yield started


@pytest.fixture
def orders(cluster):
    topic = cluster.topic("orders", num_partitions=1)
    topic.send("first")
    return topic


def leader_of(cluster):
    return cluster.image().topics["orders"].partitions[0].leader


def why(cluster):
    return kcluster("why", "orders-0", "-c", cluster.name).stdout


async def see_in_overview(cluster, text):
    watch = WatchFeed(cluster.name)
    watch.start()
    app = TuiLauncher(watch).create_app()
    async with app.run_test(size=(120, 40)) as pilot:
        await Screen(app, pilot).until_seen(text)


def test_a_write_waits_for_a_slow_disk_and_no_leader_moves(cluster, orders):
    leader = leader_of(cluster)
    cluster.fault.disk(leader, slow=5, topic="orders")
    orders.send("second")
    cluster.heal()
    wait_until(lambda: "for its disk" in why(cluster), "the stall in why")
    assert [event.text for event in cluster.events() if event.event == "BrokerFenced"] == []
    assert leader_of(cluster) == leader
    assert any("for its disk" in line for line in report_lines(cluster, 0, None))
    asyncio.run(see_in_overview(cluster, "for its disk"))


def test_a_cut_link_is_detected_while_the_broker_waits_for_its_disk(cluster, orders):
    leader = leader_of(cluster)
    with contextlib.closing(cluster.producer()) as producer:
        producer.send("orders", "second")
        producer.flush()
        cluster.fault.disk(leader, slow=10, topic="orders", duration=8)
        cluster.fault.link(leader, "coordinator")
        producer.send("orders", "third")
        producer.flush(0.1)
        wait_until(lambda: leader_of(cluster) != leader, "the election")
    assert not [event for event in cluster.events() if "for its disk" in event.text], "too late"


def test_a_fencing_names_the_stall_that_no_command_has_caused(cluster, orders):
    leader = leader_of(cluster)
    [process] = [psutil.Process(b.pid) for b in cluster.status().brokers if b.id == leader]
    process.suspend()
    try:
        wait_until(lambda: leader_of(cluster) != leader, "the election")
    finally:
        process.resume()
    wait_until(lambda: "it did not run for" in why(cluster), "the cause in why")
    assert "cause not in the journal" not in why(cluster)


def test_a_leader_that_waits_for_its_disk_is_named_until_the_fault_is_healed(cluster, orders):
    leader = leader_of(cluster)
    commands = [["status"], ["why", "orders-0"], ["doctor"]]

    def run(*words):
        return asyncio.to_thread(kcluster, *words, "-c", cluster.name)

    async def watch_the_wait(producer):
        watch = WatchFeed(cluster.name)
        watch.start()
        app = TuiLauncher(watch).create_app()
        async with app.run_test(size=(120, 40)) as pilot:
            screen = Screen(app, pilot)
            await screen.until_seen("3/3 brokers up")
            cluster.fault.disk(leader, slow=10, topic="orders")
            producer.send("orders", "third")
            producer.flush(0.2)
            results = await asyncio.gather(*(run(*words) for words in commands))
            await screen.until_seen(f"broker {leader} ▲ no response")
            assert "writes and reads get no response: orders-0" in screen.text
            assert (await run("heal", "1")).returncode == 0
            await screen.until_seen("HEALTHY  3/3 brokers up")
        return [result.stdout for result in results]

    with contextlib.closing(cluster.producer()) as producer:
        producer.send("orders", "second")
        producer.flush()
        status, explanation, doctor = asyncio.run(watch_the_wait(producer))
        producer.flush()
    for text in (status, explanation, doctor):
        assert f"broker {leader} runs but does not respond, waiting for the end of fault 1" in text
        assert re.search(r"(next|try): .* heal( -c \S+)? 1\b", text)
        assert "restart" not in text
    assert "writes and reads get no response: orders-0" in status
    assert "writes and reads get no response: orders-0" in explanation
    assert "it leads orders-0" in doctor
    assert leader_of(cluster) == leader


def test_a_stop_warns_when_the_broker_has_given_up_on_its_syncs(cluster):
    wide = cluster.topic("wide", num_partitions=40)
    for partition in [*range(40)] * 2:  # The first record of a log is synced at once.
        wide.send("record", partition=partition)
    cluster.fault.disk(2, slow=2)
    with pytest.warns(match="the shutdown of broker 2 was not clean"):
        cluster.stop(2, timeout=60)
