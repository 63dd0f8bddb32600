"""The controller's metadata log. A change is synced to disk before it takes effect (INV-17).

    append(records)   adds one batch for each decision of the controller to the turn
    start_sync        the batches are written: starts a sync, unless one is running
    on_synced         commits what had been written when the sync started; records that were
                      written later share the next sync (group commit)
    load              reads the newest undamaged snapshot, then the records after it

There are two images. The controller's image has all records that the controller has decided. The
`image` of this class has only committed records. Only `image` is sent to other processes and
written to snapshots.

The log keeps two snapshots, and all records since the older snapshot, so that a damaged snapshot
loses nothing. It also keeps the latest committed records in memory, for brokers that have to catch
up. A disk error stops the process, because the controller must not decide what it cannot store. A
failed fsync is not repeated: the kernel has marked the pages as clean.

After each sync, the committed offset is written to a small file, before other processes receive
the records. The log must reach at least to that offset, otherwise it has lost its end. After a
SIGKILL the file is complete; after a power failure it may contain an older offset, which is safe.
Brokers note the same offset in their own directories (`offset_files.py`), which shows when this
whole directory is missing or old.

The records that `load` reads count as committed only after another sync: the previous process may
have exited between its write and its sync.

Source: KIP-630 (snapshots).
"""

from __future__ import annotations

from collections import deque
from itertools import islice

import msgspec

from kcluster.basics.entry_names import Entry, is_file_name
from kcluster.basics.limits import LIMITS
from kcluster.core.metadata import records as r
from kcluster.core.metadata import segments, snapshot
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.offset_files import encode_offset, read_offset
from kcluster.core.traces import Warned, WarningKind
from kcluster.core.turn import (
    Append,
    Delete,
    Files,
    Replace,
    Sync,
    SyncCompleted,
    Truncate,
    Turn,
)
from kcluster.errors import CorruptLogError, DiskError

DIRECTORY = "__cluster_metadata-0"

COMMITTED_FILE = "committed-offset"


class MetadataLog(msgspec.Struct, eq=False):
    files: Files
    leader_epoch: int
    """Leader epoch of the batches: the incarnation of the controller."""
    directory: str = DIRECTORY
    snapshot_records: int = LIMITS.metadata_snapshot_records
    tail_records: int = LIMITS.metadata_tail_records
    image: ClusterImage = msgspec.field(default_factory=ClusterImage)
    """The state of the cluster at `committed_offset`."""
    end_offset: int = 0
    """Offset of the next record. Records below it may not be committed yet."""
    committed_offset: int = 0
    """Exclusive end of the committed records. Invariant: committed_offset <= end_offset."""
    snapshot_offset: int = 0
    """`next_offset` of the newest snapshot; 0 without one."""
    _previous_snapshot: int = 0
    _segments: list[int] = []
    """Base offsets in ascending order; the last segment is the active one."""
    _size: int = 0
    """Size of the active segment in bytes, including batches of the current turn."""
    _rolls: bool = False
    """Whether the next batch begins a new segment. It does so only when all records are
    committed."""
    _tail: deque[r.Record] = msgspec.field(default_factory=deque)
    _tail_offset: int = 0
    """Offset of the first record in `_tail`. The last one has the offset `end_offset - 1`."""
    _unsynced: dict[str, None] = {}
    """Paths written since the last sync was started. A dict, to keep their order."""
    _syncs_under_way: int = 0
    _sync_target: int = 0
    """The committed offset after the running syncs have ended."""

    @property
    def _committed_offset_path(self) -> str:
        return f"{self.directory}/{COMMITTED_FILE}"

    # --- append and commit ----------------------------------------------------------------

    def append(self, turn: Turn, records: list[r.Record]) -> None:
        """Append the records of one controller decision to the metadata log, as one batch. The
        first gets the offset `end_offset`. They are committed by a later sync."""
        assert records, "a decision without records makes no batch"
        if not self._segments or (self._rolls and self.committed_offset == self.end_offset):
            self._segments.append(self.end_offset)
            self._size = 0
            self._rolls = False
        batch = segments.encode_batch(
            records, self.end_offset, self.leader_epoch, self.committed_offset, turn.wall_ms
        )
        turn.append_to_file(self._segment_path(self._segments[-1]), self._size, self, batch)
        self._size += len(batch)
        self.end_offset += len(records)
        self._tail.extend(records)

    def on_written(self, turn: Turn, append: Append) -> None:
        if append.path == self._committed_offset_path:
            return
        self._unsynced[append.path] = None

    def on_write_failed(self, turn: Turn, append: Append, errno: int) -> None:
        raise DiskError(errno, append.path, "append to the metadata log")

    def start_sync(self, turn: Turn) -> None:
        """Start a sync of the written files, unless one is running. Call this when all writes of
        the turn have ended."""
        if self._syncs_under_way or not self._unsynced or turn.disk:
            return
        self._sync_target = self.end_offset
        self._syncs_under_way = len(self._unsynced)
        for path in self._unsynced:
            turn.disk.append(Sync(path, self._sync_target))
        self._unsynced = {}

    def on_synced(self, turn: Turn, event: SyncCompleted) -> None:
        if event.errno:
            raise DiskError(event.errno, event.path, "sync of the metadata log")
        assert self._syncs_under_way > 0, "a sync that was not requested has ended"
        self._syncs_under_way -= 1
        if self._syncs_under_way:
            return
        start = self.committed_offset - self._tail_offset
        for record in islice(self._tail, start, self._sync_target - self._tail_offset):
            self.image.replay(record)
        self.committed_offset = self.image.next_offset = self._sync_target
        content = encode_offset(self.committed_offset)
        turn.append_to_file(self._committed_offset_path, 0, self, content)
        while self.committed_offset - self._tail_offset > self.tail_records:
            self._tail.popleft()
            self._tail_offset += 1

    def records_since(self, first_offset: int) -> list[r.Record] | None:
        """Return the committed records from `first_offset` on, or None if they are no longer in
        memory."""
        if not self._tail_offset <= first_offset <= self.committed_offset:
            return None
        start = first_offset - self._tail_offset
        return list(islice(self._tail, start, self.committed_offset - self._tail_offset))

    # --- snapshots --------------------------------------------------------------------------

    def snapshot_if_due(self, turn: Turn) -> None:
        """Write a snapshot when `snapshot_records` records were committed since the last snapshot.
        Delete the files that neither the new snapshot nor the previous snapshot needs."""
        if self.committed_offset - self.snapshot_offset < self.snapshot_records:
            return
        path = f"{self.directory}/{snapshot.file_name(self.committed_offset)}"
        turn.disk.append(Replace(path, snapshot.encode_snapshot(self.image), durable=True))
        # Operations are carried out in order, and a failure ends the process. So nothing is
        # deleted before the snapshot is on disk.
        if self._previous_snapshot:
            old = snapshot.file_name(self._previous_snapshot)
            turn.disk.append(Delete(f"{self.directory}/{old}"))
        self._previous_snapshot = self.snapshot_offset
        self.snapshot_offset = self.committed_offset
        self._rolls = True
        while len(self._segments) > 1 and self._segments[1] <= self._previous_snapshot:
            turn.disk.append(Delete(self._segment_path(self._segments.pop(0))))

    # --- load -------------------------------------------------------------------------------

    def load(self, turn: Turn, applied_offset: int = 0) -> ClusterImage:
        """Replay the files on disk. Called once, in the first turn.

        Returns the image with all records found. `self.image` gets them after the first sync.
        Raises CorruptLogError when committed records are missing or damaged. The records below
        `applied_offset` are committed, because a broker has applied them.
        """
        data = self._read_newest_snapshot(turn)
        start = self.snapshot_offset
        committed = max(self._read_committed_offset(turn), applied_offset)
        self.end_offset = self.committed_offset = self._tail_offset = start
        self._segments = segments.base_offsets(self.files, self.directory)
        missing = f"{self.directory}: committed records of the metadata log are missing"
        if (start and not self._segments) or (self._segments and self._segments[0] > start):
            begin = f"begins at {self._segments[0]}" if self._segments else "has no segments"
            raise CorruptLogError(
                f"{missing}: it {begin}, and no undamaged snapshot has the records before that"
            )
        end = max((base for base in self._segments if base <= start), default=0)
        for base in [base for base in self._segments if base >= end]:
            if base != end and not end < base == start:
                raise CorruptLogError(f"{missing}: no segment has the offsets {end} to {base - 1}")
            end = base + self._load_segment(turn, base, committed)
        if self.end_offset < committed:
            last = self._segment_path(self._segments[-1]) if self._segments else "no segment"
            raise CorruptLogError(
                f"{missing}: it ends at {self.end_offset}, with {last}, but was committed to "
                f"{committed}"
            )
        if end < start:
            turn.trace(Warned(f"the metadata log ends at {end}, before its snapshot at {start}"))
            self._rolls = True
        image = ClusterImage()
        if data:
            image = snapshot.decode_snapshot(data)
            self.image = snapshot.decode_snapshot(data)
        for record in self._tail:
            image.replay(record)
        image.next_offset = self.end_offset
        return image

    def _read_newest_snapshot(self, turn: Turn) -> bytes:
        """Return the content of the newest undamaged snapshot, or b"" without one. Sets
        `snapshot_offset`, and `_previous_snapshot` to the offset of the previous undamaged
        snapshot."""
        names = [
            name
            for name in self.files.list(self.directory)
            if name.endswith(snapshot.SUFFIX) and is_file_name(name, Entry.PARTITION_FILE)
        ]
        newest = b""
        for name in sorted(names, reverse=True):
            path = f"{self.directory}/{name}"
            data = self.files.read(path, 0, max(self.files.size(path), 0))
            try:
                offset = snapshot.decode_snapshot(data).next_offset
                if name != snapshot.file_name(offset):
                    raise CorruptLogError(f"it contains offset {offset}, unlike its name")
            except CorruptLogError as error:
                turn.trace(Warned(f"{path} is not used: {error}", WarningKind.FILE_IGNORED))
                continue
            if newest:
                self._previous_snapshot = offset
                break
            newest = data
            self.snapshot_offset = offset
        return newest

    def _read_committed_offset(self, turn: Turn) -> int:
        """Read the committed offset from its file. Returns 0 if the file is missing or damaged."""
        offset = read_offset(self.files, self._committed_offset_path)
        if offset is not None:
            return offset
        if (size := self.files.size(self._committed_offset_path)) >= 0:
            text = f"{self._committed_offset_path} is not used: its {size} bytes are damaged"
            turn.trace(Warned(text, WarningKind.FILE_IGNORED))
        return 0

    def _load_segment(self, turn: Turn, base_offset: int, committed: int) -> int:
        """Load the records of a segment that are not in the snapshot. Returns the number of all
        its records."""
        path = self._segment_path(base_offset)
        is_last = base_offset == self._segments[-1]
        records, size = segments.read_segment(
            self.files, path, base_offset, committed, is_last=is_last
        )
        self._tail.extend(records[max(self.end_offset - base_offset, 0) :])
        self.end_offset = max(self.end_offset, base_offset + len(records))
        self._unsynced[path] = None
        if is_last:
            self._size = size
            cut = self.files.size(path) - size
            if cut > 0:
                turn.disk.append(Truncate(path, size))
                turn.trace(Warned(f"{path}: cut {cut} bytes that were never committed"))
        return len(records)

    def _segment_path(self, base_offset: int) -> str:
        return f"{self.directory}/{segments.file_name(base_offset)}"
