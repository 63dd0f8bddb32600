"""The files by which a broker gives its compactor a job, and receives the outcome.

They are too large for a datagram or a command line. A job is read only once, and an outcome belongs
to a job only if it has the same number.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.core.log.compaction.cleaned_transactions import AbortedRange
from kcluster.core.log.scan import read_file
from kcluster.core.log.segment import INDEX, LOG, TIME_INDEX, file_name
from kcluster.core.turn import Files
from kcluster.errors import CorruptLogError

JOB_FILE: Final = ".kcluster_compaction_job"
OUTCOME_FILE: Final = ".kcluster_compaction_outcome"

CLEANED: Final = ".cleaned"
"""Suffix of the files that a compactor writes. They have no effect until they are renamed."""
SWAP: Final = ".swap"
"""Suffix of complete compacted files. Recovery puts them in place of the segments with the same
offsets, even after a crash."""


class SourceSegment(msgspec.Struct, frozen=True):
    """A segment that is to be compacted."""

    base_offset: int
    end_offset: int
    """The exclusive end offset."""
    size: int
    """The size in bytes."""


class CompactionJob(msgspec.Struct, frozen=True, kw_only=True):
    number: int
    """Identifies the job among the jobs of one broker process."""
    directory: str
    sources: list[SourceSegment]
    """Consecutive segments, from the start of the log."""
    first_dirty_offset: int
    """Exclusive end of the part that is already compacted."""
    wall_ms: int
    delete_retention_ms: int
    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    map_bytes: int
    """Approximate memory for the map of keys."""
    producers: list[int]
    """Ids of the producers whose last batches must be kept."""
    epochs: list[tuple[int, int]]
    """The leader epoch cache, as (epoch, start offset)."""
    aborted: list[AbortedRange] = []
    """The aborted transactions that overlap the segments."""
    keeps_expired: bool = False
    """Whether tombstones and markers stay although their `delete.retention.ms` has passed."""

    @property
    def end_offset(self) -> int:
        return self.sources[-1].end_offset


class MergedSegment(msgspec.Struct, frozen=True):
    """Segments that were merged into one."""

    base_offset: int
    end_offset: int
    size: int
    """Size of the new segment in bytes."""
    sources: list[int]
    """Base offsets of the original segments."""


class CompactionResult(msgspec.Struct, frozen=True, kw_only=True):
    number: int
    groups: list[MergedSegment] = []
    """The segments to replace. Unchanged segments are left out."""
    cleaned_end: int = 0
    """Exclusive end of the part of the log that is compacted after this job."""
    bytes_before: int = 0
    bytes_after: int = 0
    """Total sizes of the sources, and of the segments written for them."""
    records_before: int = 0
    records_after: int = 0
    markers_removed: int = 0
    """How many markers of transactions were removed."""
    removed_end: int = 0
    """`cleaned_end` if a marker or the tombstone of a deleted key was removed, and otherwise 0."""
    damage: str = ""
    """The damage that was found in the log. If there is any, the other fields have no meaning."""


def cleaned_paths(directory: str, base_offset: int) -> tuple[str, str, str]:
    """Return the paths of the `.cleaned` offset index, time index and log, in the order of their
    renaming."""
    stem = f"{directory}/{file_name(base_offset, '')}"
    return stem + INDEX + CLEANED, stem + TIME_INDEX + CLEANED, stem + LOG + CLEANED


def encode_job_or_result(value: CompactionJob | CompactionResult) -> bytes:
    return msgspec.msgpack.encode(value)


def read_job(files: Files) -> CompactionJob:
    """Read the compactor's job from its file. Raises CorruptLogError if the file is missing or
    damaged."""
    return _decode_file(files, JOB_FILE, msgspec.msgpack.Decoder(CompactionJob))


def read_outcome(files: Files) -> CompactionResult:
    """Read the result of a compaction from its file. Raises CorruptLogError if the file is missing
    or damaged."""
    return _decode_file(files, OUTCOME_FILE, msgspec.msgpack.Decoder(CompactionResult))


def _decode_file[T](files: Files, path: str, decoder: msgspec.msgpack.Decoder[T]) -> T:
    try:
        return decoder.decode(read_file(files, path))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptLogError(f"{path}: {error}") from None
