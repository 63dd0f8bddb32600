"""Reads the offsets and segments of a broker's replicas from its files, while it does not run."""

from __future__ import annotations

import functools
from collections import deque
from contextlib import suppress
from pathlib import Path

from kcluster.basics.partitions import TopicPartition
from kcluster.core.log import partition_metadata
from kcluster.core.log.index import OFFSET_ENTRY_BYTES
from kcluster.core.log.segment import INDEX, LOG, file_name
from kcluster.core.metadata.image import ClusterImage
from kcluster.errors import CorruptLogError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.observe.files.segments import read_batch_headers
from kcluster.observe.files.verify_log import base_offsets
from kcluster.wire.bus.monitoring import ReplicaState
from kcluster.wire.records.batches import BatchHeader

METADATA_BYTES_MAX = 4096


def read_replicas(
    data_dir: Path, broker: int, image: ClusterImage
) -> dict[tuple[str, int], ReplicaState]:
    """Read the replicas that the metadata assigns to a broker. Replicas without readable files are
    left out, and so are the logs of a deleted topic that had the same name."""
    files = ReadOnlyFiles(data_dir)
    replicas: dict[tuple[str, int], ReplicaState] = {}
    for name, topic in image.topics.items():
        for index, partition in topic.partitions.items():
            if broker not in partition.replicas:
                continue
            tp = TopicPartition(name, index)
            with suppress(OSError, CorruptLogError):
                metadata = files.read(f"{tp}/{partition_metadata.FILE_NAME}", 0, METADATA_BYTES_MAX)
                is_same_topic = partition_metadata.parse_metadata(metadata) == partition.topic_id
                replica = read_replica(data_dir, tp) if is_same_topic else None
                if replica is not None:
                    replicas[tp] = replica
    return replicas


def read_replica(data_dir: Path, tp: TopicPartition) -> ReplicaState | None:
    """Read one replica, or return None if it has no segment. Its log starts with its first segment,
    which also stands in for the high watermark. Raises OSError."""
    files = ReadOnlyFiles(data_dir)
    segments = []
    for base_offset in base_offsets(files.list(str(tp)), LOG):
        if (size := files.size(f"{tp}/{file_name(base_offset, LOG)}")) >= 0:
            segments.append((base_offset, size))
    if not segments:
        return None
    log_start_offset, _ = segments[0]
    base_offset, size = segments[-1]
    directory = data_dir / str(tp)
    changed_ns = (directory / file_name(base_offset, LOG)).stat().st_mtime_ns
    return ReplicaState(
        topic=tp.topic,
        partition=tp.partition,
        role="follower",
        leader_epoch=-1,
        log_start_offset=log_start_offset,
        log_end_offset=_read_end_offset(directory, base_offset, size, changed_ns),
        high_watermark=log_start_offset,
        size_bytes=sum(size for _, size in segments),
        segments=segments,
    )


@functools.lru_cache(maxsize=64)
def _read_end_offset(directory: Path, base_offset: int, size: int, _changed_ns: int) -> int:
    """Return the offset after the last whole batch in the first `size` bytes of a segment.

    Reading begins at the last entry of the segment's index, unless no batch is there.
    `_changed_ns` tells the cache when other records have the same size."""
    files = ReadOnlyFiles(directory)
    index = file_name(base_offset, INDEX)
    positions = [0]
    if (entries := files.size(index) // OFFSET_ENTRY_BYTES) > 0:
        entry = files.read(index, (entries - 1) * OFFSET_ENTRY_BYTES, OFFSET_ENTRY_BYTES)
        positions.insert(0, int.from_bytes(entry[4:], "big"))
    last: deque[BatchHeader] = deque(maxlen=1)
    for position in positions:
        read_batch_headers(files, file_name(base_offset, LOG), size, last.append, position)
        if last:
            return last[0].last_offset + 1
    return base_offset
