"""The dead letters of a real broker and of kcluster, for the same records and settings."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.client import Admin, Producer, ShareConsumer, TopicPartition
from tests.compat.kafkas.broker import running
from tests.support.live.killing import read_all
from tests.support.waiting import wait_until

# The first test may wait for Maven.
pytestmark = [pytest.mark.compat(target="kafkas"), pytest.mark.timeout(1200)]

ENABLED = {"errors.deadletterqueue.group.enable": "true"}
SMALL = ENABLED | {"max.message.bytes": "1000"}
AUTO_CREATE = "errors.deadletterqueue.auto.create.topics.enable"
SETTINGS = {
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.topic.num.partitions": "1",
    "group.share.min.heartbeat.interval.ms": "200",
    "group.share.heartbeat.interval.ms": "200",
}
PARTITION = 3
WRITTEN_MS = 1_700_000_000_000
RECORDS = [(b"k", b"accept"), (b"k", b"reject"), (None, b"release"), (b"k", None)]
"""A member accepts or releases a record whose value says so, and rejects all others."""


@dataclass
class Case:
    name: str
    letters: int
    configs: dict[str, str] | None = field(default_factory=ENABLED.copy)
    """The configs of the dead-letter topic, or None if the topic does not exist."""
    copies: bool = True
    records: list[tuple[bytes | None, bytes | None]] = field(default_factory=RECORDS.copy)
    compression: str = "none"
    prefix: str = "dlq."
    creates: bool = False


CASES = [
    Case("headers", 3, copies=False),
    Case("copies", 3),
    Case("compressed", 3, compression="gzip"),
    Case("several-batches", 6, SMALL, records=[(b"k", bytes(400))] * 6),
    Case("too-large", 3, SMALL, records=[(b"k", b"a"), (b"k", bytes(2000)), (b"k", b"c")]),
    Case("too-large-batch", 3, SMALL, records=[(b"k", bytes(400))] * 3, compression="gzip"),
    Case("compacted", 0, ENABLED | {"cleanup.policy": "compact"}, copies=False),
    Case("not-enabled", 0, {}),
    Case("wrong-prefix", 0, prefix="other."),
    Case("missing", 0, None),
    Case("created", 3, None, creates=True),
]


@pytest.fixture(scope="module")
def addresses(tmp_path_factory: pytest.TempPathFactory, live_home: Path) -> Iterator[list[str]]:
    with (
        running("4.4.0", tmp_path_factory.mktemp("kafka"), SETTINGS) as kafka,
        Cluster(brokers=1) as cluster,
    ):
        yield [kafka.bootstrap, cluster.bootstrap]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_the_same_letters_are_written(addresses: list[str], case: Case) -> None:
    real, own = (outcome(bootstrap, case) for bootstrap in addresses)
    assert own == real
    assert len(real[0]) == case.letters


def outcome(bootstrap: str, case: Case) -> tuple[list[object], object]:
    """The letters, and the partition count and settings of their topic."""
    name = case.name
    topic = case.prefix + case.name
    with Admin(bootstrap) as admin:
        admin.alter_configs("", {AUTO_CREATE: str(case.creates).lower()}, kind="broker")
        own = {
            "share.auto.offset.reset": "earliest",
            "share.delivery.count.limit": "2",
            "errors.deadletterqueue.topic.name": topic,
            "errors.deadletterqueue.copy.record.enable": str(case.copies).upper(),
        }
        admin.alter_configs(name, own, kind="group")
        if case.configs is not None:
            admin.create_topic(topic, 2, configs=case.configs)
        admin.create_topic(name, PARTITION + 1)
        wait_until(
            lambda: admin.partitions_with_leader([TopicPartition(name, PARTITION)]), "the leader"
        )
        with Producer(bootstrap, compression_type=case.compression, linger_ms=10_000) as producer:
            for key, value in case.records:
                headers = [("own", b"header")]
                producer.send(
                    name, value, key, headers, partition=PARTITION, timestamp_ms=WRITTEN_MS
                )
        work(admin, bootstrap, name)
        matching_topics = [listed for listed in admin.topics() if listed.name == topic]
        if not matching_topics:
            return [], None
        configs = {
            config.name: config.value for config in admin.configs(topic) if config.source == "topic"
        }
    letters = [
        (
            message.headers(),
            message.partition(),
            message.key(),
            message.value(),
            message.timestamp()[1] > WRITTEN_MS,
        )
        for message in read_all(bootstrap, topic)
    ]
    return sorted(letters), (len(matching_topics[0].partitions), configs)


def work(admin: Admin, bootstrap: str, name: str) -> None:
    """Acknowledge the records of a topic until its group has no lag."""
    with (
        Producer(bootstrap) as producer,
        ShareConsumer(bootstrap, name, group_id=name, acknowledgement="explicit") as member,
    ):

        def is_finished() -> bool:
            actions = {b"accept": member.accept, b"release": member.release}
            for record in (records := member.poll(100)):
                actions.get(record.value, member.reject)(record)
            member.commit()
            parts = [part for group in admin.describe_groups([name]) for part in group.partitions]
            lags = [part.lag for part in parts if part.partition == PARTITION]
            if not records and any(lags):
                # Kafka reports the state that it has stored last, which may lag until a change.
                producer.send(name, "accept", partition=PARTITION)
                producer.flush()
            return lags == [0]

        wait_until(is_finished, "the end of all records")
