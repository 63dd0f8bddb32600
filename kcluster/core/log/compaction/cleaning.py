"""Compacts segments: for each key, only the last record stays. Runs in the compactor process.

    pass 1   read the dirty part, and note the last offset of each key, as far as the memory allows;
             find the last batches of each producer
    pass 2   read all segments, and copy, shorten or leave out each batch. Small segments are merged

A record stays if it is the last one of its key. A tombstone (a record without a value) stays for
another `delete.retention.ms` after the first pass that has seen it, so that slow consumers receive
it. Its batch then has this deadline in place of the base timestamp (KIP-534). Records without a key
are removed. Unreadable records are copied unchanged. `cleaned_transactions` has the rules for
transactions.

Offsets have no gaps, not even in a compacted log, so that missing segments are always noticed. A
batch that loses some records keeps its first and last offset, as in Kafka. Consecutive batches of
one leader epoch that lose all records become one *empty batch*, which has only a header. Kafka uses
such batches for the last batch of a producer, and all clients skip them.

    before   [k1 k2] [k1 k3] [k2] [k2 k1] | ...        after   [----- empty -----] [k2 k1] | ...
              0   1   2   3   4    5  6                          0               4   5  6

The last batches of each producer stay, too, if need be without records, so that the state of the
producers can still be computed from the log (INV-14). Each replica compacts its own log below its
high watermark. Two replicas may differ in which old records they still have, but never in content.

`run_compactor` yields disk operations. Its caller carries out each one before it requests the next.
All batches are checked before they are copied, because a copy of damaged data would get a valid
CRC.

Sources: Kafka's LogCleaner and Cleaner, KIP-354 (max.compaction.lag.ms), KIP-534 (tombstones).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Generator, Iterator
from typing import Final

import msgspec

from kcluster.config import LONG_MAX, LogConfig
from kcluster.core.log.compaction.cleaned_transactions import CleanedTransactions
from kcluster.core.log.compaction.job_files import (
    OUTCOME_FILE,
    CompactionJob,
    CompactionResult,
    MergedSegment,
    SourceSegment,
    cleaned_paths,
    encode_job_or_result,
    read_job,
)
from kcluster.core.log.index import OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.producers import BATCHES_KEPT
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import (
    INDEX,
    LOG,
    RELATIVE_OFFSET_MAX,
    TIME_INDEX,
    Segment,
    file_name,
)
from kcluster.core.turn import (
    Append,
    Buffer,
    DiskOperation,
    Files,
    Replace,
    Sync,
    Turn,
)
from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.wire.records.batch_header import Field, Header, last_offset_of, size_of
from kcluster.wire.records.batch_rewriting import (
    RecordLocation,
    RecordWalker,
    empty_batch,
    rebuild_batch,
)
from kcluster.wire.records.batches import (
    CONTROL,
    DELETE_HORIZON,
    HEADER,
    HEADER_BYTES,
    TRANSACTIONAL,
)

ENTRY_BYTES: Final = 150
"""Memory for one key beside its own bytes: a dict entry and two objects."""

WRITE_BYTES: Final = 1 << 18
"""How much is collected before it is written. Larger writes would delay other processes."""

Operations = Iterator[DiskOperation]


def run_compactor(files: Files) -> Operations:
    """Yield the disk operations of one compactor run, which reads the job, compacts, and writes the
    outcome."""
    job = read_job(files)
    try:
        outcome = yield from compact_segments(job, files)
    except CorruptLogError as error:
        outcome = CompactionResult(number=job.number, damage=str(error))
    yield Replace(OUTCOME_FILE, encode_job_or_result(outcome), durable=True)


def compact_segments(
    job: CompactionJob, files: Files
) -> Generator[DiskOperation, None, CompactionResult]:
    """Yield the disk operations that compact a job's segments, and return the result. Raises
    CorruptLogError when the log is damaged."""
    return Cleaner(job, files).run()


class Cleaner:
    def __init__(self, job: CompactionJob, files: Files) -> None:
        self.job = job
        self.files = files
        self.epochs = LeaderEpochs()
        for epoch, start in job.epochs:
            self.epochs.assign(epoch, start)
        self.latest: dict[bytes, int] = {}
        """Last offset of each key in the dirty part."""
        self.mapped_end = job.first_dirty_offset
        """Exclusive end of the part whose keys are in `latest`. Later records all stay."""
        self.remaining: list[int] = []
        """The offsets in `latest`, in ascending order."""
        self.unreadable: set[int] = set()
        """Base offsets of batches in the dirty part whose records cannot be read."""
        self.kept_bases: set[int] = set()
        """Base offsets of the last batches of each producer."""
        self.records_before = self.records_after = 0
        self.transactions = CleanedTransactions(job.aborted)
        self.markers_removed = 0
        self.has_removed_tombstones = False
        self.delete_horizon_ms = min(job.wall_ms + job.delete_retention_ms, LONG_MAX)
        """The deadline for the tombstones and unneeded markers that this run is the first to see.
        They may be removed from then on."""

    def run(self) -> Generator[DiskOperation, None, CompactionResult]:
        self._build_offset_map()
        sources = [s for s in self.job.sources if s.base_offset < self.mapped_end]
        groups: list[MergedSegment] = []
        bytes_before = sum(source.size for source in sources)
        bytes_after = 0
        while sources:
            output = CleanedSegment(self.job, self.files, sources[0].base_offset)
            yield from output.create_file()
            members: list[SourceSegment] = []
            is_changed = False
            while sources and (not members or output.has_room_for(sources[0])):
                members.append(sources.pop(0))
                is_changed |= yield from self._rewrite_segment(members[-1], output)
            yield from output.finish()
            is_changed |= output.joined or len(members) > 1
            assert output.segment.end_offset == members[-1].end_offset, output.segment
            bytes_after += output.segment.size
            if is_changed:
                bases = [source.base_offset for source in members]
                merged = output.segment
                groups.append(MergedSegment(bases[0], merged.end_offset, merged.size, bases))
        has_removed = self.markers_removed or self.has_removed_tombstones
        return CompactionResult(
            number=self.job.number,
            groups=groups,
            cleaned_end=self.mapped_end,
            bytes_before=bytes_before,
            bytes_after=bytes_after,
            records_before=self.records_before,
            records_after=self.records_after,
            markers_removed=self.markers_removed,
            removed_end=self.mapped_end if has_removed else 0,
        )

    def _batch_headers(self, source: SourceSegment) -> Iterator[tuple[int, Header]]:
        path = _source_path(self.job, source)
        return checked_batches(self.files, path, (0, source.size), source.base_offset, self.epochs)

    def _read_batch(self, source: SourceSegment, position: int, header: Header) -> bytes:
        path = _source_path(self.job, source)
        size = size_of(header)
        data = self.files.read(path, position, size)
        if len(data) != size:
            raise CorruptLogError(f"{path}: the batch at {position} is cut short")
        return data

    # --- pass 1 ---------------------------------------------------------------------------

    def _build_offset_map(self) -> None:
        active = set(self.job.producers)
        last: dict[int, tuple[int, deque[int]]] = {}
        """{producer id: (epoch, base offsets of its last batches)}"""
        last_markers: dict[int, int] = {}
        """{producer id: offset of its last marker}"""
        room = self.job.map_bytes
        for source in self.job.sources:
            end = source.base_offset
            for position, header in self._batch_headers(source):
                end = last_offset_of(header) + 1
                if header[Field.ATTRIBUTES] & TRANSACTIONAL and header[Field.RECORD_COUNT]:
                    self.transactions.observe_batch(header)
                producer_id = header[Field.PRODUCER_ID]
                epoch = header[Field.PRODUCER_EPOCH]
                if producer_id in active and header[Field.ATTRIBUTES] & CONTROL:
                    last_markers[producer_id] = header[Field.BASE_OFFSET]
                elif producer_id in active:
                    if producer_id not in last or last[producer_id][0] != epoch:
                        last[producer_id] = epoch, deque(maxlen=BATCHES_KEPT)
                    last[producer_id][1].append(header[Field.BASE_OFFSET])
                if end > self.mapped_end and room > 0:
                    room -= self._map_keys(source, position, header)
                    self.mapped_end = end
            if end != source.end_offset:
                path = _source_path(self.job, source)
                raise CorruptLogError(f"{path} ends at {end}, not at {source.end_offset}")
        self.kept_bases = {base for _, bases in last.values() for base in bases}
        self.kept_bases.update(last_markers.values())
        self.remaining = sorted(self.latest.values())

    def _map_keys(self, source: SourceSegment, position: int, header: Header) -> int:
        """Add the keys of one batch to the offset map. Returns how much memory that takes, in
        bytes."""
        has_keys = header[Field.RECORD_COUNT] and not header[Field.ATTRIBUTES] & CONTROL
        if not has_keys or self.transactions.is_aborted(header):
            return 0
        latest = self.latest
        base_offset = header[Field.BASE_OFFSET]
        cost = 0
        # Read all records first. If one is unreadable, the batch stays and replaces no other
        # records.
        last_of_batch: dict[bytes, int] = {}
        try:
            for _, walked in RecordWalker(header, self._read_batch(source, position, header)):
                for _, _, _, delta, key, _ in walked:
                    if key is not None:
                        last_of_batch[key] = base_offset + delta
        except RemoteProtocolError:
            self.unreadable.add(base_offset)
            return 0
        for key, offset in last_of_batch.items():
            if key not in latest:
                cost += ENTRY_BYTES + len(key)
            latest[key] = offset
        return cost

    # --- pass 2 ---------------------------------------------------------------------------

    def _rewrite_segment(
        self, source: SourceSegment, output: CleanedSegment
    ) -> Generator[DiskOperation, None, bool]:
        """Add the remaining part of `source` to `output`. Returns whether any batch has changed."""
        is_changed = False
        for position, header in self._batch_headers(source):
            count = header[Field.RECORD_COUNT]
            self.records_before += count
            data: bytes | None = None
            keeps_header = header[Field.BASE_OFFSET] in self.kept_bases
            if not keeps_header and self._is_batch_superseded(header):
                is_changed = True
                count = 0
            elif count or keeps_header:
                data = batch = self._read_batch(source, position, header)
                is_mapped = last_offset_of(header) < self.mapped_end
                if header[Field.ATTRIBUTES] & CONTROL:
                    data, count = self._filter_marker(header, batch)
                elif self.transactions.is_aborted(header):
                    data = None
                    count = 0
                elif count and is_mapped:
                    data, count = self._filter_batch(header, batch)
                if data is None and keeps_header:
                    data = _without_records(header)
                is_changed |= data is not batch
            else:
                is_changed |= header[Field.PRODUCER_ID] >= 0
            self.records_after += count
            if data is None:
                output.drop_batch(header)
            else:
                output.add(header, data)
            if output.waiting_bytes >= WRITE_BYTES:
                yield from output.write_buffered()
        return is_changed

    def _is_batch_superseded(self, header: Header) -> bool:
        """Whether all records of a batch are replaced by later ones, as is true for most offset
        commits. Such a batch need not be read again."""
        first = header[Field.BASE_OFFSET]
        last = last_offset_of(header)
        has_keys = header[Field.RECORD_COUNT] and not header[Field.ATTRIBUTES] & CONTROL
        if not has_keys or first in self.unreadable:
            return False
        if not self.job.first_dirty_offset <= last < self.mapped_end:
            return False
        at = bisect_left(self.remaining, first)
        return at == len(self.remaining) or self.remaining[at] > last

    def _filter_batch(self, header: Header, batch: bytes) -> tuple[bytes | None, int]:
        """Remove the obsolete records from a batch. Returns the remaining batch (None if nothing
        remains) and the number of its records."""
        has_horizon = bool(header[Field.ATTRIBUTES] & DELETE_HORIZON)
        is_over = has_horizon and self._has_expired(header)
        walk = RecordWalker(header, batch)
        count = 0
        has_tombstone = False
        try:
            for _, walked in walk:
                retained = self._retained_records(header, walked, is_over)
                count += len(retained)
                has_tombstone = has_tombstone or not all(has_value for *_, has_value in retained)
        except RemoteProtocolError:
            # The CRC is correct, so the producer has sent the batch like this. Its keys are
            # unknown.
            return batch, header[Field.RECORD_COUNT]
        if not count:
            return None, 0
        new_horizon = self.delete_horizon_ms if has_tombstone and not has_horizon else None
        if new_horizon is None and count == header[Field.RECORD_COUNT]:
            return batch, count
        parts = ((body, self._retained_records(header, walked, is_over)) for body, walked in walk)
        return rebuild_batch(header, parts, new_horizon), count

    def _filter_marker(self, header: Header, batch: bytes) -> tuple[bytes | None, int]:
        """Decide whether a control batch stays. Returns the batch or None, and the number of its
        records."""
        base_offset = header[Field.BASE_OFFSET]
        attributes = header[Field.ATTRIBUTES]
        is_needed = base_offset in self.transactions.needed_markers
        if not attributes & TRANSACTIONAL or is_needed or base_offset in self.kept_bases:
            return batch, header[Field.RECORD_COUNT]
        if not attributes & DELETE_HORIZON:
            rebuilt = rebuild_batch(header, RecordWalker(header, batch), self.delete_horizon_ms)
            return rebuilt, header[Field.RECORD_COUNT]
        if not self._has_expired(header):
            return batch, header[Field.RECORD_COUNT]
        self.markers_removed += 1
        return None, 0

    def _has_expired(self, header: Header) -> bool:
        """Whether the tombstones or the marker of a batch with a delete horizon may be removed."""
        return self.job.wall_ms >= header[Field.BASE_TIMESTAMP] and not self.job.keeps_expired

    def _retained_records(
        self, header: Header, records: list[RecordLocation], drops_tombstones: bool
    ) -> list[RecordLocation]:
        """Return the records that compaction keeps. `drops_tombstones` means that the batch's
        tombstones have expired."""
        latest = self.latest
        base_offset = header[Field.BASE_OFFSET]
        retained = []
        for record in records:
            _, _, _, offset_delta, key, has_value = record
            if key is None or base_offset + offset_delta < latest.get(key, -1):
                continue
            if drops_tombstones and not has_value:
                self.has_removed_tombstones = True
            else:
                retained.append(record)
        return retained


def _without_records(header: Header) -> bytes:
    """Build an empty batch with the offsets and the producer data of `header`."""
    producer = header[Field.PRODUCER_ID], header[Field.PRODUCER_EPOCH], header[Field.BASE_SEQUENCE]
    return empty_batch(
        header[Field.BASE_OFFSET],
        last_offset_of(header),
        header[Field.LEADER_EPOCH],
        header[Field.MAX_TIMESTAMP],
        attributes=header[Field.ATTRIBUTES],
        producer=producer,
    )


def _source_path(job: CompactionJob, source: SourceSegment) -> str:
    return f"{job.directory}/{file_name(source.base_offset, LOG)}"


class EmptiedBatchRange(msgspec.Struct):
    """Consecutive batches of one leader epoch that lose all records."""

    base_offset: int
    last_offset: int
    leader_epoch: int
    max_timestamp: int


class CleanedSegment:
    """A compacted segment that is being written."""

    def __init__(self, job: CompactionJob, files: Files, base_offset: int) -> None:
        config = LogConfig(
            index_interval_bytes=job.index_interval_bytes,
            segment_index_bytes=job.segment_index_bytes,
        )
        self._job = job
        self._files = files
        self.segment = Segment(files, job.directory, base_offset, config, job.wall_ms)
        """A segment in memory, which is used only to build the indexes."""
        self.paths = cleaned_paths(job.directory, base_offset)
        self.waiting_bytes = 0
        self.joined = False
        """Whether an empty batch has replaced more than one batch."""
        self._waiting: list[Buffer] = []
        self._run: EmptiedBatchRange | None = None

    def create_file(self) -> Operations:
        # An earlier compactor may have left a longer file.
        yield Replace(self.paths[2], b"")

    def has_room_for(self, source: SourceSegment) -> bool:
        """Whether `source` fits into this segment, even if no record of it is removed. Merging
        avoids many small segments. Kafka compares the sizes before compaction instead."""
        job = self._job
        segment = self.segment
        stem = f"{job.directory}/{file_name(source.base_offset, '')}"
        offset_bytes = OFFSET_ENTRY_BYTES * (len(segment.indexes.offset_index) + 1)
        time_bytes = TIME_ENTRY_BYTES * (len(segment.indexes.time_index) + 2)
        return (
            segment.size + HEADER_BYTES + source.size <= job.segment_bytes
            and offset_bytes + self._files.size(stem + INDEX) <= job.segment_index_bytes
            and time_bytes + self._files.size(stem + TIME_INDEX) <= job.segment_index_bytes
            and source.end_offset - 1 - segment.base_offset <= RELATIVE_OFFSET_MAX
        )

    def add(self, header: Header, data: bytes) -> None:
        """Append a batch to the compacted segment. `data` is what compaction has left of the batch
        with this `header`."""
        self._append_empty_batch()
        # Compaction may have changed the largest timestamp, so it is read from `data`.
        max_timestamp = HEADER.unpack_from(data)[Field.MAX_TIMESTAMP]
        self._append(data, last_offset_of(header), max_timestamp)

    def drop_batch(self, header: Header) -> None:
        base_offset = header[Field.BASE_OFFSET]
        last_offset = last_offset_of(header)
        epoch = header[Field.LEADER_EPOCH]
        max_timestamp = header[Field.MAX_TIMESTAMP]
        run = self._run
        if (
            run is not None
            and run.leader_epoch == epoch
            and last_offset - run.base_offset <= RELATIVE_OFFSET_MAX
        ):
            run.last_offset = last_offset
            run.max_timestamp = max(run.max_timestamp, max_timestamp)
            self.joined = True
        else:
            self._append_empty_batch()
            self._run = EmptiedBatchRange(base_offset, last_offset, epoch, max_timestamp)

    def _append_empty_batch(self) -> None:
        run = self._run
        self._run = None
        if run is not None:
            data = empty_batch(
                run.base_offset, run.last_offset, run.leader_epoch, run.max_timestamp
            )
            self._append(data, run.last_offset, run.max_timestamp)

    def _append(self, data: bytes, last_offset: int, max_timestamp: int) -> None:
        segment = self.segment
        segment.track_batch(last_offset, len(data), max_timestamp)
        # The batch counts as written, so that its position need not be kept in memory.
        segment.written_size = segment.size
        segment.trim_position_cache()
        self._waiting.append(data)
        self.waiting_bytes += len(data)

    def write_buffered(self) -> Operations:
        buffers = self._waiting
        size = self.waiting_bytes
        if buffers:
            self._waiting = []
            self.waiting_bytes = 0
            yield Append(self.paths[2], self.segment.size - size, NOBODY, buffers, size)

    def finish(self) -> Operations:
        """Write the remaining batches and the indexes of the compacted segment, and sync its log
        file."""
        self._append_empty_batch()
        yield from self.write_buffered()
        offsets, times = self.segment.indexes.encode()
        yield Replace(self.paths[0], offsets)
        yield Replace(self.paths[1], times)
        yield Sync(self.paths[2], 0)


class NoAppendOwner:
    """A placeholder for the `AppendOwner` that each `Append` needs. It is never called,
    because the compactor process handles write errors itself."""

    def on_written(self, turn: Turn, append: Append) -> None:
        raise AssertionError("a compactor has no turns")

    def on_write_failed(self, turn: Turn, append: Append, errno: int) -> None:
        raise AssertionError("a compactor has no turns")


NOBODY: Final = NoAppendOwner()
