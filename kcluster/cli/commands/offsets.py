"""`kcluster topic offsets` and `kcluster topic trim`: show offsets, and delete old records."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any

import typer

from kcluster.basics.command_hints import command_with_name, shell_quote
from kcluster.basics.partitions import TopicPartition
from kcluster.cli.framework import admin_access, output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.client import position_parser, trimming
from kcluster.client.admin import Admin
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.operations import EARLIEST, LATEST, MAX_TIMESTAMP
from kcluster.client_core.results import Offset
from kcluster.errors import ApiError, ErrorCode, InvalidInput, Unhealthy

app = typer.Typer()
"""The commands of this app belong to the group `kcluster topic`."""


Name = Annotated[
    str, argument("NAME[-P]", "A topic, or one of its partitions: orders, or orders-0.")
]


@app.command()
@traits(only_reads=True)
def offsets(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    at: str | None = option(
        "--at @TIME",
        "Also show the offset of the first record at or after this time: @2026-01-31T12:00, @-5m.",
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Show the offsets of a topic's partitions.

    EARLIEST is the log start offset. LATEST is the offset after the last record that can be read.

    \b
    kcluster topic offsets orders --at @-5m
    """
    time = None if at is None else _parse_position(at, "--at @-5m", OffsetSpecType.TIME)
    hint_options = admin_access.cluster_hint_options(cluster, bootstrap)
    with admin_access.open_admin(cluster, bootstrap) as admin:
        partitions = admin_access.find_partitions(admin, [name], hint_options)
        topic = partitions[0].topic
        with _convert_offset_errors(topic):
            earliest = admin.offsets(partitions, EARLIEST)
            latest = admin.offsets(partitions, LATEST)
            newest = _max_timestamp_offsets(admin, partitions)
            since = admin.offsets(partitions, time.value) if time is not None else {}
    rows: list[dict[str, Any]] = [
        {
            "partition": tp.partition,
            "leader": latest[tp].leader,
            "earliest": earliest[tp].offset,
            "latest": latest[tp].offset,
            "max_timestamp_offset": _none_if_negative(newest[tp].offset),
            "max_timestamp": _none_if_negative(newest[tp].timestamp),
            **({"at": _none_if_negative(since[tp].offset)} if since else {}),
        }
        for tp in partitions
    ]
    numbers = ["PARTITION", "LEADER", "EARLIEST", "LATEST", "NEWEST"]
    columns = [*numbers, "TIME OF NEWEST", *(["AT"] if at else [])]
    display_rows = [
        row | {"max_timestamp": output.format_time(row["max_timestamp"])} for row in rows
    ]
    display(
        output_format, Table(columns, display_rows, [*numbers, "AT"]), topic=topic, partitions=rows
    )


def _none_if_negative(value: int) -> int | None:
    return value if value >= 0 else None


def _parse_position(text: str, example: str, *places: OffsetSpecType) -> OffsetSpec:
    """Parse a position from the command line. Raises UsageError if its type is not in `places`."""
    parsed = position_parser.parse_position(text, example)
    if parsed.place not in places:
        position_names = {
            OffsetSpecType.END: "end",
            OffsetSpecType.OFFSET: "an offset",
            OffsetSpecType.TIME: "@TIME",
        }
        why = f"it must be {' or '.join(position_names[place] for place in places)}"
        raise InvalidInput(f"{text!r} cannot be used here", why, example)
    return parsed


def _max_timestamp_offsets(
    admin: Admin, partitions: list[TopicPartition]
) -> dict[TopicPartition, Offset]:
    """Return the offset of the record with the largest timestamp in each partition. If a leader is
    too old for this lookup, print a note and return the offset -1 for all."""
    try:
        return admin.offsets(partitions, MAX_TIMESTAMP)
    except ApiError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        output.note(f"the newest records are not known: {error}")
        return dict.fromkeys(partitions, Offset(-1, -1, -1))


@contextmanager
def _convert_offset_errors(topic: str) -> Iterator[None]:
    """Turn an ApiError in the `with` block into the UsageError `Unhealthy`."""
    try:
        yield
    except ApiError as error:
        what = f"the offsets of topic {topic} could not be read"
        raise Unhealthy(what, f"{error.code.name}: {error}", "kcluster status") from None


@app.command()
@traits(
    deletes=True,
    deletes_records=True,
    question=lambda name, before, **_: f"delete the records of {name} before {before}",
)
def trim(
    name: Name,
    before: str = option(
        "--before POSITION",
        "Delete the records before this position: end, an offset (for one partition), or @TIME.",
        default=...,
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    timeout: str = option(
        "--timeout TIME", "How long to wait until the in-sync replicas have done it.", "30s"
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Delete the oldest records of a topic.

    They cannot be restored. A replica that is not in sync deletes them when it catches up.

    \b
    kcluster topic trim orders-0 --before 1000
    """
    allowed = OffsetSpecType.END, OffsetSpecType.OFFSET, OffsetSpecType.TIME
    position = _parse_position(before, "kcluster topic trim --help", *allowed)
    timeout_ms = parse_duration_ms(timeout)
    hint_options = admin_access.cluster_hint_options(cluster, bootstrap)
    with admin_access.open_admin(cluster, bootstrap) as admin:
        partitions = admin_access.find_partitions(admin, [name], hint_options)
        topic = partitions[0].topic
        if position.place is OffsetSpecType.OFFSET and len(partitions) > 1:
            what = f"--before {before} needs a single partition"
            why = f"{name} has {len(partitions)} partitions, and each has its own offsets"
            raise InvalidInput(
                what,
                why,
                command_with_name("topic trim", f"{name}-0", f" --before {shell_quote(before)}"),
            )
        with _convert_offset_errors(topic):
            target_offsets = trimming.offsets_at(admin, partitions, position)
        results = trimming.trim_partitions(admin, target_offsets, timeout_ms).items()
    rows = [
        {
            "partition": tp.partition,
            "before": target_offsets[tp],
            "log_start": None if isinstance(result, ApiError) else _none_if_negative(result),
            "error": result.code.name if isinstance(result, ApiError) else None,
        }
        for tp, result in results
    ]
    columns = ["PARTITION", "BEFORE", "LOG START", "ERROR"]
    display(output_format, Table(columns, rows, numbers=columns[:3]), topic=topic, partitions=rows)
    for tp, result in results:
        if isinstance(result, ApiError):
            hint = command_with_name("topic offsets", topic, hint_options)
            raise admin_access.to_usage_error(f"{tp} was not trimmed", result, hint)
