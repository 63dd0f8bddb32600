"""Turns the options of `kcluster acl` into ACLs and filters. `kafka-acls` has the same options."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import product
from typing import Final

import msgspec

from kcluster.basics.addresses import format_ip_like_java
from kcluster.basics.command_hints import shell_quote
from kcluster.basics.subnets import SUBNET_NOTATION, is_malformed_subnet, parse_subnet
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import InvalidInput, UsageError
from kcluster.wire.acl import (
    CLUSTER_NAME,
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
from kcluster.wire.code_lookup import parse_enum_member

ADD: Final = "kcluster acl add --allow-principal User:alice --operation read --topic orders"
CONSUMER: Final = (
    "kcluster acl add --allow-principal User:alice --consumer --topic orders --group billing"
)


class AclOptions(msgspec.Struct, kw_only=True):
    """The resources, principals, hosts and operations that the options name."""

    topics: Sequence[str] = ()
    groups: Sequence[str] = ()
    transactional_ids: Sequence[str] = ()
    is_cluster: bool = False
    pattern: Pattern = Pattern.LITERAL
    allowed: Sequence[str] = ()
    """The principals of --allow-principal."""
    denied: Sequence[str] = ()
    allowed_hosts: Sequence[str] = ()
    denied_hosts: Sequence[str] = ()
    operations: Sequence[str] = ()

    @property
    def resources(self) -> list[tuple[Resource, Pattern, str]]:
        names_by_resource = (
            (Resource.TOPIC, self.topics),
            (Resource.GROUP, self.groups),
            (Resource.TRANSACTIONAL_ID, self.transactional_ids),
        )
        resources = [
            (kind, self.pattern, name.strip())
            for kind, names in names_by_resource
            for name in names
        ]
        if self.is_cluster:
            resources.append((Resource.CLUSTER, Pattern.LITERAL, CLUSTER_NAME))
        return resources

    @property
    def parsed_operations(self) -> list[Operation]:
        """The operations of --operation. One string can have several, separated by commas."""
        return [parse_operation(name) for text in self.operations for name in text.split(",")]

    def access_entries[Host: str | None](
        self, any_host: Host
    ) -> list[tuple[str, str | Host, Permission]]:
        """Return a (principal, host, permission) tuple for each allowed or denied principal and
        each of its hosts. `any_host` is used if the options name no host."""
        sides = (
            (self.allowed, self.allowed_hosts, Permission.ALLOW),
            (self.denied, self.denied_hosts, Permission.DENY),
        )
        unnamed: list[str | Host] = [any_host]
        return [
            (parse_principal(name), host, permission)
            for names, hosts, permission in sides
            for name, host in product(names, list(map(str.strip, hosts)) or unnamed)
        ]


def acls_to_add(options: AclOptions) -> list[Acl]:
    """Return the ACLs that `acl add` creates. Raises UsageError if required options are missing."""
    operations = options.parsed_operations or [Operation.ALL]
    if not options.resources:
        why = "--topic, --group, --transactional-id or --kafka-cluster is required"
        raise _input_error("the ACL has no resource", why)
    for kind, _, _ in options.resources:
        for operation in operations:
            if operation not in (*OPERATIONS[kind], Operation.ALL):
                possible = ", ".join(option_spelling(allowed) for allowed in OPERATIONS[kind])
                verb = option_spelling(operation)
                what = f"there is no permission to {verb} a {option_spelling(kind)}"
                raise _input_error(what, f"possible operations: {possible}")
    return _combine_into_acls(options, options.resources, operations)


def producer_acls(options: AclOptions, *, is_idempotent: bool) -> list[Acl]:
    """Return the ACLs that a producer needs, as `kafka-acls --producer` creates them."""
    if not options.topics:
        raise _input_error("--producer needs a topic", "--topic is missing")
    acls = []
    for resource in options.resources:
        operations = [Operation.WRITE, Operation.DESCRIBE]
        if resource[0] == Resource.TOPIC:
            operations.append(Operation.CREATE)
        if resource[0] in (Resource.TOPIC, Resource.TRANSACTIONAL_ID):
            acls += _combine_into_acls(options, [resource], operations)
    if is_idempotent:
        cluster = Resource.CLUSTER, Pattern.LITERAL, CLUSTER_NAME
        acls += _combine_into_acls(options, [cluster], [Operation.IDEMPOTENT_WRITE])
    return acls


def consumer_acls(options: AclOptions) -> list[Acl]:
    """Return the ACLs that a consumer needs, as `kafka-acls --consumer` creates them."""
    if not options.topics or not options.groups:
        missing = "--group" if options.topics else "--topic"
        why = f"{missing} is missing"
        raise _input_error("--consumer needs a topic and a group", why, CONSUMER)
    acls = []
    for resource in options.resources:
        if resource[0] == Resource.TOPIC:
            acls += _combine_into_acls(options, [resource], [Operation.READ, Operation.DESCRIBE])
        elif resource[0] == Resource.GROUP:
            acls += _combine_into_acls(options, [resource], [Operation.READ])
    return acls


def _combine_into_acls(
    options: AclOptions,
    resources: Iterable[tuple[Resource, Pattern, str]],
    operations: Iterable[Operation],
) -> list[Acl]:
    parties = options.access_entries(EVERYTHING)
    if not parties:
        why = "--allow-principal or --deny-principal is required"
        raise _input_error("the ACL has no principal", why)
    _check_topics_and_hosts(options)
    return [
        Acl(*resource, who, format_ip_like_java(host), operation, permission)
        for resource, (who, host, permission), operation in product(resources, parties, operations)
    ]


def _check_topics_and_hosts(options: AclOptions) -> None:
    """Raise UsageError for topic names and hosts that could never match a request."""
    for name in options.topics:
        is_prefix = options.pattern == Pattern.PREFIXED
        whole = name.strip() + ("x" if is_prefix else "")
        if whole == EVERYTHING or topic_name_problem(whole) is None:
            continue
        prefix = name.strip().removesuffix("*")
        hint = "--topic orders --topic payments"
        if not prefix:
            hint = "--topic '*' --resource-pattern-type literal"
        elif topic_name_problem(prefix) is None:
            hint = f"--topic {shell_quote(prefix)} --resource-pattern-type prefixed"
        raise _input_error(
            f"no topic has a name {'that begins with' if is_prefix else 'like'} {name!r}",
            "a name has letters, digits, '.', '_' and '-', and a literal '*' stands for all topics",
            hint,
        )
    sides = ("--allow-host", options.allowed_hosts), ("--deny-host", options.denied_hosts)
    for option, hosts in sides:
        for host in hosts:
            _check_host(host, option)


def _check_host(text: str, option: str) -> None:
    host = text.strip()
    if is_malformed_subnet(host):
        what = f"{text!r} is not a subnet"
        raise _input_error(what, SUBNET_NOTATION, f"{option} 10.0.0.0/8").about(text)
    if host != EVERYTHING and not parse_subnet(host):
        normalize_address(text, option)


def normalize_address(text: str, option: str) -> str:
    """Return the IP address in Python's notation. Raises UsageError if `text` is no IP address."""
    try:
        return str(ipaddress.ip_address(text.strip()))
    except ValueError:
        what = f"{text!r} is not an IP address"
        why = "brokers know from which address a client connects, not the name of its host"
        raise _input_error(what, why, f"{option} 127.0.0.1").about(text) from None


def acl_filters(options: AclOptions) -> list[AclFilter]:
    """Return filters for the ACLs that the options describe. A missing option matches any value,
    and a host also matches in the notation that `acl add` gives it."""
    resources: list[tuple[Resource, Pattern, str | None]] = list(options.resources)
    parties: list[tuple[str | None, str | None, Permission]] = list(options.access_entries(None))
    return [
        AclFilter(*resource, who, notation, operation, permission)
        for resource in resources or [(Resource.ANY, Pattern.ANY, None)]
        for who, host, permission in parties or [(None, None, Permission.ANY)]
        for notation in dict.fromkeys([host, host and format_ip_like_java(host)])
        for operation in options.parsed_operations or [Operation.ANY]
    ]


def parse_principal(text: str) -> str:
    """Return `User:alice` for `User:alice`, `user:alice` and `alice`."""
    name = text.strip()
    if name[: len(USER_PREFIX)].lower() == USER_PREFIX.lower():
        name = name[len(USER_PREFIX) :].strip()
    if not name:
        raise _input_error(f"{text!r} names no user", "a principal is written as User:NAME")
    return USER_PREFIX + name


def parse_operation(text: str) -> Operation:
    operation = parse_enum_member(Operation, "operation", text, ADD)
    if operation == Operation.ANY:
        raise _input_error("any is not an operation", "all stands for every operation")
    return operation


def parse_resource(text: str) -> tuple[Resource, str]:
    """Return the resource type and name for a string such as `orders`, `group:billing` or
    `cluster`."""
    kind, colon, name = text.strip().partition(":")
    if not colon:
        is_cluster = kind.lower() == "cluster"
        return (Resource.CLUSTER, CLUSTER_NAME) if is_cluster else (Resource.TOPIC, kind)
    example = "kcluster acl why alice read group:billing"
    resource = parse_enum_member(Resource, "type of resource", kind, example)
    if not name or resource == Resource.ANY:
        raise _input_error(f"{text!r} names no resource", "it is written as group:NAME")
    return resource, name


def option_spelling(code: IntEnum) -> str:
    """Return an enum member as options spell it: `describe-configs` for DESCRIBE_CONFIGS."""
    return code.name.lower().replace("_", "-")


def _input_error(what: str, why: str, hint: str = ADD) -> UsageError:
    return InvalidInput(what, why, hint)
