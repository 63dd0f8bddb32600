"""Apache Kafka's tools that read and change share groups."""

from __future__ import annotations

import json
import re
import subprocess
from datetime import UTC, datetime
from typing import Any

import pytest
from confluent_kafka import Producer

from kcluster.client import Admin
from tests.compat.java import tools
from tests.compat.java.applications import running
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

TOOL = "consumer.group.ShareGroupCommand"
CONSOLE = "consumer.ConsoleShareConsumer"
PARTITIONS = 2
EACH = 10
FIRST_S = 1_700_000_000
"""The time of the first record of a partition. Each later one is a second younger."""


class Queue:
    """A topic with records, and a share group that begins at the first of them."""

    def __init__(self, cluster: LiveCluster) -> None:
        self.at = ["--bootstrap-server", cluster.bootstrap]
        self.topic = cluster.topic(num_partitions=PARTITIONS)
        self.group = f"workers-of-{self.topic}"
        self.member = [*self.at, "--topic", self.topic, "--group", self.group]
        """The arguments of the console share consumer."""
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        for number in range(PARTITIONS * EACH):
            offset, partition = divmod(number, PARTITIONS)
            at_ms = (FIRST_S + offset) * 1000
            producer.produce(self.topic, str(number), partition=partition, timestamp=at_ms)
        assert producer.flush(30) == 0
        with Admin(cluster.bootstrap) as admin:
            admin.alter_configs(self.group, {"share.auto.offset.reset": "earliest"}, kind="group")

    def read(self, count: int = PARTITIONS * EACH, *options: str) -> list[int]:
        out = tools.run(CONSOLE, *self.member, "--max-messages", str(count), *options)
        return sorted(map(int, out.split()))

    def command(self, *arguments: str) -> str:
        return tools.run(TOOL, *self.at, *arguments, "--group", self.group)

    def refused(self, *arguments: str) -> str:
        return tools.refusal(TOOL, *self.at, *arguments, "--group", self.group)

    def offsets(self) -> list[tuple[int, int]]:
        """The start offset and the lag of each partition, as `--describe` shows them."""
        rows = re.findall(rf" {self.topic}\s+\d\s+(\d+)\s+(\d+)", self.command("--describe"))
        return [(int(offset), int(lag)) for offset, lag in rows]

    def reset(self, *how: str) -> None:
        self.command("--reset-offsets", "--topic", self.topic, *how)


@pytest.fixture
def queue(cluster: LiveCluster) -> Queue:
    return Queue(cluster)


def test_features_include_share_groups(cluster: LiveCluster) -> None:
    out = tools.run("FeatureCommand", "--bootstrap-server", cluster.bootstrap, "describe")
    assert re.search(r"share\.version\s.*MaxVersion: 2\s+FinalizedVersionLevel: 2\s", out)


def test_a_group_is_listed_described_and_deleted(queue: Queue) -> None:
    assert queue.read() == list(range(PARTITIONS * EACH))
    assert re.search(rf"{queue.group}\s+Empty", tools.run(TOOL, *queue.at, "--list", "--state"))
    of_all_types = tools.run("GroupsCommand", *queue.at, "--list")
    assert re.search(rf"{queue.group}\s+Share\s+share", of_all_types)
    assert queue.group not in tools.run("consumer.group.ConsumerGroupCommand", *queue.at, "--list")
    assert queue.offsets() == [(EACH, 0)] * PARTITIONS

    deleted = queue.command("--delete-offsets", "--topic", queue.topic)
    assert re.search(rf"{queue.topic}\s+Successful", deleted)
    assert queue.offsets() == []
    assert "successful" in queue.command("--delete")
    assert queue.group not in tools.run(TOOL, *queue.at, "--list")
    assert queue.read() == list(range(PARTITIONS * EACH))


def test_members_are_described_and_keep_the_group_from_being_changed(queue: Queue) -> None:
    command = tools.java(CONSOLE, *queue.member, "--command-property", "client.id=described")
    with running(command, subprocess.PIPE) as member:
        assert member.stdout is not None
        assert member.stdout.readline()
        members = queue.command("--describe", "--members", "--verbose")
        assert re.search(rf"/127\.0\.0\.1\s+described\s+2\s.*{queue.topic}:0,1", members)
        assert re.search(r"Stable\s+1", queue.command("--describe", "--state"))
        topic = ["--topic", queue.topic]
        assert "not empty" in queue.refused("--reset-offsets", "--to-latest", *topic, "--execute")
        assert "not empty" in queue.refused("--delete-offsets", *topic)
        assert "not EMPTY" in queue.refused("--delete")


def test_offsets_are_reset_in_each_way(queue: Queue) -> None:
    queue.read()
    queue.reset("--to-earliest", "--dry-run")
    assert queue.offsets() == [(EACH, 0)] * PARTITIONS
    queue.reset("--to-earliest", "--execute")
    assert queue.offsets() == [(0, EACH)] * PARTITIONS
    queue.reset("--to-latest", "--execute")
    assert queue.offsets() == [(EACH, 0)] * PARTITIONS
    seventh = datetime.fromtimestamp(FIRST_S + 7, UTC).strftime("%Y-%m-%dT%H:%M:%S.000")
    queue.reset("--to-datetime", seventh, "--execute")
    assert queue.offsets() == [(7, EACH - 7)] * PARTITIONS
    assert queue.read(6) == list(range(7 * PARTITIONS, EACH * PARTITIONS))


def test_the_console_consumer_releases_records_until_their_last_delivery(queue: Queue) -> None:
    everything = list(range(PARTITIONS * EACH))
    assert queue.read(5 * len(everything), "--release") == sorted(5 * everything)
    assert queue.offsets() == [(EACH, 0)] * PARTITIONS


def formatted(queue: Queue, topic: str, formatter: str) -> list[dict[str, Any]]:
    """The records of an internal topic about the group, as one of Kafka's formatters reads them."""
    out = tools.run(
        "consumer.ConsoleConsumer",
        *(*queue.at, "--topic", topic, "--from-beginning", "--timeout-ms", "5000"),
        *("--formatter", f"org.apache.kafka.tools.consumer.{formatter}"),
    )
    # The formatters print nothing between two records.
    records = json.loads("[" + out.replace('}{"key"', '},{"key"') + "]")
    return [record for record in records if record["key"]["data"]["groupId"] == queue.group]


def test_the_formatters_of_kafka_read_the_records_of_a_group(queue: Queue) -> None:
    queue.read()
    states = formatted(queue, "__share_group_state", "group.share.ShareGroupStateMessageFormatter")
    last = {state["key"]["data"]["partition"]: state["value"]["data"] for state in states}
    assert [last[partition]["startOffset"] for partition in range(PARTITIONS)] == [EACH, EACH]

    records = formatted(queue, "__consumer_offsets", "ShareGroupMessageFormatter")
    values = {
        record["key"]["type"]: record["value"]["data"] for record in records if record["value"]
    }
    assert sorted(values) == [10, 11, 13, 15]
    assert values[10]["subscribedTopicNames"] == [queue.topic]
    [initialized] = values[15]["initializedTopics"]
    assert (initialized["topicName"], initialized["partitions"]) == (queue.topic, [0, 1])
