"""The image's entry point turns the KAFKA_* variables of Compose files into options of `up`."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from kcluster.cli.image.entrypoint import UP
from kcluster.cli.image.kafka_variables import Choices, read_choices, translate
from kcluster.config.startup_settings import parse_settings
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.listener_options import parse_listen

DEFAULT = ["--port=7092", "--listen=0.0.0.0:9092=localhost:9092", "--listen=0.0.0.0:19092"]
NO_CHOICES = Choices()
ADJACENT = "KAFKA_CFG_ADVERTISED_LISTENERS=CLIENT://kafka:9092,EXTERNAL://localhost:9093"


def variables(text: str) -> dict[str, str]:
    return dict(word.split("=", 1) for word in text.split())


def options_of(text: str, choices: Choices = NO_CHOICES) -> list[str]:
    return translate(variables(text), choices).options


def refusal_of(text: str, choices: Choices = NO_CHOICES) -> str:
    """Return the whole error. It has to name one of the variables, and no option of `up`."""
    with pytest.raises(InvalidInput) as raised:
        options_of(text, choices)
    error = raised.value
    assert any(name in error.what for name in variables(text))
    whole = "\n".join([error.what, error.why, error.hint])
    assert "kcluster up" not in whole
    return whole


def settings(options: list[str]) -> dict[str, str]:
    """Return what the brokers get from the -X among these options."""
    start = parse_settings(
        variables(" ".join(option for option in options if not option.startswith("-")))
    )
    assert start.refused == []
    return start.options


def listeners(options: list[str]) -> list[str]:
    listen_values = [
        option.removeprefix("--listen=") for option in options if option.startswith("--listen=")
    ]
    assert all(map(parse_listen, listen_values))
    return listen_values


def test_without_variables_there_is_a_listener_for_services_and_one_for_the_host() -> None:
    translation = translate({"PATH": "/bin", "KCLUSTER_UP_TLS": "1", "KAFKA": "1"}, NO_CHOICES)
    assert (translation.options, translation.ignored, translation.warnings) == (DEFAULT, {}, [])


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
    translation = translate(ignorable | applied, NO_CHOICES)
    options = translation.options
    assert listeners(options) == ["0.0.0.0:9092=localhost:9092", "0.0.0.0:29092=broker:29092"]
    assert settings(options) == {"num.partitions": "4", "default.replication.factor": "2"}
    assert translation.ignored.keys() == ignorable.keys()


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
    translation = translate(ignorable | applied, NO_CHOICES)
    options = translation.options
    assert settings(options) == {"auto.create.topics.enable": "false", "log.retention.hours": "2"}
    assert translation.ignored.keys() == ignorable.keys()
    assert "secret" not in str(translation.ignored)


def test_two_underscores_stand_for_one_in_the_name_of_a_listener() -> None:
    variable = "KAFKA_LISTENER_NAME_MY__HOST___A_NUM_NETWORK_THREADS"
    assert "one thread" in translate({variable: "2"}, NO_CHOICES).ignored[variable]


def test_a_misspelled_setting_is_ignored_with_the_right_name() -> None:
    translation = translate({"KAFKA_NUM_PARTITION": "4"}, NO_CHOICES)
    assert translation.options == DEFAULT
    assert "num.partitions" in translation.ignored["KAFKA_NUM_PARTITION"]


@pytest.mark.parametrize(
    "given",
    [
        "KAFKA_NUM_PARTITIONS=many",
        "KAFKA_NUM_IO_THREADS=0",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=0",
        "KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE=true",
        "KAFKA_GROUP_CONSUMER_SESSION_TIMEOUT_MS=90000",
        "KAFKA_LOG_MESSAGE_TIMESTAMP_DIFFERENCE_MAX_MS=soon",
    ],
)
def test_a_wrong_value_is_refused_with_its_variable(given: str) -> None:
    assert f"{given} is not accepted" in refusal_of(given)


def test_a_value_that_is_valid_only_beside_another_one_is_applied() -> None:
    given = "KAFKA_GROUP_CONSUMER_SESSION_TIMEOUT_MS=90000"
    assert (
        len(settings(options_of(f"{given} KAFKA_GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS=90000"))) == 2
    )
    of_file = Choices(settings={"group.consumer.max.session.timeout.ms": "90000"})
    assert options_of(given, of_file) == [*DEFAULT, "-X", given]


def test_the_default_queue_of_requests_grows_with_the_largest_request() -> None:
    given = "KAFKA_SOCKET_REQUEST_MAX_BYTES=2000000000"
    assert settings(options_of(given))["queued.max.request.bytes"] == "2000000000"
    assert len(settings(options_of("KAFKA_SOCKET_REQUEST_MAX_BYTES=2000000"))) == 1
    assert "at most" in refusal_of(f"{given} KAFKA_QUEUED_MAX_REQUEST_BYTES=1000")
    assert "at most" in refusal_of(given, Choices(settings={"queued.max.request.bytes": "1000"}))


def test_choices_come_from_arguments_then_variables_then_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert read_choices({}, ["--tls"]) == NO_CHOICES
    Path("kcluster.toml").write_text("[brokers]\ncount = 2\nconfig = { num.partitions = 4 }\n")
    assert read_choices({}, []) == Choices(brokers=2, settings={"num.partitions": "4"})
    environment = {"KCLUSTER_UP_BROKERS": "4", "KCLUSTER_WEB_PORT": "8092"}
    assert read_choices(environment, []).brokers == 4
    assert read_choices(environment, ["-n", "5", "-X", "num.partitions=6"]) == Choices(
        brokers=5, settings={"num.partitions": "6"}, web_port=8092
    )
    with pytest.raises(InvalidInput, match="KCLUSTER_WEB_PORT"):
        read_choices({"KCLUSTER_WEB_PORT": "yes"}, [])


def test_the_image_does_not_pass_its_variables_as_typed_settings() -> None:
    assert "--for-image" in UP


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
        (
            "KAFKA_LISTENERS=A://:9092,RAFT://:9093 KAFKA_CONTROLLER_LISTENER_NAMES=raft",
            "0.0.0.0:9092",
        ),
        (
            "KAFKA_LISTENERS=A://:9092 KAFKA_ADVERTISED_LISTENERS=A://:29092",
            f"0.0.0.0:9092={socket.gethostname()}:29092",
        ),
        ("KAFKA_LISTENERS=A://:9192 KAFKA_ADVERTISED_HOST_NAME=kafka", "0.0.0.0:9192=kafka:9192"),
        ("KAFKA_PORT=19093 KAFKA_ADVERTISED_HOST_NAME=kafka", "0.0.0.0:19093=kafka:19093"),
    ],
)
def test_a_listener_has_the_port_and_the_name_of_the_variables(given: str, expected: str) -> None:
    assert listeners(options_of(given)) == [expected]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("KAFKA_ADVERTISED_HOST_NAME=kafka", "0.0.0.0:9092=kafka:9092"),
        (
            "KAFKA_ADVERTISED_HOST_NAME=10.0.0.7 KAFKA_ADVERTISED_PORT=39092",
            "0.0.0.0:9092=10.0.0.7:39092",
        ),
        ("KAFKA_HOST_NAME=kafka KAFKA_PORT=9192", "0.0.0.0:9192=kafka:9192"),
        ("KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper:2181", "0.0.0.0:9092"),
    ],
)
def test_the_addresses_of_kafka_2_replace_the_listener_for_the_host(
    given: str, expected: str
) -> None:
    assert listeners(options_of(given)) == [expected, "0.0.0.0:19092"]


def test_advertised_listeners_take_precedence_over_the_advertised_host_name() -> None:
    given = variables("KAFKA_ADVERTISED_LISTENERS=A://kafka:9092 KAFKA_ADVERTISED_HOST_NAME=old")
    translation = translate(given, NO_CHOICES)
    assert listeners(translation.options) == ["0.0.0.0:9092=kafka:9092"]
    assert "KAFKA_ADVERTISED_LISTENERS" in translation.ignored["KAFKA_ADVERTISED_HOST_NAME"]


def test_the_listener_for_commands_avoids_the_ports_of_the_variables() -> None:
    assert options_of("KAFKA_LISTENERS=A://:7091")[0] == "--port=7192"


@pytest.mark.parametrize(
    "given",
    [
        ADJACENT,
        "KAFKA_LISTENERS=INSIDE://:9092,OUTSIDE://:9094",
        "KAFKA_LISTENERS=A://:9092,B://:19092 KAFKA_ADVERTISED_LISTENERS=A://h:9092,B://h:9093",
        "KAFKA_LISTENERS=A://:65535",
    ],
)
def test_ports_without_room_for_three_brokers_get_one_unless_more_are_asked_for(given: str) -> None:
    translation = translate(variables(given), NO_CHOICES)
    assert "--brokers=1" in translation.options
    (warning,) = translation.warnings
    assert warning.startswith("KAFKA_") and "only 1 broker" in warning
    assert translate(variables(given), Choices(brokers=1)).warnings == []
    assert "no room for 3 brokers" in refusal_of(given, Choices(brokers=3))
    assert "no room for 3 brokers" in refusal_of(f"{given} KAFKA_DEFAULT_REPLICATION_FACTOR=3")


def test_the_tui_cannot_have_the_port_of_a_broker() -> None:
    assert "port of a broker" in refusal_of("KCLUSTER_WEB_PORT=9094", Choices(web_port=9094))
    assert options_of("KCLUSTER_WEB_PORT=9095", Choices(web_port=9095)) == DEFAULT


@pytest.mark.parametrize(
    "given",
    [
        "KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093",
        "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=a:9093,b:9093",
        "KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
        "KAFKA_PROCESS_ROLES=broker KAFKA_DEFAULT_REPLICATION_FACTOR=2",
    ],
)
def test_one_of_several_broker_services_is_refused(given: str) -> None:
    assert "does not join the brokers of other services" in refusal_of(given)


@pytest.mark.parametrize("given", ["KAFKA_ZOOKEEPER_CONNECT=zk:2181", "KAFKA_PROCESS_ROLES=broker"])
def test_a_service_that_may_be_one_of_several_gets_a_warning(given: str) -> None:
    (warning,) = translate(variables(given), NO_CHOICES).warnings
    assert warning.startswith(given.partition("=")[0]) and "does not join" in warning


def test_create_topics_makes_replicated_topics() -> None:
    expected = [*DEFAULT, "--topic=a:4", "--topic=b:1:2"]
    assert (
        translate({"KAFKA_CREATE_TOPICS": "a:4:1, b:1:2:delete,"}, NO_CHOICES).options == expected
    )
    assert options_of("KAFKA_CREATE_TOPICS=a:4:1;b:1:2 KAFKA_CREATE_TOPICS_SEPARATOR=;") == expected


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
    refusal = refusal_of(given)
    assert "asks for security" in refusal
    assert "secret" not in refusal


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ("KAFKA_ADVERTISED_LISTENERS=kafka:9092", "NAME://HOST:PORT"),
        ("KAFKA_LISTENERS=A://:port", "NAME://HOST:PORT"),
        ("KAFKA_LISTENERS=A://:9092,a://:19092", "a name of its own"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:TLS", "security protocol"),
        ("KAFKA_LISTENERS=CONTROLLER://:9093", "no listener for clients"),
        ("KAFKA_NUM_PARTITIONS=2 KAFKA_CFG_NUM_PARTITIONS=3", "contradicts"),
        ("KAFKA_LISTENERS=A://:9092,B://:9092", "no room for 1 broker"),
        ("KAFKA_LISTENERS=A://:70000", "not a port"),
        ("KAFKA_ADVERTISED_PORT=any", "not a port"),
        ("KAFKA_ADVERTISED_HOST_NAME=kafka:9092", "not a host"),
        ("KAFKA_ADVERTISED_LISTENERS=A://_{HOSTNAME_COMMAND}:9092", "not a host"),
        ("HOSTNAME_COMMAND=hostname", "KAFKA_ADVERTISED_HOST_NAME"),
        ("KAFKA_CREATE_TOPICS=a:1:1:compact", "kcluster.toml"),
    ],
)
def test_variables_that_make_no_sense_are_refused(given: str, why: str) -> None:
    assert why in refusal_of(given)
