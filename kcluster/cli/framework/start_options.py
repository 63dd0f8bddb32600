"""Options that the commands which start a cluster share: `up` and `run`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from kcluster.cli.framework import defaults
from kcluster.cli.framework.options import rack_names, settings
from kcluster.cli.framework.parameters import TYPED, shared, source_of
from kcluster.errors import InvalidInput

FIRST_ID_MAX = 1_000_000_000
"""Broker ids are signed 32-bit numbers in Kafka's protocol. The limit leaves room for the ids of
the other brokers."""

Brokers = Annotated[int, shared("-n, --brokers N", "Number of brokers.", min=1, max=64)]

Variables = Annotated[
    list[str] | None,
    shared(
        "--env NAME",
        "Set this environment variable to the bootstrap addresses, too; can be repeated.",
    ),
]

Port = Annotated[
    int | None,
    shared(
        "-p, --port PORT",
        "Port of the first broker; the other brokers use the next ports. By default, free"
        " ports are chosen.",
        min=1,
        max=65535,
    ),
]

Host = Annotated[
    str | None, shared("--host ADDRESS,...", "Addresses on which brokers listen (127.0.0.1).")
]

FirstId = Annotated[
    int | None,
    shared(
        "--first-id ID",
        "Id of the first broker (1 by default); the other brokers get the next ids.",
        min=0,
        max=FIRST_ID_MAX,
    ),
]

AdvertisedHost = Annotated[
    str | None,
    shared(
        "--advertise NAME",
        "Host name that brokers give to clients, instead of the address to which the"
        " client connected; '' removes it.",
    ),
]

Racks = Annotated[
    str | None, shared("--racks A,B,...", "Racks to which the brokers are assigned in turn.")
]

LikeKafka = Annotated[
    str | None,
    shared(
        "--like-kafka VERSION",
        "Give a new cluster the APIs, defaults and slow failover of this release of Apache Kafka,"
        " such as 3.9; see docs/guides/like-kafka.md.",
    ),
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
    shared(
        "-X KEY=VALUE",
        "Set a broker config; can be repeated. A start with -X replaces the -X of earlier starts.",
        callback=defaults.with_file,
    ),
]

Tls = Annotated[
    bool | None,
    shared(
        "--tls/--no-tls",
        "Clients connect with TLS. The cluster makes a certificate. For mTLS, see"
        " docs/guides/security.md.",
        show_default=False,
    ),
]

Auth = Annotated[
    str | None,
    shared(
        "--auth MECHANISM,...",
        "Clients must authenticate: scram, scram-sha-256, scram-sha-512, plain, oauthbearer.",
    ),
]

NoAuth = Annotated[bool, shared("--no-auth", "Clients need not authenticate.")]

Acls = Annotated[
    bool | None,
    shared(
        "--acls/--no-acls", "Clients may only do what an ACL allows their user.", show_default=False
    ),
]

SchemaRegistry = Annotated[
    bool | None,
    shared(
        "--schema-registry/--no-schema-registry",
        "Run a schema registry, on port 8081 or the next free one.",
        show_default=False,
    ),
]

Schemas = Annotated[
    Path | None,
    shared("--schemas DIR", "Register the schema files in DIR; implies --schema-registry."),
]


def cluster_arguments(context: typer.Context) -> dict[str, Any]:
    """The arguments of `Cluster`, from the options that `run` and `test-app` have in common."""
    from kcluster.cli.framework.broker_settings import broker_settings
    from kcluster.supervisor_client.wording import worded_for

    given = context.params
    with worded_for("run"):
        config = broker_settings(settings(given["config"])) if given["config"] else {}
        first_id = first_broker_id(given["first_id"], config)
    registry = has_registry(context, given["schema_registry"], given["schemas"])
    racks = given["racks"] and rack_names(given["racks"], "kcluster run --racks a,b,c -- COMMAND")
    plain = "brokers", "port", "host", "advertise", "like_kafka", "tls", "auth", "acls"
    return {name: given[name] for name in plain} | {
        "config": config,
        "first_id": first_id,
        "racks": racks or None,
        "schema_registry": registry,
        "schemas": given["schemas"] if registry else None,
    }


def has_registry(context: typer.Context, wish: bool | None, schemas: Path | None) -> bool | None:
    """Whether the cluster shall have a schema registry; None when no option says so.

    Of --schemas and --no-schema-registry, the one on the command line overrides the one from a
    config file or a variable. Raises UsageError when both come from the same place.
    """
    if schemas is None or wish is not False:
        return True if schemas is not None else wish
    on, off = (source_of(context, name) == TYPED for name in ("schemas", "schema_registry"))
    if on == off:
        raise InvalidInput("--schemas and --no-schema-registry cannot be used together",
                         "schemas are registered in the registry",
                         f"kcluster {context.info_name} --help")  # fmt: skip
    return on


def sasl_mechanisms(
    context: typer.Context, auth: str | None, no_auth: bool
) -> tuple[str, ...] | None:
    """The mechanisms of --auth; none with --no-auth, and None when neither is given.

    On the command line, --no-auth overrides an --auth from a config file or a variable. Raises
    UsageError when the command line has both, and for unknown mechanisms.
    """
    if no_auth:
        if source_of(context, "auth") == TYPED:
            raise InvalidInput("--auth and --no-auth cannot be used together",
                             "the one requires authentication, and the other ends it",
                             "kcluster up --auth scram")  # fmt: skip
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
            raise InvalidInput(
                f"-X {name}={value} is not valid",
                f"a broker id is a number from 0 to {FIRST_ID_MAX}",
                command(first_id=0),
            )
        if first_id not in (None, int(value)):
            raise InvalidInput(
                f"-X {name}={value} contradicts another option",
                f"the other option sets the id of the first broker to {first_id}",
                command(first_id=int(value)),
            )
        first_id = int(value)
    return first_id
