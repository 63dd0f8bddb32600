"""A cluster whose broker ids begin at 0, as many compose files with bitnami/kafka have them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient

from kcluster.basics.process_ids import COORDINATOR
from kcluster.cli import main
from kcluster.client import Admin
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]

RECORDS = 30


@pytest.fixture
def from_0(live_home: Any) -> Iterator[LiveCluster]:
    cluster = LiveCluster("from-0", first_id=0)
    yield cluster
    cluster.close()


def ran(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    capsys.readouterr()
    assert main.run([*words, "-c", "from-0"]) == 0
    return capsys.readouterr().out


@pytest.mark.extended
def test_clients_are_served_by_broker_0_and_outlive_it(
    from_0: LiveCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    topic = from_0.topic(num_partitions=3)
    metadata = AdminClient({"bootstrap.servers": from_0.bootstrap}).list_topics(topic, timeout=30)
    assert sorted(metadata.brokers) == [0, 1, 2]
    assert sorted(part.leader for part in metadata.topics[topic].partitions.values()) == [0, 1, 2]
    assert metadata.controller_id in metadata.brokers

    producer = Producer({"bootstrap.servers": from_0.bootstrap, "enable.idempotence": True})
    consumer = Consumer(
        {"bootstrap.servers": from_0.bootstrap, "group.id": topic, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([topic])
    read_values: set[bytes] = set()

    def write_and_read(values: set[bytes]) -> None:
        for number, value in enumerate(sorted(values)):
            producer.produce(topic, value, partition=number % 3)
        assert producer.flush(60) == 0
        while not values <= read_values:
            record = consumer.poll(1)
            if record is not None and record.error() is None:
                read_values.add(record.value())

    write_and_read({b"before %d" % number for number in range(RECORDS)})
    lines = ran(capsys, "kill-broker", "0", "--wait", "elected", "-o", "json")
    assert {step["id"] for step in json.loads(lines)["timeline"]} == {0}
    states = {state.id: state.state for state in from_0.states()}
    assert states == {COORDINATOR: "running", 0: "killed", 1: "running", 2: "running"}
    write_and_read({b"after %d" % number for number in range(RECORDS)})
    consumer.close()
    [moved] = [
        index for index, part in metadata.topics[topic].partitions.items() if part.leader == 0
    ]
    text = f"leader 0 \u2192 {from_0.leader(topic, moved)}"
    assert text in ran(capsys, "events", f"{topic}-{moved}")


def test_commands_tell_broker_0_from_the_coordinator(
    from_0: LiveCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    ran(capsys, "kill-broker", "--coordinator")
    states = {state.id: state.state for state in from_0.states()}
    assert states == {COORDINATOR: "killed", 0: "running", 1: "running", 2: "running"}
    assert from_0.status().problems == ["the coordinator was killed"]
    ran(capsys, "start-broker", "--coordinator")
    from_0.wait_healthy()
    status = json.loads(ran(capsys, "status", "-o", "json"))
    assert [broker["id"] for broker in status["brokers"]] == [0, 1, 2]
    died = json.loads(
        ran(
            capsys,
            "events",
            "--type",
            "process",
            "--broker",
            "coordinator",
            "-n",
            "1",
            "-o",
            "jsonl",
        )
    )
    assert (died["schema"], died["broker"], died["event"]) == (2, COORDINATOR, "Ready")


def test_a_broker_is_added_and_broker_0_is_removed(
    from_0: LiveCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    from_0.topic()
    ran(capsys, "add-broker")
    ran(capsys, "remove-broker", "0")
    assert [broker.id for broker in from_0.wait_healthy().brokers] == [1, 2, 3]
    with Admin(cluster="from-0") as admin:
        assert [broker.id for broker in admin.cluster().brokers] == [1, 2, 3]
