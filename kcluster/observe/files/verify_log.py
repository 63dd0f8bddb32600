"""Checks the files of one replica: every batch, the indexes, snapshots and leader epochs.

    check_log()  yields each valid batch in order, and adds damage to `CheckedReplica.findings`

It writes nothing, and opens files only for a short time, because a running broker may change or
delete them. Such changes can look like damage, so `verify` checks a running cluster several times.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kcluster.core.log import damage, leader_epochs, manifest
from kcluster.core.log.checkpoints import CLEAN_SHUTDOWN, LOG_STARTS
from kcluster.core.log.index import OffsetIndex, TimeIndex
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.partition_metadata import FILE_NAME as METADATA_FILE
from kcluster.core.log.partition_metadata import parse_metadata
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.scan import checked_batches, read_file
from kcluster.core.log.segment import INDEX, LOG, SNAPSHOT, TIME_INDEX, file_name
from kcluster.errors import CorruptLogError
from kcluster.observe.files.checked_replica import CheckedReplica, ReadOnlyFiles, StoredBatch
from kcluster.observe.files.verify_transactions import OpenTransactions, TransactionIndexCheck
from kcluster.wire.records.batch_header import Field, last_offset_of, size_of
from kcluster.wire.records.batches import DELETE_HORIZON

OFFSET_DIGITS: Final = 20


def check_log(replica: CheckedReplica) -> Iterator[StoredBatch]:
    """Yields the valid batches of a replica, and ends at the first damage."""
    files = ReadOnlyFiles(replica.data_dir)
    directory = str(replica.tp)
    names = files.list(directory)
    if not names:
        if replica.is_in_sync:
            replica.report_damage(directory, "the partition's directory is missing")
        return
    if damage.FILE_NAME in names:
        replica.add_note(directory, "marked as damaged; its broker checks it at the next start")
    _check_id_and_snapshots(replica, files, names)
    epochs = _read_leader_epochs(replica, files, names)
    bases = base_offsets(names, LOG)
    while len(bases) > 1 and bases[1] <= replica.start:
        # The broker no longer reads this segment, and will delete the segment without writing an
        # index.
        del bases[0]
    transactions = OpenTransactions(files)
    is_closed = not replica.is_running and files.size(CLEAN_SHUTDOWN) >= 0
    for number, base_offset in enumerate(bases):
        if 0 <= replica.end <= base_offset:
            return
        path = f"{directory}/{file_name(base_offset, LOG)}"
        replica.segments += 1
        is_last = number + 1 == len(bases)
        expected = replica.checked_end = base_offset
        index = TransactionIndexCheck()
        for batch in _check_segment(replica, files, path, base_offset, epochs, is_last=is_last):
            expected = replica.checked_end = batch.last_offset + 1
            replica.was_compacted |= _is_compacted(batch)
            index.add(batch, transactions.add(batch))
            yield batch
        if replica.findings:
            return
        if not is_last or is_closed:
            index.compare(replica, files, path, base_offset)
        if not is_last and bases[number + 1] != expected:
            what = f"ends at offset {expected}, but the next segment begins at {bases[number + 1]}"
            replica.report_damage(path, what, expected)
            return
        if 0 <= replica.end <= expected:
            return


def _is_compacted(batch: StoredBatch) -> bool:
    """Whether compaction has removed records of the batch, or marked its tombstones (KIP-534)."""
    has_gaps = batch.header[Field.RECORD_COUNT] <= batch.last_offset - batch.base_offset
    return has_gaps or bool(batch.header[Field.ATTRIBUTES] & DELETE_HORIZON)


def _check_segment(
    replica: CheckedReplica,
    files: ReadOnlyFiles,
    path: str,
    base_offset: int,
    epochs: LeaderEpochs | None,
    *,
    is_last: bool,
) -> Iterator[StoredBatch]:
    size = max(files.size(path), 0)
    is_sealed = not is_last and size > 0
    entries, times = _read_indexes(replica, files, path, base_offset, is_sealed=is_sealed)
    index_path = segment_sibling(path, INDEX)
    time_index_path = segment_sibling(path, TIME_INDEX)
    position = 0
    expected = base_offset
    try:
        for position, header in checked_batches(files, path, (0, size), base_offset, epochs):
            last_offset = last_offset_of(header)
            batch_size = size_of(header)
            expected = last_offset + 1
            replica.size = replica.size + batch_size
            entry = entries.pop(position, None)
            if entry is not None and entry != last_offset:
                what = (
                    f"the entry for byte {position} has offset {entry}, but the batch there ends at"
                    f" {last_offset}"
                )
                replica.report_damage(index_path, what, last_offset, position)
            time = times.pop(last_offset, None)
            if time is not None and time != header[Field.MAX_TIMESTAMP]:
                what = (
                    f"the entry for offset {last_offset} has timestamp {time}, but the batch has"
                    f" {header[Field.MAX_TIMESTAMP]}"
                )
                replica.report_damage(time_index_path, what, last_offset, position)
            yield StoredBatch(header, path, position, batch_size)
            position += batch_size
            if 0 <= replica.end <= expected:
                # The broker may be writing the next batch.
                return
    except CorruptLogError as error:
        what = str(error).removeprefix(f"{path}: ")
        may_be_torn = is_last and not replica.is_running
        if may_be_torn and damage.is_torn_write(files, path, position, size, expected):
            torn = f"the {size - position} bytes from byte {position} on are an unfinished write"
            replica.add_note(path, f"{torn}; the next start of the broker removes them")
        else:
            replica.report_damage(path, what, expected, position)
        return
    if replica.is_running and is_last:
        return
    for position, entry in sorted(entries.items()):
        replica.report_damage(index_path, f"no batch begins at byte {position}", entry, position)
    for offset in sorted(times):
        replica.report_damage(time_index_path, f"no batch ends at {offset}", offset)


def _read_indexes(
    replica: CheckedReplica, files: ReadOnlyFiles, path: str, base_offset: int, *, is_sealed: bool
) -> tuple[dict[int, int], dict[int, int]]:
    """Read the offset index and the time index of a segment. Return ({position: last offset of the
    batch there}, {last offset: timestamp})."""

    def read_index[Index: (OffsetIndex, TimeIndex)](kind: type[Index], suffix: str) -> Index:
        """The index, or an empty one if it is missing or damaged."""
        name = segment_sibling(path, suffix)
        size = files.size(name)
        if size < 0:
            if is_sealed:
                replica.report_damage(name, "is missing")
        elif (index := kind.decode(files.read(name, 0, size))) is not None:
            return index
        else:
            replica.report_damage(name, "is not a valid index")
        return kind()

    offsets = read_index(OffsetIndex, INDEX)
    times = read_index(TimeIndex, TIME_INDEX)
    return (
        {at: base_offset + o for o, at in zip(offsets.offsets, offsets.positions, strict=True)},
        {base_offset + o: time for time, o in zip(times.timestamps, times.offsets, strict=True)},
    )


def _check_id_and_snapshots(
    replica: CheckedReplica, files: ReadOnlyFiles, names: list[str]
) -> None:
    directory = str(replica.tp)
    path = f"{directory}/{METADATA_FILE}"
    try:
        if parse_metadata(files.read(path, 0, 4096)) != replica.topic_id:
            replica.report_damage(path, "has the id of another topic")
    except CorruptLogError as error:
        replica.report_damage(path, str(error))
    if manifest.FILE_NAME in names:
        _check_manifest(replica, files)
    for offset in base_offsets(names, SNAPSHOT):
        path = f"{directory}/{file_name(offset, SNAPSHOT)}"
        try:
            ProducerStates.decode(read_file(files, path))
        except CorruptLogError as error:
            replica.report_damage(path, str(error), offset)


def _check_manifest(replica: CheckedReplica, files: ReadOnlyFiles) -> None:
    directory = str(replica.tp)
    path = f"{directory}/{manifest.FILE_NAME}"
    try:
        found = manifest.read_manifest(files, directory)
    except CorruptLogError as error:
        replica.report_damage(path, str(error))
        return
    if found.history not in (None, replica.history):
        replica.report_damage(
            path, "is from another cluster or from before a snapshot was restored"
        )
    listed_start = found.log_start_offset
    if not replica.is_running and listed_start > replica.start:
        what = f"lacks the log start offset {listed_start} of {directory}; the broker restores it"
        replica.add_note(LOG_STARTS, what)
        replica.start = listed_start


def _read_leader_epochs(
    replica: CheckedReplica, files: ReadOnlyFiles, names: list[str]
) -> LeaderEpochs | None:
    path = f"{replica.tp}/{leader_epochs.FILE_NAME}"
    if leader_epochs.FILE_NAME not in names:
        return None
    try:
        return LeaderEpochs.decode(read_file(files, path))
    except CorruptLogError as error:
        replica.report_damage(path, str(error))
        return None


def base_offsets(names: list[str], suffix: str) -> list[int]:
    """The base offsets in the names of files with this suffix, in ascending order. Other files are
    ignored."""
    stems = (name.removesuffix(suffix) for name in names if name.endswith(suffix))
    return sorted(int(stem) for stem in stems if len(stem) == OFFSET_DIGITS and stem.isdigit())


def segment_sibling(path: str, suffix: str) -> str:
    """Path of another file of the same segment.

    `path` names its log, and `suffix` is the suffix of an index, for example."""
    return path.removesuffix(LOG) + suffix
