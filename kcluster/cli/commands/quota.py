"""`kcluster quota ...`: limit the throughput and request time of clients."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import compress
from typing import Annotated

import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.quantities import parse_number, parse_size
from kcluster.cli.framework import output
from kcluster.cli.framework.admin_access import open_local_admin
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, Format, OutputFormat
from kcluster.cli.framework.parameters import flag, option, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.client_core.results import ClientQuota
from kcluster.core.metadata.quotas import (
    CLIENT_ID,
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
    USER,
    Entity,
    entity_of,
)
from kcluster.errors import InvalidInput

app = typer.Typer(
    name="quota",
    help="""Show, set and remove quotas of clients.

A quota limits what clients may use of each broker. When a client exceeds it, the broker asks it to
wait, and reads no requests from it during that time.

Only the first of these quotas applies to a client: that of its user, the default of all users, that
of its client id, the default of all client ids. A quota for a user together with a client id comes
before the one for the user alone. Without SASL, every user is ANONYMOUS.
""",
    no_args_is_help=True,
)

KEYS = {PRODUCER_BYTE_RATE: "produce", CONSUMER_BYTE_RATE: "consume", REQUEST_PERCENTAGE: "request"}
"""The quotas, and the option that sets each."""
DEFAULT_NAME = "(default)"
EXAMPLE = "kcluster quota set --client-id app --produce 1M"

ClientId = Annotated[
    str | None, shared_option("--client-id NAME", "Quotas of clients with this client id.")
]
User = Annotated[str | None, shared_option("--user NAME", "Quotas of this user.")]
Default = Annotated[
    bool, shared_option("--default", "Quotas of all client ids without quotas of their own.")
]
DefaultUser = Annotated[
    bool, shared_option("--default-user", "Quotas of all users without quotas of their own.")
]


@app.command()
@traits(only_reads=True)
def ls(
    cluster: ClusterName = DEFAULT_CLUSTER,
    client_id: ClientId = None,
    user: User = None,
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """List quotas of all clients, or of one client id or user.

    \b
    kcluster quota ls
    """
    entity_names = {CLIENT_ID: client_id, USER: user}
    entity = {kind: name for kind, name in entity_names.items() if name is not None}
    with open_local_admin(cluster, "the quotas could not be read", "") as admin:
        rows = sorted(admin.describe_client_quotas(entity), key=_quota_sort_key)
    cells = [
        [_entity_name(row.entity, kind) for kind in (USER, CLIENT_ID)]
        + [_format_quota(key, row.quotas.get(key)) for key in KEYS]
        for row in rows
    ]
    columns = ["USER", "CLIENT ID", "PRODUCE", "CONSUME", "REQUEST"]
    no_quotas = f"no quotas; set one with {runnable(EXAMPLE)}"
    table = Table(columns, cells, numbers=columns[2:], if_empty=no_quotas)
    display(output_format, table, quotas=rows)


def _quota_sort_key(row: ClientQuota) -> list[tuple[bool, bool, str]]:
    """Sort quotas of users with a client id first, then quotas of users, then quotas of client ids.

    Defaults follow the named entities of their kind.
    """
    entity = row.entity
    return [
        (kind not in entity, entity.get(kind) is None, entity.get(kind) or "")
        for kind in (USER, CLIENT_ID)
    ]


def _entity_name(entity: dict[str, str | None], kind: str) -> str | None:
    if kind not in entity:
        return None
    name = entity[kind]
    return DEFAULT_NAME if name is None else name


def _format_quota(key: str, value: float | None) -> str | None:
    if value is None:
        return None
    return f"{value:g}%" if key == REQUEST_PERCENTAGE else f"{output.size(int(value))}/s"


@app.command(name="set")
@traits(needs_one_of=("client_id", "user", "default", "default_user"))
def set_(
    cluster: ClusterName = DEFAULT_CLUSTER,
    client_id: ClientId = None,
    user: User = None,
    default: Default = False,
    default_user: DefaultUser = False,
    produce: str | None = option(
        "--produce RATE", "Maximum bytes per second to produce: 500K, 1M."
    ),
    consume: str | None = option(
        "--consume RATE", "Maximum bytes per second to consume: 500K, 1M."
    ),
    request: str | None = option(
        "--request PERCENT", "Maximum share of a broker's time for requests, in percent: 50, 12.5."
    ),
) -> None:
    """Set quotas of a client id or a user.

    Quotas that are not named are kept.

    \b
    kcluster quota set --client-id app --produce 1M --consume 2M --request 50
    """
    entity = _parse_entity(client_id, user, default, default_user, EXAMPLE)
    values = {
        PRODUCER_BYTE_RATE: _parse_rate("--produce", produce),
        CONSUMER_BYTE_RATE: _parse_rate("--consume", consume),
        REQUEST_PERCENTAGE: _parse_percentage(request),
    }
    changes = {key: value for key, value in values.items() if value is not None}
    if not changes:
        why = "--produce, --consume or --request is required"
        raise InvalidInput("no quota is given", why, EXAMPLE)
    _alter_quotas(cluster, entity, changes, [])
    quotas = ", ".join(f"{KEYS[key]} {_format_quota(key, value)}" for key, value in changes.items())
    output.success(f"{_format_entity(entity)}: {quotas}")


@app.command()
@traits(deletes=True, needs_one_of=("client_id", "user", "default", "default_user"))
def unset(
    cluster: ClusterName = DEFAULT_CLUSTER,
    client_id: ClientId = None,
    user: User = None,
    default: Default = False,
    default_user: DefaultUser = False,
    produce: bool = flag("--produce", "Remove only the quota for producing."),
    consume: bool = flag("--consume", "Remove only the quota for consuming."),
    request: bool = flag("--request", "Remove only the quota for request time."),
) -> None:
    """Remove quotas of a client id or a user.

    Without --produce, --consume or --request, all quotas of the client id or user are removed.

    \b
    kcluster quota unset --client-id app
    """
    example = "kcluster quota unset --client-id app"
    entity = _parse_entity(client_id, user, default, default_user, example)
    keys = list(compress(KEYS, (produce, consume, request))) or list(KEYS)
    _alter_quotas(cluster, entity, {}, keys)
    removed = ", ".join(KEYS[key] for key in keys)
    output.success(f"{_format_entity(entity)}: removed {removed}")


def _format_entity(entity: Entity) -> str:
    return ", ".join(f"{kind} {_entity_name(dict(entity), kind)}" for kind, _ in reversed(entity))


def _parse_entity(
    client_id: str | None, user: str | None, default: bool, default_user: bool, example: str
) -> Entity:
    if (default and client_id is not None) or (default_user and user is not None):
        why = "--client-id cannot be used with --default, nor --user with --default-user"
        raise InvalidInput("the client or user is not clear", why, example)
    if "" in (client_id, user):
        raise InvalidInput("the client or user is not clear", "a name is empty", example)
    if not (default or default_user or client_id or user):
        why = "--client-id, --user, --default or --default-user is required"
        raise InvalidInput("no client or user is given", why, example)
    entity_user = None if default_user else (user or "")
    entity_client_id = None if default else (client_id or "")
    return entity_of(entity_user, entity_client_id)


def _parse_rate(option: str, text: str | None) -> float | None:
    return None if text is None else float(parse_size(text, option, EXAMPLE))


def _parse_percentage(text: str | None) -> float | None:
    if text is None:
        return None
    with suppress(ValueError):
        if 0 < (share := float(parse_number(text.removesuffix("%")))) < 1e6:
            return share
    why = "it must be a number such as 50 or 12.5"
    raise InvalidInput(f"--request {text!r} is not a percentage", why, EXAMPLE)


def _alter_quotas(
    cluster: str, entity: Entity, values: dict[str, float], removed: Sequence[str]
) -> None:
    what = f"the quotas of {_format_entity(entity)} were not changed"
    with open_local_admin(cluster, what, f"kcluster quota ls -c {cluster}") as admin:
        admin.alter_client_quotas(dict(entity), values, removed)
