"""A load recognizes a user's records in its default topic, and the deletion of its topic."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import operations as ops
from kcluster.tools.chaos.load.load import CheckedLoad
from kcluster.tools.chaos.load.plan import LoadPlan, LoadTask
from kcluster.tools.chaos.load.topic_choice import choose_topic
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]

OURS = b"2aa7e531 0 17 ".ljust(100, b".")
"""A value as release 0.1.0 and all later ones write it."""
FOREIGN = b'{"truck": 1}'


@pytest.fixture
def cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(2) as started:
        yield started


def chosen_topic(cluster: Cluster, **options: bool) -> str:
    task = LoadTask(LoadPlan(), "", cluster.name)
    return choose_topic(task, **options).topic


@pytest.mark.parametrize(
    ("values", "topic"),
    [
        ([], "load"),
        ([OURS, OURS], "load"),
        ([FOREIGN, OURS], "kcluster-load"),
        ([OURS, FOREIGN], "kcluster-load"),
        ([OURS, None], "kcluster-load"),
    ],
)
def test_both_ends_of_each_partition_decide(
    cluster: Cluster, values: list[bytes | None], topic: str
) -> None:
    load = cluster.topic("load", num_partitions=3)
    for value in values:
        load.send(value, partition=2)
    assert chosen_topic(cluster) == topic


@pytest.mark.parametrize(("last", "topic"), [(OURS, "load"), (FOREIGN, "kcluster-load")])
def test_markers_and_deleted_records_do_not_count(
    cluster: Cluster, last: bytes, topic: str
) -> None:
    cluster.topic("load", num_partitions=1)
    producer = cluster.producer(transactional_id="trucks", linger_ms=1_000)
    with producer, producer.transaction():
        for value in (FOREIGN, OURS, last):
            producer.send("load", value)
    with cluster.admin() as admin:
        admin.do(ops.delete_records({TopicPartition("load", 0): 1}))
    assert chosen_topic(cluster) == topic


def test_the_users_topic_is_judged_like_any_other(cluster: Cluster) -> None:
    cluster.topic("load", num_partitions=1, replication_factor=1).send(FOREIGN)
    options = ["--leader-of", "load-0", "--check", "--restart-after", "1s", "--max-outage", "500ms"]
    result = kcluster("kill-broker", "-c", cluster.name, *options, "-o", "json")
    assert result.returncode == 11, result.stdout + result.stderr
    check = json.loads(result.stdout)["check"]
    assert (check["load"]["topic"], check["load"]["partitions"]) == ("kcluster-load", 6)
    assert [outage["topic"] for outage in check["other_topics"]["outages"]] == ["load"]


def test_the_kill_goes_ahead_unchecked_if_the_other_topic_cannot_be_created(
    cluster: Cluster,
) -> None:
    cluster.topic("load", num_partitions=1, replication_factor=2).send(FOREIGN)
    [partition] = cluster.status().partitions
    [follower] = set(partition.isr) - {partition.leader}
    cluster.kill(controller=True)
    result = kcluster("kill-broker", "-c", cluster.name, str(follower), "--check", "-o", "json")
    assert result.returncode == 10, result.stdout + result.stderr
    printed = json.loads(result.stdout)
    assert [kill["ids"] for kill in printed["kills"]] == [[follower]]
    assert (printed["check"]["verdict"], printed["check"]["sent"]) == ("incomplete", 0)
    assert "kcluster-load cannot be created" in printed["check"]["notes"][0]
    cluster.repair()
    assert [record.value for record in cluster.topic("load").records()] == [FOREIGN]


def test_a_partition_counts_as_ours_only_if_its_leader_is_not_awaited(cluster: Cluster) -> None:
    cluster.topic("load", num_partitions=1, replication_factor=1).send(FOREIGN)
    [partition] = cluster.status().partitions
    cluster.kill(partition.leader, restart_after=3)
    assert chosen_topic(cluster, waits_for_leaders=False) == "load"
    assert chosen_topic(cluster) == "kcluster-load"


def test_the_command_avoids_foreign_records_unless_the_topic_is_named(cluster: Cluster) -> None:
    words = ("load", "--duration", "300ms", "-c", cluster.name)
    for _ in range(2):
        assert "bytes to load," in kcluster(*words).stdout
    cluster.topic("load").send(FOREIGN)
    result = kcluster(*words)
    assert "topic load has records of another program" in result.stderr
    assert (result.returncode, "bytes to kcluster-load," in result.stdout) == (0, True)
    assert "bytes to load," in kcluster(*words, "--topic", "load").stdout


def test_the_verdict_says_that_the_topic_was_deleted(cluster: Cluster) -> None:
    load = CheckedLoad(LoadPlan(duration_s=None, settle_s=1), cluster.name)
    load.prepare()
    load.start()
    try:
        wait_until(lambda: load.take_figures().acknowledged > 0)
        with cluster.admin() as admin:
            admin.delete_topics("load")
    finally:
        load.stop_and_drain()
    report = load.check_and_report()
    assert report.verdict == "incomplete"
    assert report.incomplete_reasons[0] == "topic load was deleted while the load ran"
    assert not any("no broker" in note for note in report.notes)
