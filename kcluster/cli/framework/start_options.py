"""Options that the commands which start a cluster share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from kcluster.basics.limits import BROKERS_MAX, FIRST_ID_MAX
from kcluster.cli.framework import option_defaults
from kcluster.cli.framework.options import parse_rack_names, parse_settings
from kcluster.cli.framework.parameters import TYPED, shared_option, value_source
from kcluster.errors import InvalidInput

Brokers = Annotated[
    int | None,
    shared_option(
        "-n, --brokers N",
        "Number of brokers. A new cluster has 3, unless kcluster.toml has another number.",
        min=1,
        max=BROKERS_MAX,
    ),
]

Variables = Annotated[
    list[str] | None,
    shared_option(
        "--env NAME[=VALUE]",
        "Set this environment variable to the bootstrap addresses, too; can be repeated."
        " NAME={broker} gives it only one address, and {host} and {port} are the parts of that.",
    ),
]

Port = Annotated[
    int | None,
    shared_option(
        "-p, --port PORT",
        "Port of the first broker; the other brokers use the next ports. By default, free"
        " ports are chosen.",
        min=1,
        max=65535,
    ),
]

Host = Annotated[
    str | None,
    shared_option("--host ADDRESS,...", "Addresses on which brokers listen (127.0.0.1)."),
]

FirstId = Annotated[
    int | None,
    shared_option(
        "--first-id ID",
        "Id of the first broker (1 by default); the other brokers get the next ids.",
        min=0,
        max=FIRST_ID_MAX,
    ),
]

AdvertisedHost = Annotated[
    str | None,
    shared_option(
        "--advertise NAME",
        "Host name that brokers give to clients, instead of the address to which the"
        " client connected; '' removes it.",
    ),
]

Racks = Annotated[
    str | None, shared_option("--racks A,B,...", "Racks to which the brokers are assigned in turn.")
]

LikeKafka = Annotated[
    str | None,
    shared_option(
        "--like-kafka VERSION",
        "Give a new cluster the APIs, defaults and slow failover of this release of Apache Kafka,"
        " such as 3.9; see docs/guides/like-kafka.md in kcluster's repository.",
    ),
]

NewTopics = Annotated[
    list[str] | None,
    shared_option("--topic NAME[:PARTITIONS[:REPLICAS]]", "Create this topic; can be repeated."),
]

StartTimeout = Annotated[
    str, shared_option("--timeout TIME", "Longest time to wait until the cluster has started.")
]

BrokerConfigs = Annotated[
    list[str] | None,
    shared_option(
        "-X KEY=VALUE",
        "Set a broker config; can be repeated. The cluster keeps it for later starts.",
        callback=option_defaults.merge_broker_configs,
    ),
]

Tls = Annotated[
    bool | None,
    shared_option(
        "--tls/--no-tls",
        "Clients connect with TLS. The cluster makes a certificate. For mTLS, see"
        " docs/guides/security.md in kcluster's repository.",
        show_default=False,
    ),
]

Auth = Annotated[
    str | None,
    shared_option(
        "--auth MECHANISM,...",
        "Clients must authenticate: scram, scram-sha-256, scram-sha-512, plain, oauthbearer.",
    ),
]

NoAuth = Annotated[bool, shared_option("--no-auth", "Clients need not authenticate.")]

Acls = Annotated[
    bool | None,
    shared_option(
        "--acls/--no-acls", "Clients may only do what an ACL allows their user.", show_default=False
    ),
]

SchemaRegistry = Annotated[
    bool | None,
    shared_option(
        "--schema-registry/--no-schema-registry",
        "Run a schema registry, on port 8081 or the next free one.",
        show_default=False,
    ),
]

Schemas = Annotated[
    Path | None,
    shared_option("--schemas DIR", "Register the schema files in DIR; implies --schema-registry."),
]


def cluster_arguments(context: typer.Context) -> dict[str, Any]:
    """Return the arguments for `Cluster`, from the options that `up`, `run` and `test-app`
    share."""
    params = context.params
    registry = wants_registry(context, params["schema_registry"], params["schemas"])
    example = f"kcluster {context.info_name} --racks a,b,c"
    plain = "brokers", "port", "host", "advertise", "first_id", "like_kafka", "tls", "auth", "acls"
    return {name: params[name] for name in plain} | {
        "config": parse_settings(params["config"]),
        "racks": None if params["racks"] is None else parse_rack_names(params["racks"], example),
        "schema_registry": registry,
        "schemas": params["schemas"] if registry else None,
    }


def wants_registry(
    context: typer.Context, schema_registry: bool | None, schemas: Path | None
) -> bool | None:
    """Whether the cluster shall have a schema registry; None when no option says so.

    If both --schemas and --no-schema-registry are set, the option on the command line overrides the
    option from a config file or a variable. Raises UsageError when both come from the same place.
    """
    if schemas is None or schema_registry is not False:
        return True if schemas is not None else schema_registry
    on, off = (value_source(context, name) == TYPED for name in ("schemas", "schema_registry"))
    if on == off:
        what = "--schemas and --no-schema-registry cannot be used together"
        why = "schemas are registered in the registry"
        raise InvalidInput(what, why, f"kcluster {context.info_name} --help")
    return on
