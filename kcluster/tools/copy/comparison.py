"""Compares a partition in the source and the target: timestamps, keys, headers and values.

Batches with equal bytes are not decoded. Retention and compaction go on in the source during a
copy, and in the target after it. So either may lack a record, but only where it lacks an offset.
Compaction removes a record because a later one has its key. If the source no longer has that key at
all, the key was deleted, and the target has to have the tombstone.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from kcluster.basics.wording import pluralize
from kcluster.client_core.admin import Operation, OperationError
from kcluster.client_core.partition_apis import LIST, LIST_COMMITTED
from kcluster.client_core.partition_requests import LATEST
from kcluster.tools.copy.partition import PartitionCopy
from kcluster.tools.copy.reading import CommittedBatch, RangeReader, record_hash
from kcluster.tools.copy.task import TargetMismatch
from kcluster.wire.records.batches import HEADER_BYTES, Record

KEYS_MAX: Final = 500_000
"""The comparison of a partition remembers at most so many keys that may have been deleted."""


class _RecordCursor:
    def __init__(self, reader: RangeReader) -> None:
        self.reader = reader
        self.records: deque[Record] = deque()
        self.batch: CommittedBatch | None = None
        """The next batch, as long as none of its records is decoded."""
        self.excused = 0
        """How many records of the other side were skipped, because this side has removed them."""
        self._parts: Iterator[list[Record]] = iter(())
        self._digests: set[int] | None = None

    @property
    def may_have_removed_record(self) -> bool:
        return self.excused < self.reader.absent

    def read_next(self, *, decodes: bool) -> Operation[None]:
        """Buffer the next records of the partition. If `decodes` is false, the next batch may stay
        undecoded. At the end of the partition, nothing is buffered."""
        while not self.records:
            if (part := next(self._parts, None)) is not None:
                self.records = deque(part)
                self._digests = None
                continue
            self.batch = self.batch or (yield from self.reader.next_batch())
            if self.batch is None or not decodes:
                return
            self._parts = self.batch.parts
            self.batch = None

    def has_buffered(self, record: Record) -> bool:
        if self._digests is None:
            self._digests = set(map(record_hash, self.records))
        return record_hash(record) in self._digests


def _are_same_batch(batch: CommittedBatch | None, other: CommittedBatch | None) -> bool:
    return (
        batch is not None
        and other is not None
        and batch.is_whole
        and other.is_whole
        and batch.header.base_timestamp == other.header.base_timestamp
        and batch.header.compression == other.header.compression
        and bytes(batch.data[HEADER_BYTES:]) == bytes(other.data[HEADER_BYTES:])
    )


def _differing_field(record: Record, other: Record) -> str:
    if record.value != other.value:
        return "value"
    if record.key != other.key:
        return "key"
    if record.timestamp != other.timestamp:
        return "timestamp"
    return "" if record.headers == other.headers else "headers"


class PartitionComparison:
    def __init__(self, copy: PartitionCopy) -> None:
        checkpoints = copy.checkpoints
        assert checkpoints is not None
        self._copy = copy
        self._first = checkpoints.sources[0]
        self._target_end = checkpoints.next_target_offset
        self.total = checkpoints.next_source_offset - self._first
        self.done = 0
        """`total` and `done` count offsets of the source."""
        self._checkpoints = checkpoints
        self._compacted: dict[int, int] = {}
        """The target's offsets of the records that the source has compacted, by the hashes of their
        keys. A later tombstone in the target removes its key."""

    def run(self) -> Operation[None]:
        """Compare the source's records with the target's, and raise `OperationError` at the first
        difference."""
        copy = self._copy
        source = _RecordCursor(copy.source_reader(self._first, self._first + self.total))
        target = _RecordCursor(copy.target_reader(self._checkpoints.targets[0], self._target_end))
        deleted = 0
        while True:
            self.done = source.reader.position - self._first
            yield from source.read_next(decodes=False)
            yield from target.read_next(decodes=False)
            if _are_same_batch(source.batch, target.batch):
                source.batch = target.batch = None
                continue
            yield from source.read_next(decodes=True)
            yield from target.read_next(decodes=True)
            source_records = source.records
            target_records = target.records
            if not source_records and not target_records:
                break
            if (
                not source_records
                or not target_records
                or _differing_field(source_records[0], target_records[0])
            ):
                is_trimmed = target.reader.absent == target.reader.trimmed
                first = target_records[0] if target_records else None
                if _skip_removed_record(source, target):
                    deleted += is_trimmed
                elif first is not None:
                    yield from self._remember_compacted_key(first, source.reader.log_start)
            while (
                source_records
                and target_records
                and not _differing_field(source_records[0], target_records[0])
            ):
                source_records.popleft()
                target_records.popleft()
        if deleted:
            raise OperationError(
                f"the target has deleted its first {target.reader.trimmed:,} copied records, of"
                f" which the source still has {deleted:,}",
                "look at retention.ms and retention.bytes of the topic in the target",
            )
        yield from self._check_missed_tombstones(most=0)
        end = (yield copy.target.submit(LIST, copy.tp, LATEST)).offset
        if end > self._target_end and copy.is_certain:
            raise OperationError(
                f"the target has records from offset {self._target_end} on that this process has"
                " not written",
                "another program or a second copy writes to the topic",
            )

    def _remember_compacted_key(self, record: Record, log_start: int) -> Operation[None]:
        """Remember the key of a target record that the source's compaction has removed.

        Records removed by retention are ignored.
        """
        if record.key is None or record.offset < self._checkpoints.target_upper_bound(log_start):
            return
        if record.value is None:
            self._compacted.pop(hash(record.key), None)
            return
        self._compacted[hash(record.key)] = record.offset
        if len(self._compacted) >= KEYS_MAX:
            # Tombstones may follow for the keys that remain, so the check has to allow some keys.
            yield from self._check_missed_tombstones(most=KEYS_MAX // 2)

    def _check_missed_tombstones(self, *, most: int) -> Operation[None]:
        """Check that the target has no keys that the source has deleted.

        The candidates are the keys whose records the source has compacted. Drop each candidate that
        the source still has, and raise `OperationError` if more than `most` candidates remain.
        """
        copy = self._copy
        keys = self._compacted
        if not keys:
            return
        end = (yield copy.source.submit(LIST_COMMITTED, copy.tp, LATEST)).offset
        reader = copy.source_reader(self._first, end)
        while keys:
            part = yield from reader.next_records()
            if not part:
                break
            for record in part:
                keys.pop(hash(record.key), None)
        if len(keys) > most:
            raise TargetMismatch(
                f"the target has {pluralize(len(keys), 'key')} that the source has deleted, the"
                f" first at offset {min(keys.values())}; compaction has removed the tombstones"
                " before they were copied"
            )


def _skip_removed_record(source: _RecordCursor, target: _RecordCursor) -> bool:
    """Resolve a mismatch by skipping the next record of one cluster, if retention or compaction may
    have removed it from the other. Return whether the skipped record is the source's. Raises
    OperationError if no removal explains the mismatch."""
    source_record = source.records[0] if source.records else None
    target_record = target.records[0] if target.records else None
    skips_ours = source_record is not None and target.may_have_removed_record
    skips_theirs = target_record is not None and source.may_have_removed_record
    if source_record is not None and target_record is not None and skips_ours and skips_theirs:
        skips_ours = source.has_buffered(target_record) or (
            not target.has_buffered(source_record)
            and source_record.timestamp < target_record.timestamp
        )
    if skips_ours or skips_theirs:
        (source if skips_ours else target).records.popleft()
        (target if skips_ours else source).excused += 1
        return skips_ours
    if target_record is None:
        assert source_record is not None
        text = f"the target lacks the source's records from offset {source_record.offset} on"
    elif source_record is None:
        text = f"the source lacks the target's records from offset {target_record.offset} on"
    else:
        offsets_text = (
            f"offset {source_record.offset} of the source"
            f" and offset {target_record.offset} of the target"
        )
        text = f"{offsets_text} differ in their {_differing_field(source_record, target_record)}"
    raise TargetMismatch(text)
