"""A broker that waits for its disk keeps its session, and each stall has a cause."""

from __future__ import annotations

import psutil
import pytest

from kcluster import Cluster
from kcluster.cluster.failure_report import report_lines
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]


@pytest.fixture
def cluster(live_home):
    with Cluster(3) as started:
        started.topic("orders", num_partitions=1).send("first")
        yield started


def leader_of(cluster):
    return cluster.image().topics["orders"].partitions[0].leader


def why(cluster):
    return kcluster("why", "orders-0", "-c", cluster.name).stdout


def test_a_write_waits_for_a_slow_disk_and_no_leader_moves(cluster):
    leader = leader_of(cluster)
    cluster.fault.disk(leader, slow=5, topic="orders", duration=4)
    cluster.topic("orders").send("second")
    wait_until(lambda: "for its disk" in why(cluster), "the stall in why")
    assert [event.text for event in cluster.events() if event.event == "BrokerFenced"] == []
    assert leader_of(cluster) == leader
    assert any("for its disk" in line for line in report_lines(cluster, 0, None))


def test_a_cut_link_is_detected_while_the_broker_waits_for_its_disk(cluster):
    leader = leader_of(cluster)
    cluster.fault.disk(leader, slow=10, topic="orders", duration=8)
    cluster.fault.link(leader, "coordinator")
    cluster.topic("orders").send("second")
    assert leader_of(cluster) != leader
    [fenced] = [event for event in cluster.events() if event.event == "BrokerFenced"]
    assert not [e for e in cluster.events() if "for its disk" in e.text and e.seq < fenced.seq]


def test_a_fencing_names_the_stall_that_no_command_has_caused(cluster):
    leader = leader_of(cluster)
    [process] = [psutil.Process(b.pid) for b in cluster.status().brokers if b.id == leader]
    process.suspend()
    try:
        wait_until(lambda: leader_of(cluster) != leader, "the election")
    finally:
        process.resume()
    wait_until(lambda: "it did not run for" in why(cluster), "the cause in why")
    assert "cause not in the journal" not in why(cluster)
