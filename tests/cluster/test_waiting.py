"""`kcluster wait`, and the methods of `Cluster` behind it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.cli.main import run
from kcluster.cluster import ClusterTimeout
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

FIRST = TopicPartition("orders", 0)
SECOND = TopicPartition("orders", 1)


@pytest.fixture(scope="module")
def shared(live_home: Path) -> Iterator[Cluster]:
    with Cluster(2) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: Cluster) -> Cluster:
    shared.reset()
    shared.topic("orders", 2)
    return shared


def wait(cluster: Cluster, words: str) -> tuple[int, str]:
    done = kcluster("wait", *words.split(), "-c", cluster.name)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.extended
def test_a_group_has_lag_until_it_has_committed_each_partition(cluster: Cluster) -> None:
    for partition in (0, 0, 1):
        cluster.topic("orders").send("x", partition=partition)
    for offsets, missing in [
        ({}, "group g reads no partition"),
        ({FIRST: 1}, "orders-0 at 1 of 2, orders-1 at no offset of 1"),
        ({FIRST: 2}, "has lag: orders-1 at no offset of 1"),
        ({SECOND: 7}, "has lag: orders-1 at 7 of 1"),
    ]:
        if offsets:
            cluster._own_admin.commit("g", offsets)
        code, said = wait(cluster, "group g --no-lag --timeout 0s")
        assert (code, missing in said) == (124, True), said
    cluster._own_admin.commit("g", {SECOND: 1})
    assert wait(cluster, "group g --no-lag") == (0, "group g has 0 members, and no lag in orders\n")
    cluster.topic("unread").send("x")
    for topic, missing in (("unread", "unread-0 at no offset of 1"), ("typo", "no topic typo")):
        code, said = wait(cluster, f"group g --no-lag --topic {topic} --timeout 0s")
        assert (code, missing in said) == (124, True), said
    cluster.topic("orders").send("never read", partition=0)
    cluster._own_admin.delete_records({FIRST: 3})
    assert "has lost records" in wait(cluster, "group g --no-lag --timeout 0s")[1]


def test_a_lag_that_is_not_known_does_not_end_the_wait(cluster: Cluster) -> None:
    visits = cluster.topic("visits", num_partitions=1, replication_factor=1)
    visits.send("x")
    cluster._own_admin.commit("g", {FIRST: 0, TopicPartition("visits", 0): 1})
    cluster.stop(leader_of="visits-0")
    with pytest.raises(ClusterTimeout, match=r"the end offset is not known in .*visits-0"):
        cluster.wait_for_no_lag("g", timeout=0)
    cluster.start()
    cluster.wait_for_no_lag("g")


def test_only_committed_records_count_and_an_open_transaction_is_lag(cluster: Cluster) -> None:
    cluster.topic("orders").send("first", partition=0)
    cluster._own_admin.commit("g", {FIRST: 1})
    with cluster.producer(transactional_id="t") as producer:
        with pytest.raises(ZeroDivisionError), producer.transaction():
            producer.wait(producer.send("orders", "aborted", partition=0))
            with pytest.raises(ClusterTimeout, match="has lag"):
                cluster.wait_for_no_lag("g", timeout=0)
            raise ZeroDivisionError
        cluster.wait_for_no_lag("g")
        with producer.transaction():
            producer.send("orders", "committed", partition=0)
    assert cluster.wait_for_records("orders", 2) == 2

    def has_counted_both() -> bool:
        """A short wait may end before its consumer has received the records."""
        with pytest.raises(ClusterTimeout, match=r"has [012] records?, not 3") as raised:
            cluster.wait_for_records("orders", 3, timeout=0.2)
        return "has 2 records" in str(raised.value)

    wait_until(has_counted_both)


def test_the_wait_for_records_creates_no_topic_and_counts_all(cluster: Cluster) -> None:
    code, said = wait(cluster, "records typo 1 --timeout 0s")
    assert (code, "there is no topic typo" in said) == (124, True)
    assert "typo" not in cluster.image().topics
    for number in range(3000):
        cluster._own_producer.send("orders", bytes(1000), partition=number % 2)
    cluster._own_producer.flush()
    assert json.loads(wait(cluster, "records orders 1 -o json")[1])["records"] == 3000


def test_the_waits_for_members_a_leader_and_the_isr_say_how_far_things_are(
    cluster: Cluster,
) -> None:
    code, said = wait(cluster, "group g --members 2 --timeout 0s")
    assert (code, "with 0 members" in said) == (124, True)
    dead = cluster.kill(leader_of="orders-0")
    assert wait(cluster, "leader orders-0") == (0, f"broker {3 - dead} leads orders-0\n")
    code, said = wait(cluster, "isr orders-0 --timeout 0s")
    assert (code, f"without [{dead}]" in said) == (124, True)
    cluster.start(dead)
    assert wait(cluster, "isr")[0] == 0
    assert wait(cluster, "leader typo-0")[0] == 4


def test_the_name_of_a_topic_stands_for_all_its_partitions(cluster: Cluster) -> None:
    visits = cluster.topic("visits", num_partitions=2, replication_factor=1)
    first_leader = cluster.wait_for_leader("visits")
    assert first_leader == visits.leader
    cluster.stop(leader_of="visits-1")
    cluster.wait_for_isr("visits-0")
    for wait in (cluster.wait_for_leader, cluster.wait_for_isr):
        with pytest.raises(ClusterTimeout, match=r"after 0\.1 s, .*visits-1"):
            wait("visits", timeout=0.1)
    for command in ("leader", "isr"):
        result = kcluster("wait", command, "visits", "--timeout", "100ms", "-c", cluster.name)
        assert result.returncode == 124
    cluster.start()
    assert cluster.wait_for_leader("visits") == first_leader


def test_the_wait_for_records_is_not_listed_as_a_reader(cluster: Cluster, capsys) -> None:
    cluster.topic("counted").send("book")
    cluster.wait_for_records("counted", 1)
    assert run(["clients", "-c", cluster.name, "-o", "json"]) == 0
    readers = json.loads(capsys.readouterr().out)["readers"]
    assert "counted" not in [reader["topic"] for reader in readers]
