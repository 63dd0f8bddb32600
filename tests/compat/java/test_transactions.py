"""Transactions with Java's producer, TransactionsCommand and DumpLogSegments."""

from __future__ import annotations

import re

import pytest

from kcluster.basics.partitions import TopicPartition
from tests.compat.java import tools
from tests.support.live.clusters import LiveCluster
from tests.support.live.hanging import write_hanging_transaction
from tests.support.live.transactional_clients import ConfluentKafka, committed

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]


def rows(cluster: LiveCluster, command: str, *arguments: str) -> list[dict[str, str]]:
    """The table that a command of TransactionsCommand prints."""
    to = ("--bootstrap-server", cluster.bootstrap)
    out = tools.run("TransactionsCommand", *to, command, *arguments)
    head, *lines = [re.split(r"\s*\t", line) for line in out.splitlines() if "\t" in line]
    return [dict(zip(head, line, strict=True)) for line in lines]


def test_an_open_transaction_is_listed_and_described(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    producer = ConfluentKafka(cluster.bootstrap, topic)
    producer.begin(topic, [b"1"])
    [listed] = rows(cluster, "list", "--transactional-id-pattern", f"^{topic}$")
    [described] = rows(cluster, "describe", "--transactional-id", topic)
    [written] = rows(cluster, "describe-producers", "--topic", topic, "--partition", "1")
    producer.end(commits=True)
    assert (listed["TransactionalId"], listed["TransactionState"]) == (topic, "Ongoing")
    assert described["TransactionState"] == "Ongoing"
    assert set(described["TopicPartitions"].split(",")) == {f"{topic}-0", f"{topic}-1"}
    assert written["CurrentTransactionStartOffset"] == "0"
    assert listed["ProducerId"] == described["ProducerId"] == written["ProducerId"]


def test_a_hanging_transaction_is_found_and_aborted(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    id = write_hanging_transaction(cluster, TopicPartition(topic, 0))
    producer = ConfluentKafka(cluster.bootstrap, topic)
    producer.begin(topic, [b"1"])
    search = ("--max-transaction-timeout", "0", "--topic", topic)
    [hanging] = rows(cluster, "find-hanging", *search)
    assert (hanging["Partition"], hanging["ProducerId"], hanging["StartOffset"]) == (
        "0",
        str(id),
        "0",
    )
    place = ("--topic", topic, "--partition", "0")
    to = ("--bootstrap-server", cluster.bootstrap)
    tools.run("TransactionsCommand", *to, "abort", *place, "--start-offset", "0")
    assert rows(cluster, "find-hanging", *search) == []
    producer.end(commits=True)
    assert committed(cluster.bootstrap, topic, b"1") == {0: [b"1"], 1: [b"1"]}


def test_dump_log_segments_decodes_the_states_of_a_transaction(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    producer = ConfluentKafka(cluster.bootstrap, topic)
    producer.begin(topic, [b"1"])
    producer.end(commits=True)
    files = cluster.directory.glob("broker-*/__transaction_state-*/*.log")
    names = ",".join(str(file) for file in files if file.stat().st_size)
    out = tools.run("DumpLogSegments", "--transaction-log-decoder", "--files", names)
    states = re.findall(rf'"transactionalId":"{topic}".*"transactionStatus":"(\w+)"', out)
    assert states[:3] == ["Empty", "Ongoing", "PrepareCommit"]


def test_java_writes_transactions_in_both_versions_of_the_protocol(
    cluster: LiveCluster, topic: str
) -> None:
    """In version 2, each transaction has a producer epoch of its own."""
    to = ("--bootstrap-server", cluster.bootstrap)
    level = "transaction.version="
    epochs = []
    for index, change in enumerate(("downgrade", "upgrade")):
        id = f"{topic}-{index}"
        tools.run("FeatureCommand", *to, change, "--feature", f"{level}{index + 1}")
        out = tools.run(
            "ProducerPerformance",
            *to,
            "--topic",
            topic,
            "--num-records",
            "2000",
            "--record-size",
            "100",
            "--throughput",
            "1000",
            "--transactional-id",
            id,
            "--transaction-duration-ms",
            "100",
        )
        assert "2000 records sent" in out
        described = tools.run("TransactionsCommand", *to, "describe", "--transactional-id", id)
        _, _, producer_epoch, state, *_ = described.splitlines()[1].split()[1:]
        assert state == "CompleteCommit"
        epochs.append(int(producer_epoch))
    assert epochs[0] == 0
    assert epochs[1] > 5
    consumer = tools.run(
        "ConsumerPerformance",
        *to,
        "--topic",
        topic,
        "--num-records",
        "4000",
        "--timeout",
        "20000",
    )
    assert " 4000," in consumer
