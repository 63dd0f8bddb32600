"""Keeps the cluster's ACLs, and decides what they allow.

    super user?          -> allowed
    a deny matches?      -> denied
    an allow matches?    -> allowed
    no ACL is about it?  -> as `allow.everyone.if.no.acl.found` says, normally denied
    otherwise            -> denied

The order is that of Kafka's `StandardAuthorizerData`. Both an ACL for everybody and one for all
hosts match every client. A client that may read, write, delete or alter something may also describe
it, and one that may alter configs may also describe them. These implications hold only for what is
allowed: a client that is denied reading may still describe.
"""

from __future__ import annotations

import functools
import itertools
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from kcluster.basics.addresses import format_ip_like_java
from kcluster.basics.subnets import Subnet, parse_subnet, subnet_of
from kcluster.config.releases import HAS_SUBNET_ACLS, Release, is_before
from kcluster.wire.acl import (
    EVERYBODY,
    EVERYTHING,
    OPERATIONS,
    USER_PREFIX,
    Acl,
    AclFilter,
    Operation,
    Pattern,
    Permission,
    Resource,
)

ADMIN: Final = "admin"
"""The user that is always a super user."""

DECISIONS_MAX: Final = 10_000
"""How many decisions are remembered. When there are more, all are forgotten."""

_IMPLIED_BY: Final = {
    Operation.DESCRIBE: frozenset(
        {Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER}
    ),
    Operation.DESCRIBE_CONFIGS: frozenset({Operation.ALTER_CONFIGS}),
}
"""The operations that also allow another operation."""


class AclSubject(msgspec.Struct, frozen=True):
    """The user and the host of a client whose request is authorized."""

    user: str
    host: str
    """The client's IP address, as Python writes it."""
    like_kafka: Release | None = None
    """The release that the cluster imitates. It decides whether subnets match the client."""

    def matches_acl(self, acl: Acl) -> bool:
        """Whether an ACL's principal and host apply to this client.

        Kafka compares hosts as strings, with Java's notation of the address. Here Python's notation
        matches too, and a deny matches in every notation. A subnet matches each of its addresses.
        """
        principal, host = _grantee_of(acl)
        lengths = (host.prefix_length,) if isinstance(host, Subnet) else ()
        return (principal, host) in _grantees_matching(self, lengths)


_Grantee = tuple[str, str | Subnet]
"""The principal and the host or subnet that an ACL is about."""

_ResourceKey = tuple[Resource, Pattern, str]


def _grantee_of(acl: Acl) -> _Grantee:
    if "/" in acl.host:
        # An old directory may have a malformed subnet, which matches no client.
        return acl.principal, parse_subnet(acl.host) or acl.host
    host = format_ip_like_java(acl.host) if acl.permission == Permission.DENY else acl.host
    return acl.principal, host


@functools.lru_cache(maxsize=1024)
def _grantees_matching(subject: AclSubject, subnet_lengths: tuple[int, ...]) -> frozenset[_Grantee]:
    """Return the grantees that match a client, including its subnets with these prefix lengths."""
    principals = EVERYBODY, USER_PREFIX + subject.user
    hosts: list[str | Subnet] = [EVERYTHING, subject.host, format_ip_like_java(subject.host)]
    if not is_before(subject.like_kafka, HAS_SUBNET_ACLS):
        hosts += filter(None, (subnet_of(subject.host, length) for length in subnet_lengths))
    return frozenset(itertools.product(principals, hosts))


def _strings_of(acl: Acl) -> list[tuple[str, str]]:
    return [("name", acl.name), ("principal", acl.principal), ("host", acl.host)]


class AuthorizationResult(msgspec.Struct, frozen=True):
    is_allowed: bool
    acl: Acl | None = None
    """The ACL that decides. None when no ACL decides."""
    is_super_user: bool = False
    has_acls: bool = True
    """Whether the resource has any ACL, for any principal. Always True for a super user."""


class Acls:
    """The ACLs of a cluster. A request may name thousands of topics or filters, so no lookup for
    one of them reads the ACLs of other resources or users."""

    def __init__(self) -> None:
        self._all: dict[Acl, int] = {}
        """All ACLs in the order in which they were added, each with a number that rises in this
        order."""
        self._by_resource: dict[_ResourceKey, dict[_Grantee, list[Acl]]] = {}
        self._by_string: dict[tuple[str, str], set[Acl]] = {}
        """The ACLs with each name, principal and host, by the field and its value."""
        self._prefix_sizes: dict[Resource, dict[int, int]] = {}
        """How many ACLs there are for prefixes of each length."""
        self._subnet_lengths: Counter[int] = Counter()
        """How many ACLs there are for subnets with each prefix length."""
        self.changes = 0
        """A counter that rises with each change of the ACLs."""

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[Acl]:
        return iter(self._all)

    def __contains__(self, acl: Acl) -> bool:
        return acl in self._all

    def add(self, acl: Acl) -> None:
        if acl in self._all:
            return
        self.changes += 1
        self._all[acl] = self.changes
        by_grantee = self._by_resource.setdefault((acl.resource, acl.pattern, acl.name), {})
        by_grantee.setdefault(_grantee_of(acl), []).append(acl)
        for string in _strings_of(acl):
            self._by_string.setdefault(string, set()).add(acl)
        if acl.pattern == Pattern.PREFIXED:
            sizes = self._prefix_sizes.setdefault(acl.resource, {})
            sizes[len(acl.name)] = sizes.get(len(acl.name), 0) + 1
        if subnet := parse_subnet(acl.host):
            self._subnet_lengths[subnet.prefix_length] += 1

    def remove(self, acl: Acl) -> None:
        if acl not in self._all:
            return
        self.changes += 1
        del self._all[acl]
        key = acl.resource, acl.pattern, acl.name
        _remove_from_index(self._by_resource[key], _grantee_of(acl), acl)
        if not self._by_resource[key]:
            del self._by_resource[key]
        for string in _strings_of(acl):
            _remove_from_index(self._by_string, string, acl)
        if acl.pattern == Pattern.PREFIXED:
            sizes = self._prefix_sizes[acl.resource]
            sizes[len(acl.name)] -= 1
            if not sizes[len(acl.name)]:
                del sizes[len(acl.name)]
        if subnet := parse_subnet(acl.host):
            self._subnet_lengths[subnet.prefix_length] -= 1
            if not self._subnet_lengths[subnet.prefix_length]:
                del self._subnet_lengths[subnet.prefix_length]

    def matching(self, acl_filter: AclFilter) -> list[Acl]:
        """Return the ACLs that match a filter, sorted by resource."""
        return sorted(acl for acl in self._candidates(acl_filter) if acl_filter.matches(acl))

    def _candidates(self, acl_filter: AclFilter) -> Iterable[Acl]:
        """Return the ACLs whose name, principal and host may match a filter, in any order."""
        strings = {"principal": acl_filter.principal, "host": acl_filter.host}
        sets = [self._with(field, value) for field, value in strings.items() if value is not None]
        name = acl_filter.name
        if name is None:
            return set.intersection(*sets) if sets else self._all
        names = {name}
        if acl_filter.pattern == Pattern.MATCH:
            names.add(EVERYTHING)
            names.update(name[:size] for sizes in self._prefix_sizes.values() for size in sizes)
        return [acl for each in names for acl in self._with("name", each).intersection(*sets)]

    def _with(self, field: str, value: str) -> set[Acl]:
        return self._by_string.get((field, value), set())

    def for_resource(self, resource: Resource, name: str) -> list[Acl]:
        """Return the ACLs that apply to one resource, first the ACLs with its whole name."""
        acls: list[Acl] = []
        for by_grantee in self._tables_for(resource, name):
            acls += sorted(itertools.chain(*by_grantee.values()), key=self._all.__getitem__)
        return acls

    def for_subject(self, subject: AclSubject, resource: Resource, name: str) -> list[Acl]:
        """Return those of `for_resource` that also apply to a client, in the same order."""
        grantees = _grantees_matching(subject, tuple(self._subnet_lengths))
        acls: list[Acl] = []
        for by_grantee in self._tables_for(resource, name):
            found = [acl for grantee in grantees for acl in by_grantee.get(grantee, ())]
            acls += sorted(found, key=self._all.__getitem__)
        return acls

    def has_any_for(self, resource: Resource, name: str) -> bool:
        """Whether any ACL applies to this resource."""
        return bool(self._tables_for(resource, name))

    def _tables_for(self, resource: Resource, name: str) -> list[dict[_Grantee, list[Acl]]]:
        """Return the ACLs of the resource's whole name, of each of its prefixes from the longest
        one on, and of all resources. Those without ACLs are left out."""
        keys = [(resource, Pattern.LITERAL, name)]
        for size in sorted(self._prefix_sizes.get(resource, ()), reverse=True):
            if size <= len(name):
                keys.append((resource, Pattern.PREFIXED, name[:size]))
        if name != EVERYTHING:
            keys.append((resource, Pattern.LITERAL, EVERYTHING))
        return [self._by_resource[key] for key in keys if key in self._by_resource]


def _remove_from_index[Key](
    index: dict[Key, list[Acl]] | dict[Key, set[Acl]], key: Key, acl: Acl
) -> None:
    index[key].remove(acl)
    if not index[key]:
        del index[key]


class Authorizer:
    """Decides whether a client may perform an operation, from a cluster's ACLs and its settings
    about users."""

    def __init__(self, super_users: str, allows_without_acls: bool) -> None:
        """Create an authorizer. `super_users` is the value of the setting `super.users`:
        principals, separated by `;`."""
        principals = {name.strip() for name in super_users.split(";")}
        # A principal of another type names no user. Old directories may have names without a type.
        self._super_users = {
            name.removeprefix(USER_PREFIX)
            for name in principals
            if name.startswith(USER_PREFIX) or (name and ":" not in name)
        }
        self._super_users.add(ADMIN)
        self._allows_without_acls = allows_without_acls
        self._decided: dict[tuple[AclSubject, Operation, Resource, str], bool] = {}
        self._decided_with: tuple[Acls | None, int] = None, 0

    def is_super_user(self, user: str) -> bool:
        return user in self._super_users

    def allows(
        self, acls: Acls, subject: AclSubject, operation: Operation, resource: Resource, name: str
    ) -> bool:
        """Whether a client may perform an operation on a resource. Decisions are cached until the
        ACLs change."""
        if self._decided_with[0] is not acls or self._decided_with[1] != acls.changes:
            self._decided.clear()
            self._decided_with = acls, acls.changes
        key = subject, operation, resource, name
        decided = self._decided.get(key)
        if decided is None:
            if len(self._decided) >= DECISIONS_MAX:
                self._decided.clear()
            decided = self.authorize(acls, subject, operation, resource, name).is_allowed
            self._decided[key] = decided
        return decided

    def authorize(
        self, acls: Acls, subject: AclSubject, operation: Operation, resource: Resource, name: str
    ) -> AuthorizationResult:
        if self.is_super_user(subject.user):
            return AuthorizationResult(True, is_super_user=True)
        acl = _deciding_acl(acls.for_subject(subject, resource, name), operation)
        if acl is not None:
            return AuthorizationResult(acl.permission == Permission.ALLOW, acl)
        if not acls.has_any_for(resource, name):
            return AuthorizationResult(self._allows_without_acls, has_acls=False)
        return AuthorizationResult(False)

    def allowed_operations(
        self, acls: Acls, subject: AclSubject, resource: Resource, name: str
    ) -> list[Operation]:
        """Return all operations that `allows` allows on a resource, with one lookup of its ACLs."""
        if self.is_super_user(subject.user) or (
            self._allows_without_acls and not acls.has_any_for(resource, name)
        ):
            return list(OPERATIONS[resource])
        matching = acls.for_subject(subject, resource, name)
        return [
            operation
            for operation in OPERATIONS[resource]
            if (acl := _deciding_acl(matching, operation)) and acl.permission == Permission.ALLOW
        ]

    def allows_any(
        self, acls: Acls, subject: AclSubject, operation: Operation, resource: Resource
    ) -> bool:
        """Whether a client may perform an operation on at least one resource of a type, which need
        not exist.

        The rules follow Kafka's `Authorizer.authorizeByResourceType` (KIP-679). An allow for
        a prefix counts unless a deny has the same prefix or a shorter one."""
        if self.allows(acls, subject, operation, resource, "hardcode"):
            return True
        matching = [
            acl
            for acl in acls
            if acl.resource == resource
            and subject.matches_acl(acl)
            and acl.operation in (operation, Operation.ALL)
        ]
        denies = Acls()
        for acl in matching:
            if acl.permission == Permission.DENY:
                denies.add(acl)
        return any(
            acl.permission == Permission.ALLOW and not _is_fully_denied(acl, denies)
            for acl in matching
        )


def _deciding_acl(matching: list[Acl], operation: Operation) -> Acl | None:
    """Return the first of a client's ACLs that denies an operation, or else the first that allows
    it."""
    allowing = None
    for acl in matching:
        if _covers_operation(acl, operation):
            if acl.permission == Permission.DENY:
                return acl
            allowing = allowing or acl
    return allowing


def _is_fully_denied(allow_acl: Acl, denies: Acls) -> bool:
    """Whether one of `denies` applies to everything that `allow_acl` allows."""
    deny_acls = denies.for_resource(allow_acl.resource, allow_acl.name)
    if allow_acl.is_about_all:
        return any(acl.is_about_all for acl in deny_acls)
    if allow_acl.pattern == Pattern.PREFIXED:
        return any(acl.is_about_all or acl.pattern == Pattern.PREFIXED for acl in deny_acls)
    return bool(deny_acls)


def _covers_operation(acl: Acl, operation: Operation) -> bool:
    if acl.operation in (operation, Operation.ALL):
        return True
    return acl.permission == Permission.ALLOW and acl.operation in _IMPLIED_BY.get(operation, ())
