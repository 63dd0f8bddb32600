"""The cases of `kafka-topics`."""

from __future__ import annotations

import re

from tests.support.scripts.runner import Case, dead_broker, topic

TWO = [topic("orders", [1, 2], [2, 3], retention_ms="5000000"), topic("orders.eu"), topic("other")]
FAILING = [
    topic("orders", [1, 2, 3], [3, 1, 2], min_insync_replicas="2"),
    topic("pairs", [1, 3], [1, 2], min_insync_replicas="2"),
    topic("single", [3]),
    dead_broker,
]


def in_order(stdout: str) -> str:
    """Kafka's tool prints topics and configs in the order of a hash table."""
    sorted_configs = re.sub(
        r"(?<=Configs: ).*", lambda found: ",".join(sorted(found[0].split(","))), stdout
    )
    lines = sorted_configs.splitlines(keepends=True)
    return "".join(sorted(lines, key=lambda line: line.split()[1]))


def without_explanation(stdout: str) -> str:
    """Kafka's tool also prints its own refusals and warnings on standard output."""
    return re.sub(r"(Error while executing topic command|WARNING:|Only topic id).*\n", "", stdout)


def described(options: str, given=TWO, label: str = "") -> Case:
    return Case(f"kafka-topics --describe {options}", given, mask=in_order, label=label)


def refused(options: str) -> Case:
    return Case(f"kafka-topics {options}", TWO, mask=without_explanation)


CASES = [
    Case("kafka-topics --list", TWO),
    Case("kafka-topics --list --exclude-internal", label="no topics"),
    Case("kafka-topics --list --topic 'or.*'", TWO),
    Case("kafka-topics -list --bootstrap-server={bootstrap} stray", TWO),
    refused("--del --topic orders"),
    Case("kafka-topics --list --command-config c", files={"c": "client.id=a\nretries=5\n"}),
    Case("kafka-topics --list --command-config empty", files={"empty": ""}),
    refused("--list --command-config missing"),
    refused("--list --zookeeper localhost:2181"),
    refused("--list --describe"),
    refused("--list --partitions 2"),
    Case("kafka-topics --create --topic new"),
    Case("kafka-topics --create --topic new --partitions 4 --replication-factor 2"),
    Case("kafka-topics --create --topic new --replica-assignment 1:2,2:3,3:1"),
    Case("kafka-topics --create --topic new --config cleanup.policy=compact,delete"),
    Case("kafka-topics --create --topic new --config retention.ms=1 --config segment.ms=5000"),
    Case("kafka-topics --create --topic a.b_c", mask=without_explanation),
    Case("kafka-topics --create --topic orders", TWO),
    Case("kafka-topics --create --topic orders --if-not-exists --partitions 9", TWO),
    Case("kafka-topics --create --topic new --replication-factor 4"),
    Case("kafka-topics --create --topic new --replication-factor 3", [dead_broker]),
    refused("--create --topic new --config no.such=1"),
    refused("--create --topic new --config retention.ms"),
    refused("--create --topic new --partitions 0"),
    refused("--create --topic new --partitions many"),
    refused("--create --topic new --replica-assignment 1:1"),
    refused("--create --topic new --replica-assignment 1 --partitions 1"),
    refused("--create --topic new --topic newer"),
    refused("--create"),
    described("--topic orders"),
    described("--exclude-internal"),
    described("--topic-id '<id of orders>'"),
    described("--topics-with-overrides --exclude-internal"),
    Case("kafka-topics --describe --topic missing", TWO),
    Case("kafka-topics --describe --topic missing --if-exists", TWO),
    described("--exclude-internal", FAILING, "dead broker"),
    described("--exclude-internal --under-replicated-partitions", FAILING),
    described("--exclude-internal --unavailable-partitions", FAILING),
    described("--exclude-internal --under-min-isr-partitions", FAILING),
    described("--exclude-internal --at-min-isr-partitions", FAILING),
    Case("kafka-topics --alter --topic orders --partitions 3", TWO),
    Case("kafka-topics --alter --topic 'o.*' --partitions 2", TWO),
    Case("kafka-topics --alter --topic other --partitions 2 --replica-assignment 1,3", TWO),
    Case("kafka-topics --alter --topic missing --partitions 3", TWO),
    Case("kafka-topics --alter --topic missing --partitions 3 --if-exists", TWO),
    refused("--alter --topic orders --partitions 3 --config retention.ms=1"),
    Case("kafka-topics --delete --topic orders", TWO),
    Case("kafka-topics --delete --topic 'orders,other'", TWO),
    Case("kafka-topics --delete --topic 'orders.*'", TWO),
    Case("kafka-topics --delete --topic ORDERS", TWO),
    Case("kafka-topics --delete --topic ''", TWO),
    Case("kafka-topics --delete --topic orders other", TWO),
    Case("kafka-topics --delete --topic missing --if-exists", TWO),
    refused("--delete --topic '*'"),
    refused("--delete"),
]
