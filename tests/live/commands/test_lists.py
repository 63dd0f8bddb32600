"""The totals in `topic ls` and `group ls`, also without a leader and without permissions."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Producer
from kcluster.client_core.results import NewTopic
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

NAME = "lists"
ALLOW = ("--allow-principal", "User:ANONYMOUS", "--operation", "describe")


@pytest.fixture
def filled(live_home: Path) -> Iterator[LiveCluster]:
    """The partitions near-0 and far-0 are on broker 1, like the groups, and far-1 is on broker 2.
    Each has 5 records."""
    cluster = LiveCluster(NAME, brokers=2, has_acls=True)
    try:
        partitions = [TopicPartition("near", 0), TopicPartition("far", 0), TopicPartition("far", 1)]
        with Admin(cluster=NAME) as admin, Producer(cluster=NAME) as producer:
            admin.create_topics(
                [
                    NewTopic("near", assignments=[[1]]),
                    NewTopic("far", assignments=[[1], [2]]),
                    NewTopic("__consumer_offsets", assignments=[[1]]),
                ]
            )
            for tp in partitions * 5:
                producer.send(tp.topic, b"value", partition=tp.partition)
            producer.flush()
            admin.commit("all", dict.fromkeys(partitions, 1))
            admin.commit("one", {partitions[0]: 5})
            admin.commit("shared", {partitions[0]: 2}, share=True)
        yield cluster
    finally:
        cluster.close()


def listed(kind: str, field: str, *target: str) -> dict[str, Any]:
    rows = json.loads(ok(kind, "ls", *target, "-o", "json"))[f"{kind}s"]
    return {row[kind]: row[field] for row in rows}


def test_the_lag_of_a_stopped_group_says_what_it_leaves_out(filled: LiveCluster) -> None:
    with Admin(cluster=NAME) as admin:
        admin.commit("half", {TopicPartition("far", 0): 1})
        admin.commit("end", {TopicPartition("far", 0): 5})
        admin.commit("beyond", {TopicPartition("near", 0): 6})
    for command in (["ls"], ["describe", "half", "end", "beyond", "all"]):
        rows = json.loads(ok("group", *command, "-c", NAME, "-o", "json"))["groups"]
        lags = {
            r["group"]: (r["lag"], r["is_lag_complete"], r["records_without_commit"]) for r in rows
        }
        assert lags["half"] == (4, False, 5)
        assert lags["end"] == (0, False, 5)
        assert lags["beyond"] == (0, False, None)
        assert lags["all"] == (12, True, 0)
    lines = [line.split() for line in ok("group", "ls", "-c", NAME).splitlines()]
    table = {words[0]: " ".join(words) for words in lines if words}
    assert table["GROUP"].endswith(" WITHOUT COMMIT LAG")
    assert table["half"].endswith(" 5 at least 4")
    assert table["all"].endswith(" 0 12")
    text = ok("group", "describe", "half", "-c", NAME)
    assert "lag at least 4  (5 records in 1 partition without a commit)" in text


def test_totals_are_right_or_unknown(filled: LiveCluster) -> None:
    by_name = ("-c", NAME)
    by_address = ("-b", filled.bootstrap)
    sizes = {
        topic: sum(log.stat().st_size for log in filled.directory.glob(f"broker-*/{topic}-?/*.log"))
        for topic in ("near", "far")
    }
    ok("acl", "add", *ALLOW, "--topic", "*", "--group", "*", "--kafka-cluster", *by_name)
    for target in (by_name, by_address):
        assert listed("topic", "records", *target) == {"near": 5, "far": 10}
        assert listed("topic", "size", *target) == sizes
        assert listed("group", "lag", *target) == {"all": 12, "one": 0, "shared": 3}

    ok("acl", "rm", *ALLOW, "--kafka-cluster", *by_name)
    result = kcluster("topic", "ls", *by_address)
    assert result.stdout.splitlines()[1].split() == ["far", "2", "1", "0", "0", "10", "-"]
    assert "DESCRIBE on the cluster" in result.stderr

    ok("acl", "rm", *ALLOW, "--topic", "*", *by_name)
    assert listed("group", "lag", *by_address) == {"all": None, "one": None, "shared": None}

    filled.stop(2)
    assert listed("topic", "size", *by_name) == {"near": sizes["near"], "far": None}
    result = kcluster("topic", "ls", *by_name)
    assert result.stdout.splitlines()[1].split()[-3:] == ["1", "-", "-"]
    assert "the records and size of 1 topic are not known" in result.stderr
    result = kcluster("group", "ls", *by_name)
    lags = [line.split("  ")[-1].strip() for line in result.stdout.splitlines()]
    assert lags == ["LAG", "at least 8", "0", "3"]
    assert listed("group", "lag", *by_name) == {"all": None, "one": 0, "shared": 3}
    assert f"group describe -c {NAME} all" in result.stderr
