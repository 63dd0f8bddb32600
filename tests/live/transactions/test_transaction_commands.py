"""`kcluster transaction ls|describe|abort` as a person types them."""

from __future__ import annotations

import json
import subprocess
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Producer
from kcluster.observe.held_back_texts import held_back_texts
from kcluster.observe.snapshot import ClusterSnapshot
from tests.support.commands import kcluster, program
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.hanging import write_hanging_transaction
from tests.support.live.transactional_clients import ConfluentKafka, Fenced

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


@pytest.mark.extended
def test_an_open_transaction_is_explained_and_aborted(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    producer = ConfluentKafka(cluster.bootstrap, topic)
    producer.begin(topic, [b"1", b"2"])
    listing: dict[str, Any] = json.loads(
        ok("transaction", "ls", "-b", cluster.bootstrap, "-o", "json")
    )
    assert listing["hanging"] == []
    [transaction] = [
        transaction
        for transaction in listing["transactions"]
        if transaction["transactional_id"] == topic
    ]
    assert transaction["state"] == "Ongoing" and transaction["open_ms"] >= 0
    assert transaction["partitions"] == [{"topic": topic, "partition": index} for index in (0, 1)]

    line, restart, abort, _, row = ok(
        "transaction", "describe", f"{topic}-1", "-c", "live"
    ).splitlines()
    assert line.startswith(f"{topic}-1: the last stable offset has been 0 for ")
    assert line.endswith(f"because of transactional id {topic}; the high watermark is 2")
    assert "restart it" in restart and "such as Flink, may still finish" in restart
    assert abort.startswith("  aborting loses the records")
    assert abort.endswith(f"to abort anyway: kcluster transaction abort -c live {topic}")
    assert row.split()[:5] == [topic, "1", "0", topic, "Ongoing"]

    assert ok("why", f"{topic}-1", "-c", "live").splitlines()[-2:] == [restart, abort]

    def named(status: ClusterSnapshot) -> list[str]:
        return [line for line in held_back_texts(status) if topic in line]

    [text] = named(cluster.wait(lambda status: bool(named(status)), "the status names it"))
    assert "the last stable offset of 2 partitions has been stalled" in text

    consumer = subprocess.Popen(
        [*program(), "consume", topic, "-c", "live", "--from", "start", "--isolation-level",
         "read_committed"], stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    try:
        assert consumer.stderr is not None
        notes = [consumer.stderr.readline() for _ in range(2)]
    finally:
        consumer.kill()
        consumer.communicate()
    assert notes[0] == "waiting for new records\n"
    assert notes[1].endswith("after their commit: kcluster transaction ls -c live\n")

    words = ("transaction", "abort", topic, "-c", "live")
    refused = kcluster(*words)
    assert refused.returncode == 1 and "error: nothing was aborted" in refused.stderr
    assert "such as Flink" in refused.stderr
    confirmed = kcluster(*words, "--confirm", topic)
    assert confirmed.returncode == 0 and "aborting loses the records" in confirmed.stderr
    assert "no transaction is open" in ok("transaction", "describe", f"{topic}-1", "-c", "live")
    with pytest.raises(Fenced):
        producer.end(commits=True)
    assert f"{topic} aborted and its producer fenced" in ok(
        "events", "--type", "transaction", "-c", "live"
    )


def test_a_hanging_transaction_is_found_and_ended(cluster: LiveCluster) -> None:
    tp = TopicPartition(cluster.topic(), 0)
    id = write_hanging_transaction(cluster, tp)
    with Admin(cluster.bootstrap) as admin:
        [transaction] = admin.open_transactions([tp])
        assert (transaction.producer_id, transaction.first_offset, transaction.transaction) == (
            id,
            0,
            None,
        )

    listing = kcluster("transaction", "ls", "-c", "live")
    command = f"kcluster transaction abort -c live {tp} --offset 0"
    assert f"{tp} has a hanging transaction; to end it: {command}" in listing.stderr
    ok(*command.split()[1:], "--confirm", str(tp))
    assert "no transaction is open" in ok("transaction", "describe", str(tp), "-c", "live")


def test_a_transaction_is_described_after_one_of_its_topics_was_deleted(
    cluster: LiveCluster,
) -> None:
    deleted, kept = sorted((cluster.topic(), cluster.topic()))
    with (
        Producer(cluster=cluster.name, transactional_id=kept) as producer,
        Admin(cluster=cluster.name) as admin,
        producer.transaction() as transaction,
    ):
        producer.send(deleted, b"1")
        producer.send(kept, b"1")
        producer.flush()
        admin.delete_topics(deleted)
        _, first, second, *_ = ok("transaction", "describe", kept, "-c", "live").splitlines()
        transaction.abort()
    assert first == f"{deleted}-0: it has no leader, or its topic was deleted"
    assert second.startswith(f"{kept}-0: the last stable offset has been 0 for ")


def test_a_topic_stands_for_its_partitions(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    lines = ok("transaction", "describe", topic, "-c", "live").splitlines()
    assert [line.partition(":")[0] for line in lines] == [f"{topic}-0", f"{topic}-1"]
    for words, why in (
        (("describe", f"{topic}-2"), f"there is no partition {topic}-2"),
        (("abort", f"{topic}-2", "--offset", "1", "--confirm", f"{topic}-2"), "there is no part"),
        (("abort", f"{topic}-1"), f"{topic}-1 is not a transactional id"),
    ):
        result = kcluster("transaction", *words, "-c", "live")
        assert result.returncode in (2, 4) and result.stderr.startswith(f"error: {why}")


def test_an_unknown_name_is_an_error(cluster: LiveCluster) -> None:
    for command in ("describe", "abort"):
        result = kcluster("transaction", command, "never-used", "-c", "live")
        assert result.returncode == 4
        assert result.stderr.startswith("error: there is no transactional id never-used\n")


def test_open_transactions_are_listed_first_or_alone(cluster: LiveCluster) -> None:
    topic = cluster.topic()
    idle = f"{topic}-a"
    busy = f"{topic}-b"

    def listed(*options: str) -> list[str]:
        output = json.loads(ok("transaction", "ls", "-c", "live", "-o", "json", *options))
        ids = [transaction["transactional_id"] for transaction in output["transactions"]]
        return [id for id in ids if id in (idle, busy)]

    with (
        Admin(cluster=cluster.name) as admin,
        Producer(cluster=cluster.name, transactional_id=busy) as producer,
        producer.transaction(),
    ):
        admin.fence_producer(idle)
        producer.wait(producer.send(topic, b"1"))
        assert listed() == [busy, idle]
        assert listed("--open") == [busy]


def test_a_lag_of_only_markers_is_told_from_one_with_a_record(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=3)
    with Producer(cluster=cluster.name, transactional_id=topic) as producer, producer.transaction():
        for partition in range(3):
            producer.send(topic, b"1", partition=partition)
    partitions = [TopicPartition(topic, index) for index in range(3)]
    with Admin(cluster=cluster.name) as admin:
        admin.fence_producer(topic)  # This waits for the markers.
        with Producer(cluster=cluster.name) as plain:
            plain.wait(plain.send(topic, b"after the marker", partition=2))
        admin.commit(topic, dict(zip(partitions, (1, 0, 1), strict=True)))
    [group] = json.loads(ok("group", "describe", topic, "-c", "live", "-o", "json"))["groups"]
    assert [partition["lag"] for partition in group["partitions"]] == [1, 2, 2]
    assert group["only_markers"] == [{"topic": topic, "partition": 0}]
    notes = kcluster("group", "describe", topic, "-c", "live").stderr
    assert f"the lag in {topic} 0 consists only of transaction markers" in notes
