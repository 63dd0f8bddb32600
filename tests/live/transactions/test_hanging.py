"""After a power loss has taken markers, the printed steps let blocked consumers continue."""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from kcluster.errors import EXIT_UNHEALTHY
from kcluster.observe import build_status
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect
from tests.support.advice.run import SweptCluster, new_cluster
from tests.support.commands import kcluster
from tests.support.live.terminals import Terminal, terminal
from tests.support.waiting import TIMEOUT_S, wait_until

__all__ = ["terminal"]

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.timeout(180),
    pytest.mark.usefixtures("live_home"),
]

TOPICS = ("three", "__consumer_offsets")
FIRST = TopicPartition("three", 0, 0)


def run(cluster: SweptCluster, words: str) -> None:
    cluster.take_step(f"kcluster {words} -c {cluster.name}")


def begin(config: dict[str, Any], id: str, partition: int) -> Producer:
    producer = Producer(config | {"transactional.id": id, "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(
        "three", b"aborted", partition=partition, timestamp=int(time.time() - 3600) * 1000
    )
    assert producer.flush(TIMEOUT_S) == 0
    return producer


def lose_markers(cluster: SweptCluster, consumer: Consumer) -> None:
    """Leave two hanging transactions in `three-0`, and one in `__consumer_offsets-0`."""
    consumer.commit(offsets=[FIRST], asynchronous=False)
    producers = [begin(cluster.clients.config, id, 0) for id in "ab"]
    offsets = [TopicPartition("three", 0, 99)]
    producers[0].send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
    for topic in TOPICS:
        run(cluster, f"topic alter {topic} -X flush.messages=1000000")
    status = cluster.status()
    assert status.is_ok, "the transaction coordinator knows these transactions"
    directory = Path(status.directory_of("1")).parent
    logs = [path for topic in TOPICS for path in directory.glob(f"broker-*/{topic}-0/*.log")]
    synced_sizes = {path: path.stat().st_size for path in logs}
    for producer in producers:
        producer.abort_transaction(TIMEOUT_S)
    wait_until(
        lambda: cluster.run("transaction", "ls", "-c", cluster.name).stdout.count("Complete") == 2
    )
    run(cluster, "kill-broker --all --power-loss")
    for path, size in synced_sizes.items():  # The power loss keeps a random part of the markers.
        os.truncate(path, size)


def test_a_loading_coordinator_does_not_hide_a_hanging_transaction(monkeypatch) -> None:
    request_reports = build_status.request_broker_reports

    def report_loading_once(*arguments):
        monkeypatch.setattr(build_status, "request_broker_reports", request_reports)
        reports = request_reports(*arguments)
        for report in reports.values():
            if report.transaction_report:
                loading = msgspec.structs.replace(report.transaction_report, complete_shards={})
                report.transaction_report = loading
        return reports

    with new_cluster("-X", "log.flush.interval.messages=1") as cluster:
        config = cluster.clients.config | {"group.id": "reader", "enable.auto.commit": False}
        with contextlib.closing(Consumer(config)) as consumer:
            lose_markers(cluster, consumer)
        cluster.run("repair", "-c", cluster.name)
        monkeypatch.setattr(build_status, "request_broker_reports", report_loading_once)
        with connect(cluster.name) as control, BusClient() as bus:
            snapshot = build_status.request_snapshot(control, bus)
    assert any(partition.hanging_offsets for partition in snapshot.partitions)


def test_the_printed_steps_free_the_consumers(terminal: Callable[..., Terminal]) -> None:
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(new_cluster("-X", "log.flush.interval.messages=1"))
        config = cluster.clients.config
        consumer = Consumer(config | {"group.id": "reader", "enable.auto.commit": False})
        stack.callback(consumer.close)
        lose_markers(cluster, consumer)

        repair = cluster.run("repair", "-c", cluster.name)
        assert (repair.returncode, repair.stderr.count("transaction abort")) == (0, 1)
        # The transaction coordinator now has a transaction of the same id in another partition.
        other = begin(config, "a", 1)
        run(cluster, "produce three later --partition 0")
        with pytest.raises(KafkaException):
            consumer.committed([FIRST], timeout=1)

        status = cluster.status()
        assert (status.exit_code, len(status.steps)) == (EXIT_UNHEALTHY, 1)
        doctor = cluster.run("doctor", "-c", cluster.name)
        assert (doctor.returncode, doctor.stdout.count("--confirm")) == (EXIT_UNHEALTHY, 1)
        external = kcluster("status", "-b", config["bootstrap.servers"])
        assert external.returncode == 0
        assert re.search(
            r"has been stalled for at least \d\d? s, because of a transaction", external.stdout
        )
        described = cluster.run("transaction", "describe", "three-0", "-c", cluster.name)
        assert "stays at 0, because of a hanging transaction" in described.stdout

        tui = terminal("top", "-c", cluster.name, size=(200, 40))
        tui.until_seen("DEGRADED", "to abort all hanging transactions")
        tui.press("!")
        tui.until_seen(f"transaction abort --hanging --confirm hanging -c {cluster.name}")
        for offset in (0, 1):
            run(cluster, f"transaction abort three-0 --offset {offset} --confirm three-0")
        tui.until_seen("a hanging transaction blocks")
        tui.press("h")
        tui.until_seen("an abort hides the records")
        tui.press("y")
        tui.until_seen("HEALTHY")

        assert cluster.status().is_ok
        assert consumer.committed([FIRST], timeout=TIMEOUT_S)[0].offset == 0
        consumer.assign([FIRST])
        assert consumer.poll(TIMEOUT_S).value() == b"later"
        other.commit_transaction(TIMEOUT_S)
