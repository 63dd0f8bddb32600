"""`kcluster segments`: list the segment files of each replica."""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec
import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import partitions_named
from kcluster.basics.process_ids import COORDINATOR, process_id_for_json
from kcluster.basics.wording import duration_text
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    parse_process_ids,
)
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.errors import NotFound

if TYPE_CHECKING:
    from pathlib import Path

    from kcluster.basics.partitions import TopicPartition
    from kcluster.observe.files.segments import SegmentFile

app = typer.Typer()


COLUMNS = ["PARTITION", "BROKER", "BASE OFFSET", "LAST OFFSET", "RECORDS", "SIZE", "INDEX",
           "TIME INDEX", "AGE", "STATE", "EPOCHS"]  # fmt: skip
WIDE_COLUMNS = ["BATCHES", "BYTES", "FIRST TIMESTAMP", "LAST TIMESTAMP", "FILE"]


@app.command()
@traits(only_reads=True)
def segments(
    what: str | None = argument(
        "[TOPIC[-PARTITION]]", "Only segments of this topic or partition.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    broker: list[str] | None = option(
        "--broker ID|coordinator|controller", "Only the logs of this process."
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """List the segment files of each replica.

    The files are read directly, so the cluster does not have to run.

    INDEX and TIME INDEX are the numbers of index entries on disk. The index of an active segment is
    written every few seconds, so it may still be empty. AGE is the age of the newest record, which
    decides when retention deletes the segment.

    \b
    kcluster segments orders-0 --broker 1      # one replica
    kcluster segments -o wide                  # with file names for kcluster dump-segment
    """
    from kcluster.observe.files.segments import read_cluster_clock, read_segments
    from kcluster.supervisor_client.find import recorded_cluster

    directory, cluster_file = recorded_cluster(cluster)
    known_ids = [node.id for node in cluster_file.brokers]
    replicas = _select_replicas(
        directory, known_ids, parse_process_ids(broker, known_ids), what, cluster
    )
    now_ms = time.time_ns() // 1_000_000
    clock = read_cluster_clock(directory)
    files = [
        file for tp, id in replicas for file in read_segments(directory, id, tp, now_ms, clock)
    ]
    output_ids = {id: process_id_for_json(id, cluster_file.first_id) for _, id in replicas}
    output_files = [msgspec.structs.replace(file, broker=output_ids[file.broker]) for file in files]
    view = partial(_print_segments, files, cluster, is_wide=output_format is Format.WIDE)
    display(output_format, view, cluster=cluster, segments=output_files)


def _print_segments(files: list[SegmentFile], cluster: str, *, is_wide: bool) -> None:
    from kcluster.supervisor_client.cluster_file import lock_holder_pid
    from kcluster.supervisor_client.directories import cluster_directory

    if not files:
        output.note(f"no segments; create a topic with {runnable('kcluster topic create NAME')}")
        return
    columns = COLUMNS + (WIDE_COLUMNS if is_wide else [])
    numbers = [name for name in columns if name not in ("PARTITION", "STATE", "EPOCHS", "FILE")]
    rows = [_segment_row(segment, is_wide=is_wide) for segment in files]
    output.table(columns, rows, numbers=numbers, is_whole=is_wide)
    is_running = lock_holder_pid(cluster_directory(cluster)) is not None
    for segment in files:
        # The end of an active segment may look damaged while its broker is writing there.
        if segment.problem and not (segment.is_active and is_running):
            command = runnable(f"kcluster verify -c {cluster}")
            output.note(f"{segment.path}: {segment.problem}; try {command}")


def _select_replicas(
    directory: Path,
    known_ids: list[int],
    brokers: list[int],
    topic_or_partition: str | None,
    cluster: str,
) -> list[tuple[TopicPartition, int]]:
    """Return the replicas to list, as (partition, broker), sorted by partition.

    Raises NotFound for a broker or topic that does not exist.
    """
    from kcluster.core.metadata.metadata_log import DIRECTORY
    from kcluster.observe.files.partition_names import stored_partitions
    from kcluster.observe.files.segments import list_stored_partitions

    for id in brokers:
        if id not in (COORDINATOR, *known_ids):
            why = f"brokers are {', '.join(map(str, known_ids))}"
            hint = f"kcluster segments --broker {(*known_ids, 'coordinator')[0]} -c {cluster}"
            raise NotFound(f"there is no broker {id}", why, hint)
    is_metadata = DIRECTORY in (topic_or_partition, f"{topic_or_partition}-0")
    processes = brokers or ([COORDINATOR] if is_metadata else known_ids)
    on_disk = [(tp, id) for id in processes for tp in list_stored_partitions(directory, id)]
    partitions = {tp for tp, _ in on_disk}
    if topic_or_partition is not None:
        # The topic may have no replica on the chosen brokers.
        partitions = set(
            partitions_named(topic_or_partition, partitions | stored_partitions(directory))
        )
    replicas = [(tp, id) for tp, id in on_disk if tp in partitions]
    if topic_or_partition is not None and not replicas:
        topics = sorted({tp.topic for tp, _ in on_disk})
        why = f"topics on disk: {', '.join(topics[:8])}" if topics else "there are no partitions"
        hint = f"kcluster segments -c {cluster}"
        raise NotFound(f"there is no replica of {topic_or_partition}", why, hint)
    return sorted(replicas)


def _segment_row(segment: SegmentFile, *, is_wide: bool) -> list[Any]:
    row: list[Any] = [
        f"{segment.topic}-{segment.partition}",
        "coordinator" if segment.broker == COORDINATOR else segment.broker,
        segment.base_offset,
        segment.last_offset,
        segment.records,
        output.size(segment.bytes),
        segment.index_entries,
        segment.time_index_entries,
        None if segment.age_ms is None else duration_text(segment.age_ms),
        _segment_state(segment),
        segment.leader_epochs,
    ]
    if is_wide:
        timestamps = map(output.format_time, (segment.first_timestamp, segment.last_timestamp))
        row += [segment.batches, segment.bytes, *timestamps, segment.path]
    return row


def _segment_state(segment: SegmentFile) -> str:
    if segment.is_active:
        return "active"
    return "damaged" if segment.problem else "sealed"
