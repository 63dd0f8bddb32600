"""Finds the place in the source at which an interrupted copy resumes, when the target has records
beyond the last checkpoint.

Counting these records is not enough, because compaction or retention may have removed some of them
from the source since. So the records of the source are skipped while the target has equal ones.
"""

from __future__ import annotations

from collections import Counter

from kcluster.client_core.admin import Operation, OperationError
from kcluster.tools.copy.checkpoints import OffsetCheckpoints
from kcluster.tools.copy.reading import RangeReader, record_hash
from kcluster.tools.copy.task import TargetMismatch


def foreign_write_error(offset: int) -> OperationError:
    what = f"another program has written to the target, at offset {offset}"
    return TargetMismatch(what, "if these records are not needed, ")


def hashes_after_checkpoint(
    target: RangeReader, checkpoints: OffsetCheckpoints
) -> Operation[Counter[int]]:
    """Return the hashes of the records that the target has beyond the last checkpoint."""
    digests: Counter[int] = Counter()
    first = target.position
    count = 0
    while batch := (yield from target.next_batch()):
        if batch.header.producer_id != checkpoints.producer_id:
            raise foreign_write_error(batch.header.base_offset)
        has_time = not batch.header.is_log_append_time
        for part in batch.parts:
            digests.update(record_hash(record, has_time=has_time) for record in part)
            count += len(part)
    if count + target.absent < target.end - first:  # The rest are markers and aborted records.
        raise foreign_write_error(first + count)
    return digests


def advance_to_resume_offset(
    source: RangeReader, target: RangeReader, checkpoints: OffsetCheckpoints
) -> Operation[None]:
    """Find the source offset that matches the end of the target, and add this checkpoint.

    Both readers begin at the last checkpoint.
    """
    unsaved = yield from hashes_after_checkpoint(target, checkpoints)
    count = target.end - checkpoints.next_target_offset
    kept = unsaved.total()
    if kept:
        position = yield from _skip_equal_records(source, unsaved, count - kept)
    else:
        position = yield from _skip_by_count(source, count)
    if unsaved.total() > source.absent or position - checkpoints.next_source_offset < count:
        first = checkpoints.next_target_offset
        what = f"the target's records from offset {first} on are not those of the source"
        raise TargetMismatch(what)
    if unsaved.total() == kept:
        checkpoints.overtaken += max(source.trimmed - count, 0)
    checkpoints.advance(position, target.end)


def _skip_equal_records(source: RangeReader, unsaved: Counter[int], removed: int) -> Operation[int]:
    """Read past the source's records that the target already has, and return the offset at which to
    resume. `unsaved` has the hashes of those records, and each match is removed from it. Up to
    `removed` other records, which the target has deleted, may lie between them."""
    left = unsaved.total()
    first_other = None
    while part := (yield from source.next_records()):
        for record in part:
            if not unsaved[hashed := record_hash(record)]:
                hashed = record_hash(record, has_time=False)
            if unsaved[hashed]:
                unsaved[hashed] -= 1
                left = left - 1
                first_other = None
                if not left:
                    return record.offset + 1
                continue
            first_other = record.offset if first_other is None else first_other
            if (removed := removed - 1) < 0:
                return first_other
    return source.end if first_other is None else first_other


def _skip_by_count(source: RangeReader, count: int) -> Operation[int]:
    """Return the source's offset after `count` records. The target has deleted all of them, so they
    can only be counted. Offsets that the source lacks count too, so that no record is skipped that
    was not copied."""
    while part := (yield from source.next_records()):
        for record in part:
            if count <= source.absent:
                return record.offset
            count -= 1
    return source.end
