"""Finds the end of one segment at a restart: without a check of all batches, or with it.

Both functions set the sizes and the end of the segment, and return the problem that was found, or
None. The segment then ends before the first invalid batch.
"""

from __future__ import annotations

from kcluster.core.log.index import OFFSET_ENTRY_BYTES, OffsetIndex
from kcluster.core.log.recovery.cases import Case, Finding
from kcluster.core.log.recovery.decisions import RecoveryDecisions
from kcluster.core.log.recovery.epochs import RecoveredEpochs
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import Segment
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_header import Field, last_offset_of, size_of


def find_end_without_scan(
    segment: Segment, epochs: RecoveredEpochs, decisions: RecoveryDecisions
) -> CorruptLogError | None:
    """Find the end of a segment that is known to be durable, by reading only the batch headers from
    its last index entry on. Its last leader epoch is compared with the epoch cache. Returns the
    damage that was found, or None."""
    indexes = segment.indexes
    problem: CorruptLogError | None = None
    size = segment.written_size
    position = 0
    end_offset = segment.base_offset
    epoch = -1
    start = _last_indexed_position(segment)
    lacks_entries = start < 0
    start = max(start, 0)
    try:
        for position, header in segment.headers(start, size):
            if position - start > indexes.interval_bytes:
                lacks_entries = True
            end_offset = last_offset_of(header) + 1
            epoch = header[Field.LEADER_EPOCH]
            position += size_of(header)
    except CorruptLogError as error:
        problem = error
        indexes.has_files = False
    else:
        position = size
    if lacks_entries and indexes.has_files:
        description = f"{indexes.offset_path} was rebuilt: it contradicted the log"
        indexes.has_files = decisions.trusts(Finding(Case.WRONG_INDEX, description))
    segment.unchecked_size = position
    segment.size = segment.written_size = segment.empties_end = position
    segment.end_offset = segment.synced_end = end_offset
    if position:
        indexes.unload()
        if epochs.cache.epoch_of(end_offset - 1) != epoch:
            epochs.rebuild_from_batches(segment)
        if not indexes.has_files:
            indexes.rebuild()
    segment.known_positions[end_offset] = position
    return problem


def _last_indexed_position(segment: Segment) -> int:
    """Return the position of the batch that the last entry of the offset index refers to: 0 without
    an entry, and -1 if the entry is wrong."""
    if not segment.indexes.has_files:
        return 0
    files = segment.files
    path = segment.indexes.offset_path
    tail = files.read(path, max(files.size(path) - OFFSET_ENTRY_BYTES, 0), OFFSET_ENTRY_BYTES)
    index = OffsetIndex.decode(tail)
    if index is None:
        return -1
    if not len(index):
        return 0
    start = index.positions[0]
    try:
        _, header = next(segment.headers(start, segment.written_size))
    except CorruptLogError, StopIteration:
        return -1
    fits = last_offset_of(header) - segment.base_offset == index.offsets[0]
    return start if fits else -1


def scan_segment(
    segment: Segment, epochs: RecoveredEpochs, recovery_point: int
) -> CorruptLogError | None:
    """Check all batches of a segment, and rebuild its indexes and its leader epochs."""
    size = segment.written_size
    segment.clear()
    cache = epochs.cache
    cache.truncate_from_end(segment.base_offset)
    last_epoch = cache.latest
    problem: CorruptLogError | None = None
    batches = checked_batches(segment.files, segment.path, (0, size), segment.base_offset)
    try:
        for position, header in batches:
            epochs.check_batch(segment, position, header, last_epoch)
            epoch = header[Field.LEADER_EPOCH]
            if epoch != last_epoch:
                last_epoch = epoch
                cache.assign(epoch, header[Field.BASE_OFFSET])
            segment.track_batch(
                last_offset_of(header), size_of(header), header[Field.MAX_TIMESTAMP]
            )
            # The batch is already in the file. Otherwise `known_positions` would keep all
            # positions, and `trim_position_cache` would take longer with each small batch.
            segment.written_size = segment.size
            segment.trim_position_cache()
    except CorruptLogError as error:
        problem = error
    segment.written_size = segment.empties_end = segment.size
    durable_end = min(recovery_point, segment.end_offset)
    segment.synced_end = max(durable_end, segment.base_offset)
    return problem
