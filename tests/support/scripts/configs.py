"""The cases of `kafka-configs`."""

from __future__ import annotations

import re

from tests.support.scripts.runner import Case, CaseContext, dead_broker, topic
from tests.support.waiting import wait_until

TWO = [topic("orders", retention_ms="5000000", cleanup_policy="compact,delete"), topic("other")]


def broker_configs(context: CaseContext) -> None:
    context.admin.alter_configs("", {"log.retention.ms": "7000000"}, kind="broker")
    context.admin.alter_configs("2", {"log.retention.ms": "6000000"}, kind="broker")

    def is_known(broker: int) -> bool:
        configs = context.admin.configs(str(broker), "broker")
        return any(c.name == "log.retention.ms" and c.source.startswith("broker") for c in configs)

    wait_until(
        lambda: all(map(is_known, context.admin.broker_ids())), "the brokers have the configs"
    )


BOTH = [*TWO, broker_configs]


def in_order(stdout: str) -> str:
    """Kafka's tool prints topics in the order of a hash table."""
    return "".join(sorted(re.split(r"(?m)^(?=\S)", stdout)))


def configs(options: str, given=TWO, **fields) -> Case:
    return Case(f"kafka-configs {options}", given, **fields)


CASES = [
    configs("--describe --entity-type topics --entity-name orders"),
    configs("--describe --entity-type topics", mask=in_order),
    configs("--describe --topic orders --all --command-config c", files={"c": "client.id=a"}),
    configs("--describe --topic missing"),
    configs("--describe --topic missing --all"),
    configs("--describe --topic 'a b'"),
    configs("--describe --entity-type topics --entity-default"),
    configs("--describe --entity-type brokers", BOTH),
    configs("--describe --entity-type brokers --entity-default --all", BOTH),
    configs("--describe --broker 2", BOTH),
    configs("--describe --broker 3", [dead_broker], label="dead broker"),
    configs("--describe --broker one"),
    configs("--describe --topic orders --entity-name other"),
    configs("--alter --entity-type topics --entity-name other --add-config retention.ms=9000000"),
    configs(
        "--alter --topic other --add-config 'cleanup.policy=[compact,delete], segment.ms = 7000,'"
    ),
    configs("--alter --topic other --add-config cleanup.policy=compact,delete"),
    configs("--alter --topic other --add-config no.such=1,segment.ms=7000"),
    configs(
        "--alter --topic other --add-config-file f", files={"f": "cleanup.policy=compact,delete"}
    ),
    configs("--alter --topic other --add-config-file f --add-config a=1", files={"f": ""}),
    configs(
        "--alter --topic orders --delete-config retention.ms,segment.ms --add-config flush.ms=9"
    ),
    configs("--alter --topic orders --delete-config retention.ms --delete-config cleanup.policy"),
    configs("--alter --entity-type topics --delete-config retention.ms"),
    configs("--alter --topic missing --add-config segment.ms=7000"),
    configs("--alter --topic other --add-config segment.ms=7000", [*TWO, dead_broker]),
    configs("--alter --broker 1 --add-config log.retention.ms=8000000", BOTH),
    configs("--alter --entity-type brokers --entity-name 2 --delete-config log.retention.ms", BOTH),
    configs("--alter --broker-defaults --add-config message.max.bytes=2000000", BOTH),
    configs("--alter --broker 1 --add-config node.id=7"),
]
