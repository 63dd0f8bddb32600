"""A `Cluster` with TLS, authentication and ACLs, used by clients of other libraries."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer

from kcluster import Cluster
from kcluster.errors import ApiError, ArgumentError, UsageError
from kcluster.supervisor_client import settings_snippets
from kcluster.supervisor_client.client_settings import ClientSettings
from tests.support.forked_python import python
from tests.support.waiting import wait_until

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.live

WAIT_S = 30


@pytest.fixture(scope="module")
def secured(live_home: object) -> Iterator[Cluster]:
    with Cluster(1, tls=True, auth="scram,plain", acls=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(secured: Cluster) -> Cluster:
    secured.reset()
    return secured


UNTRUSTED = "certificate verify failed"


def outcome(settings: ClientSettings, topic: str, **others: str) -> str:
    """What a program gets that writes a record: "ok", or the name of an error. For a certificate
    that the client refuses it is UNTRUSTED, because librdkafka reports that as _SSL or, if the
    handshake is slow, as _TRANSPORT."""
    errors: list[KafkaError | None] = []
    producer = Producer(
        settings.librdkafka | others | {"error_cb": errors.append, "log_level": 0}  # type: ignore[arg-type]
    )
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error))
    while not errors:
        producer.poll(WAIT_S)
    producer.purge()
    error = errors[0]
    if error is None:
        return "ok"
    return UNTRUSTED if UNTRUSTED in error.str() else error.name()


def await_event(cluster: Cluster, text: str) -> None:
    wait_until(
        lambda: any(text in event.text for event in cluster.events()),
        lambda: [event.text for event in cluster.events()],
        WAIT_S,
    )


@pytest.mark.extended
def test_a_user_may_do_what_was_allowed(cluster: Cluster) -> None:
    cluster.topic("orders")
    cluster.topic("secrets")
    alice = cluster.add_user("alice")
    assert outcome(alice, "orders") == "TOPIC_AUTHORIZATION_FAILED"
    cluster.allow("User:alice", "write", topic="ord*")
    assert outcome(alice, "orders") == "ok"
    assert outcome(alice, "secrets") == "TOPIC_AUTHORIZATION_FAILED"
    cluster.deny("alice", topic="orders")
    assert outcome(alice, "orders") == "TOPIC_AUTHORIZATION_FAILED"
    assert outcome(cluster.client_settings(), "secrets") == "ok", "admin may do everything"
    await_event(cluster, "alice may not DESCRIBE topic orders: no ACL allows it")
    await_event(cluster, "topic orders: denied by the ACL (principal=User:alice")


def test_clients_of_the_cluster_are_its_owner_unless_they_name_a_user(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    cluster.add_user("alice")
    with cluster.producer() as owner:
        owner.send("orders", b"book")
    with (
        pytest.raises(ApiError, match="TOPIC_AUTHORIZATION_FAILED"),
        cluster.producer(user="alice") as alice,
    ):
        alice.send("orders", b"pen")
    assert [record.value for record in orders.records()] == [b"book"]


def test_events_say_why_clients_cannot_connect(cluster: Cluster) -> None:
    admin = cluster.client_settings()
    assert outcome(admin, "orders", **{"sasl.password": "wrong"}) == "_AUTHENTICATION"
    cluster.show_certificate("expired")
    assert outcome(admin, "orders") == UNTRUSTED
    await_event(cluster, "the password is wrong")
    await_event(cluster, "the broker's certificate has expired")
    journal = (cluster.directory / "logs").rglob("*")
    assert not any(admin.password in path.read_text() for path in journal if path.is_file())


def test_a_reset_brings_back_users_rights_and_certificates(cluster: Cluster) -> None:
    cluster.add_user("alice")
    cluster.allow("alice", "read", topic="orders")
    old = cluster.client_settings()
    cluster._own_admin.upsert_user_scram_credentials("admin", "another")
    cluster.show_certificate("wrong-host")
    cluster.reset()
    image = cluster.image()
    assert list(image.credentials) == ["admin"] and not len(image.acls)
    cluster.topic("orders")
    assert outcome(old, "orders") == "ok"
    with pytest.raises(UsageError, match="the password of user alice is not known"):
        cluster.client_settings("alice")


def test_a_certificate_of_the_user_is_not_replaced(cluster: Cluster) -> None:
    file = cluster.security_dir / "broker.pem"
    generated = file.read_bytes()
    _, _, without_description = generated.partition(b"\n")
    file.write_bytes(without_description)
    try:
        with pytest.raises(UsageError, match="is your own"):
            cluster.show_certificate("expired")
        assert file.read_bytes() == without_description
    finally:
        file.write_bytes(generated)


def test_wrong_arguments_are_named(cluster: Cluster) -> None:
    with pytest.raises(ArgumentError, match="one of topic, group, transactional_id"):
        cluster.allow("alice", "read")
    with pytest.raises(ArgumentError, match="'fly' is not an operation") as refused:
        cluster.allow("alice", "fly", topic="orders")
    assert "describe_configs" in refused.value.why
    with pytest.raises(ArgumentError, match="'old' is not a certificate"):
        cluster.show_certificate("old")
    with pytest.raises(ArgumentError, match="only one line"):
        cluster.add_user("alice", "a\nb")


@pytest.mark.extended
def test_an_old_cluster_gains_security_and_keeps_it_until_it_is_switched_off(
    tmp_path: Path, live_home: object
) -> None:
    with Cluster(1, directory=tmp_path) as cluster:
        cluster.topic("orders").send("book")
    with Cluster(1, directory=tmp_path, tls=True, auth="scram", acls=True) as cluster:
        login = cluster.client_settings()
    with Cluster(1, directory=tmp_path) as cluster:
        assert cluster.client_settings() == replace(login, bootstrap=cluster.bootstrap)
        assert outcome(cluster.client_settings(), "orders") == "ok"
    with Cluster(1, directory=tmp_path, tls=False, auth="none", acls=False) as cluster:
        assert cluster.client_settings() == ClientSettings(cluster.bootstrap)
        assert outcome(cluster.client_settings(), "orders") == "ok"
        assert len(cluster.topic("orders").records(3)) == 3
        with pytest.raises(UsageError, match="has no authentication with passwords"):
            cluster.add_user("alice")
        assert list(cluster.image().credentials) == ["admin"]


TESTS = """
import asyncio

from confluent_kafka import Producer


def test_records_arrive_from_each_kind_of_client(kcluster):
    orders = kcluster.topic("orders")
    orders.send("book")
    with kcluster.producer() as producer:
        producer.send("orders", "pen")
    other = Producer(kcluster.client_settings().librdkafka)
    other.produce("orders", "lamp")
    assert other.flush(30) == 0
    assert len(orders.records(count=3)) == 3


def test_a_user_of_its_own(kcluster):
    kcluster.producer(user="alice")


def test_rights(kcluster_async):
    asyncio.run(kcluster_async.allow("alice", "read", topic="orders"))
"""


@pytest.mark.extended
def test_a_test_run_authenticates_to_a_cluster_that_runs(
    cluster: Cluster, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makefile(".properties", client=settings_snippets.java(cluster.client_settings()))
    pytester.makepyfile(TESTS)
    login = "--kcluster-client-config=client.properties"
    result = pytester.run(*python(), "-m", "pytest", "-p", "kcluster.pytest_plugin", "-rs", login)
    result.assert_outcomes(passed=1, skipped=2)
    result.stdout.fnmatch_lines(["SKIPPED * existing Kafka: the test needs users of its own"])
    assert cluster._own_admin.topics() == []
    assert not len(cluster.image().acls)
