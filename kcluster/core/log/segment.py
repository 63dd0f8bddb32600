"""A segment: one file of record batches, with its indexes.

    <base offset>.log    complete batches; `segment_indexes.py` and `transaction_index.py` have the
                         other files

`size` includes the batches of the current turn, `written_size` only those that are in the file.
Only written batches are read. `known_positions` has the positions of batches that were appended or
read lately, so that consumers at the end of the log, or in the middle of it, need no index.

Batches from before the restart are checked when they are first read: the CRC, and the offsets and
epochs, which the CRC does not cover (C3). Only the requested range is checked, because checking a
gigabyte takes half a second, in which the broker would do nothing else.
"""

from __future__ import annotations

import zlib
from bisect import bisect_right, insort
from collections.abc import Iterator
from typing import Final

from kcluster.config import LogConfig
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment_indexes import SegmentIndexes
from kcluster.core.log.transaction_index import TransactionIndex
from kcluster.core.turn import Files, Turn
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_header import Field, Header, last_offset_of, size_of
from kcluster.wire.records.batches import HEADER, HEADER_BYTES, MAGIC

KNOWN_POSITIONS: Final = 512
"""Maximum number of batch positions in `Segment.known_positions`."""
WALK_BYTES: Final = 16 << 10
"""How much is read at a time where batches are small. Where batches are larger, only their headers
are read."""
RELATIVE_OFFSET_MAX: Final = 2**31 - 1

LOG = ".log"
INDEX = ".index"
TIME_INDEX = ".timeindex"
TXN_INDEX = ".txnindex"
SNAPSHOT = ".snapshot"
DELETED = ".deleted"


def file_name(offset: int, suffix: str) -> str:
    return f"{offset:020d}{suffix}"


class Segment:
    __slots__ = (
        "_checked",
        "_first_batch_crc",
        "_staged_timestamps",
        "aborted",
        "base_offset",
        "created_ms",
        "empties_end",
        "end_offset",
        "files",
        "indexes",
        "known_positions",
        "path",
        "size",
        "synced_end",
        "unchecked_size",
        "written_size",
    )

    def __init__(
        self, files: Files, directory: str, base_offset: int, config: LogConfig, real_ms: int
    ) -> None:
        self.files = files
        self.base_offset = base_offset
        stem = f"{directory}/{file_name(base_offset, '')}"
        self.path = stem + LOG
        self.indexes = SegmentIndexes(self, stem + INDEX, stem + TIME_INDEX, config)
        self.aborted = TransactionIndex(stem + TXN_INDEX)
        self.created_ms = real_ms
        """When this process first saw the segment, in real time. The segment's age is computed from
        this time when its records have no timestamps."""
        self._checked: list[tuple[int, int]] = []
        """Ranges (start, end) below `unchecked_size` that were checked; disjoint and ascending."""
        self.clear()

    def clear(self) -> None:
        """Make the segment empty."""
        self.size = 0
        self.written_size = 0
        self.synced_end = self.base_offset
        """Exclusive end of the records that are durable."""
        self.unchecked_size = 0
        """Size of the part that an earlier process wrote, and that recovery did not check."""
        self.empties_end = 0
        """Only batches before this position may be empty (see `compaction/cleaning.py`)."""
        self.end_offset = self.base_offset
        """The exclusive end of the records. It includes the batches of the current turn."""
        self._staged_timestamps: list[tuple[int, int]] = []
        """(last offset, max timestamp) of batches that may not be in the file yet."""
        self.known_positions = {self.base_offset: 0}
        """The cached positions of batches, and of the segment's end, by their base offsets."""
        self._first_batch_crc: int | None = None
        self.indexes.clear()
        self.aborted.truncate(0)

    def __repr__(self) -> str:
        return f"Segment({self.path}, {self.base_offset}..{self.end_offset}, {self.size})"

    # --- appending ------------------------------------------------------------------------

    def track_batch(self, last_offset: int, size: int, max_timestamp: int) -> None:
        """Update the segment's size, end offset and indexes for a new batch of `size` bytes. The
        caller writes the batch to the file."""
        position = self.size
        self.indexes.add(position, last_offset, size, max_timestamp)
        if position == self.written_size:
            self._staged_timestamps.clear()
        self._staged_timestamps.append((last_offset, max_timestamp))
        self.size = position = position + size
        self.end_offset = end_offset = last_offset + 1
        self.known_positions[end_offset] = position

    def should_roll(
        self, size: int, last_offset: int, max_timestamp: int, turn: Turn, config: LogConfig
    ) -> bool:
        """Whether a batch of `size` bytes belongs in a new segment (`shouldRoll` in Kafka). Moves
        of the cluster's clock do not count here: see `write_times.has_segment_ms_passed`."""
        if not self.size:
            return False
        if (
            self.size + size > config.segment_bytes
            or last_offset - self.base_offset > RELATIVE_OFFSET_MAX
            or self.indexes.is_full
        ):
            return True
        first = self.indexes.first_timestamp
        if first >= 0 and max_timestamp >= 0:
            waited_ms = max_timestamp - first
        else:
            waited_ms = turn.real_ms - self.created_ms
        if waited_ms <= config.segment_ms - config.segment_jitter_ms:
            return False
        return waited_ms > config.segment_ms - self.jitter_ms(config)

    def jitter_ms(self, config: LogConfig) -> int:
        """Return the time by which this segment rolls before `segment.ms`. It is derived from the
        path, so it differs between partitions, but needs no random numbers."""
        bound = min(config.segment_jitter_ms, config.segment_ms)
        return zlib.crc32(self.path.encode()) % bound if bound else 0

    def truncate(self, size: int, end_offset: int) -> None:
        """Remove the batches from position `size` on. The segment then ends at `end_offset`."""
        if not size:
            self.clear()
            return
        indexes = self.indexes
        indexes.truncate(size, end_offset)
        self.aborted.truncate(end_offset)
        self.size = size
        self.end_offset = end_offset
        self.known_positions = {
            offset: at for offset, at in self.known_positions.items() if at <= size
        }
        self.known_positions[end_offset] = size
        self.written_size = min(self.written_size, size)
        self.synced_end = min(self.synced_end, end_offset)
        self.unchecked_size = min(self.unchecked_size, size)
        self.empties_end = min(self.empties_end, size)
        if indexes.max_timestamp_offset >= end_offset:
            # The time index has the largest timestamp up to its last entry. Read the later batches.
            indexes.restore_append_state(end_position=min(size, self.written_size))
            for last_offset, timestamp in self._staged_timestamps:
                if last_offset < end_offset and timestamp > indexes.max_timestamp:
                    indexes.max_timestamp = timestamp
                    indexes.max_timestamp_offset = last_offset

    def use_compacted_files(self, size: int, end_offset: int) -> None:
        """Use files that the compactor has written and synced, including the indexes."""
        self.size = self.written_size = self.unchecked_size = self.empties_end = size
        self.end_offset = self.synced_end = end_offset
        self.known_positions[end_offset] = size
        self.indexes.has_files = True
        self.indexes.unload()

    def paths(self) -> list[str]:
        """Return the paths of this segment's existing files. The log is the first."""
        indexes = self.indexes
        paths = [self.path]
        if indexes.has_files:
            paths += [indexes.offset_path, indexes.time_path]
        if self.aborted.has_file:
            paths.append(self.aborted.path)
        return paths

    # --- reading --------------------------------------------------------------------------

    def headers(self, position: int, end: int) -> Iterator[tuple[int, Header]]:
        """Yield (position, header) of each batch in the file from `position` to `end`. `position`
        must be the start of a batch. Raises CorruptLogError when a batch is cut short or has a
        wrong offset."""
        read = self.files.read
        unpack_from = HEADER.unpack_from
        chunk = b""
        chunk_start = position
        read_bytes = WALK_BYTES
        base_offset = self.base_offset
        expected = -1 if position else base_offset
        while position < end:
            at = position - chunk_start
            if at + HEADER_BYTES > len(chunk):
                chunk = read(self.path, position, min(read_bytes, end - position))
                chunk_start = position
                at = 0
                if len(chunk) < HEADER_BYTES:
                    raise CorruptLogError(f"{self.path}: the batch at {position} is cut short")
            header: Header = unpack_from(chunk, at)
            size = size_of(header)
            if header[Field.MAGIC_BYTE] != MAGIC or size < HEADER_BYTES or position + size > end:
                raise CorruptLogError(f"{self.path}: there is no batch at {position}")
            offset = header[Field.BASE_OFFSET]
            last_delta = header[Field.LAST_OFFSET_DELTA]
            is_next = offset == expected or (expected < 0 and offset >= base_offset)
            reach = offset - base_offset + last_delta
            if not is_next or not 0 <= last_delta <= reach <= RELATIVE_OFFSET_MAX:
                raise CorruptLogError(f"{self.path}: the batch at {position} has offset {offset}")
            yield position, header
            expected = offset + last_delta + 1
            read_bytes = HEADER_BYTES if size > WALK_BYTES else WALK_BYTES
            position += size

    def first_batch_crc(self) -> int | None:
        """Return the CRC in the header of the first batch, by which the log's manifest recognizes
        the file. Returns None if no batch is written."""
        if self._first_batch_crc is None and self.written_size >= HEADER_BYTES:
            data = self.files.read(self.path, 0, HEADER_BYTES)
            if len(data) == HEADER_BYTES:
                self._first_batch_crc = HEADER.unpack(data)[Field.CRC]
        return self._first_batch_crc

    def find_batch(self, offset: int) -> tuple[int, int]:
        """Return (position, base offset) of the batch that contains `offset`, or of the next batch.
        Without such a batch, return the end of the file. Raises CorruptLogError."""
        position = self.known_positions.get(offset)
        if position is not None:
            return position, offset
        end = self.written_size
        for position, header in self.headers(self.indexes.position_for(offset), end):
            if last_offset_of(header) >= offset:
                self.cache_position(header[Field.BASE_OFFSET], position)
                return position, header[Field.BASE_OFFSET]
        return end, self.end_offset

    def last_batch_boundary(self, start: int, end: int) -> tuple[int, int]:
        """Return (position, offset) of the last batch boundary between the file positions `start`
        (exclusive) and `end` (inclusive). If the first batch reaches beyond `end`, return the end
        of that batch."""
        walk = self.indexes.last_indexed_position(end, start)
        for position, header in self.headers(walk, self.written_size):
            if position + size_of(header) > end:
                if position > start:
                    self.cache_position(header[Field.BASE_OFFSET], position)
                    return position, header[Field.BASE_OFFSET]
                following = last_offset_of(header) + 1
                self.cache_position(following, position + size_of(header))
                return position + size_of(header), following
        return self.written_size, self.end_offset

    def find_staged_batch(self, offset: int) -> tuple[int, int] | None:
        """Return (position, base offset) of the batch that contains `offset` and is not written
        yet."""
        written = self.written_size
        staged = [
            start for start, at in self.known_positions.items() if start <= offset and at >= written
        ]
        return (self.known_positions[max(staged)], max(staged)) if staged else None

    def cache_position(self, offset: int, position: int) -> None:
        self.known_positions[offset] = position
        self.trim_position_cache()

    def trim_position_cache(self) -> None:
        if len(self.known_positions) > KNOWN_POSITIONS:
            # Batches that are not written yet can only be found here.
            written = self.written_size
            self.known_positions = {
                offset: at for offset, at in self.known_positions.items() if at >= written
            }

    # --- checking -------------------------------------------------------------------------

    def is_range_verified(self, start: int, end: int) -> bool:
        """Whether the batches in the bytes [start, end) have been checked for damage, or need no
        such check."""
        end = min(end, self.unchecked_size)
        if start >= end:
            return True
        number = bisect_right(self._checked, (start, self.unchecked_size)) - 1
        return number >= 0 and self._checked[number][1] >= end

    def verify_batches(self, start: int, end: int, base_offset: int, epochs: LeaderEpochs) -> None:
        """Check the batches in the bytes [start, end); the first has `base_offset`. Raises
        CorruptLogError."""
        for _ in checked_batches(self.files, self.path, (start, end), base_offset, epochs):
            pass
        ranges = self._checked
        insort(ranges, (start, end))
        merged = ranges[:1]
        for low, high in ranges[1:]:
            if low <= merged[-1][1]:
                merged[-1] = (merged[-1][0], max(high, merged[-1][1]))
            else:
                merged.append((low, high))
        self._checked = merged
