"""The options of `kcluster acl` give the same ACLs as those of `kafka-acls`."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.basics.limits import LIMITS
from kcluster.cli.commands import acl, acl_rules
from kcluster.cli.commands.acl_rules import AclOptions, parse_principal, parse_resource
from kcluster.config.settings import Settings
from kcluster.core.controller.apis import create_acls
from kcluster.errors import UsageError
from kcluster.wire.acl import Acl, AclFilter, Operation, Pattern, Permission, Resource

ALICE = "User:alice"


def short(rules: list[Acl]) -> set[tuple[str, str, str]]:
    assert {(rule.principal, rule.host, rule.permission) for rule in rules} == {
        (ALICE, "*", Permission.ALLOW)
    }
    return {(rule.resource.name, rule.name, rule.operation.name) for rule in rules}


def test_a_producer_gets_what_kafka_acls_gives_it() -> None:
    acl_options = AclOptions(topics=["orders"], transactional_ids=["t"], allowed=[ALICE])
    assert short(acl_rules.producer_acls(acl_options, is_idempotent=True)) == {
        ("TOPIC", "orders", "WRITE"),
        ("TOPIC", "orders", "DESCRIBE"),
        ("TOPIC", "orders", "CREATE"),
        ("TRANSACTIONAL_ID", "t", "WRITE"),
        ("TRANSACTIONAL_ID", "t", "DESCRIBE"),
        ("CLUSTER", "kafka-cluster", "IDEMPOTENT_WRITE"),
    }


def test_a_consumer_gets_what_kafka_acls_gives_it() -> None:
    assert short(
        acl_rules.consumer_acls(AclOptions(topics=["orders"], groups=["g"], allowed=[ALICE]))
    ) == {
        ("TOPIC", "orders", "READ"),
        ("TOPIC", "orders", "DESCRIBE"),
        ("GROUP", "g", "READ"),
    }


def test_without_an_operation_all_are_meant() -> None:
    acl_options = AclOptions(
        topics=["a"], pattern=Pattern.PREFIXED, denied=["bob"], denied_hosts=["10.0.0.1"]
    )
    expected = Acl(
        resource=Resource.TOPIC,
        pattern=Pattern.PREFIXED,
        name="a",
        principal="User:bob",
        host="10.0.0.1",
        operation=Operation.ALL,
        permission=Permission.DENY,
    )
    assert acl_rules.acls_to_add(acl_options) == [expected]
    assert acl_rules.acl_filters(acl_options) == [
        AclFilter(
            Resource.TOPIC,
            Pattern.PREFIXED,
            "a",
            "User:bob",
            "10.0.0.1",
            permission=Permission.DENY,
        )
    ]


def test_a_filter_without_a_resource_is_about_all() -> None:
    filters = acl_rules.acl_filters(
        AclOptions(allowed=["alice"], operations=["Describe-Configs, read"])
    )
    assert filters == [
        AclFilter(principal=ALICE, operation=operation, permission=Permission.ALLOW)
        for operation in (Operation.DESCRIBE_CONFIGS, Operation.READ)
    ]


@pytest.mark.parametrize("text", ["alice", " User:alice ", "user: alice", "USER:alice"])
def test_a_principal_is_understood_as_people_type_it(text: str) -> None:
    assert parse_principal(text) == ALICE


def test_a_resource_is_a_topic_unless_its_type_is_named() -> None:
    assert parse_resource("orders") == (Resource.TOPIC, "orders")
    assert parse_resource("Cluster") == (Resource.CLUSTER, "kafka-cluster")
    assert parse_resource("topic:cluster") == (Resource.TOPIC, "cluster")
    assert parse_resource("Transactional-Id:a:b") == (Resource.TRANSACTIONAL_ID, "a:b")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "has no resource"),
        ({"topics": ["a"]}, "has no principal"),
        ({"topics": ["a"], "allowed": ["User: "]}, "names no user"),
        ({"topics": ["a"], "allowed": ["u"], "operations": ["raed"]}, "is no operation"),
        ({"groups": ["a"], "allowed": ["u"], "operations": ["write"]}, "no permission to write a"),
        ({"topics": ["ord*"], "allowed": ["u"]}, "no topic has a name like 'ord"),
        ({"topics": ["a,b"], "allowed": ["u"]}, "no topic has a name like 'a,b'"),
        ({"topics": ["a"], "allowed": ["u"], "allowed_hosts": ["localhost"]}, "no.* IP address"),
        ({"topics": ["a"], "denied": ["u"], "denied_hosts": ["10.0.0.0/33"]}, "not a subnet"),
    ],
)
def test_what_is_missing_or_wrong_is_named(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError, match=message):
        acl_rules.acls_to_add(AclOptions(**fields))


@pytest.mark.parametrize(
    ("user", "count", "command"), [(ALICE, LIMITS.acls, "acl rm"), ("User:", 0, "acl ls")]
)
def test_a_cluster_with_the_most_acls_suggests_to_remove_some(
    user: str, count: int, command: str
) -> None:
    context: Any = SimpleNamespace(
        image=SimpleNamespace(acls=set(range(count))), settings=Settings()
    )

    def do(operation: Any) -> Any:
        with pytest.raises(StopIteration) as end:
            operation.send(create_acls.decide(context, next(operation).request, 3))
        return end.value.value

    admin: Any = SimpleNamespace(do=do, describe_acls=lambda: context.image.acls)
    rule = Acl(
        resource=Resource.TOPIC,
        pattern=Pattern.LITERAL,
        name="a",
        principal=user,
        host="*",
        operation=Operation.READ,
        permission=Permission.ALLOW,
    )
    with pytest.raises(UsageError) as refused:
        acl._create_acls(admin, [rule], "")
    assert refused.value.hint.startswith(f"kcluster {command}")


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("::1", "0:0:0:0:0:0:0:1"),
        ("2001:DB8::0A", "2001:db8:0:0:0:0:0:a"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("2001:db8::/32", "2001:db8::/32"),
        ("*", "*"),
    ],
)
def test_a_host_is_stored_as_kafka_matches_it_and_found_as_typed(typed: str, stored: str) -> None:
    options = AclOptions(topics=["a"], denied=["bob"], denied_hosts=[typed])
    assert [rule.host for rule in acl_rules.acls_to_add(options)] == [stored]
    assert {found.host for found in acl_rules.acl_filters(options)} == {typed, stored}


@pytest.mark.parametrize(
    ("topic", "hint"),
    [
        ("*", "--topic '*' --resource-pattern-type literal"),
        ("ord*", "--topic ord --resource-pattern-type prefixed"),
        ("a b*", "--topic orders --topic payments"),
    ],
)
def test_the_advice_for_a_prefix_with_a_star_can_be_typed(topic: str, hint: str) -> None:
    with pytest.raises(UsageError) as refused:
        acl_rules.acls_to_add(AclOptions(topics=[topic], allowed=["u"], pattern=Pattern.PREFIXED))
    assert refused.value.hint == hint
