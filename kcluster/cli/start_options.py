"""Options that the commands which start a cluster share: `up` and `run`."""

from __future__ import annotations

from typing import Annotated

import typer

from kcluster.cli import defaults
from kcluster.cli.parameters import shared
from kcluster.errors import UsageError

FIRST_ID_MAX = 1_000_000_000
"""Broker ids are signed 32-bit numbers in Kafka's protocol. The limit leaves room for the ids of
the other brokers."""

AdvertisedHost = Annotated[
    str | None,
    shared(
        "--advertise NAME",
        "Host name that brokers give to clients, instead of the address to which the"
        " client connected.",
    ),
]

Racks = Annotated[
    str | None, shared("--racks A,B,...", "Racks to which the brokers are assigned in turn.")
]

NewTopics = Annotated[
    list[str] | None,
    shared("--topic NAME[:PARTITIONS[:REPLICAS]]", "Create this topic; can be repeated."),
]

StartTimeout = Annotated[
    str, shared("--timeout TIME", "Longest time to wait until the cluster has started.")
]

BrokerConfigs = Annotated[
    list[str] | None,
    shared("-X KEY=VALUE", "Set a broker config; can be repeated.", callback=defaults.with_file),
]

Tls = Annotated[
    bool | None,
    shared(
        "--tls/--no-tls",
        "Clients connect with TLS. The cluster makes a certificate.",
        show_default=False,
    ),
]

Auth = Annotated[
    str | None,
    shared(
        "--auth MECHANISM,...",
        "Clients have to sign in: scram, scram-sha-256, scram-sha-512, plain, oauthbearer.",
    ),
]

NoAuth = Annotated[bool, shared("--no-auth", "Clients need not sign in.")]

Acls = Annotated[
    bool | None,
    shared(
        "--acls/--no-acls", "Clients may only do what an ACL allows their user.", show_default=False
    ),
]


def sign_in(context: typer.Context, auth: str | None, no_auth: bool) -> tuple[str, ...] | None:
    """The mechanisms of --auth; none with --no-auth, and None when neither is given.

    On the command line, --no-auth overrides an --auth from a config file or a variable. Raises
    UsageError when the command line has both, and for unknown mechanisms.
    """
    if no_auth:
        source = context.get_parameter_source("auth")
        if source is not None and source.name == "COMMANDLINE":
            raise UsageError("--auth and --no-auth cannot be used together",
                             "the one requires a sign-in, and the other ends it",
                             "kcluster up --auth scram", 2)  # fmt: skip
        return ()
    if auth is None:
        return None
    from kcluster.supervisor_client.mechanisms import parse_mechanisms

    return parse_mechanisms(auth)


def first_broker_id(first_id: int | None, options: dict[str, str] | None) -> int | None:
    """The id of the first broker, from --first-id or from `-X node.id` or `-X broker.id`.

    These two settings are removed from `options`, which apply to all brokers alike. Raises
    UsageError when the values differ.
    """
    for name in ("node.id", "broker.id"):
        value = (options or {}).pop(name, None)
        if value is None:
            continue
        from kcluster.supervisor_client.wording import command

        if not (value.isascii() and value.isdigit()) or int(value) > FIRST_ID_MAX:
            raise UsageError(
                f"-X {name}={value} is not valid",
                f"a broker id is a number from 0 to {FIRST_ID_MAX}",
                command(first_id=0),
                2,
            )
        if first_id not in (None, int(value)):
            raise UsageError(
                f"-X {name}={value} contradicts another option",
                f"the other option sets the id of the first broker to {first_id}",
                command(first_id=int(value)),
                2,
            )
        first_id = int(value)
    return first_id
