"""Reads any file of a replica or of the coordinator, for `kcluster dump-segment`.

    dump_file()  yields the entries of the file in order, a Flaw for each damaged part, and a Remark
                 for anything unusual that is not damage

The name of a file shows what kind it is. It may have the suffix that a deletion or a compaction
adds. The decoders are those that a broker uses at its start. If a decoder refuses a text file
because of its checksum, the lines are shown nevertheless.

Kafka has a similar tool, DumpLogSegments.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import msgspec
from fastcrc import crc32

from kcluster.basics.partitions import topic_id_text
from kcluster.core.log import checkpoints, damage, leader_epochs, manifest, partition_metadata
from kcluster.core.log.index import OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.segment import INDEX, LOG, SNAPSHOT, TIME_INDEX, TXN_INDEX
from kcluster.core.log.transaction_index import TransactionIndex
from kcluster.core.metadata import snapshot
from kcluster.core.metadata.metadata_log import COMMITTED_FILE
from kcluster.errors import CorruptLogError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.observe.files.dump_log import (
    DumpedBatch,
    Flaw,
    Remark,
    dump_log,
    metadata_to_json,
    offset_in_file_name,
)
from kcluster.wire.records.batch_header import last_offset_of
from kcluster.wire.records.batches import HEADER, HEADER_BYTES


class IndexEntry(msgspec.Struct, frozen=True):
    offset: int
    """Last offset of the batch."""
    position: int
    """Position of the batch in the log file, in bytes."""


class TimeEntry(msgspec.Struct, frozen=True):
    timestamp: int
    """Largest timestamp up to this offset, in ms since 1970."""
    offset: int


class AbortedEntry(msgspec.Struct, frozen=True):
    """An aborted transaction whose marker lies in the segment."""

    producer_id: int
    first_offset: int
    marker_offset: int
    last_stable_offset: int
    """The end of the marker, or the first offset of a transaction that was still open then."""


class TransactionalProducer(msgspec.Struct, frozen=True):
    """What a producer snapshot says about transactions."""

    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    """The epoch of the transaction coordinator that wrote the last marker; -1 if there is none."""
    open_since: int
    """The first offset of its open transaction; -1 if there is none."""


class EpochStart(msgspec.Struct, frozen=True):
    leader_epoch: int
    start_offset: int


class ProducerBatch(msgspec.Struct, frozen=True):
    producer_id: int
    producer_epoch: int
    first_sequence: int
    last_sequence: int
    base_offset: int
    last_offset: int
    timestamp: int


class CheckpointedOffset(msgspec.Struct, frozen=True):
    topic: str
    partition: int
    offset: int


class NamedValue(msgspec.Struct, frozen=True):
    """A named value, from a small file or a metadata snapshot."""

    name: str
    value: Any


Entry = (
    DumpedBatch
    | IndexEntry
    | TimeEntry
    | AbortedEntry
    | EpochStart
    | ProducerBatch
    | TransactionalProducer
    | CheckpointedOffset
    | NamedValue
    | Flaw
    | Remark
)

_OFFSET_ENTRY: Final = struct.Struct(">II")
_TIME_ENTRY: Final = struct.Struct(">qI")
_COMMITTED: Final = struct.Struct(">QI")
_NEXT_OFFSET: Final = 20
"""Position of the offset in a metadata snapshot, in bytes."""
_ADDED_SUFFIX: Final = re.compile(r"\.(deleted|cleaned|swap|tmp)$")


def file_kind(name: str) -> str:
    """The kind of a file with this name, such as "offset index"; "" if it is not known."""
    name = _ADDED_SUFFIX.sub("", name)
    if name in _BY_NAME:
        return _BY_NAME[name][0]
    return next((kind for suffix, (kind, _) in _BY_SUFFIX.items() if name.endswith(suffix)), "")


def dump_file(path: Path, *, with_records: bool = False) -> Iterator[Entry]:
    """Parse a data file, such as a segment, an index or a checkpoint, and yield its entries. The
    file's name selects the parser, so it must be a name that `file_kind` recognizes."""
    name = _ADDED_SUFFIX.sub("", path.name)
    if name in _BY_NAME:
        data = path.read_bytes()
        try:
            yield from _BY_NAME[name][1](data)
        except CorruptLogError as error:
            # The checksum of a text file is wrong, so any of its lines may be damaged.
            for number, line in enumerate(data.decode("utf-8", "backslashreplace").splitlines(), 1):
                yield NamedValue(f"line {number}", line)
            yield Flaw(0, str(error))
    elif name.endswith(LOG):
        yield from dump_log(path, with_records=with_records)
    else:
        suffix = next(suffix for suffix in _BY_SUFFIX if name.endswith(suffix))
        try:
            yield from _BY_SUFFIX[suffix][1](path)
        except CorruptLogError as error:
            yield Flaw(0, str(error))


# --- indexes --------------------------------------------------------------------------------


def _dump_offset_index(path: Path) -> Iterator[Entry]:
    data = path.read_bytes()
    base_offset = max(offset_in_file_name(path), 0)
    files = ReadOnlyFiles(path.parent)
    # The log of this index has the same suffix, such as .swap during a compaction.
    log = path.name.replace(INDEX, LOG)
    has_log = files.size(log) >= 0
    before = (-1, -1)
    whole = len(data) - len(data) % OFFSET_ENTRY_BYTES
    for at in range(0, whole, OFFSET_ENTRY_BYTES):
        relative, position = _OFFSET_ENTRY.unpack_from(data, at)
        offset = base_offset + relative
        yield IndexEntry(offset, position)
        if relative <= before[0] or position <= before[1]:
            yield Flaw(at, f"{_ORDER}: offset {offset}")
        elif has_log and not _batch_ends_at(files, log, position, offset):
            yield Flaw(at, f"{log} has no batch at byte {position} that ends at offset {offset}")
        before = relative, position
    if whole < len(data):
        yield Flaw(whole, f"{len(data) - whole} extra bytes after the last entry")


_ORDER: Final = "the entries are not in ascending order"


def _batch_ends_at(files: ReadOnlyFiles, log: str, position: int, offset: int) -> bool:
    head = files.read(log, position, HEADER_BYTES)
    return len(head) == HEADER_BYTES and last_offset_of(HEADER.unpack(head)) == offset


def _dump_time_index(path: Path) -> Iterator[Entry]:
    data = path.read_bytes()
    base_offset = max(offset_in_file_name(path), 0)
    before = (-1, -1)
    whole = len(data) - len(data) % TIME_ENTRY_BYTES
    for at in range(0, whole, TIME_ENTRY_BYTES):
        timestamp, relative = _TIME_ENTRY.unpack_from(data, at)
        yield TimeEntry(timestamp, base_offset + relative)
        if timestamp <= before[0] or relative <= before[1]:
            yield Flaw(at, f"{_ORDER}: offset {base_offset + relative}")
        before = timestamp, relative
    if whole < len(data):
        yield Flaw(whole, f"{len(data) - whole} extra bytes after the last entry")


def _dump_transaction_index(path: Path) -> Iterator[Entry]:
    index = TransactionIndex(path.name)
    index.load(path.read_bytes(), max(offset_in_file_name(path), 0))
    for aborted in index:
        yield AbortedEntry(*aborted)


# --- snapshots ------------------------------------------------------------------------------


def _dump_producer_snapshot(path: Path) -> Iterator[Entry]:
    producers = ProducerStates.decode(path.read_bytes())
    for id, (epoch, batches) in producers.last_batches().items():
        for first, last, base, end, timestamp in batches:
            yield ProducerBatch(
                producer_id=id,
                producer_epoch=epoch,
                first_sequence=first,
                last_sequence=last,
                base_offset=base,
                last_offset=end,
                timestamp=timestamp,
            )
    for id, producer in producers.items():
        open_since = producers.transactions.open.get(id, -1)
        if producer.coordinator_epoch >= 0 or open_since >= 0:
            yield TransactionalProducer(id, producer.epoch, producer.coordinator_epoch, open_since)


def _dump_metadata_snapshot(path: Path) -> Iterator[Entry]:
    image = snapshot.decode_snapshot(path.read_bytes())
    yield NamedValue("next_offset", image.next_offset)
    if image.next_offset != offset_in_file_name(path) >= 0:
        what = f"the offset differs from {offset_in_file_name(path)} in the file's name"
        yield Flaw(_NEXT_OFFSET, f"{what}; no checksum covers these bytes")
    for record in image.records():
        yield NamedValue(type(record).__name__, metadata_to_json(record))


# --- small files ----------------------------------------------------------------------------


def _dump_leader_epochs(data: bytes) -> Iterator[Entry]:
    for epoch, start_offset in leader_epochs.LeaderEpochs.decode(data).entries():
        yield EpochStart(epoch, start_offset)


def _dump_offset_checkpoint(data: bytes) -> Iterator[Entry]:
    for tp, offset in checkpoints.parse_offsets(data).items():
        yield CheckpointedOffset(tp.topic, tp.partition, offset)


def _dump_partition_metadata(data: bytes) -> Iterator[Entry]:
    yield NamedValue("topic_id", topic_id_text(partition_metadata.parse_metadata(data)))


def _dump_manifest(data: bytes) -> Iterator[Entry]:
    found = manifest.decode_manifest(data)
    values = msgspec.to_builtins(found, str_keys=True) | {"topic_id": topic_id_text(found.topic_id)}
    for name, value in values.items():
        yield NamedValue(name, value)


def _dump_damage_marker(data: bytes) -> Iterator[Entry]:
    yield NamedValue("cause", data.decode("utf-8", "backslashreplace"))
    yield Remark("the log in this directory is damaged; the broker checks it at its next start")


def _dump_metadata_commit_file(data: bytes) -> Iterator[Entry]:
    if len(data) != _COMMITTED.size:
        yield Flaw(0, f"the file has {len(data)} bytes instead of {_COMMITTED.size}")
        return
    offset, crc = _COMMITTED.unpack(data)
    yield NamedValue("committed_offset", offset)
    if crc32.iscsi(data[:8]) != crc:
        yield Flaw(8, "the checksum is wrong")


_BY_NAME: Final[dict[str, tuple[str, Callable[[bytes], Iterator[Entry]]]]] = {
    leader_epochs.FILE_NAME: ("leader epochs", _dump_leader_epochs),
    checkpoints.RECOVERY_POINTS: ("recovery points", _dump_offset_checkpoint),
    checkpoints.HIGH_WATERMARKS: ("high watermarks", _dump_offset_checkpoint),
    checkpoints.LOG_STARTS: ("log starts", _dump_offset_checkpoint),
    checkpoints.FIRST_DIRTY: ("first dirty offsets", _dump_offset_checkpoint),
    partition_metadata.FILE_NAME: ("topic id", _dump_partition_metadata),
    manifest.FILE_NAME: ("manifest", _dump_manifest),
    damage.FILE_NAME: ("a mark of damage", _dump_damage_marker),
    COMMITTED_FILE: ("committed offset", _dump_metadata_commit_file),
}
_BY_SUFFIX: Final[dict[str, tuple[str, Callable[[Path], Iterator[Entry]]]]] = {
    LOG: ("log", dump_log),
    INDEX: ("offset index", _dump_offset_index),
    TIME_INDEX: ("time index", _dump_time_index),
    TXN_INDEX: ("aborted transactions", _dump_transaction_index),
    SNAPSHOT: ("producers", _dump_producer_snapshot),
    snapshot.SUFFIX: ("metadata snapshot", _dump_metadata_snapshot),
}
NAMES: Final = (*(f"*{suffix}" for suffix in _BY_SUFFIX), *_BY_NAME)
