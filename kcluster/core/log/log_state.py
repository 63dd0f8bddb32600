"""The state that all operations on a log share: its segments, offsets, epochs and producers.

    log_start_offset <= high_watermark <= written_end <= log_end_offset
                          flushed_end <= written_end

The functions of `reading`, `truncation`, `retention` and others get a `LogState`. `PartitionLog`
appends, and calls them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from typing import TYPE_CHECKING, Protocol

import msgspec

from kcluster.basics.partitions import CompactedEnd, LogHistory, TopicPartition
from kcluster.config import LogConfig
from kcluster.core import traces
from kcluster.core.ledger.rows import Row
from kcluster.core.log.fsyncs import FsyncTracker
from kcluster.core.log.leader_epochs import FILE_NAME as EPOCHS_FILE
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.manifest import ManifestWriter
from kcluster.core.log.producer_snapshots import ProducerSnapshots
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.segment import Segment
from kcluster.core.log.segments import Segments
from kcluster.core.turn import Append, Buffer, Files, Replace, SyncCompleted, Turn
from kcluster.wire.records.batch_header import Field, Header
from kcluster.wire.records.batches import CONTROL
from kcluster.wire.records.markers import read_marker

if TYPE_CHECKING:
    from kcluster.core.log.compaction.job_files import CompactionResult


class StagedAppend(msgspec.Struct):
    """A write to a segment that is queued but has not returned yet, and where the log ends after
    it."""

    append: Append
    segment: Segment
    end_position: int
    end_offset: int


class UnfinishedSwap(Protocol):
    """The replacement of segments by compacted ones, while it is in progress: see
    `compaction/swap.py`."""

    outcome: CompactionResult

    def cancel(self, turn: Turn) -> None: ...

    def on_synced(self, event: SyncCompleted) -> bool: ...


class LogWatcher(Protocol):
    def wake(self) -> None: ...


class LogState:
    """The segments, offsets, leader epochs and producers of one partition's log. `directory` is
    relative to the root of `files`."""

    def __init__(
        self,
        tp: TopicPartition,
        directory: str,
        files: Files,
        config: LogConfig,
        *,
        topic_id: bytes = b"",
        lower_recovery_point: Callable[[Turn, LogState, int], None] = lambda *_: None,
        note_log_start: Callable[[LogState], None] = lambda *_: None,
        sync_tokens: Iterator[int] | None = None,
        is_like_kafka: bool = False,
    ) -> None:
        """Create the state of an empty log.

        `lower_recovery_point(turn, log, offset)` is called before the log is truncated below its
        checkpoints. It must lower the checkpoints to `offset` first, or a crash in between would
        look like damage. `note_log_start(log)` is called when the log start or the first segment
        may have changed. `sync_tokens` must be shared by all logs that may ever have the same path.
        With `is_like_kafka`, each record of a produced batch is validated (`validation.py`)."""
        self.tp = tp
        self.topic_id = topic_id
        self.history: LogHistory | None = None
        """The cluster and the restore to which the log belongs. It is None if the manifest lacks it
        and the broker has no metadata yet."""
        self.directory = directory
        self.files = files
        self.config = config
        self.is_like_kafka = is_like_kafka
        self.lower_recovery_point = lower_recovery_point
        self.note_log_start = note_log_start
        self.log_start_offset = 0
        self.log_end_offset = 0
        """Offset of the next record; includes the batches of the current turn."""
        self.written_end = 0
        """Exclusive end of the batches for which `write(2)` has returned."""
        self.high_watermark = 0
        self.watchers: dict[LogWatcher, None] = {}
        """The partitions of fetch sessions that wait for the next `wake_watchers`."""
        self.last_epoch = -1
        """Leader epoch of the last batch; -1 when the log is empty."""
        self.ledger_row: Row | None = None
        """The row of the present leadership; None unless this replica leads."""
        self.failure = ""
        """Why the log accepts no more appends; empty while it does."""
        self.is_damaged = False  # it has lost records, so the next start checks every batch
        self.has_lost_start = False  # the first segments are missing, and the reason is unknown
        self.needs_copy = False
        """Whether a file is wrong that only another replica can replace. The log keeps its records
        until it follows a leader that has them all, and is then copied again."""
        self.repairs: list[str] = []  # what recovery has repaired, for the user
        self.epochs = LeaderEpochs()
        self.producers = ProducerStates()
        self.chain = Segments(Segment(files, directory, 0, config, 0))
        self.snapshots = ProducerSnapshots(files, directory)
        self.first_dirty_offset = 0  # below it, there is one record for each key
        self.removed_end = 0
        """Below this offset, compaction may have removed tombstones and markers, here or in the log
        from which this one was copied. The records that they have deleted or ended are gone too. A
        replica that has those records and ends below this offset has to start over (REP-15)."""
        self.compacted_end = CompactedEnd()
        """How far this log is compacted, or the log from which it was copied. Truncation does not
        lower it, so it may lie beyond the log end."""
        self.swap: UnfinishedSwap | None = None
        self.dropped_files: list[str] = []  # deleted once the new log start is on disk
        self.compactions = 0
        self.compacted = (0, 0)  # records before and after the last compaction
        self.losses = 0
        """How often segments were removed or truncated. It invalidates a running compaction."""
        self._staged: list[StagedAppend] = []  # unfinished appends of this turn, in order
        self.syncs = FsyncTracker(self, sync_tokens or count(1))
        self.manifest = ManifestWriter(self)

    def __repr__(self) -> str:
        return f"PartitionLog({self.tp}, {self.log_start_offset}..{self.log_end_offset})"

    @property
    def size_bytes(self) -> int:
        return self.chain.size_bytes

    @property
    def flushed_end(self) -> int:
        """Exclusive end of the batches that are synced to disk. It is the recovery point."""
        return self.syncs.flushed_end

    def set_high_watermark(self, offset: int) -> None:
        # INV-16: consumers read up to this offset, so the records below it must be written.
        assert self.log_start_offset <= offset <= self.written_end, (self, offset)
        self.high_watermark = offset
        if self.watchers:
            self.wake_watchers()

    def assert_ends_in_order(self) -> None:
        """Assert the order of the offsets after the log has lost its end (INV-15, INV-18). The
        high watermark is checked when it is set, which follows each truncation."""
        assert self.log_start_offset <= self.written_end <= self.log_end_offset, self
        assert self.flushed_end <= self.written_end, (self, self.flushed_end)
        assert self.chain.active.end_offset == self.log_end_offset, (self, self.chain.active)

    def wake_watchers(self) -> None:
        """Wake the fetch sessions that watch this log.

        Call this when a fetch may get another response: the high watermark, the log start offset or
        the replica's role has changed (REP-14). The last stable offset changes only with these
        three. A watcher is woken once, so that a session that nobody uses does not slow down
        writes."""
        watchers = self.watchers
        self.watchers = {}
        for watcher in watchers:
            watcher.wake()

    def mark_failed(self, failure: str, *, is_damage: bool = False) -> None:
        """Mark the log as failed, so that it accepts no more appends."""
        self.is_damaged |= is_damage
        if not self.failure:
            self.failure = f"{self.tp}: {failure}"
        self.syncs.ignore_running_syncs()

    def truncate_staged_appends(self, segment: Segment, *, is_emptied: bool = False) -> None:
        """After the log was truncated in `segment`, lower the end offsets and positions of the
        writes that are still queued to the new log end."""
        for staged in self._staged:
            if staged.end_offset > self.log_end_offset or is_emptied:
                staged.end_offset = self.log_end_offset
                if staged.segment is segment:
                    staged.end_position = segment.size

    def staged_buffers(self) -> Iterator[Buffer]:
        for staged in self._staged:
            yield from staged.append.buffers

    # --- operations that are parts of others ----------------------------------------------

    def new_segment(self, turn: Turn, base_offset: int) -> Segment:
        """Return an empty segment for this log's directory, without adding it to the log."""
        return Segment(self.files, self.directory, base_offset, self.config, turn.real_ms)

    def roll(self, turn: Turn, *, creates_file: bool = True, is_kept: bool = True) -> Segment:
        """Seal the active segment, and begin and return a new segment at the log end. Its
        file is created at once, or by the first append. Does nothing if the active segment is
        empty.

        The sealed segment is synced, so that recovery has to check only the last one or two
        segments. A segment that will be deleted soon (not `is_kept`) needs no sync and no
        indexes."""
        sealed = self.chain.active
        if not sealed.size:
            return sealed
        if is_kept:
            sealed.indexes.write(turn)
            sealed.aborted.write(turn)
            self.syncs.sync_segment(turn, sealed)
        self.snapshot_producers(turn)
        segment = self.new_segment(turn, self.log_end_offset)
        self.chain.add(segment)
        self.note_log_start(self)
        if creates_file:
            turn.disk.append(Replace(segment.path, b""))
        turn.trace(traces.SegmentRolled(*self.tp, segment.base_offset))
        return segment

    def snapshot_producers(self, turn: Turn) -> None:
        """Write the producers' state at the log end. Recovery and truncation start from it."""
        self.snapshots.write(turn, self.log_end_offset, self.producers)

    def replay_producer(self, header: Header, batch: Buffer) -> None:
        """Update the state of the producers from a batch in the log. `batch` has its bytes; they
        are read only if it is a control batch."""
        if not header[Field.ATTRIBUTES] & CONTROL:
            self.producers.update(header, header[Field.BASE_OFFSET], header[Field.MAX_TIMESTAMP])
            return
        marker = read_marker(batch)
        if marker is not None:
            aborted = self.producers.end_transaction(header, marker, self.high_watermark)
            if aborted is not None:
                self.chain.items[self.chain.index_of(aborted.last_offset)].aborted.add(aborted)

    @property
    def epochs_path(self) -> str:
        return f"{self.directory}/{EPOCHS_FILE}"

    def save_epochs(self, turn: Turn) -> None:
        """Write the leader epoch checkpoint. Call this after each change of the epochs.

        The file is synced together with the next records (`fsyncs.py`), or a failover of a thousand
        partitions would wait for as many syncs. If the file is lost before that, recovery rebuilds
        it from the records, which it reads anyway."""
        turn.disk.append(Replace(self.epochs_path, self.epochs.encode()))

    def raise_compacted_end(self, offset: int) -> None:
        """Note that this log is compacted up to `offset`, which is exclusive."""
        if offset > self.compacted_end.offset:
            self.compacted_end = CompactedEnd(offset, self.epochs.epoch_of(offset - 1))
            if self.ledger_row is not None:
                self.ledger_row.note_compaction(offset)

    def cancel_compaction(self, turn: Turn) -> None:
        """Cancel a running compaction. Call this before segments are removed or truncated, because
        the compaction may need them."""
        self.losses += 1
        if self.swap is not None:
            self.swap.cancel(turn)
