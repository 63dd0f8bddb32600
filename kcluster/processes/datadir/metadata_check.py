"""Checks before a start that the coordinator has the metadata that the brokers have used (INV-24).

With missing, older or foreign metadata, the brokers would set their partitions aside, and leader
epochs and producer ids would be given out twice. So the start is refused before any file changes.

A copy of a cluster starts with older metadata nevertheless. Its directories may have been copied at
different moments while the original ran, and the original still has all data.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from kcluster.basics.entry_names import Entry
from kcluster.core.log.partition_metadata import FILE_NAME as PARTITION_METADATA
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.metadata_log import DIRECTORY, MetadataLog
from kcluster.core.metadata.offset_files import highest_applied_offset, read_applied_offset
from kcluster.core.metadata.restore import build_restored_log
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError, UsageError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.processes.datadir.log_histories import read_log_histories
from kcluster.processes.datadir.small_files import replace_file
from kcluster.processes.datadir.snapshot_files import COORDINATOR_NAME
from kcluster.supervisor_client.entries import own_entries, own_names


def require_current_metadata(name: str, directory: Path, *, is_copy: bool) -> ClusterImage:
    """Return the metadata of the cluster in `directory`. Raises UsageError if the cluster may not
    start with it. No file is changed."""
    coordinator_dir = directory / COORDINATOR_NAME
    log_dir = coordinator_dir / DIRECTORY
    what = f"cluster {name} cannot start"
    put_back = f"put back the latest {shlex.quote(str(coordinator_dir))}"
    start_empty = f"or delete all its data with kcluster up -c {name} --fresh"
    try:
        image = MetadataLog(ReadOnlyFiles(coordinator_dir), 0).load(Turn())
    except CorruptLogError as error:
        why = f"its metadata in {coordinator_dir} is damaged: {error}"
        raise UsageError(what, why, f"{put_back}, {start_empty}") from None
    applied = _read_applied_offsets(directory)
    applied_offset = max(applied.values(), default=0)
    # Brokers of earlier releases have noted no offset, but have partitions.
    if not image.next_offset and (applied_offset or _has_partitions(directory)):
        why = f"its brokers have data, but the metadata log in {log_dir} is missing or empty"
        raise UsageError(what, why, f"{put_back}, {start_empty}")
    if other_id := _other_cluster_id(directory, image.cluster_id):
        why = (
            f"the metadata in {coordinator_dir} belongs to another cluster: it has the cluster id "
            f"{image.cluster_id}, and the brokers' files have {other_id}"
        )
        raise UsageError(what, why, f"{put_back}, {start_empty}")
    if image.next_offset >= applied_offset or is_copy:
        return image
    last_segment = max(own_names(log_dir, Entry.SEGMENT), default="no segment")
    newest_broker = max(applied, key=applied.__getitem__)
    why = (
        f"the metadata log in {log_dir} is older than the brokers' files: it ends at offset "
        f"{image.next_offset}, with {last_segment}, but {newest_broker} has applied it up to "
        f"{applied_offset}"
    )
    start_copy = "or copy the cluster's directory and start the copy, which accepts older metadata"
    raise UsageError(what, why, f"{put_back}, {start_copy}, {start_empty}")


def continue_older_metadata(directory: Path, image: ClusterImage) -> list[str]:
    """Continue the metadata of a copy above the offsets that its brokers have applied, if it ends
    below them. Returns the notes for the user."""
    broker_dirs = own_entries(directory, Entry.BROKER)
    applied_offset = highest_applied_offset(map(ReadOnlyFiles, broker_dirs))
    if image.next_offset >= applied_offset:
        return []
    coordinator_dir = directory / COORDINATOR_NAME
    files = ReadOnlyFiles(coordinator_dir)
    for path, content in build_restored_log(files, files, applied_offset).items():
        replace_file(coordinator_dir / path, content, durable=True)
    return [
        "the metadata of this copy is older than its brokers' files, so later changes are lost, "
        "and later topics are set aside"
    ]


def _has_partitions(directory: Path) -> bool:
    partitions = own_entries(directory, Entry.BROKER, Entry.ANY_PARTITION)
    return any((partition / PARTITION_METADATA).exists() for partition in partitions)


def _read_applied_offsets(directory: Path) -> dict[str, int]:
    broker_dirs = own_entries(directory, Entry.BROKER)
    return {path.name: read_applied_offset(ReadOnlyFiles(path)) for path in broker_dirs}


def _other_cluster_id(directory: Path, cluster_id: str) -> str:
    """Return the id of a cluster that the brokers' logs belong to, or an empty string if any of
    them belongs to the cluster `cluster_id`, or if none says."""
    other_id = ""
    for history in read_log_histories(directory):
        if history.cluster_id == cluster_id:
            return ""
        other_id = history.cluster_id
    return other_id
