"""`kcluster topic ...`: manage topics with Kafka's admin requests, on any Kafka cluster."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Annotated, Any, NamedTuple

import typer

from kcluster.basics.command_hints import naming
from kcluster.basics.model import NO_LEADER, TopicPartition, counted
from kcluster.cli.commands import cleanup, offsets
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.broker_settings import note_topic_settings
from kcluster.cli.framework.kafka import admin_of, refusal, refusing, unless_missing, where
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    IfExists,
    IfNotExists,
    OutputFormat,
    settings,
)
from kcluster.cli.framework.parameters import argument, flag, option, shared
from kcluster.cli.reports.settings import alter_configs, as_options, corrected, print_configs
from kcluster.client.admin import Admin
from kcluster.client_core.operations import EARLIEST, LATEST, try_delete_topics
from kcluster.client_core.results import Config, CreatedTopic, NewTopic, Topic
from kcluster.errors import ApiError, ErrorCode, InvalidInput

app = typer.Typer(name="topic", help="Create, list, describe, alter, clean up and delete topics.",
                  no_args_is_help=True)  # fmt: skip
app.add_typer(offsets.app)
app.add_typer(cleanup.app)

INVALID = r"[^a-zA-Z0-9._-]"
"""A character that Kafka does not allow in the name of a topic."""

Name = Annotated[str, argument("NAME", "Name of the topic.")]
Configs = Annotated[
    list[str] | None, shared("-X KEY=VALUE", "Set a topic setting; can be repeated.")
]


@app.command()
def create(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    partitions: int = option(
        "-p, --partitions N", "Number of partitions; -1 for the cluster's default.", -1
    ),
    replicas: int = option(
        "-r, --replicas, --replication-factor N",
        "Replicas of each partition; -1 for the cluster's default.",
        -1,
    ),
    config: Configs = None,
    bootstrap: Bootstrap = None,
    if_not_exists: IfNotExists = False,
) -> None:
    """Create a topic, and wait until every broker knows it.

    `kcluster topic config NAME -o wide` explains the settings that a topic can have.

    \b
    kcluster topic create orders -p 6 -r 3 -X retention.ms=60000
    """
    topic = NewTopic(name, partitions, replicas, settings(config))
    with admin_of(cluster, bootstrap) as admin:
        result = _create(admin, topic, where(cluster, bootstrap), may_exist=if_not_exists)
    if result is None:
        output.note(f"topic {name} already exists, and keeps its partitions and settings")
        return
    output.tick(
        f"topic {name}: {counted(result.partitions, 'partition')},"
        f" replication factor {result.replication_factor}"
    )


def _create(
    admin: Admin, topic: NewTopic, at: str, *, may_exist: bool = False
) -> CreatedTopic | None:
    """Create a topic. With `may_exist`, the result is None if there is one with this name."""
    name, partitions, replicas = topic.name, topic.partitions, topic.replicas

    def again(name: str, partitions: int, replicas: int, options: str = "") -> str:
        counts = {"-p": partitions, "-r": replicas}
        flags = "".join(f" {flag} {count}" for flag, count in counts.items() if count > 0)
        return naming("topic create", name, f"{flags}{options or as_options(topic.configs)}{at}")

    def hint(error: ApiError) -> str:
        match error.code:
            case ErrorCode.TOPIC_ALREADY_EXISTS:
                return naming("topic describe", name, at)
            case ErrorCode.INVALID_REPLICATION_FACTOR if replicas != -1 and replicas < 1:
                return again(name, partitions, -1)
            case ErrorCode.INVALID_REPLICATION_FACTOR:
                brokers = len(admin.ids())
                is_fewer = replicas == -1 or brokers < replicas
                return again(name, partitions, brokers) if is_fewer else f"kcluster status{at}"
            case ErrorCode.INVALID_PARTITIONS if partitions not in (-1, 1):
                return again(name, -1, replicas)
            case ErrorCode.INVALID_TOPIC_EXCEPTION if (valid := re.sub(INVALID, "-", name)) != name:
                return again(valid, partitions, replicas)
            case ErrorCode.INVALID_CONFIG if options := corrected(
                "topic", topic.configs, [], error
            ):
                return again(name, partitions, replicas, options)
            case ErrorCode.INVALID_CONFIG:
                return "kcluster topic create --help"
        return f"kcluster topic ls{at}"

    try:
        [created] = admin.create_topics([topic])
    except ApiError as error:
        if may_exist and error.code is ErrorCode.TOPIC_ALREADY_EXISTS:
            return None
        raise refusal(f"topic {name} was not created", error, hint(error)) from None
    note_topic_settings(topic.configs)
    return created


@app.command()
def ls(
    cluster: ClusterName = DEFAULT_CLUSTER,
    output_format: OutputFormat = Format.TABLE,
    internal: bool = flag("--internal", "Include internal topics, such as __consumer_offsets."),
    bootstrap: Bootstrap = None,
) -> None:
    """List topics.

    \b
    kcluster topic ls --internal
    """
    with admin_of(cluster, bootstrap) as admin:
        topics = admin.topics(internal=internal)
    rows = [
        {
            "topic": topic.name,
            "partitions": len(topic.partitions),
            "replication_factor": topic.replication_factor,
            "under_replicated": sum(len(p.isr) < len(p.replicas) for p in topic.partitions),
            "offline": sum(p.leader < 0 for p in topic.partitions),
        }
        for topic in topics
    ]
    if output_format is Format.JSON:
        output.json_result(topics=rows)
    elif rows:
        columns = ["TOPIC", "PARTITIONS", "REPLICAS", "UNDER-REPLICATED", "OFFLINE"]
        output.table(columns, [list(row.values()) for row in rows], numbers=columns[1:])
    else:
        output.note("no topics; create one with kcluster topic create NAME")


@app.command()
def describe(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
    if_exists: IfExists = False,
) -> None:
    """Show the partitions and changed settings of a topic.

    \b
    kcluster topic describe orders
    """
    with unless_missing(name, is_wanted=if_exists):
        _describe(name, cluster, bootstrap, output_format)


def _describe(name: str, cluster: str, bootstrap: str | None, output_format: Format) -> None:
    at, is_local = where(cluster, bootstrap), connection_options.is_local(bootstrap)
    with admin_of(cluster, bootstrap) as admin:
        with refusing(f"there is no topic {name}", f"kcluster topic ls{at}", admin, name):
            [topic] = admin.topics([name])
        changed = [config for config in _configs(admin, name, at) if config.source == "topic"]
        partitions = _with_sizes(cluster, name) if is_local else _with_ends(admin, topic)
    idle = {config.name: config.no_effect.rstrip(".") for config in changed if config.no_effect}
    if output_format is Format.JSON:
        overrides = {config.name: config.value or "" for config in changed}
        output.json_result(
            topic=name,
            topic_id=topic.id,
            configs=overrides,
            without_effect=idle,
            partitions=partitions.values,
        )
        return
    output.data(f"{name}  id {topic.id}")
    for config in sorted(changed, key=lambda config: config.name):
        why = f"  (without effect: {idle[config.name]})" if config.name in idle else ""
        output.data(f"  {config.name}={config.value or ''}{why}")
    columns = ["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "LOG START", "HIGH WATERMARK"]
    if is_local:
        columns.append("SIZE")
    numbers = ["PARTITION", "LEADER", "EPOCH", "LOG START", "HIGH WATERMARK", "SIZE"]
    output.table(columns, partitions.rows, numbers=numbers)


class _Described(NamedTuple):
    """The partitions of a topic, for both output formats."""

    values: Sequence[Any]
    """The partitions as objects for the JSON output."""
    rows: list[list[Any]]
    """The partitions as table rows."""


def _with_sizes(cluster: str, name: str) -> _Described:
    """Describe a topic's partitions in a kcluster cluster, whose brokers also report log sizes."""
    from kcluster.cli.commands.status import partition_rows
    from kcluster.observe.build_status import request_snapshot
    from kcluster.supervisor_client.control import BusClient
    from kcluster.supervisor_client.find import connect

    with connect(cluster) as control, BusClient() as servers:
        partitions = [p for p in request_snapshot(control, servers).partitions if p.topic == name]
    if not partitions:
        error = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        raise refusal(f"there is no topic {name}", error, "kcluster topic ls")
    return _Described(partitions, partition_rows(partitions))


def _with_ends(admin: Admin, topic: Topic) -> _Described:
    """Describe a topic's partitions in any Kafka cluster. Those without a leader have no
    offsets."""
    led = [TopicPartition(topic.name, p.index) for p in topic.partitions if p.leader >= 0]
    starts, ends = admin.offsets(led, EARLIEST), admin.offsets(led, LATEST)
    values = []
    for partition in topic.partitions:
        tp = TopicPartition(topic.name, partition.index)
        values.append(
            {
                **tp._asdict(),
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "isr": partition.isr,
                "log_start_offset": starts[tp].offset if tp in starts else None,
                "high_watermark": ends[tp].offset if tp in ends else None,
            }
        )
    shown = [row | {"leader": None} if row["leader"] == NO_LEADER else row for row in values]
    return _Described(values, [list(row.values())[1:] for row in shown])


def _configs(admin: Admin, name: str, at: str) -> list[Config]:
    with refusing(f"cannot describe topic {name}", f"kcluster topic ls{at}", admin, name):
        return admin.configs(name)


@app.command()
def config(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    pairs: Configs = None,
    removed: list[str] | None = option(
        "-d, --delete KEY", "Set a setting back to its default; can be repeated."
    ),
    bootstrap: Bootstrap = None,
    output_format: OutputFormat = Format.TABLE,
    if_exists: IfExists = False,
) -> None:
    """Show the settings of a topic, or change them.

    \b
    kcluster topic config orders -X retention.ms=60000
    """
    changes = settings(pairs)
    at = where(cluster, bootstrap)
    with admin_of(cluster, bootstrap) as admin, unless_missing(name, is_wanted=if_exists):
        if changes or removed:
            _alter_configs(admin, name, changes, removed or [], at)
            output.tick(f"topic {name} changed")
        print_configs("topic", name, _configs(admin, name, at), output_format)


@app.command()
def alter(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    partitions: int | None = option(
        "-p, --partitions N", "New number of partitions; it can only grow."
    ),
    config: Configs = None,
    delete_config: list[str] | None = option(
        "--delete-config KEY", "Set a setting back to its default; can be repeated."
    ),
    bootstrap: Bootstrap = None,
    if_exists: IfExists = False,
) -> None:
    """Add partitions to a topic, or change its settings.

    \b
    kcluster topic alter orders -p 12
    """
    pairs = settings(config)
    if partitions is None and not pairs and not delete_config:
        raise InvalidInput(
            f"topic alter {name}: nothing to change",
            "-p, -X or --delete-config is required",
            naming("topic alter", name, " -p 12"),
        )
    at = where(cluster, bootstrap)
    with admin_of(cluster, bootstrap) as admin, unless_missing(name, is_wanted=if_exists):
        if partitions is not None:
            what = f"no partitions were added to topic {name}"
            with refusing(what, lambda error: _hint_for(name, at, error), admin, name):
                admin.add_partitions(name, partitions)
        if pairs or delete_config:
            _alter_configs(admin, name, pairs, delete_config or [], at)
        output.tick(f"topic {name} changed")


def _alter_configs(
    admin: Admin, name: str, pairs: dict[str, str], removed: list[str], at: str
) -> None:
    def hint(error: ApiError) -> str:
        if error.code is not ErrorCode.INVALID_CONFIG:
            return _hint_for(name, at, error)
        options = corrected("topic", pairs, removed, error) or " -o wide"
        return naming("topic config", name, f"{options}{at}")

    with refusing(f"the settings of topic {name} were not changed", hint, admin, name):
        alter_configs(admin, "topic", name, pairs, removed)
    note_topic_settings(pairs)


def _hint_for(name: str, at: str, error: ApiError) -> str:
    """Return a command that shows the topic, or that lists all topics if the error says that it
    does not exist."""
    if error.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
        return f"kcluster topic ls{at}"
    return naming("topic describe", name, at)


@app.command()
def delete(
    names: list[str] = argument("NAME...", "Names of the topics to delete."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    if_exists: IfExists = False,
) -> None:
    """Delete topics and all their records.

    If one of them cannot be deleted, the others still are.

    \b
    kcluster topic delete orders clicks
    """
    at = where(cluster, bootstrap)
    with admin_of(cluster, bootstrap) as admin:
        names = list(dict.fromkeys(names))
        what = f"topic {names[0]} was" if len(names) == 1 else "the topics were"
        with refusing(f"{what} not deleted", f"kcluster topic ls{at}"):
            errors = admin.do(try_delete_topics(names))
        for name in names:
            if name not in errors:
                output.tick(f"topic {name} deleted")
            elif if_exists and errors[name].code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                del errors[name]
                output.note(f"there is no topic {name}")
        if failed := [name for name in names if name in errors]:
            name, *others = failed
            what = f"topic {name} " + (f"and {len(others)} more were" if others else "was")
            with refusing(f"{what} not deleted", f"kcluster topic ls{at}", admin, name):
                raise errors[name]
