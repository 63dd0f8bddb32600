"""A cluster with TLS, and a client of another project."""

from __future__ import annotations

import contextlib
import socket
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest

from kcluster.client import Consumer, Producer
from kcluster.world.process_table import rss_bytes
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.world.descriptors import more_descriptors

pytestmark = pytest.mark.live

WAIT_LIMIT_S = 30


@pytest.fixture(scope="module")
def tls_cluster(live_home: Path) -> Iterator[LiveCluster]:
    options = {
        "ssl.client.auth": "requested",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
        # For the tests in which clients have no name.
        "allow.everyone.if.no.acl.found": "true",
    }
    cluster = LiveCluster("tls", options=options, has_tls=True, has_acls=True)
    yield cluster
    cluster.close()


def settings(cluster: LiveCluster, **more: Any) -> dict[str, Any]:
    """For a client that trusts the cluster's CA."""
    return {
        "bootstrap.servers": cluster.bootstrap,
        "security.protocol": "SSL",
        "ssl.ca.location": str(cluster.directory / "security" / "ca.pem"),
        **more,
    }


@pytest.mark.extended
def test_records_are_produced_and_consumed_over_tls(tls_cluster: LiveCluster) -> None:
    topic = tls_cluster.topic(num_partitions=3, replication_factor=3)
    values = [bytes([n % 256]) * (n * 37 % 40_000) for n in range(1000)]
    failed: list[Any] = []

    def delivered(error: Any, message: Any) -> None:
        if error is not None:
            failed.append(error)

    producer = confluent_kafka.Producer(settings(tls_cluster))
    for n, value in enumerate(values):
        producer.produce(topic, value, partition=n % 3, on_delivery=delivered)
    assert producer.flush(WAIT_LIMIT_S) == 0
    assert not failed
    consumer = confluent_kafka.Consumer(
        settings(tls_cluster, **{"group.id": "readers", "auto.offset.reset": "earliest"})
    )
    consumer.subscribe([topic])
    messages = consumer.consume(len(values), WAIT_LIMIT_S)
    consumer.close()
    assert sorted(message.value() for message in messages) == sorted(values)


def test_a_certificate_that_has_expired_is_refused_until_there_is_a_good_one(
    tls_cluster: LiveCluster,
) -> None:
    assert kcluster("cert", "expired", "-c", tls_cluster.name).returncode == 0
    errors: list[Any] = []
    client = confluent_kafka.Producer(settings(tls_cluster, error_cb=errors.append))
    wait(client, lambda: any("certificate verify failed" in error.str() for error in errors))
    doctor = kcluster("doctor", "-c", tls_cluster.name).stdout
    assert "! certificate   brokers show a certificate that was valid until yesterday" in doctor
    events = kcluster("events", "-c", tls_cluster.name, "--type", "access").stdout
    assert "could not connect: it says that the broker's certificate has expired" in events
    assert kcluster("cert", "good", "-c", tls_cluster.name).returncode == 0
    assert client.list_topics(timeout=WAIT_LIMIT_S).brokers


def test_a_certificate_names_the_user_whose_rights_count(tls_cluster: LiveCluster) -> None:
    topic = tls_cluster.topic()
    cluster = ("-c", tls_cluster.name)
    path = kcluster("cert", "client", "alice", *cluster).stdout.strip()
    certificate_settings = {"ssl.certificate.location": path, "ssl.key.location": path}
    certified_producer = confluent_kafka.Producer(settings(tls_cluster, **certificate_settings))
    unknown = confluent_kafka.Producer(settings(tls_cluster))
    allow = ("--allow-principal", "User:alice", "--producer", "--topic", topic)
    assert kcluster("acl", "add", *allow, *cluster).returncode == 0
    assert result(certified_producer, topic) is None
    assert result(unknown, topic) == confluent_kafka.KafkaError.TOPIC_AUTHORIZATION_FAILED


def result(producer: Any, topic: str) -> int | None:
    """The error with which a record is refused."""
    errors: list[Any] = []
    producer.produce(topic, b"x", on_delivery=lambda error, message: errors.append(error))
    producer.flush(WAIT_LIMIT_S)
    [error] = errors
    return None if error is None else int(error.code())


@pytest.mark.extended
def test_the_client_of_kcluster_finds_the_certificate_of_a_user(tls_cluster: LiveCluster) -> None:
    assert kcluster("cert", "client", "bob", "-c", tls_cluster.name).returncode == 0
    topic = tls_cluster.topic(num_partitions=3, replication_factor=3)
    values = [bytes([n % 256]) * (n * 37 % 40_000) for n in range(1000)]
    with Producer(cluster=tls_cluster.name, user="bob") as producer:
        for n, value in enumerate(values):
            producer.send(topic, value, partition=n % 3)
    records: list[bytes] = []
    with Consumer(cluster=tls_cluster.name, user="bob", topics=topic, group_id="bobs") as consumer:
        while len(records) < len(values):
            records += [record.record.value or b"" for record in consumer.poll()]
    assert sorted(records) == sorted(values)


@pytest.mark.long
def test_a_thousand_unfinished_handshakes_take_little_memory(tls_cluster: LiveCluster) -> None:
    count = 1500
    with more_descriptors(count), contextlib.ExitStack() as stack:
        host, port = tls_cluster.bootstrap.split(",")[0].split(":")
        outgoing = ssl.MemoryBIO()
        context = ssl.create_default_context()
        with pytest.raises(ssl.SSLWantReadError):
            context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
        hello = outgoing.read()
        [pid] = [state.pid for state in tls_cluster.states() if state.id == 1]
        before = rss_bytes(pid)
        waiting = []
        for _ in range(count):
            client = stack.enter_context(socket.create_connection((host, int(port)), WAIT_LIMIT_S))
            client.sendall(hello)
            waiting.append(client)
        for client in waiting:
            assert client.recv(1) == b"\x16", "the broker has begun the handshake"
        assert rss_bytes(pid) - before < (80 << 20)
        client = confluent_kafka.Producer(settings(tls_cluster))
        assert client.list_topics(timeout=WAIT_LIMIT_S).brokers


def wait(client: Any, is_true: Callable[[], bool]) -> None:
    """Serve the callbacks of a client until the condition holds."""
    for _ in range(WAIT_LIMIT_S * 10):
        if is_true():
            return
        client.poll(0.1)
    raise AssertionError("not in time")
