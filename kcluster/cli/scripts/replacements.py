"""Chooses the command that replaces a script that kcluster lacks, and fills in the user's values.

Only a topic, files and addresses are taken from the user's line. Its other words can have
passwords, so they only choose a row of the table, and are never printed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from kcluster.basics.addresses import LOOPBACK_HOSTS
from kcluster.basics.command_hints import runnable, shell_quote, with_runnable_commands
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.errors import UsageError
from kcluster.supervisor_client.directories import list_recorded_clusters
from kcluster.supervisor_client.find import running_cluster
from kcluster.supervisor_client.listener_options import connectable_host

CLASSES: Final = {
    "AclCommand": "kafka-acls",
    "ClusterTool": "kafka-cluster",
    "ConsoleShareConsumer": "kafka-console-share-consumer",
    "ConsumerPerformance": "kafka-consumer-perf-test",
    "DeleteRecordsCommand": "kafka-delete-records",
    "DumpLogSegments": "kafka-dump-log",
    "Kafka": "kafka-server-start",
    "LeaderElectionCommand": "kafka-leader-election",
    "LogDirsCommand": "kafka-log-dirs",
    "MetadataQuorumCommand": "kafka-metadata-quorum",
    "QuorumPeerMain": "zookeeper-server-start",
    "ReassignPartitionsCommand": "kafka-reassign-partitions",
    "ShareGroupCommand": "kafka-share-groups",
    "StorageTool": "kafka-storage",
    "StreamsGroupCommand": "kafka-streams-groups",
    "TransactionsCommand": "kafka-transactions",
    "VerifiableConsumer": "kafka-verifiable-consumer",
    "VerifiableProducer": "kafka-verifiable-producer",
    "ZooKeeperMainWithTlsSupportForKafka": "zookeeper-shell",
}
"""The class that each script in Kafka's directory `bin` gives to kafka-run-class. The packages are
left out, because they differ between releases."""

_SOURCES: Final = {
    "topic": "--topic",
    "file": r"--reassignment-json-file|value\.schema\.file",
    "files": "--files",
    "address": r"--bootstrap-server|--broker-list|bootstrap\.servers",
    "config": r"--(command|consumer|producer)[.-]config|--config",
    "registry": r"schema\.registry\.url",
}
"""For each value in a command, a pattern for the options and properties that give it."""

_OTHER_MEANING: Final = re.compile(r"--broker-list [^:]*|--config .*=.*", re.DOTALL)
"""In some scripts, these options have the ids of brokers, or a config of a topic."""

_DEFAULT_REGISTRY: Final = "http://localhost:8081"
"""Confluent's Avro scripts use this registry when the line names none."""

_CREDENTIALS: Final = re.compile(r"^(\w+://)?.*@", re.DOTALL)
_VALUE: Final = re.compile(r"\{(\w+)\}")


def find_replacement(
    name: str, words: Sequence[str], table: Mapping[str, tuple[str, str]]
) -> tuple[str, str]:
    """Return what the user has to know, and the command to run. `table` is `MISSING_SCRIPTS`."""
    if name == "kafka-run-class":
        name, words = _resolve_class(words)
    values, others = _read_line(words)
    for row, (why, command) in table.items():
        script, *condition = row.split()
        wanted = set(" ".join(condition[1:]).lower().split())
        if script != name or not wanted <= others:
            continue
        used = _VALUE.findall(command.replace("{cluster}", "{address}"))
        if condition[:1] != ["only"] or (wanted == others and values.keys() <= set(used)):
            return _fill(with_runnable_commands(why), command, values)
    why = "it has only Kafka's everyday scripts; Kafka's own tools can connect to its brokers"
    return why, "kcluster --help"


def _resolve_class(words: Sequence[str]) -> tuple[str, Sequence[str]]:
    """Return the script and the words that a line of kafka-run-class stands for."""
    for index, word in enumerate(words):
        if match := re.fullmatch(r"(?:[a-z]+\.)+([A-Z]\w*)", word):
            if match[1] in CLASSES:
                return CLASSES[match[1]], words[index + 1 :]
            return "kafka-run-class", [match[1], *words[index + 1 :]]
    return "kafka-run-class", []


def _read_line(words: Sequence[str]) -> tuple[dict[str, str], set[str]]:
    """Return the values that a command can take over, and the other words in lower case.

    The names of properties count as other words, so that they can choose a row."""
    values: dict[str, str] = {}
    others: set[str] = set()
    rest = list(words)
    while rest:
        name, equals, value = rest.pop(0).partition("=")
        # JOpt Simple, the parser of most scripts, takes a long option with one dash too.
        name = re.sub(r"^--?", "--", name)
        is_option = name.startswith("--")
        key = next((key for key, names in _SOURCES.items() if re.fullmatch(names, name)), None)
        if key is None or not is_option:
            others.add(name.lower())
        if key is None:
            if is_option and equals:
                rest.insert(0, value)
            continue
        if is_option and not equals and rest:
            value = rest.pop(0)
        # Our commands would take a value that begins with a dash for an option.
        is_usable = re.match(r"[^-]", value) and not _OTHER_MEANING.fullmatch(f"{name} {value}")
        if is_usable and key not in values:
            values[key] = value
        else:
            others.add(name)
    return values, others


def _fill(why: str, command: str, values: Mapping[str, str]) -> tuple[str, str]:
    """Fill the values into a row. A line that lacks one of them gets the help of the command."""
    texts = {"registry": _DEFAULT_REGISTRY, "cluster": ""}
    for key, value in values.items():
        text = _CREDENTIALS.sub(r"\1", value) if key in ("address", "registry") else value
        parts = re.split(r",(?!-)", text) if key == "files" else [text]
        texts[key] = " ".join(map(shell_quote, parts))
    if "{cluster}" in command and "address" in values:
        if (cluster := _local_cluster_at(values["address"])) is None:
            why = "kcluster does this only for its own clusters, and none runs at this address"
            return why, "kcluster ls"
        texts["cluster"] = f" -c {shell_quote(cluster)}"
    command = re.sub(
        r"\[(.*?\{(\w+)\})\]", lambda part: part[1] if part[2] in texts else "", command
    )
    if missing := [key for key in _VALUE.findall(command) if key not in texts]:
        name = command.partition("kcluster ")[2].split()[0]
        ours = runnable(f"kcluster {name}")
        why = f"`{ours}` does this, and your line names no {missing[0]} for it"
        command = f"kcluster {name} --help"
    shell_words, program, arguments = command.format_map(texts).partition("kcluster ")
    return why, shell_words + runnable(program + arguments)  # A row can begin with `time`.


def _local_cluster_at(bootstrap: str) -> str | None:
    """Return the name of the running cluster that has the first of these addresses, or None."""
    try:
        host, port = parse_bootstrap(re.sub(r"^:", "localhost:", bootstrap))[0]
    except UsageError:
        return None
    for name, _ in list_recorded_clusters():
        try:
            cluster = running_cluster(name)
        except UsageError:
            continue
        offers = [(cluster.advertise, each, 0) for each in cluster.hosts]
        offers += [(e.advertise, e.host, e.port - e.first_port) for e in cluster.listeners]
        for advertised, bound, port_shift in offers:
            hosts = {advertised, connectable_host(bound)}
            is_host = host in hosts or (host in LOOPBACK_HOSTS and hosts & {*LOOPBACK_HOSTS})
            if is_host and any(broker.port + port_shift == port for broker in cluster.brokers):
                return name
    return None
