"""No lookup for one topic or filter reads the ACLs of all other topics and users (INV-21)."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.core.metadata.acls import Acls, AclSubject, Authorizer
from kcluster.wire.acl import OPERATIONS, Acl, AclFilter, Operation, Pattern, Permission, Resource
from tests.support.line_count import lines_run

SUBJECT = AclSubject("u0", "10.0.0.0")
TOPIC = Resource.TOPIC


def acl(
    name: str = "*",
    principal: str = "User:u0",
    host: str = "*",
    permission: Permission = Permission.ALLOW,
) -> Acl:
    return Acl(TOPIC, Pattern.LITERAL, name, principal, host, Operation.ALL, permission)


def acls_of(rules: list[Acl]) -> Acls:
    acls = Acls()
    for rule in rules:
        acls.add(rule)
    return acls


def for_user(number: int) -> Acl:
    return acl(principal=f"User:u{number}")


def for_host(number: int) -> Acl:
    return acl(host=f"10.0.0.{number}")


def for_subnet(number: int) -> Acl:
    return acl(host=f"10.0.{number}.0/24")


def for_topic(number: int) -> Acl:
    return acl(name=f"t{number}")


@pytest.mark.parametrize("rule", [for_user, for_host, for_subnet])
def test_a_decision_does_not_read_the_acls_of_other_clients(rule: Callable[[int], Acl]) -> None:
    def cost(count: int) -> int:
        acls = acls_of(list(map(rule, range(count))))
        authorizer = Authorizer("", allows_without_acls=False)
        return lines_run(lambda: authorizer.allows(acls, SUBJECT, Operation.READ, TOPIC, "t0"))

    assert cost(2) >= cost(200)


@pytest.mark.parametrize(
    ("rule", "acl_filter"),
    [
        (for_user, AclFilter(principal="User:u0")),
        (for_user, AclFilter(TOPIC, Pattern.LITERAL, "*", "User:u0")),
        (for_host, AclFilter(host="10.0.0.0")),
        (for_topic, AclFilter(name="t0")),
        (for_topic, AclFilter(pattern=Pattern.MATCH, name="t0", host="*")),
    ],
)
def test_a_filter_does_not_read_the_acls_with_other_strings(
    rule: Callable[[int], Acl], acl_filter: AclFilter
) -> None:
    def cost(count: int) -> int:
        acls = acls_of(list(map(rule, range(count))))
        assert acls.matching(acl_filter) == [rule(0)]
        return lines_run(lambda: acls.matching(acl_filter))

    assert cost(2) >= cost(200)


def test_each_allow_is_not_compared_with_each_deny() -> None:
    def cost(count: int) -> int:
        permissions = Permission.ALLOW, Permission.DENY
        acls = acls_of([acl(f"t{n}", permission=p) for n in range(count) for p in permissions])
        authorizer = Authorizer("", allows_without_acls=False)
        return lines_run(lambda: authorizer.allows_any(acls, SUBJECT, Operation.WRITE, TOPIC))

    assert cost(200) < 5 * cost(50)


NAMES = st.sampled_from(["*", "a", "ab", "b"])
PRINCIPALS = st.sampled_from(["User:*", "User:u0", "User:u1"])
HOSTS = st.sampled_from(["*", SUBJECT.host, "10.0.0.1"])
RULES = st.builds(
    Acl,
    resource=st.sampled_from([TOPIC, Resource.GROUP]),
    pattern=st.sampled_from([Pattern.LITERAL, Pattern.PREFIXED]),
    name=NAMES,
    principal=PRINCIPALS,
    host=HOSTS,
    operation=st.sampled_from([Operation.ALL, Operation.READ, Operation.DESCRIBE]),
    permission=st.sampled_from([Permission.ALLOW, Permission.DENY]),
)
FILTERS = st.builds(
    AclFilter,
    pattern=st.sampled_from(Pattern),
    name=st.none() | NAMES,
    principal=st.none() | PRINCIPALS,
    host=st.none() | HOSTS,
)


@given(st.lists(RULES, min_size=8, max_size=30), FILTERS, NAMES, st.booleans())
def test_the_indexes_find_what_a_search_of_all_acls_finds(
    rules: list[Acl], acl_filter: AclFilter, name: str, allows_without_acls: bool
) -> None:
    acls = acls_of(rules)
    for rule in rules[::3]:
        acls.remove(rule)
    assert acls.matching(acl_filter) == sorted(filter(acl_filter.matches, acls))
    applying = acls.for_resource(TOPIC, name)
    assert set(applying) == {a for a in acls if a.resource == TOPIC and a.applies_to(name)}
    assert acls.for_subject(SUBJECT, TOPIC, name) == list(filter(SUBJECT.matches_acl, applying))
    authorizer = Authorizer("", allows_without_acls)
    assert authorizer.allowed_operations(acls, SUBJECT, TOPIC, name) == [
        operation
        for operation in OPERATIONS[TOPIC]
        if authorizer.allows(acls, SUBJECT, operation, TOPIC, name)
    ]
