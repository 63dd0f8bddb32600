"""The image's entry point turns the KAFKA_* variables of Compose files into options of `up`."""

from __future__ import annotations

import pytest

from examples.docker.entrypoint import UP, Refused, translate
from kcluster.config.startup_settings import parse_settings
from kcluster.supervisor_client.listener_options import parse_listen

DEFAULT = ["--listen=0.0.0.0:19092", "--listen=0.0.0.0:9092=localhost:9092"]


def variables(text: str) -> dict[str, str]:
    return dict(word.split("=", 1) for word in text.split())


def settings(options: list[str]) -> dict[str, str]:
    """Return what the brokers get from the -X among these options."""
    start = parse_settings(
        variables(" ".join(each for each in options if not each.startswith("-")))
    )
    assert start.refused == []
    return start.options


def listeners(options: list[str]) -> list[str]:
    found = [each.removeprefix("--listen=") for each in options if each.startswith("--listen=")]
    assert all(map(parse_listen, found))
    return found


def test_without_variables_there_is_a_listener_for_services_and_one_for_the_host() -> None:
    assert translate({"PATH": "/bin", "KCLUSTER_UP_BROKERS": "5", "KAFKA": "1"}) == (DEFAULT, {})


def test_a_file_for_the_image_of_apache_keeps_its_addresses_and_settings() -> None:
    ignorable = variables("""
        KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller KAFKA_LOG_DIRS=/tmp/logs
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@broker:29093 KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
        KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1
    """)
    applied = variables("""
        KAFKA_LISTENERS=CONTROLLER://:29093,OUTSIDE://:9092,INSIDE://broker:29092
        KAFKA_ADVERTISED_LISTENERS=OUTSIDE://localhost:9092,INSIDE://broker:29092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
        KAFKA_NUM_PARTITIONS=4 KAFKA_DEFAULT_REPLICATION_FACTOR=2
    """)
    options, ignored = translate(ignorable | applied)
    assert listeners(options) == ["0.0.0.0:9092=localhost:9092", "0.0.0.0:29092=broker:29092"]
    assert settings(options) == {"num.partitions": "4", "default.replication.factor": "2"}
    assert ignored.keys() == ignorable.keys()


def test_a_file_for_the_images_of_confluent_or_bitnami_keeps_its_settings() -> None:
    ignorable = variables("""
        KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_JMX_PORT=9101
        KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR=1 KAFKA_HEAP_OPTS=-Xmx1g
        KAFKA_ENABLE_KRAFT=yes KAFKA_KRAFT_CLUSTER_ID=abc KAFKA_CFG_NODE_ID=0
        KAFKA_ZOOKEEPER_PASSWORD=secret KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=
        KAFKA_CFG_NUM_IO_THREADS=2 KAFKA_PORT=tcp://10.0.0.1:9092
    """)
    applied = variables("""
        KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE=false KAFKA_LOG_RETENTION_HOURS=2
        KAFKA_CFG_LOG_RETENTION_HOURS=2
    """)
    options, ignored = translate(ignorable | applied)
    assert settings(options) == {"auto.create.topics.enable": "false", "log.retention.hours": "2"}
    assert ignored.keys() == ignorable.keys()
    assert "secret" not in str(ignored)


def test_two_underscores_stand_for_one_in_the_name_of_a_listener() -> None:
    variable = "KAFKA_LISTENER_NAME_MY__HOST___A_NUM_NETWORK_THREADS"
    assert "one thread" in translate({variable: "2"})[1][variable]


def test_a_misspelled_setting_is_ignored_with_the_right_name() -> None:
    options, ignored = translate({"KAFKA_NUM_PARTITION": "4"})
    assert options == DEFAULT
    assert "num.partitions" in ignored["KAFKA_NUM_PARTITION"]


@pytest.mark.parametrize(
    "given",
    [
        "KAFKA_NUM_PARTITIONS=many",
        "KAFKA_NUM_IO_THREADS=0",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=0",
        "KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE=true",
        "KAFKA_CREATE_TOPICS=orders:1:1",
        "KAFKA_LOG_MESSAGE_TIMESTAMP_DIFFERENCE_MAX_MS=soon",
    ],
)
def test_a_wrong_value_reaches_up_which_refuses_it(given: str) -> None:
    assert translate(variables(given)) == ([*DEFAULT, "-X", given], {})
    assert parse_settings(variables(given)).refused


def test_a_value_that_is_valid_only_beside_another_one_is_applied() -> None:
    given = variables("""
        KAFKA_GROUP_CONSUMER_SESSION_TIMEOUT_MS=90000
        KAFKA_GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS=90000
    """)
    assert len(settings(translate(given)[0])) == 2


def test_the_setting_that_replaces_those_of_the_last_start_sets_nothing() -> None:
    assert settings([UP[UP.index("-X") + 1]]) == {}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093", "0.0.0.0:9092"),
        ("KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092", "0.0.0.0:9092"),
        ("KAFKA_LISTENERS=A://localhost:9092", "127.0.0.1:9092=localhost:9092"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=A://[::1]:9092", "0.0.0.0:9092=[::1]:9092"),
        (
            "KAFKA_LISTENERS=a://:9092 KAFKA_ADVERTISED_LISTENERS=A://localhost:29092",
            "0.0.0.0:9092=localhost:29092",
        ),
        (
            "KAFKA_LISTENERS=A://:9092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,SSL:SSL",
            "0.0.0.0:9092",
        ),
    ],
)
def test_a_listener_has_the_port_and_the_name_of_the_variables(given: str, expected: str) -> None:
    assert listeners(translate(variables(given))[0]) == [expected]


@pytest.mark.parametrize(
    "given",
    [
        "KAFKA_ADVERTISED_LISTENERS=SSL://kafka:9092",
        "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,sasl_plaintext://:9192",
        "KAFKA_LISTENERS=A://:9092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=a:sasl_ssl",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SSL",
        "KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SASL_SSL",
        "KAFKA_SECURITY_PROTOCOL=SSL",
        "KAFKA_SSL_CLIENT_AUTH=required",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS=secret",
        "KAFKA_TLS_TYPE=PEM",
        "KAFKA_LISTENER_NAME_A_SCRAM___SHA___256_SASL_JAAS_CONFIG=secret",
        "KAFKA_AUTHORIZER_CLASS_NAME=StandardAuthorizer",
        "KAFKA_SUPER_USERS=User:admin",
        "KAFKA_CLIENT_PASSWORDS=secret",
    ],
)
def test_a_variable_that_asks_for_security_is_refused_without_its_value(given: str) -> None:
    with pytest.raises(Refused, match="asks for security") as refusal:
        translate(variables(given))
    assert "secret" not in str(refusal.value)


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ("KAFKA_ADVERTISED_LISTENERS=kafka:9092", "NAME://HOST:PORT"),
        ("KAFKA_LISTENERS=A://:port", "NAME://HOST:PORT"),
        ("KAFKA_LISTENERS=A://:9092,a://:19092", "a name of its own"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:TLS", "security protocol"),
        ("KAFKA_LISTENERS=CONTROLLER://:9093", "no listener for clients"),
        ("KAFKA_NUM_PARTITIONS=2 KAFKA_CFG_NUM_PARTITIONS=3", "contradicts"),
    ],
)
def test_variables_that_make_no_sense_are_refused(given: str, why: str) -> None:
    with pytest.raises(Refused, match=why):
        translate(variables(given))
