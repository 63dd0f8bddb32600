"""What the Overview says of groups and of outages agrees with the clients of a real cluster."""

from __future__ import annotations

import asyncio
import subprocess
import time

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.client.admin import connect_admin
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.errors import KclusterError
from kcluster.observe.timeline.timeline import Timeline
from kcluster.processes.datadir.journal import read_events
from kcluster.tui.start import TuiLauncher
from kcluster.tui.watch_feed import WatchFeed
from tests.live.tui.test_top import Screen
from tests.support.commands import program
from tests.support.live.command_line import ok
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]


@pytest.mark.parametrize("is_external", [False, True])
def test_the_overview_follows_a_group_and_creates_no_topic(own_cluster, is_external: bool) -> None:
    cluster = own_cluster("lag", brokers=2, options={"offsets.topic.replication.factor": "1"})
    topic = cluster.topic("orders")
    produce = [*program(), "produce", topic, "-c", "lag"]
    subprocess.run(produce, input=b"x\n" * 500, check=True, capture_output=True, timeout=60)
    target = ConnectionTarget(cluster.bootstrap) if is_external else None

    async def run() -> None:
        watch = WatchFeed("lag", external_target=target)
        watch.start()
        app = TuiLauncher(watch).create_app()
        async with app.run_test(size=(80, 24)) as pilot:
            screen = Screen(app, pilot)
            await screen.press("G")
            await screen.until_seen("no groups")
            assert {partition.topic for partition in cluster.status().partitions} == {topic}
            await screen.press("O")
            ok("consume", topic, "-g", "billing", "--from", "start", "-n", "10", "-c", "lag")
            ok("fault", "request", "--api", "OffsetFetch", "--close", "--times", "1", "-c", "lag")
            await screen.until_seen("billing 490 → steady")
            assert [fault.struck for fault in cluster.status().faults] == [0]
            coordinator = app.view.groups.groups["billing"].coordinator
            cluster.kill(coordinator)
            await screen.until_seen("billing not known")
            cluster.start(coordinator)
            await screen.until_seen("billing 490")

    asyncio.run(run())


def test_a_partition_has_no_leader_for_as_long_as_a_client_cannot_read_it(own_cluster) -> None:
    cluster = own_cluster("unled")
    tp = TopicPartition(cluster.topic(replication_factor=1), 0)
    leader = cluster.leader(tp.topic)
    with connect_admin(ConnectionTarget(cluster="unled")) as admin:
        admin.offsets([tp])
        cluster.kill(COORDINATOR)
        served_ns = time.monotonic_ns()
        cluster.kill(leader)
        killed_ns = time.monotonic_ns()
        with connect_admin(ConnectionTarget(cluster="unled"), 2_000) as impatient:
            with pytest.raises(KclusterError):
                impatient.offsets([tp])
            refused_ns = time.monotonic_ns()
        cluster.start(COORDINATOR)
        cluster.start(leader)
        admin.offsets([tp])
        served_again_ns = time.monotonic_ns()

    def downtime_ns() -> int:
        timeline = Timeline()
        timeline.apply(read_events(cluster.directory / "logs"))
        return timeline.outages.recent[-1].without_leader.longest_ns

    wait_until(downtime_ns, "the journal has the election")
    assert refused_ns - killed_ns < downtime_ns() < served_again_ns - served_ns
