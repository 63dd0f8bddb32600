"""Programs of Apache Kafka that process each record exactly once, while processes are killed."""

from __future__ import annotations

import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from tests.compat.java import tools
from tests.compat.java.applications import properties, running, wait
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

PARTITIONS = 2
RECORDS = 4_000
IN_TIME_S = 120


@contextmanager
def copier(cluster: LiveCluster, source: str, target: str) -> Iterator[subprocess.Popen[str]]:
    """Kafka's TransactionalMessageCopier, which aborts a third of its transactions."""
    command = tools.java(
        "TransactionalMessageCopier",
        *("--broker-list", cluster.bootstrap),
        *("--input-topic", source, "--input-partition", "0", "--output-topic", target),
        *("--consumer-group", source, "--transactional-id", source),
        *("--transaction-size", "50", "--enable-random-aborts"),
        *("--group-mode", "--use-group-metadata"),
    )
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def read_lines(process: subprocess.Popen[str], count: int) -> None:
    """Wait until the copier has begun so many transactions or polls more."""
    assert process.stdout is not None
    for _ in range(count):
        assert process.stdout.readline(), f"the copier ended with {process.wait()}"


def committed(cluster: LiveCluster, topic: str) -> Counter[bytes]:
    """How often each value was committed, up to the end of the topic."""
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_committed",
        }
    )
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    value_counts: Counter[bytes] = Counter()
    ended: set[int | None] = set()
    deadline = time.monotonic() + IN_TIME_S
    # The marker of the last transaction may come a little later than the end of the copier.
    while value_counts.total() < RECORDS or len(ended) < PARTITIONS:
        assert time.monotonic() < deadline, f"read only {value_counts.total()} records"
        for message in consumer.consume(1000, timeout=1):
            error = message.error()
            value = message.value()
            if error is not None:
                assert error.code() == KafkaError._PARTITION_EOF, error
                ended.add(message.partition())
            else:
                assert value is not None
                ended.discard(message.partition())
                value_counts[value] += 1
    consumer.close()
    return value_counts


def test_each_record_is_copied_once_while_brokers_and_the_copier_are_killed(
    cluster: LiveCluster,
) -> None:
    """TXN-1, TXN-2, TXN-11."""
    source = cluster.topic(num_partitions=PARTITIONS)
    target = cluster.topic(num_partitions=PARTITIONS)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(RECORDS):
        producer.produce(source, str(number), partition=number % PARTITIONS)
    assert producer.flush(30) == 0
    with copier(cluster, source, target) as killed:
        read_lines(killed, 10)
    with copier(cluster, source, target) as process:
        for broker in (1, 2, 3):
            read_lines(process, 15)
            cluster.kill(broker)
            read_lines(process, 5)
            cluster.heal()
        process.communicate(timeout=IN_TIME_S)
        assert process.returncode == 0
    assert committed(cluster, target) == Counter(b"%d" % number for number in range(RECORDS))


SMOKE_TOPICS = [
    "data", "echo", "max", "min", "min-suppressed", "min-raw", "dif", "sum", "sws-raw",
    "sws-suppressed", "cnt", "avg", "tagg", "fk",
]  # fmt: skip
"""As Kafka's StreamsSmokeTest names them."""
SMOKE_S = 20
"""For so long the driver writes records."""


def test_streams_counts_each_record_once_while_brokers_and_the_application_are_killed(
    cluster: LiveCluster, tmp_path: Path
) -> None:
    """TXN-1, TXN-2, TXN-11, with `exactly_once_v2`."""
    for topic in SMOKE_TOPICS:
        cluster.topic(topic, num_partitions=PARTITIONS)
    config = properties(
        tmp_path / "config",
        bootstrap_servers=cluster.bootstrap,
        processing_guarantee="exactly_once_v2",
        # After so long without heartbeats, its successor gets the tasks of a killed application.
        session_timeout_ms=6000,
    )
    classes = tools.compiled(Path(__file__).with_name("SmokeTest.java"), tmp_path / "classes")
    write_and_verify = tools.java("SmokeTest", cluster.bootstrap, str(SMOKE_S), classes=classes)
    process = tools.java(
        "org.apache.kafka.streams.tests.StreamsSmokeTest", config, "process", heap="512M"
    )
    with running(write_and_verify) as driver:
        for broker in (1, 2, 3):
            said = tmp_path / f"application-{broker}"
            with said.open("w") as file, running(process, stdout=file) as application:
                wait(lambda: "-> RUNNING" in said.read_text(), application, "running")  # noqa: B023
                cluster.kill(broker)
                cluster.heal()
                if broker == 3:
                    assert driver.wait(IN_TIME_S) == 0
            assert "EXCEPTION" not in said.read_text()
