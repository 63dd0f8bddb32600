"""A library or framework is recognised by its own signs, and by nothing that a user has chosen."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.program_checks.libraries import (
    ClientProfile,
    Place,
    describe_clients,
    find_signs,
    identify_clients,
)
from kcluster.wire.bus.monitoring import ClientConnection

JAVA = "apache-kafka-java"
GO_READER = "app@host (github.com/segmentio/kafka-go)"
SPRING_LINE = "INFO [ntainer#0-0-C-1] o.s.k.l.KafkaMessageListenerContainer : partitions assigned"
NEST_LINE = (
    "[Nest] 7  - 10:00:00     LOG \x1b[38;5;3m[ServerKafka] \x1b[39mINFO [Consumer] Starting"
)
SPARK_ID = "consumer-spark-kafka-source-0b5f3a52-7c1e-4d0a-9f43-2a6c8e1d7b90--1290451-executor-1"
ROUND_ROBIN = {Place.ASSIGNOR: ["RoundRobinAssigner"]}


def writer(client_id: str, software: str = "", version: str = "") -> ClientProfile:
    connection = ClientConnection(1, "127.0.0.1", client_id, software, version, acks=1)
    return ClientProfile.from_connection(connection)


def names_of(client_id: str, software: str, texts: dict[Place, list[str]]) -> tuple[str, str]:
    signs = find_signs(texts | {Place.CLIENT_ID: [client_id, *texts.get(Place.CLIENT_ID, [])]})
    [client] = identify_clients([writer(client_id, software)], signs)
    return client.library, client.framework


@pytest.mark.parametrize(
    ("client_id", "software", "texts", "library"),
    [
        ("aiokafka-producer-1", "", {}, "aiokafka"),
        ("billing", "", {Place.CLIENT_ID: ["aiokafka-0.14.0"]}, "aiokafka"),
        ("kafka-python-producer-1", "", {Place.CLIENT_ID: ["aiokafka-0.14.0"]}, "kafka-python"),
        ("sarama", "", {}, "Sarama"),
        ("watermill", "", {}, "Sarama"),
        ("billing", "sarama", {Place.CLIENT_ID: [GO_READER]}, "Sarama"),
        ("billing", "kgo", {Place.CLIENT_ID: [GO_READER]}, "franz-go"),
        ("", "", {Place.CLIENT_ID: [GO_READER]}, "kafka-go"),
        ("billing", "", ROUND_ROBIN, "KafkaJS"),
        ("billing", "", {Place.OUTPUT: ['{"level":"WARN","logger":"kafkajs"}']}, "KafkaJS"),
        ("kafkajs", "confluent-kafka-javascript", {}, "librdkafka"),
        ("producer-1", JAVA, {}, "Java"),
    ],
)
def test_a_library_is_recognised(client_id, software, texts, library) -> None:
    assert names_of(client_id, software, texts) == (library, "")


@pytest.mark.parametrize(
    ("client_id", "software", "texts", "framework"),
    [
        ("producer-1", JAVA, {Place.OUTPUT: [SPRING_LINE]}, "Spring Kafka"),
        ("producer-1", JAVA, {Place.ARGUMENT: ["a.jar:spring-kafka-4.0.0.jar"]}, "Spring Kafka"),
        ("app-StreamThread-1-producer", JAVA, {Place.OUTPUT: [SPRING_LINE]}, "Kafka Streams"),
        ("producer-1", JAVA, {Place.CLIENT_ID: ["billing-enumerator-admin-client"]}, "Flink"),
        ("producer-1", JAVA, {Place.CLIENT_ID: [SPARK_ID]}, "Spark"),
        ("connector-producer-orders-cdc-0", JAVA, {}, "Kafka Connect"),
        ("faststream-0.7.8", "", {}, "FastStream"),
        ("faststream-0.6.0rc1", "confluent-kafka-python", {}, "FastStream"),
        ("nestjs-consumer-server", "", ROUND_ROBIN, "NestJS"),
        ("billing-server", "", ROUND_ROBIN | {Place.GROUP_ID: ["nestjs-group-server"]}, "NestJS"),
        ("billing-server", "", ROUND_ROBIN | {Place.OUTPUT: [NEST_LINE]}, "NestJS"),
    ],
)
def test_a_framework_is_recognised(client_id, software, texts, framework) -> None:
    assert names_of(client_id, software, texts)[1] == framework


@pytest.mark.parametrize(
    ("client_id", "software", "texts", "library"),
    [
        ("bookgold", "", {}, ""),
        ("moved-from-sarama", "", {}, ""),
        ("billing", "", {Place.OUTPUT: ["aiokafka and kafkajs are not installed"]}, ""),
        ("billing", "", {Place.ARGUMENT: ["/src/kafka-go-demo/billing"]}, ""),
        ("billing", "", {Place.ASSIGNOR: ["roundrobin"]}, ""),
        ("billing", "", {Place.CLIENT_ID: [GO_READER, "sarama"]}, ""),
        ("sarama", "another-library", {}, ""),
        ("faststream-demo", "librdkafka", {}, "librdkafka"),
        ("rdkafka", "librdkafka", {Place.OUTPUT: [SPRING_LINE, NEST_LINE]}, "librdkafka"),
        ("connector-consumer-orders-1", "librdkafka", {}, "librdkafka"),
        ("connector-producer", JAVA, {}, "Java"),
        ("flink-streamthread", JAVA, {Place.OUTPUT: [":: Spring Boot :: Flink Spark"]}, "Java"),
        ("consumer-spark-kafka-source-1", JAVA, {}, "Java"),
        ("producer-1", JAVA, {Place.ARGUMENT: ["spring-kafka-demo/spring-kafka-demo.jar"]}, "Java"),
        ("billing-server", "", ROUND_ROBIN | {Place.GROUP_ID: ["billing-server"]}, "KafkaJS"),
        ("nestjs-app", "", ROUND_ROBIN | {Place.OUTPUT: ["[Nest] 7 LOG [NestFactory]"]}, "KafkaJS"),
    ],
)
def test_a_name_that_a_user_has_chosen_is_no_sign(client_id, software, texts, library) -> None:
    assert names_of(client_id, software, texts) == (library, "")


@pytest.mark.parametrize(
    ("clients", "name"),
    [
        ([writer(""), writer(GO_READER)], "kafka-go"),
        ([writer("kgo"), writer("kgo", "kgo", "1.20")], "kgo 1.20"),
        ([writer("billing"), writer("billing", "sarama", "1.46")], "sarama 1.46"),
    ],
)
def test_the_connections_of_one_producer_are_one_library(clients, name) -> None:
    signs = find_signs({Place.CLIENT_ID: [GO_READER] if name == "kafka-go" else []})
    described = describe_clients(identify_clients(clients, signs))
    assert described == [f"{name} writes with acks=1, without idempotence"]


def test_a_nameless_client_is_not_taken_for_a_library_that_always_sends_its_name() -> None:
    clients = identify_clients([writer("billing"), writer("billing", JAVA, "4.0.0")], {})
    assert {client.library for client in clients} == {"", "Java"}
