"""Options that several commands share, and the parsers of their values."""

from __future__ import annotations

import enum
import time
from collections.abc import Container
from typing import Annotated

from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.basics.process_ids import CONTROLLER_NAMES, COORDINATOR, bus_address_of_id
from kcluster.basics.quantities import parse_duration_ms
from kcluster.cli.framework import connection_options
from kcluster.cli.framework.parameters import shared_option
from kcluster.errors import InvalidInput

__all__ = ["parse_duration_ms"]

ClusterName = Annotated[
    str, shared_option("-c, --cluster NAME", "Name of the cluster.", envvar="KCLUSTER_CLUSTER")
]

Bootstrap = Annotated[
    str | None,
    shared_option(
        "-b, --bootstrap HOST:PORT",
        "Bootstrap address of any Kafka cluster, instead of -c.",
        callback=connection_options.resolve_bootstrap,
    ),
]
"""The option --bootstrap. If -c names a saved cluster, the value is the address of that cluster, so
a command has to declare it after `ClusterName`."""

RegistryUrl = Annotated[
    str | None,
    shared_option("--registry URL", "URL of any schema registry, instead of the cluster's."),
]

Decodes = Annotated[
    bool,
    shared_option(
        "--decode/--no-decode", "Whether keys and values with a schema are shown as JSON."
    ),
]

SaveAs = Annotated[
    str | None,
    shared_option(
        "--save NAME", "Remember the address and how to authenticate, for use with -c NAME."
    ),
]

SaveReadOnlyAs = Annotated[
    str | None,
    shared_option(
        "--save-read-only NAME", "Like --save, but nothing can be changed through this name."
    ),
]

IfExists = Annotated[
    bool, shared_option("--if-exists", "Do not fail for a name that does not exist.")
]

IfNotExists = Annotated[
    bool,
    shared_option(
        "--if-not-exists", "Do not fail if the name exists; then nothing is compared or changed."
    ),
]

DeletedConfigs = Annotated[
    list[str] | None,
    shared_option("-d, --delete KEY", "Set a setting back to its default; can be repeated."),
]

DryRun = Annotated[bool, shared_option("-n, --dry-run", "Print the plan and change nothing.")]

Throttle = Annotated[
    str | None,
    shared_option(
        "--throttle BYTES",
        "Limit copying to and from each broker to this much per second, such as 10M;"
        " none removes the limit.",
    ),
]


class Acks(enum.StrEnum):
    ALL = "all"
    LEADER = "1"
    NONE = "0"

    @property
    def wire_value(self) -> int:
        """The value of `acks` in Kafka's protocol: -1, 1 or 0."""
        return -1 if self is Acks.ALL else int(self)


AcksOption = Annotated[
    Acks, shared_option("--acks", "Which replicas must store a record before it is acknowledged.")
]


class Format(enum.StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"


OutputFormat = Annotated[Format, shared_option("-o, --output", "Output format.")]

DEFAULT_CLUSTER = "dev"


def format_cluster_option(cluster: str) -> str:
    """Return " -c NAME" for the command in a hint, or "" for the default cluster."""
    return "" if cluster == DEFAULT_CLUSTER else f" -c {cluster}"


def parse_broker_ids(texts: list[str] | None) -> list[int]:
    """Parse broker ids from arguments such as "1", "broker-2" or "1,3", without duplicates.

    Raises UsageError when one is not a number.
    """
    ids = []
    for text in texts or []:
        for part in text.split(","):
            number = part.strip().removeprefix("broker-")
            if not number.isdigit():
                why = "a broker id is a number"
                raise InvalidInput(f"{part!r} is not a broker id", why, "kcluster status")
            ids.append(int(number))
    return list(dict.fromkeys(ids))


def parse_process_ids(texts: list[str] | None, brokers: Container[int]) -> list[int]:
    """Like `parse_broker_ids`, but "coordinator" and "controller" are accepted, too.

    `brokers` has the ids of the cluster's brokers. When no broker has the id 0, 0 means the
    controller.
    """
    process_ids = []
    for text in texts or []:
        if text in CONTROLLER_NAMES:
            process_ids.append(COORDINATOR)
        else:
            process_ids += [bus_address_of_id(id, brokers) for id in parse_broker_ids([text])]
    return list(dict.fromkeys(process_ids))


def optional_ms(text: str | None) -> int | None:
    """Parse a duration into milliseconds; None if its option is not set."""
    return None if text is None else parse_duration_ms(text)


def optional_seconds(text: str | None) -> float | None:
    """Parse a duration into seconds; None if its option is not set."""
    return None if text is None else parse_duration_ms(text) / 1000


def parse_since_ms(text: str | None) -> int:
    """Parse `--since 10m` into a wall time in ms; 0 without the option."""
    return 0 if text is None else time.time_ns() // 1_000_000 - parse_duration_ms(text)


def parse_partition(text: str, example: str) -> TopicPartition:
    """Parse "orders-0". The partition need not exist. Raises UsageError for any other form."""
    if (tp := parse_partition_name(text)) is None:
        why = "a partition is written as TOPIC-NUMBER"
        raise InvalidInput(f"{text!r} does not name a partition", why, example)
    return tp


def parse_rack_names(text: str, example: str) -> list[str]:
    """Parse "a,b,c"; "" gives no racks. Raises UsageError when a name is empty."""
    names = [name.strip() for name in text.split(",")] if text else []
    if not all(names):
        why = "rack names are separated by single commas"
        raise InvalidInput(f"{text!r} contains an empty rack name", why, example)
    return names


def parse_settings(texts: list[str] | None, *, option: str = "-X") -> dict[str, str]:
    """Parse `key=value` arguments. Raises UsageError when one has another form."""
    pairs = {}
    for text in texts or []:
        key, equals, value = text.partition("=")
        if not equals or not key:
            why = "it has no =, or no key before the ="
            hint = f"{option} {key or 'log.segment.bytes'}=VALUE"
            raise InvalidInput(f"{option} {text!r} is not key=value", why, hint).about(text)
        pairs[key.strip()] = value.strip()
    return pairs
