"""The commands against real brokers of the oldest supported Apache Kafka, and of later ones."""

from __future__ import annotations

import itertools
import json
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer as StockConsumer
from confluent_kafka import TopicPartition as StockPartition

from kcluster.client import Admin, Consumer, Producer, TopicPartition
from tests.compat.java import tools
from tests.compat.kafkas.broker import BROKER_ID, Kafka, numbers, running
from tests.support.commands import kcluster, program
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.terminals import Terminal, terminal
from tests.support.waiting import wait_until

__all__ = ["terminal"]

# The first test may wait for Maven.
pytestmark = [pytest.mark.compat(target="kafkas"), pytest.mark.timeout(1200)]

RELEASES = ["2.8.2", "3.6.2", "3.9.1", "4.4.0"]
HOUR_MS = 3_600_000
SETTINGS = {"retention.ms": "864000000", "max.message.bytes": "500000"}
BROKER_SETTINGS = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.dedupe.buffer.size": "2000000",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}
METADATA = "state: größer"

_numbers = itertools.count()


@pytest.fixture(scope="module", params=RELEASES)
def kafka(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, live_home: Path
) -> Iterator[Kafka]:
    """The broker refuses records that are older than a day, unless their topic allows them."""
    limit = "before" if numbers(request.param) >= (3, 6) else "difference"
    settings = {**BROKER_SETTINGS, f"log.message.timestamp.{limit}.max.ms": str(24 * HOUR_MS)}
    with running(request.param, tmp_path_factory.mktemp("kafka"), settings) as started:
        yield started


@pytest.fixture(scope="module")
def ours(live_home: Path) -> Iterator[str]:
    """The address of a cluster of kcluster."""
    cluster = LiveCluster("beside-kafka", brokers=1, options={"offsets.topic.num.partitions": "1"})
    yield cluster.bootstrap
    cluster.close()


def printed(*words: str) -> Any:
    return json.loads(ok(*words, "-o", "json"))


def created(bootstrap: str, partitions: int, settings: dict[str, str]) -> str:
    name = f"orders{next(_numbers)}"
    with Admin(bootstrap) as admin:
        admin.create_topic(name, partitions, 1, settings)
        wait_until(
            lambda: (
                len(admin.partitions_with_leader(topic_partitions(name, partitions))) == partitions
            ),
            "the leaders",
        )
    return name


def topic_partitions(topic: str, partitions: int = 2) -> list[TopicPartition]:
    return [TopicPartition(topic, index) for index in range(partitions)]


def filled(bootstrap: str, age_ms: int = HOUR_MS) -> str:
    """A new topic. Partition 0 has a, b and c, of which b has the largest timestamp. Partition 1
    has an aborted record, its marker, the committed records d and e, and their marker."""
    name = created(bootstrap, 2, SETTINGS)
    at = int(time.time() * 1000) - age_ms
    with Producer(bootstrap) as producer:
        for value, later in ("a", 0), ("b", 9), ("c", 1):
            headers = [("trace", value.encode()), ("none", None)]
            producer.send(name, value, "key", headers, partition=0, timestamp_ms=at + later)
            producer.flush()
    with Producer(bootstrap, transactional_id=name) as producer:
        with producer.transaction() as transaction:
            producer.send(name, "aborted", partition=1, timestamp_ms=at)
            producer.flush()
            transaction.abort()
        with producer.transaction():
            for value in "de":
                producer.send(name, value, partition=1, timestamp_ms=at)
    with Admin(bootstrap) as admin:
        tp = topic_partitions(name)[1]
        wait_until(lambda: admin.offsets([tp], -1, "read_committed")[tp].offset == 5, "the markers")
    return name


def records(bootstrap: str, topic: str) -> list[tuple[Any, ...]]:
    with Consumer(bootstrap, topics=topic, isolation_level="read_committed") as consumer:
        read_records = sorted(consumer.read_to_end(), key=lambda x: (x.partition, x.offset))
    return [(x.value, x.partition, x.key, list(x.headers), x.timestamp) for x in read_records]


def commit(bootstrap: str, group: str, topic: str, offsets: list[int]) -> None:
    """librdkafka commits and reads the metadata, so that a fault of our client cannot hide."""
    consumer = StockConsumer({"bootstrap.servers": bootstrap, "group.id": group})
    wanted = [StockPartition(topic, index, at, METADATA) for index, at in enumerate(offsets)]
    try:
        consumer.commit(offsets=wanted, asynchronous=False)
    finally:
        consumer.close()


def committed(bootstrap: str, group: str, topic: str) -> list[tuple[int, str | None]]:
    consumer = StockConsumer({"bootstrap.servers": bootstrap, "group.id": group})
    try:
        committed_offsets = consumer.committed(
            [StockPartition(*tp) for tp in topic_partitions(topic)], timeout=30
        )
    finally:
        consumer.close()
    return [(x.offset, x.metadata) for x in committed_offsets]


@pytest.mark.parametrize("direction", ["from", "to"])
def test_a_copy_has_the_records_the_settings_and_the_groups(
    kafka: Kafka, ours: str, direction: str
) -> None:
    source, target = (kafka.bootstrap, ours) if direction == "from" else (ours, kafka.bootstrap)
    name = filled(source)
    group = f"{name}-readers"
    commit(source, group, name, [2, 3])
    for written in 5, 0:
        result = printed("copy", "--from", source, "--to", target, name)["result"]
        assert (result["records"], result["differences"]) == (written, [])
        assert [x[0] for x in records(target, name)] == [b"a", b"b", b"c", b"d", b"e"]
        assert records(target, name) == records(source, name)
        # The target has neither the aborted record nor its marker before e.
        assert committed(target, group, name) == [(2, METADATA), (1, METADATA)]
        with Admin(source) as admin:
            effective = {x.name: x.value for x in admin.configs(name)}
        with Admin(target) as admin:
            own = {x.name: x.value for x in admin.configs(name) if x.source == "topic"}
            # A topic also gets the defaults of the source that differ from those of the target.
            assert own == {key: effective.get(key) for key in own} | SETTINGS
            admin.commit(
                group, {topic_partitions(name)[0]: 2}
            )  # The second run has to restore the metadata.


def test_a_target_that_limits_timestamps_takes_old_records(kafka: Kafka, ours: str) -> None:
    name = filled(ours, age_ms=48 * HOUR_MS)
    ok("copy", "--from", ours, "--to", kafka.bootstrap, name)
    assert records(kafka.bootstrap, name) == records(ours, name) != []


def test_status_shows_the_broker_and_the_offsets(kafka: Kafka) -> None:
    name = filled(kafka.bootstrap)
    status = printed("status", "-b", kafka.bootstrap, "--wait-healthy")
    assert [(x["id"], x["state"]) for x in status["brokers"]] == [(BROKER_ID, "running")]
    leaders = [x["replicas"][0] for x in status["partitions"] if x["topic"] == name]
    assert [(x["role"], x["high_watermark"]) for x in leaders] == [("leader", 3), ("leader", 5)]
    assert all(x["size"] > 0 for x in leaders)
    assert (status["external"]["controller"], status["external"]["unknown"]) == (BROKER_ID, {})


def test_topics_are_described_changed_trimmed_and_deleted(kafka: Kafka) -> None:
    name = filled(kafka.bootstrap)
    at = ("-b", kafka.bootstrap)
    [listed] = [x for x in printed("topic", "ls", *at)["topics"] if x["topic"] == name]
    assert listed["records"] == 8 and listed["size"] > 0
    ok("topic", "alter", name, "-X", "segment.ms=7654321", *at)
    wait_until(lambda: "7654321" in ok("topic", "describe", name, *at), "the new setting")
    done = kcluster("topic", "offsets", f"{name}-0", "--at", "@-2h", "-o", "json", *at)
    [row] = json.loads(done.stdout)["partitions"]
    assert (done.returncode, row["earliest"], row["latest"], row["at"]) == (0, 0, 3, 0)
    if kafka.is_at_least(3, 0):
        assert row["max_timestamp_offset"] == 1
    else:
        assert (row["max_timestamp_offset"], row["max_timestamp"]) == (None, None)
        assert "needs Kafka 3.0" in " ".join(done.stderr.split())
    [row] = printed("topic", "trim", f"{name}-0", "--before", "2", *at)["partitions"]
    assert row["log_start"] == 2
    assert ok("consume", name, "-p", "0", "--from", "start", "-e", *at).split() == ["c"]
    ok("topic", "delete", name, *at)
    wait_until(lambda: name not in ok("topic", "ls", *at), "the deletion")


def test_transactions_are_listed_or_the_needed_release_is_named(kafka: Kafka) -> None:
    name = filled(kafka.bootstrap)
    done = kcluster("transaction", "ls", "-b", kafka.bootstrap)
    if kafka.is_at_least(3, 0):
        assert done.returncode == 0 and name in done.stdout
    else:
        assert done.returncode == 1 and "needs Kafka 3.0" in " ".join(done.stderr.split())


def test_groups_are_listed_described_reset_and_deleted(kafka: Kafka) -> None:
    name = filled(kafka.bootstrap)
    at = ("-b", kafka.bootstrap)
    idle, busy, gone = groups = [f"{name}-{word}" for word in ("idle", "busy", "gone")]
    for group in groups:
        commit(kafka.bootstrap, group, name, [1, 3])
    with Consumer(
        kafka.bootstrap, topics=name, group_id=busy, enable_auto_commit=False
    ) as consumer:
        next(iter(consumer))
        listed = {x["group"]: x for x in printed("group", "ls", *at)["groups"]}
        summaries = [(listed[x]["type"], listed[x]["state"], listed[x]["members"]) for x in groups]
        assert summaries == [
            ("classic", "Empty", 0),
            ("classic", "Stable", 1),
            ("classic", "Empty", 0),
        ]
        assert [listed[x]["lag"] for x in groups] == [4, 4, 4]
        [member] = printed("group", "members", busy, *at)["members"]
        assert [x["partition"] for x in member["partitions"]] == [0, 1]
    for group in printed("group", "describe", *groups, *at)["groups"]:
        assert [(x["committed"], x["lag"]) for x in group["partitions"]] == [(1, 2), (3, 2)]
    ok("group", "reset", idle, "--to", "latest", *at)
    assert [offset for offset, _ in committed(kafka.bootstrap, idle, name)] == [3, 5]
    ok("group", "delete", busy, gone, *at)
    assert [x for x in groups if x in ok("group", "ls", *at)] == [idle]
    with Admin(kafka.bootstrap) as admin:
        assert admin.committed(gone) == {}


def test_top_shows_partitions_and_the_lag_of_groups(
    kafka: Kafka, terminal: Callable[..., Terminal]
) -> None:
    name = filled(kafka.bootstrap)
    for group, offsets in (f"{name}-near", [3, 4]), (f"{name}-far", [0, 1]):
        commit(kafka.bootstrap, group, name, offsets)
    screen = terminal("top", "-b", kafka.bootstrap, size=(140, 60))
    screen.until_seen(f"{name}-0", f"{name}-1")
    screen.press("G")
    screen.until_seen(f"{name}-near", f"{name}-far")

    def rows() -> list[list[str]]:
        return [line.strip("│▸ ").split()[:4] for line in screen.text.splitlines()]

    wanted = [f"{name}-near", "empty", "0", "1"], [f"{name}-far", "empty", "0", "7"]
    wait_until(lambda: all(row in rows() for row in wanted), "the lag of both groups")


def test_a_streams_group_is_shown_and_copied(
    kafka: Kafka, ours: str, terminal: Callable[..., Terminal]
) -> None:
    if not kafka.is_at_least(4, 2):
        pytest.skip("streams groups need Kafka 4.2")
    name = filled(kafka.bootstrap)
    at = ("-b", kafka.bootstrap)
    group = f"{name}-app"
    plain = f"{name}-plain"
    commit(kafka.bootstrap, plain, name, [1, 1])
    tools.compiled(Path(__file__).with_name("StreamsMember.java"), kafka.directory, kafka.jars)
    with kafka.java("StreamsMember", kafka.bootstrap, group, name, kafka.directory / "state"):
        wait_until(
            lambda: [x for x, _ in committed(kafka.bootstrap, group, name)] == [3, 5], "commits"
        )
        listed = {x["group"]: x for x in printed("group", "ls", *at)["groups"]}
        assert [listed[group][x] for x in ("type", "state", "members")] == ["streams", "Stable", 1]
        assert listed[plain]["type"] == "classic"
        [group_description] = printed("group", "describe", group, *at)["groups"]
        [member] = group_description["members"]
        assert [(x["lag"], x["member"]) for x in group_description["partitions"]] == [
            (0, member["member"])
        ] * 2
        screen = terminal("top", *at, size=(140, 60))
        screen.until_seen(f"{name}-0")
        screen.press("G")
        screen.until_seen(group)
        screen.press("/", group, "Enter")
        screen.until_seen("stable", "1 member ", "protocol: streams")
        ok("copy", "--from", kafka.bootstrap, "--to", ours, name)
        metadata = [text for _, text in committed(kafka.bootstrap, group, name)]
    assert all(metadata), "Kafka Streams commits its stream time"
    assert committed(ours, group, name) == [(3, metadata[0]), (2, metadata[1])]


@pytest.fixture(
    params=[("0.9.0", 1), ("0.10.2", 1), ("0.10.2", 100)], ids=["magic-0", "short", "long"]
)
def old_topic(kafka: Kafka, request: pytest.FixtureRequest) -> Iterator[str]:
    """A topic with one message of magic 0, which has no timestamp, or of magic 1. A short one is
    smaller than the header of a batch."""
    if kafka.is_at_least(3, 0):
        pytest.skip("Kafka writes no old message formats from 3.0 on (KIP-724)")
    version, size = request.param
    name = created(kafka.bootstrap, 1, {"message.format.version": version})
    with Producer(kafka.bootstrap, enable_idempotence=False) as producer:
        producer.send(name, b"x" * size)
    yield name
    with Admin(kafka.bootstrap) as admin:
        admin.delete_topics(name)


def test_consume_names_the_format_that_it_needs(kafka: Kafka, old_topic: str) -> None:
    words = "consume", old_topic, "--from", "start", "-e", "-b", kafka.bootstrap
    done = kcluster(*words, timeout_s=20)
    assert (done.returncode, done.stdout) == (1, "")
    assert "old message format" in done.stderr and "Kafka 0.11" in " ".join(done.stderr.split())


def test_a_topic_in_an_old_format_is_a_difference_and_the_others_are_copied(
    kafka: Kafka, ours: str, old_topic: str
) -> None:
    name = filled(kafka.bootstrap)
    sides = "--from", kafka.bootstrap, "--to", ours
    done = kcluster("copy", *sides, name, old_topic, "-o", "json")
    assert done.returncode == 11, done.stderr
    [difference] = json.loads(done.stdout)["result"]["differences"]
    assert old_topic in difference["subject"] and "message format" in difference["text"]
    assert records(ours, name) == records(kafka.bootstrap, name) != []


def test_kafkas_scripts_work_against_this_release(kafka: Kafka) -> None:
    def script(line: str, stdin: str = "") -> str:
        command = [*program(), *line.split(), "--bootstrap-server", kafka.bootstrap]
        return subprocess.check_output(command, input=stdin, text=True, timeout=60)

    script("kafka-topics --create --topic scripted --partitions 1")
    assert "\tLeader: 1\tReplicas: 1\tIsr: 1\t" in script(
        "kafka-topics --describe --topic scripted"
    )
    script("kafka-console-producer --topic scripted", "a\nb\n")
    consumer = "kafka-console-consumer --topic scripted --group scripted --from-beginning"
    assert script(f"{consumer} --max-messages 1") == "a\n"
    described = script("kafka-consumer-groups --describe --group scripted")
    assert described.split()[-6:-3] == ["1", "2", "1"]
    reset = "--reset-offsets --all-topics --to-offset 0 --execute"
    script(f"kafka-consumer-groups --group scripted {reset}")
    assert script(f"{consumer} --max-messages 2") == "a\nb\n"
    assert script("kafka-get-offsets --topic scripted") == "scripted:0:2\n"
    assert "Completed" in script(
        "kafka-configs --alter --topic scripted --add-config retention.ms=-1"
    )
    assert "retention.ms=-1" in script("kafka-configs --describe --topic scripted")
    assert "\tMetadata(3): 0 to " in script("kafka-broker-api-versions")
    assert "successful" in script("kafka-consumer-groups --delete --group scripted")
    script("kafka-topics --delete --topic scripted")
