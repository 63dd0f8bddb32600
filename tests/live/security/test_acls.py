"""Rights of real clients, and the commands with which users manage them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException
from confluent_kafka import Producer as LibrdkafkaProducer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from kcluster import Cluster
from kcluster import client as k
from kcluster.client import ApiError, AsyncProducer, ErrorCode, Producer
from tests.support.commands import kcluster
from tests.support.live import acl_table
from tests.support.live.administration import write
from tests.support.live.bus_requests import any_broker
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

NAME = "acls"
ME = "User:ANONYMOUS"


@pytest.fixture(scope="module")
def guarded(live_home: Any) -> Iterator[LiveCluster]:
    cluster = LiveCluster(NAME, brokers=1, has_acls=True)
    yield cluster
    cluster.close()


@pytest.fixture(autouse=True)
def _no_rights(guarded: LiveCluster) -> Iterator[None]:
    yield
    ok("acl", "rm", "--allow-principal", ME, "--deny-principal", ME, "-c", NAME)


def acl(*words: str) -> str:
    return ok("acl", *words, "-c", NAME)


def consume(cluster: LiveCluster, topic: str, group: str, count: int) -> list[bytes]:
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([topic])
    records = []
    try:
        while len(records) < count:
            [message] = consumer.consume(1, timeout=30)
            if message.error():
                raise KafkaException(message.error())
            records.append(message.value())
    finally:
        consumer.close()
    return records


@pytest.mark.extended
def test_a_client_may_do_what_the_commands_allow(guarded: LiveCluster) -> None:
    topic = guarded.topic()
    with pytest.raises(KafkaException) as refused:
        write(guarded, topic, 1)
    assert refused.value.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    acl("add", "--allow-principal", ME, "--producer", "--topic", topic)
    write(guarded, topic, 3)
    with pytest.raises(KafkaException) as refused:
        consume(guarded, topic, "billing", 1)
    assert refused.value.args[0].code() == KafkaError.GROUP_AUTHORIZATION_FAILED
    acl("add", "--allow-principal", ME, "--consumer", "--topic", topic, "--group", "billing")
    assert len(consume(guarded, topic, "billing", 3)) == 3
    acl("add", "--deny-principal", ME, "--operation", "Write", "--topic", topic)
    with pytest.raises(KafkaException):
        write(guarded, topic, 1)


def test_a_producer_that_may_write_nowhere_is_refused_at_once(guarded: LiveCluster) -> None:
    topic = guarded.topic()
    acl("add", "--allow-principal", ME, "--operation", "Describe", "--topic", topic)

    async def send() -> None:
        async with AsyncProducer(guarded.bootstrap) as producer:
            await producer.wait(await producer.send(topic, b"x"), 5)

    with pytest.raises(ApiError, match="no ACL allows its user to write"):
        asyncio.run(send())
    with Producer(guarded.bootstrap) as producer:
        with pytest.raises(ApiError) as refused:
            producer.wait(producer.send(topic, b"refused"), 5)
        assert refused.value.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        acl("add", "--allow-principal", ME, "--producer", "--topic", topic)
        assert producer.wait(producer.send(topic, b"allowed"), 5).offset == 0


def test_acls_are_listed_explained_and_removed(guarded: LiveCluster) -> None:
    acl(
        "add",
        "--allow-principal",
        "bob",
        "--operation",
        "read",
        "--topic",
        "ord",
        "--resource-pattern-type",
        "prefixed",
    )
    [rule] = json.loads(acl("ls", "--topic", "orders", "-o", "json"))["acls"]
    assert rule == {
        "resource_type": "topic",
        "name": "ord",
        "pattern_type": "prefixed",
        "principal": "User:bob",
        "host": "*",
        "permission": "allow",
        "operation": "read",
    }
    allowed = 'the ACL "User:bob may read any topic with the prefix ord" decides'
    assert acl("why", "bob", "describe", "orders") == f"bob may describe topic orders: {allowed}\n"
    assert acl("why", "bob", "WRITE", "orders").startswith("bob may not write topic orders")
    assert "super user" in acl("why", "admin", "alter", "cluster")
    acl("rm", "--topic", "orders", "--resource-pattern-type", "match")
    assert json.loads(acl("ls", "-o", "json"))["acls"] == []


@pytest.mark.parametrize(("release", "applies"), [("4.4", True), ("4.3", False)])
def test_a_deny_for_a_subnet_applies_from_kafka_4_4(
    live_home: Any, release: str, applies: bool
) -> None:
    with Cluster(brokers=1, acls=True, like_kafka=release) as cluster:
        at = "-c", cluster.name
        ok("topic", "create", "orders", *at)
        ok("acl", "add", "--allow-principal", ME, "--topic", "orders", *at)
        deny = "--deny-principal", ME, "--deny-host", "127.0.0.0/24", "--operation", "write"
        added = kcluster("acl", "add", *deny, "--topic", "orders", *at)
        assert ("never applies" in added.stderr) != applies
        assert ("may not" in ok("acl", "why", ME, "write", "orders", *at)) == applies
        errors = []
        producer = LibrdkafkaProducer({"bootstrap.servers": cluster.bootstrap})
        producer.produce("orders", b"x", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        expected = KafkaError.TOPIC_AUTHORIZATION_FAILED if applies else None
        assert [error and error.code() for error in errors] == [expected]


def test_librdkafka_manages_acls_with_the_right_to(guarded: LiveCluster) -> None:
    admin = AdminClient({"bootstrap.servers": guarded.bootstrap})
    binding = AclBinding(
        ResourceType.TOPIC,
        "clicks",
        ResourcePatternType.LITERAL,
        "User:carol",
        "*",
        AclOperation.READ,
        AclPermissionType.ALLOW,
    )
    [future] = admin.create_acls([binding]).values()
    with pytest.raises(KafkaException) as refused:
        future.result(30)
    assert refused.value.args[0].code() == KafkaError.CLUSTER_AUTHORIZATION_FAILED
    acl("add", "--allow-principal", ME, "--operation", "alter", "--kafka-cluster")
    [future] = admin.create_acls([binding]).values()
    future.result(30)
    everything = AclBindingFilter(
        ResourceType.ANY,
        None,
        ResourcePatternType.ANY,
        "User:carol",
        None,
        AclOperation.ANY,
        AclPermissionType.ANY,
    )
    assert admin.describe_acls(everything).result(30) == [binding]
    [deleted] = admin.delete_acls([everything]).values()
    assert deleted.result(30) == [binding]


@pytest.mark.extended
def test_every_api_answers_as_apache_kafka_does(guarded: LiveCluster) -> None:
    owner = any_broker(guarded.states(), guarded.servers, NAME)
    user = acl_table.Client(guarded.bootstrap.split(",")[0])
    expected = {(request, rules): answer for request, rules, answer in acl_table.recorded()}
    differences = []
    for request, rules, answer in acl_table.table(owner.request, user, ME):
        if answer != expected.pop((request, rules)):
            differences.append((request, rules, answer))
    assert not differences
    assert not expected


def test_a_cluster_without_acls_says_how_to_get_them(cluster: LiveCluster) -> None:
    result = kcluster("acl", "ls", "-c", cluster.name)
    assert result.returncode == 1
    assert "SECURITY_DISABLED" in result.stderr and "--acls" in result.stderr


def test_the_admin_client_creates_finds_and_deletes_acls(guarded: LiveCluster) -> None:
    read = k.Acl(
        resource=k.ResourceType.TOPIC,
        pattern=k.PatternType.PREFIXED,
        name="own-",
        principal=ME,
        host="*",
        operation=k.AclOperation.READ,
        permission=k.AclPermissionType.ALLOW,
    )
    matching = k.AclFilter(k.ResourceType.TOPIC, k.PatternType.MATCH, "own-orders")
    with k.Admin(cluster=NAME) as admin:
        with pytest.raises(k.ApiError) as refused:
            admin.create_acls([read, msgspec.structs.replace(read, principal="User:")])
        assert refused.value.code is k.ErrorCode.INVALID_REQUEST
        assert admin.describe_acls(matching) == [read]
        assert admin.delete_acls([matching, k.AclFilter(name="own-")]) == [read]
        assert read not in admin.describe_acls()
