"""Kafka Streams with exactly-once and a state store commits again after each power loss."""

from __future__ import annotations

import contextlib
import itertools
import re
import shlex
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from kcluster import Cluster
from tests.compat.java import tools
from tests.compat.java.applications import running
from tests.compat.java.word_count import PARTITIONS, command
from tests.support.commands import kcluster

pytestmark = [
    pytest.mark.compat(target="java"),
    pytest.mark.live,
    pytest.mark.usefixtures("live_home"),
    pytest.mark.timeout(1_800),
]

LOSSES = 10
RECOVERY_S = 120
STATUS_S = 3
"""How often the test looks for a step in `kcluster status` while no result arrives."""


def write_until_counted(cluster, application, name, may_lose_records):
    """Write new words to each partition until each has a committed result of this round. Meanwhile,
    run the aborts that `status` names. Return them."""
    settings = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
    # The leadership moves back meanwhile, and a retry would otherwise write a word twice.
    producer = Producer({**settings, "enable.idempotence": True})
    consumer = Consumer({**settings, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("counts", number, 0) for number in range(PARTITIONS)])
    counted = set()
    steps = []
    begun_s = status_s = time.monotonic()
    numbers = itertools.count()
    with contextlib.closing(consumer):
        while len(counted) < PARTITIONS * PARTITIONS:
            for partition in range(PARTITIONS):
                producer.produce(
                    "lines", f"{name}:{partition}:{next(numbers)}", partition=partition
                )
            for record in consumer.consume(10_000, 0.05):
                assert record.error() is None, record.error()
                round_name, source, _ = record.key().decode().split(":")
                assert may_lose_records or int.from_bytes(record.value(), "big") == 1
                if round_name == name:
                    counted.add((source, record.partition()))
            assert application.poll() is None, "the application has ended"
            if time.monotonic() > status_s + STATUS_S:
                status = kcluster("status", "-c", cluster.name).stdout
                assert time.monotonic() < begun_s + RECOVERY_S, status
                for step in dict.fromkeys(re.findall(r"kcluster (transaction abort .*)", status)):
                    steps.append(step)
                    kcluster(*shlex.split(step))
                status_s = time.monotonic()
    producer.flush(RECOVERY_S)
    return steps


@pytest.mark.parametrize("victims", ["one", "all"])
@pytest.mark.parametrize("replicas", [1, 3])
def test_streams_commits_again_after_each_power_loss(replicas, victims, tmp_path):
    config = {
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "2",
        "offsets.topic.replication.factor": str(replicas),
        "transaction.state.log.num.partitions": "2",
        "transaction.state.log.replication.factor": str(replicas),
        "transaction.state.log.min.isr": str(max(replicas - 1, 1)),
    }
    classes = tools.compiled(Path(tools.__file__).with_name("WordCount.java"), tmp_path)
    with Cluster(3, config=config) as cluster:
        for topic in ("lines", "counts"):
            cluster.topic(topic, num_partitions=PARTITIONS, replication_factor=replicas)
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "application.id": "count",
            "group.protocol": "classic",
            "replication.factor": str(replicas),
            "state.dir": str(tmp_path / "state"),
            # A group that has lost its newest records waits for the session of a former member.
            "session.timeout.ms": "10000",
            "commit.interval.ms": "1000",  # A power loss then finds a transaction open.
        }
        may_lose_records = (replicas, victims) != (3, "one")
        with running(command(classes, "lines", "counts", settings)) as application:
            write_until_counted(cluster, application, "first", may_lose_records)
            for loss in range(LOSSES):
                ids = [1, 2, 3] if victims == "all" else [loss % 3 + 1]
                cluster.kill(*ids, power_loss=True, restart_after=0.1, wait="recovered")
                begun_s = time.monotonic()
                steps = write_until_counted(cluster, application, str(loss), may_lose_records)
                waited_s = time.monotonic() - begun_s
                print(f"loss {loss}: results after {waited_s:.1f} s, and {len(steps)} aborts")
