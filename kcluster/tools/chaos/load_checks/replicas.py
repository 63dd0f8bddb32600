"""Reads the record batches of a single replica, from its files or from its broker.

    read_from_files    <log directory>/<topic>-<partition>/*.log, in Kafka's layout
    read_from_broker   Fetch requests to the broker of the replica. Kafka lets consumers read from
                       followers (KIP-392) if the request has version 11 or higher.

Both read up to an exclusive end offset, and check the CRC of each batch. `read_from_files` also
checks that there are no gaps between offsets.
"""

from __future__ import annotations

import os
import time
import weakref
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.batch_reader import (
    FetchPosition,
    PartitionFetchResult,
    PartitionFetchSpec,
    fetch,
)
from kcluster.core.log.scan import checked_batches
from kcluster.core.turn import VolumeInfo
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.supervisor_client.entries import own_entries
from kcluster.tools.chaos.load.topic import AGAIN_S
from kcluster.wire.records.batch_header import Field, last_offset_of, size_of
from kcluster.wire.records.batches import Buffer

FETCH_MS: Final = 10_000
BEHIND_S: Final = 15.0
"""How long a broker may return no new records before its replica counts as unreadable. A follower
learns of a new high watermark with a delay."""

REFUSALS: Final = {
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.REPLICA_NOT_AVAILABLE,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.UNSUPPORTED_VERSION,
}
"""With these errors, a broker says that it does not serve a replica to this consumer."""


class UnreadableReplica(Exception):
    """A replica cannot be read; the message says why."""


class ReplicaBatch(NamedTuple):
    base_offset: int
    last_offset: int
    """Offset of the last record."""
    leader_epoch: int
    crc: int
    """The CRC covers the whole content, so two batches with these four values are identical."""
    read: Callable[[], Buffer]
    """A function that returns the bytes of the batch."""


# --- files ----------------------------------------------------------------------------------


class _SegmentFile:
    """One open segment file. It implements `core.turn.Files`, which `checked_batches` needs."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        weakref.finalize(self, os.close, self._fd)

    def read(self, path: str, position: int, size: int) -> bytes:
        return os.pread(self._fd, size, position)

    def size(self, path: str) -> int:
        return os.fstat(self._fd).st_size

    def list(self, directory: str) -> list[str]:
        return [self._path.name]

    def volume(self) -> VolumeInfo:
        return VolumeInfo(str(self._path), -1, -1)


def read_from_files(directory: Path, end_offset: int | None) -> Iterator[ReplicaBatch]:
    """Yield the batches in a partition's directory that begin below `end_offset`.

    If `end_offset` is None, yield all batches. A missing directory has no batches. Raises
    CorruptLogError at the first damaged batch.
    """
    expected = -1
    for path in own_entries(directory, Entry.SEGMENT):
        base_offset = int(path.stem)
        if end_offset is not None and base_offset >= end_offset:
            return
        if expected not in (-1, base_offset):
            raise CorruptLogError(f"{path}: the segment before it ends at {expected}")
        try:
            segment = _SegmentFile(path)
        except FileNotFoundError:
            continue  # retention has just deleted it
        expected = base_offset
        span = 0, segment.size("")
        for position, header in checked_batches(segment, str(path), span, base_offset):
            expected = last_offset_of(header) + 1
            epoch = header[Field.LEADER_EPOCH]
            crc = header[Field.CRC]
            read = partial(segment.read, "", position, size_of(header))
            yield ReplicaBatch(header[Field.BASE_OFFSET], expected - 1, epoch, crc, read)
            # The broker may be writing the next batch at this moment, so it is not read.
            if end_offset is not None and expected >= end_offset:
                return


# --- Fetch ----------------------------------------------------------------------------------


def read_from_broker(
    admin: Admin,
    broker: int,
    tp: TopicPartition,
    begin_offset: int,
    end_offset: int,
    stall_timeout_s: float = BEHIND_S,
) -> Iterator[ReplicaBatch]:
    """Yield the batches of a broker's replica, which may be a follower.

    Raises UnreadableReplica if the broker refuses, or returns no new records for `stall_timeout_s`.
    """
    offset = begin_offset
    deadline = time.monotonic() + stall_timeout_s
    while offset < end_offset:
        fetch_spec = PartitionFetchSpec(broker, FetchPosition(tp, offset))
        try:
            [fetched] = admin.do(fetch([fetch_spec], FETCH_MS))
        except ApiError as error:
            fetched = PartitionFetchResult(error=error.code)
        for batch in fetched.batches:
            header = batch.header
            if not batch.is_intact:
                where = f"{tp}, offset {header.base_offset}"
                raise CorruptLogError(f"broker {broker} returned a batch with a wrong CRC: {where}")
            read = batch.data.toreadonly
            yield ReplicaBatch(
                header.base_offset, header.last_offset, header.leader_epoch, header.crc, read
            )
            offset = header.last_offset + 1
            if offset >= end_offset:
                return
        code = fetched.error
        if fetched.unreadable:
            why = f"{fetched.unreadable.name} at offset {offset}"
            raise CorruptLogError(f"broker {broker} returned damaged batches of {tp}: {why}")
        if fetched.batches:
            deadline = time.monotonic() + stall_timeout_s
        elif code in REFUSALS:
            why = "the broker does not serve this replica to consumers"
            raise UnreadableReplica(f"{why} ({code.name})")
        elif time.monotonic() > deadline:
            why = f"broker {broker} returned {tp} only up to {offset}"
            raise UnreadableReplica(f"{why} ({code.name})")
        else:
            time.sleep(AGAIN_S)
