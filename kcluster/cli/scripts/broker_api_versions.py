"""`kafka-broker-api-versions`, as Kafka's `BrokerApiVersionsCommand`."""

from __future__ import annotations

from typing import Final

from kcluster.cli.framework import output
from kcluster.cli.scripts.clients import BOOTSTRAP_SERVER, COMMAND_CONFIG, open_admin
from kcluster.cli.scripts.script import Arguments, Script
from kcluster.client.admin import Admin
from kcluster.client_core import operations
from kcluster.client_core.results import ApiVersions, Broker
from kcluster.errors import ApiError

BROKER_TIMEOUT_MS: Final = 5_000
"""How long Kafka's script waits for each broker."""


def run(arguments: Arguments) -> int:
    with open_admin(arguments) as admin:
        for broker in admin.cluster().brokers:
            node = f"id: {broker.id} rack: {broker.rack or 'null'} isFenced: false"
            versions = _describe_broker(admin, broker)
            output.print_document(f"{broker.host}:{broker.port} ({node}) -> {versions}")
    return 0


def _describe_broker(admin: Admin, broker: Broker) -> str:
    try:
        apis = admin.do(operations.api_versions(broker.id), BROKER_TIMEOUT_MS)
    except ApiError as error:
        return f"ERROR: {error}"
    return "(\n" + ",\n".join(f"\t{_describe_api(api)}" for api in apis) + "\n)"


def _describe_api(api: ApiVersions) -> str:
    label = f"{api.name or 'UNKNOWN'}({api.key})"
    if not api.offered:
        return f"{label}: UNSUPPORTED"
    first = api.offered[0]
    last = api.offered[-1]
    offered = f"{first}" if first == last else f"{first} to {last}"
    if not api.usable:
        return f"{label}: {offered}"
    return f"{label}: {offered} [usable: {api.usable[-1]}]"


SCRIPT: Final = Script(
    name="kafka-broker-api-versions",
    summary="Print each running broker, with the versions of each API that it offers.",
    run=run,
    options=(BOOTSTRAP_SERVER, COMMAND_CONFIG),
)
