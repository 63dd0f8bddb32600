"""Topics, configs and offsets: the same over ZeroMQ, over TCP, and with Apache Kafka."""

from __future__ import annotations

import time

import pytest

from kcluster.client import ApiError, ErrorCode, Producer, TopicPartition
from kcluster.client_core.operations import EARLIEST, MAX_TIMESTAMP
from tests.support.live.client_transports import Way
from tests.support.waiting import wait_until

NOW_MS = int(time.time() * 1000)
"""Retention lets records of this time alone."""

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def code_of(raised: pytest.ExceptionInfo[ApiError]) -> ErrorCode:
    return raised.value.code


def test_topics_are_created_described_altered_and_deleted(way: Way) -> None:
    admin = way.admin
    name = way.topic(num_partitions=2, **{"retention.ms": "60000"})
    assert name in [topic.name for topic in admin.topics()]
    [topic] = admin.topics([name])
    assert (topic.name, len(topic.partitions), len(topic.id)) == (name, 2, 22)
    brokers = {broker.id for broker in admin.cluster().brokers}
    assert set(topic.partitions[0].replicas) <= brokers
    assert topic.replication_factor == len(topic.partitions[0].replicas)
    with pytest.raises(ApiError) as raised:
        admin.create_topic(name)
    assert code_of(raised) is ErrorCode.TOPIC_ALREADY_EXISTS
    with pytest.raises(ApiError) as wrong:
        admin.create_topic("not a name")
    assert code_of(wrong) is ErrorCode.INVALID_TOPIC_EXCEPTION
    admin.add_partitions(name, 5)
    wait_until(lambda: len(admin.topics([name])[0].partitions) == 5, "there are five")
    with pytest.raises(ApiError) as fewer:
        admin.add_partitions(name, 3)
    assert code_of(fewer) is ErrorCode.INVALID_PARTITIONS
    admin.delete_topics(name)
    way.topics.remove(name)
    wait_until(lambda: name not in [topic.name for topic in admin.topics()], "it is gone")
    with pytest.raises(ApiError) as gone:
        admin.topics([name])
    assert code_of(gone) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    with pytest.raises(ApiError) as again:
        admin.delete_topics(name)
    assert code_of(again) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_configs_are_read_set_and_taken_back(way: Way) -> None:
    admin = way.admin
    name = way.topic(**{"segment.ms": "60000"})

    def config(key: str) -> tuple[str | None, str]:
        [config] = [config for config in admin.configs(name) if config.name == key]
        return config.value, config.source

    assert config("segment.ms") == ("60000", "topic")
    assert config("segment.bytes")[1] == "default"
    admin.alter_configs(name, {"segment.ms": "70000", "max.message.bytes": "2000"})
    wait_until(lambda: config("segment.ms") == ("70000", "topic"), "it is set")
    admin.alter_configs(name, removed=["segment.ms"])
    wait_until(lambda: config("segment.ms")[1] == "default", "it is back")
    assert config("max.message.bytes") == ("2000", "topic")
    with pytest.raises(ApiError) as wrong:
        admin.alter_configs(name, {"segment.ms": "soon"})
    assert code_of(wrong) is ErrorCode.INVALID_CONFIG
    broker = admin.cluster().brokers[0].id
    assert "log.retention.ms" in [config.name for config in admin.configs(str(broker), "broker")]


def test_a_group_has_settings_of_its_own(way: Way) -> None:
    admin = way.admin
    group = way.topic()
    admin.alter_configs(group, {"consumer.session.timeout.ms": "50000"}, kind="group")

    def own() -> list[tuple[str, str | None]]:
        configs = admin.configs(group, "group")
        return [(config.name, config.value) for config in configs if config.source == "group"]

    wait_until(lambda: own() == [("consumer.session.timeout.ms", "50000")], "it is set")
    admin.alter_configs(group, removed=["consumer.session.timeout.ms"], kind="group")
    wait_until(lambda: own() == [], "it is taken back")


def test_offsets_are_told_and_records_trimmed(way: Way) -> None:
    admin = way.admin
    name = way.topic(num_partitions=3)
    tps = [TopicPartition(name, index) for index in range(3)]
    with Producer(**way.where) as producer:
        for number in range(30):
            producer.send(name, b"", partition=number % 2, timestamp_ms=NOW_MS + number)
    assert [position.offset for position in admin.offsets(tps).values()] == [15, 15, 0]
    positions = admin.offsets(tps[:2], NOW_MS + 10)
    assert [position.offset for position in positions.values()] == [5, 5]
    assert [position.timestamp - NOW_MS for position in positions.values()] == [10, 11]
    assert admin.offsets(tps, MAX_TIMESTAMP)[tps[0]].offset == 14
    trimmed = admin.delete_records({tps[0]: 4, tps[1]: 1000})
    assert not isinstance(trimmed[tps[0]], ApiError)
    refused = trimmed[tps[1]]
    assert isinstance(refused, ApiError)
    assert refused.code is ErrorCode.OFFSET_OUT_OF_RANGE
    assert [position.offset for position in admin.offsets(tps, EARLIEST).values()] == [4, 0, 0]
    with pytest.raises(ApiError, match="there is no partition"):
        admin.offsets([TopicPartition(name, 9)])
    with pytest.raises(ApiError, match="there is no topic"):
        admin.offsets([TopicPartition("no-such-topic", 0)])


def test_leaders_are_elected(way: Way) -> None:
    name = way.topic()
    [election] = way.admin.elect_leaders([TopicPartition(name, 0)])
    assert election.tp == TopicPartition(name, 0)
    assert election.error in (None, "ELECTION_NOT_NEEDED")
