"""Reads the segment files of a cluster's replicas, for `kcluster segments`.

It reads only the headers of batches, and checks no CRC, which `verify` does. It asks no process, so
it works while the cluster is stopped or its brokers hang. Data that a broker has only in memory is
missing: the index entries of an active segment are written at a checkpoint.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.cluster_clock import REAL_TIME, ClusterClock
from kcluster.core.log.index import OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES
from kcluster.core.log.segment import INDEX, LOG, TIME_INDEX, file_name
from kcluster.core.log.write_times import INTERNAL
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.observe.files.verify_log import base_offsets, segment_sibling
from kcluster.supervisor_client.entries import own_entries, partition_of
from kcluster.wire.records.batches import HEADER_BYTES, BatchHeader, iter_batches, read_header

READ_BYTES: Final = 1 << 20
"""Bytes to read at a time. If a batch is larger, only its header is read."""


class SegmentFile(msgspec.Struct, frozen=True, kw_only=True):
    topic: str
    partition: int
    broker: int
    """Broker id, or COORDINATOR for the metadata log."""
    base_offset: int
    last_offset: int | None
    """Inclusive; None if the segment is empty."""
    records: int
    batches: int
    bytes: int
    index_entries: int | None
    """None if there is no index file. An active segment gets its index file at a checkpoint."""
    time_index_entries: int | None
    first_timestamp: int | None
    """Timestamp of the first record, in ms since 1970; None if the segment has none."""
    last_timestamp: int | None
    """The largest timestamp, which decides when retention deletes the segment."""
    age_ms: int | None
    """Time since `last_timestamp`, by the cluster's clock."""
    is_active: bool
    leader_epochs: list[int]
    """Leader epochs of the batches, in order."""
    path: str
    problem: str = ""
    """Why the batches could be read only up to a certain byte; "" if all were read."""


def list_stored_partitions(directory: Path, broker: int) -> list[TopicPartition]:
    """The partitions in the directory of a broker or of the coordinator."""
    return sorted(map(partition_of, own_entries(data_dir(directory, broker), Entry.PARTITION)))


def data_dir(directory: Path, broker: int) -> Path:
    return directory / ("coordinator" if broker == COORDINATOR else f"broker-{broker}")


def read_cluster_clock(directory: Path) -> ClusterClock:
    """Read from the metadata log how far the cluster's clock was moved ahead, and return that
    clock. Return the real-time clock if the metadata cannot be read."""
    try:
        return MetadataLog(ReadOnlyFiles(data_dir(directory, COORDINATOR)), 0).load(Turn()).clock
    except CorruptLogError:
        return REAL_TIME


def read_segments(
    directory: Path,
    broker: int,
    tp: TopicPartition,
    real_ms: int,
    clock: ClusterClock = REAL_TIME,
) -> Iterator[SegmentFile]:
    """The segments of a replica, oldest first, without those that are deleted in the meantime.
    `real_ms`: the current time in ms since 1970. `clock`: the cluster's clock."""
    root = data_dir(directory, broker)
    files = ReadOnlyFiles(root)
    bases = base_offsets(files.list(str(tp)), LOG)
    for base_offset in bases:
        path = f"{tp}/{file_name(base_offset, LOG)}"
        size = files.size(path)
        if size < 0:
            continue
        totals = _SegmentTotals(clock=REAL_TIME if tp.topic in INTERNAL else clock)
        problem = read_batch_headers(files, path, size, totals.add)
        last_timestamp = totals.last_timestamp if totals.last_timestamp >= 0 else None
        age_ms = max(0, real_ms + clock.ahead_ms - totals.last_time_ms)
        yield SegmentFile(
            topic=tp.topic,
            partition=tp.partition,
            broker=broker,
            base_offset=base_offset,
            last_offset=totals.last_offset,
            records=totals.records,
            batches=totals.batches,
            bytes=size,
            index_entries=_count_index_entries(
                files, segment_sibling(path, INDEX), OFFSET_ENTRY_BYTES
            ),
            time_index_entries=_count_index_entries(
                files, segment_sibling(path, TIME_INDEX), TIME_ENTRY_BYTES
            ),
            first_timestamp=totals.first_timestamp if totals.first_timestamp >= 0 else None,
            last_timestamp=last_timestamp,
            age_ms=None if last_timestamp is None else age_ms,
            is_active=base_offset == bases[-1],
            leader_epochs=totals.epochs,
            path=str(root / path),
            problem=problem,
        )


def _count_index_entries(files: ReadOnlyFiles, path: str, entry_bytes: int) -> int | None:
    size = files.size(path)
    return None if size < 0 else size // entry_bytes


class _SegmentTotals(msgspec.Struct, kw_only=True):
    """The sums over the batch headers of a segment."""

    clock: ClusterClock
    last_offset: int | None = None
    records: int = 0
    batches: int = 0
    first_timestamp: int = -1
    last_timestamp: int = -1
    last_time_ms: int = -1
    """When the newest record was written, by the cluster's clock."""
    epochs: list[int] = []

    def add(self, header: BatchHeader) -> None:
        if not self.batches:
            self.first_timestamp = header.base_timestamp
        self.batches += 1
        self.records += header.record_count
        self.last_offset = header.last_offset
        time_ms = header.max_timestamp
        self.last_timestamp = max(self.last_timestamp, time_ms)
        if not header.is_log_append_time:
            time_ms = self.clock.to_cluster_ms(time_ms)
        self.last_time_ms = max(self.last_time_ms, time_ms)
        if self.epochs[-1:] != [header.leader_epoch]:
            self.epochs.append(header.leader_epoch)


def read_batch_headers(
    files: ReadOnlyFiles,
    path: str,
    size: int,
    add: Callable[[BatchHeader], None],
    position: int = 0,
) -> str:
    """Pass the header of each batch from byte `position` on to `add`. Returns why the file cannot
    be read to its end, or an empty string."""
    try:
        while position < size:
            chunk = files.read(path, position, min(READ_BYTES, size - position))
            before = position
            for at, header in iter_batches(chunk):
                add(header)
                position = before + at + header.size
            if position == before:
                # The batch is larger than the chunk. Only its header is needed.
                large = read_header(chunk) if len(chunk) >= HEADER_BYTES else None
                if large is None or position + large.size > size:
                    return f"no whole batch at byte {position}"
                add(large)
                position += large.size
    except RemoteProtocolError as error:
        return f"{error} at byte {position}"
    return ""
