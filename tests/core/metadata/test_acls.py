"""What ACLs decide."""

from __future__ import annotations

from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.metadata import acls as module
from kcluster.core.metadata.acls import Acls, AclSubject, AuthorizationResult, Authorizer
from kcluster.wire.acl import Acl, AclFilter, Operation, Pattern, Permission, Resource
from tests.support.core.metadata.acl_hosts import HOSTS

ALICE = AclSubject("alice", "10.0.0.1")
READ = Operation.READ
WRITE = Operation.WRITE
DESCRIBE = Operation.DESCRIBE


def acl(
    name: str = "orders",
    operation: Operation = READ,
    *,
    denies: bool = False,
    is_prefix: bool = False,
    user: str = "alice",
    host: str = "*",
    resource: Resource = Resource.TOPIC,
) -> Acl:
    pattern = Pattern.PREFIXED if is_prefix else Pattern.LITERAL
    permission = Permission.DENY if denies else Permission.ALLOW
    return Acl(
        resource=resource,
        pattern=pattern,
        name=name,
        principal=f"User:{user}",
        host=host,
        operation=operation,
        permission=permission,
    )


def kept(rules: Iterable[Acl]) -> Acls:
    acls = Acls()
    for rule in rules:
        acls.add(rule)
    return acls


def decide(
    *rules: Acl,
    operation: Operation = READ,
    name: str = "orders",
    subject: AclSubject = ALICE,
    super_users: str = "",
    allows_without_acls: bool = False,
) -> AuthorizationResult:
    authorizer = Authorizer(super_users, allows_without_acls)
    return authorizer.authorize(kept(rules), subject, operation, Resource.TOPIC, name)


def test_nothing_is_allowed_without_an_acl_unless_a_setting_says_so() -> None:
    assert not decide().is_allowed
    assert decide(allows_without_acls=True).is_allowed
    assert not decide(acl(user="bob"), allows_without_acls=True).is_allowed
    assert decide(acl("other"), allows_without_acls=True).is_allowed


def test_a_deny_counts_more_than_an_allow() -> None:
    allow = acl()
    deny = acl("*", Operation.ALL, denies=True, user="*")
    assert decide(allow) == AuthorizationResult(True, allow)
    assert decide(allow, deny) == AuthorizationResult(False, deny)


@pytest.mark.parametrize("super_users", ["User:alice", " User:bob ; User:alice ", "alice"])
def test_a_super_user_may_do_what_is_denied(super_users: str) -> None:
    assert decide(acl(denies=True), super_users=super_users).is_super_user


def test_admin_is_always_a_super_user() -> None:
    assert decide(subject=AclSubject("admin", "::1")).is_allowed


def test_who_may_change_something_may_describe_it_but_a_deny_implies_nothing() -> None:
    for operation in (READ, WRITE, Operation.DELETE, Operation.ALTER, Operation.ALL):
        assert decide(acl(operation=operation), operation=DESCRIBE).is_allowed
    assert not decide(acl(operation=Operation.CREATE), operation=DESCRIBE).is_allowed
    configs = acl(operation=Operation.ALTER_CONFIGS)
    assert decide(configs, operation=Operation.DESCRIBE_CONFIGS).is_allowed
    assert decide(acl(denies=True), acl(operation=DESCRIBE), operation=DESCRIBE).is_allowed


def test_an_acl_for_one_host_is_for_no_other() -> None:
    assert decide(acl(host="10.0.0.1")).is_allowed
    assert not decide(acl(host="10.0.0.2")).is_allowed


def test_a_longer_prefix_does_not_hide_a_shorter_one() -> None:
    # KAFKA-14265
    rules = [acl("f", is_prefix=True), acl("fooa", is_prefix=True, user="bob")]
    assert decide(*rules, name="foobar").is_allowed


def test_a_denied_prefix_applies_to_the_name_that_equals_it() -> None:
    assert not decide(acl(), acl("orders", denies=True, is_prefix=True)).is_allowed


def test_a_prefix_of_topics_opens_no_groups() -> None:
    # Issue 1579 of Redpanda
    authorizer = Authorizer("", False)
    acls = kept([acl("orders", Operation.ALL, is_prefix=True)])
    assert authorizer.allows(acls, ALICE, READ, Resource.TOPIC, "orders-1")
    assert not authorizer.allows(acls, ALICE, READ, Resource.GROUP, "orders-1")


def test_a_new_rule_changes_decisions_that_were_made() -> None:
    authorizer = Authorizer("", False)
    acls = kept([acl()])
    assert authorizer.allows(acls, ALICE, READ, Resource.TOPIC, "orders")
    deny = acl(denies=True)
    acls.add(deny)
    assert not authorizer.allows(acls, ALICE, READ, Resource.TOPIC, "orders")
    acls.remove(deny)
    assert authorizer.allows(acls, ALICE, READ, Resource.TOPIC, "orders")


def test_decisions_are_not_remembered_for_the_acls_of_another_image() -> None:
    authorizer = Authorizer("", False)
    assert authorizer.allows(kept([acl()]), ALICE, READ, Resource.TOPIC, "orders")
    assert not authorizer.allows(kept([acl(denies=True)]), ALICE, READ, Resource.TOPIC, "orders")


def test_one_removal_revokes_an_acl_that_was_added_twice() -> None:
    acls = kept([acl(), acl()])
    acls.remove(acl())
    assert list(acls) == acls.for_resource(Resource.TOPIC, "orders") == []
    acls.remove(acl())


def test_the_removal_of_a_prefix_leaves_the_other_prefixes_of_its_length() -> None:
    deny = acl("ord", denies=True, is_prefix=True)
    other = acl("ret", is_prefix=True)
    acls = kept([deny, other])
    acls.remove(other)
    assert acls.for_resource(Resource.TOPIC, "orders") == [deny]
    assert acls.for_resource(Resource.TOPIC, "returns") == []


def test_remembered_decisions_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "DECISIONS_MAX", 10)
    authorizer = Authorizer("", False)
    acls = Acls()
    for number in range(25):
        authorizer.allows(acls, ALICE, READ, Resource.TOPIC, str(number))
        assert len(authorizer._decided) <= 10


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ([], False),
        ([acl("orders", WRITE)], True),
        ([acl("orders", READ)], False),
        ([acl("orders", WRITE), acl("orders", WRITE, denies=True)], False),
        ([acl("orders", WRITE), acl("ord", WRITE, denies=True, is_prefix=True)], False),
        ([acl("ord", WRITE, is_prefix=True), acl("orders", WRITE, denies=True)], True),
        ([acl("ord", WRITE, is_prefix=True), acl("o", WRITE, denies=True, is_prefix=True)], False),
        ([acl("*", WRITE), acl("o", WRITE, denies=True, is_prefix=True)], True),
        ([acl("*", WRITE), acl("*", WRITE, denies=True)], False),
        ([acl("*", WRITE), acl("h", WRITE, denies=True, is_prefix=True)], True),
        ([acl("*", WRITE), acl("*", WRITE, denies=True), acl("a", WRITE, denies=True)], False),
        ([acl("orders", WRITE), acl("*", WRITE, denies=True)], False),
        ([acl("orders", WRITE), acl("returns", WRITE, denies=True)], True),
        ([acl("orders", WRITE, is_prefix=True), acl("orders", WRITE, denies=True)], True),
        ([acl("orders", WRITE, user="bob")], False),
        ([acl("orders", Operation.ALL, resource=Resource.GROUP)], False),
    ],
)
def test_an_idempotent_producer_needs_one_topic_to_write_to(
    rules: list[Acl], expected: bool
) -> None:
    allowed = Authorizer("", False).allows_any(kept(rules), ALICE, WRITE, Resource.TOPIC)
    assert allowed is expected


def test_an_idempotent_producer_needs_no_acl_if_a_setting_allows_everyone() -> None:
    assert Authorizer("", True).allows_any(Acls(), ALICE, WRITE, Resource.TOPIC)


names = st.sampled_from(["a", "ab", "abc", "b", "*"])
rules = st.builds(
    acl,
    names,
    st.sampled_from([READ, WRITE, Operation.ALL]),
    denies=st.booleans(),
    is_prefix=st.booleans(),
    user=st.sampled_from(["alice", "bob", "*"]),
    resource=st.sampled_from([Resource.TOPIC, Resource.GROUP]),
)


@pytest.mark.extended
@given(st.lists(rules), st.lists(rules), names)
def test_the_index_finds_the_same_acls_as_a_search(
    added: list[Acl], removed: list[Acl], name: str
) -> None:
    acls = kept(added)
    for rule in removed:
        acls.remove(rule)
    left = set(added) - set(removed)
    assert set(acls) == left
    topic_acls = {
        rule for rule in left if rule.resource == Resource.TOPIC and rule.applies_to(name)
    }
    matching_acls = acls.for_resource(Resource.TOPIC, name)
    assert (set(matching_acls), len(matching_acls)) == (topic_acls, len(topic_acls))
    for pattern in Pattern:
        for resource in (Resource.ANY, Resource.TOPIC):
            acl_filter = AclFilter(resource, pattern, name)
            assert acls.matching(acl_filter) == sorted(
                rule for rule in left if acl_filter.matches(rule)
            )


def test_a_filter_matches_by_pattern() -> None:
    exact = acl("orders")
    prefix = acl("ord", is_prefix=True)
    wildcard_acl = acl("*")
    acls = kept([exact, prefix, wildcard_acl])
    matches_by_pattern = {
        pattern: acls.matching(AclFilter(pattern=pattern, name="orders")) for pattern in Pattern
    }
    assert matches_by_pattern == {
        Pattern.ANY: [exact],
        Pattern.MATCH: sorted([exact, prefix, wildcard_acl]),
        Pattern.LITERAL: [exact],
        Pattern.PREFIXED: [],
    }


@pytest.mark.parametrize(
    "acl_filter",
    [
        AclFilter(Resource.TOPIC, Pattern.PREFIXED, None),
        AclFilter(Resource.TOPIC, Pattern.PREFIXED, "ord"),
        AclFilter(Resource.TOPIC, Pattern.ANY, "ord"),
        AclFilter(Resource.TOPIC, Pattern.MATCH, "orders"),
    ],
)
def test_each_kind_of_filter_finds_the_acl_that_is_to_be_deleted(acl_filter: AclFilter) -> None:
    prefix = acl("ord", is_prefix=True)
    assert kept([prefix, acl("returns")]).matching(acl_filter) == [prefix]


def test_a_user_with_an_empty_name_is_no_super_user() -> None:
    assert not Authorizer("User:alice;", False).is_super_user("")


def test_only_principals_of_the_type_user_are_super_users() -> None:
    authorizer = Authorizer("User:a:b; bob; Group:team", False)
    users = ["a:b", "bob", "Group:team", "team"]
    assert [authorizer.is_super_user(user) for user in users] == [True, True, False, False]


@pytest.mark.parametrize(("address", "host", "is_allowed"), [(*row[:2], row[3]) for row in HOSTS])
def test_a_deny_applies_in_every_notation_of_an_address(
    address: str, host: str, is_allowed: bool
) -> None:
    subject = AclSubject("alice", address)
    assert subject.matches_acl(acl(host=host)) == is_allowed
    assert subject.matches_acl(acl(host=host, denies=True))
    assert not AclSubject("alice", "::2").matches_acl(acl(host=host, denies=True))


@pytest.mark.parametrize(
    ("subnet", "inside", "outside"),
    [
        ("10.0.0.0/24", ["10.0.0.0", "10.0.0.255", "::ffff:10.0.0.1"], ["10.0.1.0", "::a00:1", ""]),
        ("10.0.0.200/25", ["10.0.0.128"], ["10.0.0.127"]),
        ("010.0.0.1/32", ["10.0.0.1"], ["8.0.0.1", "10.0.0.2"]),
        ("0.0.0.0/0", ["127.0.0.1", "255.255.255.255"], ["::1"]),
        ("::/0", ["::1"], ["127.0.0.1", "::ffff:127.0.0.1"]),
        ("2001:DB8::1/32", ["2001:db8:ffff::"], ["2001:db9::", "32.1.13.184"]),
        ("fe80::/10", ["fe80::1%eth0"], ["fec0::1"]),
        ("::1/128", ["::1", "0:0:0:0:0:0:0:1"], ["::2", "0.0.0.1"]),
        ("10.0.0.0/33", [], ["10.0.0.0"]),
        ("::1%1/129", [], ["::1"]),
    ],
)
def test_a_subnet_matches_its_addresses(subnet: str, inside: list[str], outside: list[str]) -> None:
    allow = acl(host=subnet)
    deny = acl(host=subnet, denies=True)
    for address in (*inside, *outside):
        subject = AclSubject("alice", address)
        assert decide(allow, subject=subject).is_allowed == (address in inside)
        assert decide(acl(), deny, subject=subject).is_allowed == (address in outside)
        allows_any = Authorizer("", False).allows_any(kept([allow]), subject, READ, Resource.TOPIC)
        assert allows_any == (address in inside)


def test_a_subnet_applies_until_its_own_acl_is_removed() -> None:
    rules = [acl(host="10.0.0.0/8"), acl(host="10.1.2.3/8"), acl(host="11.0.0.0/8")]
    acls = kept(rules)
    authorizer = Authorizer("", False)
    allowed = []
    for rule in rules:
        allowed.append(authorizer.allows(acls, ALICE, READ, Resource.TOPIC, "orders"))
        acls.remove(rule)
    assert allowed == [True, True, False]
