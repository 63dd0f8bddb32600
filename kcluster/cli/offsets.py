"""`kcluster topic offsets` and `kcluster topic trim`: show offsets, and delete old records."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any

import typer

from kcluster.cli import kafka, output
from kcluster.cli.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
    milliseconds,
)
from kcluster.cli.parameters import argument, option
from kcluster.client.admin import Admin
from kcluster.client.trimming import REASONS, first_kept
from kcluster.client_core.operations import EARLIEST, LATEST, MAX_TIMESTAMP, delete_records
from kcluster.client_core.places import From, Place
from kcluster.client_core.results import Offset, Topic
from kcluster.errors import ApiError, ErrorCode, InvalidInput, Unhealthy
from kcluster.model import TopicPartition

app = typer.Typer()
"""The commands of this app belong to the group `kcluster topic`."""


Name = Annotated[
    str, argument("NAME[-P]", "A topic, or one of its partitions: orders, or orders-0.")
]


@app.command()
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
    time = None if at is None else _position(at, "--at @-5m", Place.TIME)
    at_cluster = kafka.where(cluster, bootstrap)
    with kafka.admin_of(cluster, bootstrap) as admin:
        topic, partitions = kafka.find_topic(admin, name, at_cluster)
        earliest = _offsets(admin, topic, partitions, EARLIEST)
        latest = _offsets(admin, topic, partitions, LATEST)
        youngest = _newest(admin, topic, partitions)
        since = _offsets(admin, topic, partitions, time.value) if time is not None else {}
    rows: list[dict[str, Any]] = []
    for index in partitions:
        row: dict[str, Any] = {
            "partition": index,
            "leader": latest[index].leader,
            "earliest": earliest[index].offset,
            "latest": latest[index].offset,
            "max_timestamp_offset": _known(youngest[index].offset),
            "max_timestamp": _known(youngest[index].timestamp),
        }
        if since:
            row["at"] = _known(since[index].offset)
        rows.append(row)
    if output_format is Format.JSON:
        output.json({"schema": 1, "topic": topic.name, "partitions": rows})
        return
    columns = [
        "PARTITION",
        "LEADER",
        "EARLIEST",
        "LATEST",
        "NEWEST",
        "TIME OF NEWEST",
        *(["AT"] if at else []),
    ]
    table = [[*row.values()] for row in rows]
    for line in table:
        line[5] = output.moment(line[5])
    left = "TIME OF NEWEST"
    output.table(columns, table, numbers=[column for column in columns if column != left])


def _known(value: int) -> int | None:
    return value if value >= 0 else None


def _position(text: str, example: str, *places: Place) -> From:
    """A position as it was typed. UsageError when its place is not in `places`."""
    from kcluster.cli import records

    found = records.position(text, example)
    if found.place not in places:
        known = {Place.END: "end", Place.OFFSET: "an offset", Place.TIME: "@TIME"}
        raise InvalidInput(f"{text!r} cannot be used here",
                         f"it must be {' or '.join(known[place] for place in places)}",
                         example)  # fmt: skip
    return found


def _offsets(admin: Admin, topic: Topic, partitions: list[int], at: int) -> dict[int, Offset]:
    """What the leaders answer for `at`, by partition. `at` is EARLIEST, LATEST or a time in ms.
    UsageError when a leader does not answer."""
    with _reading_offsets(topic.name):
        found = admin.offsets([TopicPartition(topic.name, index) for index in partitions], at)
    return {tp.partition: each for tp, each in found.items()}


def _newest(admin: Admin, topic: Topic, partitions: list[int]) -> dict[int, Offset]:
    """The records with the largest timestamps. If a leader cannot look them up, this says so, and
    their offsets are -1."""
    with _reading_offsets(topic.name):
        try:
            wanted = [TopicPartition(topic.name, index) for index in partitions]
            return {tp.partition: at for tp, at in admin.offsets(wanted, MAX_TIMESTAMP).items()}
        except ApiError as error:
            if error.code is not ErrorCode.UNSUPPORTED_VERSION:
                raise
            output.note(f"the newest records are not known: {error}")
            return dict.fromkeys(partitions, Offset(-1, -1, -1))


@contextmanager
def _reading_offsets(topic: str) -> Iterator[None]:
    """Turn an ApiError in the `with` block into a UsageError."""
    try:
        yield
    except ApiError as error:
        raise Unhealthy(
            f"the offsets of topic {topic} could not be read",
            f"{error.code.name}: {error}", "kcluster status",
        ) from None  # fmt: skip


@app.command()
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
    position = _position(before, "kcluster topic trim --help", Place.END, Place.OFFSET, Place.TIME)
    with kafka.admin_of(cluster, bootstrap) as admin:
        topic, partitions = kafka.find_topic(admin, name, kafka.where(cluster, bootstrap))
        if position.place is Place.OFFSET and len(partitions) > 1:
            raise InvalidInput(
                f"--before {before} needs a single partition",
                f"{name} has {len(partitions)} partitions, and each has its own offsets",
                f"kcluster topic trim {name}-0 --before {before}",
            )
        with _reading_offsets(topic.name):
            wanted = first_kept(
                admin, [TopicPartition(topic.name, index) for index in partitions], position
            )
        timeout_ms = milliseconds(timeout)
        answers = admin.do(delete_records(wanted, timeout_ms), timeout_ms + 10_000)
    results = sorted(answers.items())
    rows = [
        {
            "partition": tp.partition,
            "before": wanted[tp],
            "log_start": None if isinstance(each, ApiError) else _known(each.offset),
            "error": each.code.name if isinstance(each, ApiError) else None,
        }
        for tp, each in results
    ]
    if output_format is Format.JSON:
        output.json({"schema": 1, "topic": topic.name, "partitions": rows})
    else:
        columns = ["PARTITION", "BEFORE", "LOG START", "ERROR"]
        output.table(columns, [[*row.values()] for row in rows], numbers=columns[:3])
    for tp, each in results:
        if isinstance(each, ApiError):
            kafka.refuse(
                f"{tp} was not trimmed", each.code, REASONS.get(each.code),
                f"kcluster topic offsets {topic.name}{kafka.where(cluster, bootstrap)}",
            )  # fmt: skip
