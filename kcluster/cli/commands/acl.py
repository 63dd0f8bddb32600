"""`kcluster acl ...`: manage and explain ACLs, with the options of `kafka-acls`."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Annotated, Any

import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.limits import LIMITS
from kcluster.basics.subnets import parse_subnet
from kcluster.basics.wording import printable
from kcluster.cli.commands import acl_rules
from kcluster.cli.commands.acl_rules import AclOptions, option_spelling
from kcluster.cli.framework import output
from kcluster.cli.framework.admin_access import (
    cluster_hint_options,
    explain_errors,
    open_admin,
    to_usage_error,
)
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
)
from kcluster.cli.framework.parameters import argument, flag, option, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.client.admin import Admin
from kcluster.client_core.security_operations import try_create_acls
from kcluster.config.releases import HAS_SUBNET_ACLS, LIKE_KAFKA, is_before, parse_release
from kcluster.core.metadata.acls import Acls, AclSubject, AuthorizationResult, Authorizer
from kcluster.errors import ApiError, ErrorCode, InvalidInput
from kcluster.wire.acl import (
    EVERYBODY,
    EVERYTHING,
    USER_PREFIX,
    Acl,
    AclFilter,
    Operation,
    Pattern,
    Permission,
    Resource,
)

app = typer.Typer(
    name="acl",
    help="""Allow or deny operations to users.

ACLs apply in a cluster that was started with --acls. There, users may only do what an ACL allows
them, except for the super user admin. A deny takes precedence over an allow. Without
authentication, every client is the user ANONYMOUS.
""",
    no_args_is_help=True,
)


class PatternType(enum.StrEnum):
    LITERAL = "literal"
    PREFIXED = "prefixed"


class PatternFilter(enum.StrEnum):
    LITERAL = "literal"
    PREFIXED = "prefixed"
    MATCH = "match"
    ANY = "any"


def _repeatable_option(usage: str, help: str) -> Any:
    """Declare a shared option that can be given several times."""
    return shared_option(usage, f"{help} Can be repeated.")


Names = list[str] | None
Principals = Annotated[
    Names, _repeatable_option("--principal User:NAME", "Only ACLs of this user.")
]
Topics = Annotated[Names, _repeatable_option("--topic NAME", "Name of a topic; '*' for all.")]
Groups = Annotated[Names, _repeatable_option("--group NAME", "Name of a consumer group.")]
TransactionalIds = Annotated[
    Names, _repeatable_option("--transactional-id ID", "A transactional id.")
]
KafkaCluster = Annotated[
    bool, shared_option("--kafka-cluster", "The cluster itself (--cluster of kafka-acls).")
]
Allowed = Annotated[
    Names, _repeatable_option("--allow-principal User:NAME", "User to allow; User:* for all.")
]
Denied = Annotated[
    Names, _repeatable_option("--deny-principal User:NAME", "User to deny; User:* for all.")
]
AllowedHosts = Annotated[
    Names, _repeatable_option("--allow-host ADDRESS", "Allow it only from this address or subnet.")
]
DeniedHosts = Annotated[
    Names, _repeatable_option("--deny-host ADDRESS", "Deny it only from this address or subnet.")
]
Operations = Annotated[
    Names,
    _repeatable_option("--operation NAME", "read, write, create, describe, ...; all without it."),
]
Patterns = Annotated[
    PatternFilter,
    shared_option(
        "--resource-pattern-type", "match: all ACLs that apply to a resource with such a name."
    ),
]


def _collect_acl_options(context: typer.Context) -> AclOptions:
    """Collect the options of `add`, `ls` or `rm`, which have the same names in all three."""

    def option_values(option: str) -> Sequence[str]:
        return context.params.get(option) or ()

    return AclOptions(
        topics=option_values("topic"),
        groups=option_values("group"),
        transactional_ids=option_values("transactional_id"),
        is_cluster=context.params["kafka_cluster"],
        pattern=Pattern[context.params["resource_pattern_type"].name],
        allowed=option_values("allow_principal"),
        denied=option_values("deny_principal"),
        allowed_hosts=option_values("allow_host"),
        denied_hosts=option_values("deny_host"),
        operations=option_values("operation"),
    )


@app.command()
@traits(needs_one_of=("allow_principal", "deny_principal"))
def add(
    context: typer.Context,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    allow_principal: Allowed = None,
    deny_principal: Denied = None,
    operation: Operations = None,
    producer: bool = flag("--producer", "Allow what a producer needs for --topic."),
    consumer: bool = flag("--consumer", "Allow what a consumer needs for --topic and --group."),
    idempotent: bool = flag("--idempotent", "With --producer: allow idempotent writes to all."),
    topic: Topics = None,
    group: Groups = None,
    transactional_id: TransactionalIds = None,
    kafka_cluster: KafkaCluster = False,
    resource_pattern_type: PatternType = option(
        "--resource-pattern-type",
        "prefixed: for all names that begin like this.",
        PatternType.LITERAL,
    ),
    allow_host: AllowedHosts = None,
    deny_host: DeniedHosts = None,
) -> None:
    """Add ACLs that allow or deny operations to users.

    An IPv6 host is stored in Java's notation, such as 0:0:0:0:0:0:0:1 for ::1, because Kafka
    matches no other.

    \b
    kcluster acl add --allow-principal User:alice --producer --topic orders
    kcluster acl add --allow-principal User:alice --consumer --topic orders --group billing
    kcluster acl add --deny-principal User:bob --operation write --topic '*'
    """
    acl_options = _collect_acl_options(context)
    if not (producer or consumer):
        rules = acl_rules.acls_to_add(acl_options)
    else:
        if acl_options.operations or acl_options.denied or acl_options.denied_hosts:
            what = "--producer and --consumer cannot be used with --operation or --deny-*"
            why = "they allow a fixed set of operations, and deny nothing"
            raise InvalidInput(what, why, acl_rules.CONSUMER)
        rules = acl_rules.producer_acls(acl_options, is_idempotent=idempotent) if producer else []
        rules += acl_rules.consumer_acls(acl_options) if consumer else []
    with open_admin(cluster, bootstrap) as admin:
        # The new ACLs may take this user's permission to read the broker's settings.
        warnings = _subnet_warnings(admin, rules)
        _create_acls(admin, list(dict.fromkeys(rules)), cluster_hint_options(cluster, bootstrap))
    for warning in warnings:
        output.note(f"warning: {warning}")


def _subnet_warnings(admin: Admin, rules: Sequence[Acl]) -> list[str]:
    """Return a warning for each subnet in these ACLs if the imitated release matches no subnets."""
    subnets = [host for host in dict.fromkeys(rule.host for rule in rules) if parse_subnet(host)]
    release = _broker_settings(admin).get(LIKE_KAFKA, "") if subnets else ""
    if not is_before(parse_release(release), HAS_SUBNET_ACLS):
        return []
    return [
        f"in Kafka {release}, an ACL for the subnet {host} never applies: subnets need Kafka 4.4"
        for host in subnets
    ]


def _create_acls(admin: Admin, rules: Sequence[Acl], hint_options: str) -> None:
    errors = admin.do(try_create_acls(rules))
    for rule in rules:
        if error := errors.get(rule):
            # A cluster that has reached its limit of ACLs responds with the same code as for an
            # invalid ACL.
            is_invalid = error.code is ErrorCode.INVALID_REQUEST
            is_full = is_invalid and len(admin.describe_acls()) >= LIMITS.acls
            hint = ("kcluster acl rm --topic NAME" if is_full else "kcluster acl ls") + hint_options
            raise to_usage_error(f"the ACL was not created: {_format_acl(rule)}", error, hint)
        output.success(_format_acl(rule))


@app.command()
@traits(only_reads=True)
def ls(
    context: typer.Context,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    principal: Principals = None,
    topic: Topics = None,
    group: Groups = None,
    transactional_id: TransactionalIds = None,
    kafka_cluster: KafkaCluster = False,
    resource_pattern_type: Patterns = PatternFilter.MATCH,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """List ACLs: all, or those for some resources or users.

    \b
    kcluster acl ls --topic orders
    """
    acl_options = _collect_acl_options(context)
    users = {acl_rules.parse_principal(name) for name in principal or ()}
    acls: set[Acl] = set()
    with open_admin(cluster, bootstrap) as admin:
        for matching in acl_rules.acl_filters(acl_options):
            acls.update(_describe_acls(admin, matching, cluster_hint_options(cluster, bootstrap)))
    rows = [_acl_fields(acl) for acl in sorted(acls) if not users or acl.principal in users]
    columns = ["RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "HOST", "PERMISSION", "OPERATION"]
    table = Table(columns, rows, if_empty=f"no ACLs; create one with {runnable(acl_rules.ADD)}")
    display(output_format, table, acls=rows)


def _acl_fields(acl: Acl) -> dict[str, str]:
    return {
        "resource_type": option_spelling(acl.resource),
        "name": acl.name,
        "pattern_type": option_spelling(acl.pattern),
        "principal": acl.principal,
        "host": acl.host,
        "permission": option_spelling(acl.permission),
        "operation": option_spelling(acl.operation),
    }


def _describe_acls(admin: Admin, acl_filter: AclFilter, hint_options: str) -> list[Acl]:
    with explain_errors("the ACLs could not be read", f"kcluster topic ls{hint_options}"):
        return admin.describe_acls(acl_filter)


@app.command()
@traits(
    deletes=True,
    needs_one_of=("topic", "group", "transactional_id", "allow_principal", "deny_principal"),
    question=lambda **_: "remove all ACLs that match these options",
)
def rm(
    context: typer.Context,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    allow_principal: Allowed = None,
    deny_principal: Denied = None,
    operation: Operations = None,
    topic: Topics = None,
    group: Groups = None,
    transactional_id: TransactionalIds = None,
    kafka_cluster: KafkaCluster = False,
    resource_pattern_type: Patterns = PatternFilter.LITERAL,
    allow_host: AllowedHosts = None,
    deny_host: DeniedHosts = None,
) -> None:
    """Remove the ACLs that the options describe, and print them.

    At least one resource or user is required. What is not given may have any value. Unlike
    kafka-acls --remove, this removes the ACLs of all operations and hosts unless some are named.

    \b
    kcluster acl rm --allow-principal User:alice --topic orders
    """
    acl_options = _collect_acl_options(context)
    if not (acl_options.resources or acl_options.allowed or acl_options.denied):
        what = "no ACLs are selected for removal"
        raise InvalidInput(what, "a resource or a user is required", "kcluster acl rm --help")
    hint = f"kcluster acl ls{cluster_hint_options(cluster, bootstrap)}"
    with open_admin(cluster, bootstrap) as admin, explain_errors("the ACLs were not removed", hint):
        removed = admin.delete_acls(acl_rules.acl_filters(acl_options))
    for acl in removed:
        output.success(f"removed: {_format_acl(acl)}")
    if not removed:
        output.note(f"no ACL matches; see {runnable(hint)}")


@app.command()
@traits(only_reads=True)
def why(
    who: str = argument("USER", "Name of the user."),
    operation: str = argument("OPERATION", "read, write, ..."),
    resource: str = argument(
        "RESOURCE",
        "A topic, group:NAME, transactional-id:ID, or cluster. A topic with such a name is"
        " written as topic:NAME.",
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    host: str = option("--host ADDRESS", "From which address the user connects.", "127.0.0.1"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Say whether a user may do something, and which ACL decides.

    \b
    kcluster acl why alice write orders
    """
    user = acl_rules.parse_principal(who).removeprefix(USER_PREFIX)
    address = acl_rules.normalize_address(host, "--host") if ":" in host else host
    acl_operation = acl_rules.parse_operation(operation)
    kind, name = acl_rules.parse_resource(resource)
    at = cluster_hint_options(cluster, bootstrap)
    acls = Acls()
    with open_admin(cluster, bootstrap) as admin:
        for acl in _describe_acls(admin, AclFilter(kind), at):
            acls.add(acl)
        settings = _broker_settings(admin)
    acl_subject = AclSubject(user, address, parse_release(settings.get(LIKE_KAFKA, "")))
    verdict = _authorizer_with(settings).authorize(acls, acl_subject, acl_operation, kind, name)
    reason = _explain_decision(verdict, acl_subject)
    may = "may" if verdict.is_allowed else "may not"
    subject = "the cluster" if kind == Resource.CLUSTER else f"{option_spelling(kind)} {name}"
    text = f"{acl_subject.user} {may} {option_spelling(acl_operation)} {subject}: {reason}"
    view = partial(output.print_buffered_line, text)
    deciding = None if verdict.acl is None else _acl_fields(verdict.acl)
    display(output_format, view, allowed=verdict.is_allowed, acl=deciding, reason=reason)


def _broker_settings(admin: Admin) -> dict[str, str]:
    """Return the settings of a broker, or none if this user may not read them."""
    try:
        configs = admin.configs(str(admin.broker_ids()[0]), "broker")
    except ApiError as error:
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        return {}
    return {config.name: config.value or "" for config in configs}


def _authorizer_with(settings: Mapping[str, str]) -> Authorizer:
    allows_everyone = settings.get("allow.everyone.if.no.acl.found", "")
    return Authorizer(settings.get("super.users", ""), allows_everyone.lower() == "true")


def _explain_decision(verdict: AuthorizationResult, acl_subject: AclSubject) -> str:
    if verdict.is_super_user:
        return f"{acl_subject.user} is a super user"
    if verdict.acl is not None:
        return f'the ACL "{_format_acl(verdict.acl)}" decides'
    if verdict.has_acls:
        return "no ACL allows it"
    decides = "allow.everyone.if.no.acl.found"
    return f"no ACL is about this resource, and {decides} is {str(verdict.is_allowed).lower()}"


def _format_acl(acl: Acl) -> str:
    """Return the ACL as a sentence, such as `User:alice may read topic orders`."""
    who = "everybody" if acl.principal == EVERYBODY else acl.principal
    may = "may" if acl.permission == Permission.ALLOW else "may not"
    what = "do anything with" if acl.operation == Operation.ALL else option_spelling(acl.operation)
    about = f"{option_spelling(acl.resource)} {acl.name}"
    if acl.resource == Resource.CLUSTER:
        about = "the cluster"
    elif acl.is_about_all:
        about = f"any {option_spelling(acl.resource)}"
    elif acl.pattern == Pattern.PREFIXED:
        about = f"any {option_spelling(acl.resource)} with the prefix {acl.name}"
    origin = "" if acl.host == EVERYTHING else f" from {acl.host}"
    return printable(f"{who} {may} {what} {about}{origin}")
