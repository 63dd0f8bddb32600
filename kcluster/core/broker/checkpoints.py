"""The checkpoint files of a broker: read at start, written periodically and at a clean shutdown.

    file                                 has for each log                  is written
    recovery-point-offset-checkpoint     offset below which it is synced   every 60 s
    log-start-offset-checkpoint          log start offset                  every 60 s; at once when
                                                                           it moves, and when a log
                                                                           begins another segment
    replication-offset-checkpoint        high watermark                    every 5 s
    cleaner-offset-checkpoint            end of its compacted part         after each compaction

Most checkpoints only save work. With a recovery point that is too low, recovery scans more of the
log; a high watermark that is too low is corrected by the leader.

The log start matters more, for two reasons. DeleteRecords gets a response after the log start is
written, so that the deleted records do not come back when the broker is killed. And the log start
is the only way to notice that the first segment of a log is missing. So this file is synced to disk
at every write: if a power failure destroyed it, a log that has lost its first segment would look
like one whose records were deleted. The log's own files correct a log start that is missing or old
(`core/log/recovery/confirmation.py`).

A write that lowers an offset is also more than a saving; it happens when a log is truncated or
created anew. If such a write fails, the file still has the old offset, which could be taken for an
offset of the new log. So the log then accepts no records until the broker has restarted.

Each file lists all logs, so the logs of a turn share one write of their lowered offsets. At the
start it follows the recovery of all logs. Later it precedes the first truncation of the turn.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.core.log import checkpoints as files
from kcluster.core.log.log_state import LogState
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.log.retention import delete_dropped_files
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import Files, Replace, Turn
from kcluster.errors import CorruptLogError

ALL: Final = (files.RECOVERY_POINTS, files.HIGH_WATERMARKS, files.LOG_STARTS, files.FIRST_DIRTY)

LARGE_SEGMENT_BYTES: Final = 4 << 20
"""The sync of a smaller segment does not hold up other syncs for long."""

_FILE_BYTES: Final = 64 << 20


class Checkpoints:
    def __init__(self, disk: Files) -> None:
        self._disk = disk
        self._written: dict[str, dict[TopicPartition, int]] = {}
        """The content that each file has when the operations of this turn are carried out."""
        self._lowered: dict[str, None] = {}
        """Files in which offsets were lowered since the last call of `write_lowered_offsets`."""
        self._shared_writes: set[str] = set()
        """Files whose last write in this turn is not encoded yet, so that it includes the offsets
        that are lowered until then."""
        self.problems: list[str] = []
        """A message for each damaged file."""
        self.moved_starts: dict[TopicPartition, LogState] = {}
        """Logs whose start has moved since the file was last written."""
        self._unsure: set[str] = set()
        """Files whose last write failed, so that their content is not known."""
        self.depending: dict[str, set[TopicPartition]] = {}
        """By file: logs that must go offline if this turn's write to it fails."""

    def load(self, *, has_lost_power: bool = False) -> None:
        """Read all checkpoints. A power failure explains an empty file that is not synced."""
        self.problems = []
        for path in ALL:
            may_be_empty = has_lost_power and path != files.LOG_STARTS
            self._written[path] = self._read_offsets(path, may_be_empty=may_be_empty)

    def read_previous_broker_epoch(self) -> int:
        """Return the broker epoch in the clean-shutdown marker, or -1 if there is none."""
        try:
            return files.read_previous_broker_epoch(self._disk)
        except CorruptLogError as error:
            self.problems.append(f"{files.CLEAN_SHUTDOWN} is not used: {error}")
            return -1

    def was_synced(self, tp: TopicPartition) -> bool:
        return self._checkpointed_offset(files.RECOVERY_POINTS, tp) > 0

    def _checkpointed_offset(self, path: str, tp: TopicPartition) -> int:
        return self._written.get(path, {}).get(tp, 0)

    def _read_offsets(self, path: str, *, may_be_empty: bool) -> dict[TopicPartition, int]:
        try:
            data = self._disk.read(path, 0, _FILE_BYTES)
            if not data and self._disk.size(path) == 0 and not may_be_empty:
                # A missing file is normal, but an empty one is never written.
                raise CorruptLogError("it is empty")
            return files.parse_offsets(data)
        except CorruptLogError as error:
            self.problems.append(f"{path} is not used: {error}")
            return {}

    def open_log(
        self, turn: Turn, log: PartitionLog, restart: RestartKind, *, repair: bool = False
    ) -> None:
        """Open a log with its checkpointed offsets. Raises CorruptLogError when it is damaged. With
        `repair`, the whole log is checked instead, and its valid part is kept.

        Call `write_lowered_offsets` when all logs are open. The old offsets may be the only sign of
        damage, so they must stay on disk until the log is marked as damaged."""
        tp = log.tp
        high_watermark = self._checkpointed_offset(files.HIGH_WATERMARKS, tp)
        if repair and restart is RestartKind.CLEAN:
            restart = RestartKind.CRASH
        log.open(
            turn,
            restart,
            recovery_point=0 if repair else self._checkpointed_offset(files.RECOVERY_POINTS, tp),
            log_start_offset=self._written[files.LOG_STARTS].get(tp, -1),
            high_watermark=high_watermark,
            first_dirty_offset=self._checkpointed_offset(files.FIRST_DIRTY, tp),
            repair=repair,
        )
        if log.log_start_offset != self._checkpointed_offset(files.LOG_STARTS, tp):
            self.mark_log_start_dirty(log)
        if repair:
            self._lower_checkpoints(tp, log.log_end_offset)
        # Other records may be written beyond the end of the log, so the high watermark must not lie
        # there. After a power failure, even the unsynced end of the log may be wrong: records that
        # were truncated may be back.
        sure_end = log.flushed_end if restart is RestartKind.LOSSY else log.log_end_offset
        self._lower_checkpoint(files.HIGH_WATERMARKS, tp, sure_end)
        high_watermark = 0 if repair else min(high_watermark, sure_end)
        log.set_high_watermark(max(high_watermark, log.log_start_offset))

    def write_high_watermarks(self, turn: Turn, replicas: Iterable[Replica]) -> None:
        marks = {r.tp: r.log.high_watermark for r in replicas if not r.offline}
        self._update_offsets(turn, files.HIGH_WATERMARKS, replicas, marks)

    def write_recovery_points(self, turn: Turn, replicas: Iterable[Replica]) -> None:
        healthy = [replica for replica in replicas if not replica.offline]
        points = {r.tp: r.log.flushed_end for r in healthy}
        starts = {r.tp: r.log.log_start_offset for r in healthy if not r.log.has_lost_start}
        self._update_offsets(turn, files.RECOVERY_POINTS, replicas, points)
        self._update_offsets(turn, files.LOG_STARTS, replicas, starts)

    def _update_offsets(
        self, turn: Turn, path: str, replicas: Iterable[Replica], offsets: dict[TopicPartition, int]
    ) -> None:
        """Write a checkpoint file with `offsets`. The other `replicas`, which are offline or have
        lost their start, keep their offsets, because the next start of the broker needs them."""
        written = self._written.get(path, {})
        previous = {r.tp: written[r.tp] for r in replicas if r.tp in written}
        self._write_offsets(turn, path, previous | offsets, durable=path == files.LOG_STARTS)

    def write_cleaner_offsets(self, turn: Turn, replicas: Iterable[Replica]) -> None:
        """Write how far each log is compacted. Call this only when the compacted segments are on
        disk."""
        dirty = {r.tp: r.log.first_dirty_offset for r in replicas if r.log.first_dirty_offset > 0}
        self._write_offsets(turn, files.FIRST_DIRTY, dirty)

    def lower_recovery_point(self, turn: Turn, log: LogState, offset: int) -> None:
        """Lower the checkpoints of a log before its records from `offset` on are truncated.
        Otherwise, after a crash in between, synced records would seem to be lost."""
        self._lower_checkpoints(log.tp, offset)
        self.write_lowered_offsets(turn)

    def write_lowered_offsets(self, turn: Turn) -> None:
        """Write and sync the files with lowered offsets, before the operations that are added to
        the turn from now on."""
        for path in self._lowered:
            if path not in self._shared_writes:
                self._add_shared_write(turn, path)
        self._lowered.clear()

    def mark_log_start_dirty(self, log: LogState) -> None:
        """Record that a log's start offset has moved, or that the log has rolled a new segment, so
        that `write_log_starts` checkpoints the log start offset. After a restart, the broker can
        then tell deleted segments from missing ones."""
        self.moved_starts[log.tp] = log

    def add_log_start_early(self, log: LogState) -> None:
        """Checkpoint the start of a large log that the file lacks, before its first roll has to.
        The roll makes the disk write the whole segment, and the sync of the checkpoint would keep
        the broker's thread waiting behind that for seconds."""
        is_large = log.chain.active.size >= LARGE_SEGMENT_BYTES
        if is_large and log.tp not in self._written[files.LOG_STARTS]:
            self.mark_log_start_dirty(log)

    def write_log_starts(self, turn: Turn) -> None:
        """Write the log starts that moved in this turn, then delete the segments below them. Call
        this at the end of each turn with `moved_starts`, before its replies and acknowledgements
        are sent.

        The file is synced first. Otherwise a power failure could bring back some of the deleted
        segments, with gaps between them."""
        moved_starts = self.moved_starts
        self.moved_starts = {}
        moved = {
            tp: log.log_start_offset for tp, log in moved_starts.items() if not log.has_lost_start
        }
        starts = {**self._written.get(files.LOG_STARTS, {}), **moved}
        self._write_offsets(turn, files.LOG_STARTS, starts, durable=True)
        for log in moved_starts.values():
            delete_dropped_files(log, turn)

    def reset_partition(self, turn: Turn, tp: TopicPartition) -> None:
        """Reset the checkpointed offsets of a partition to 0, because a new log is being created
        with the name of an earlier log."""
        self.moved_starts.pop(tp, None)
        self._lower_checkpoints(tp, 0)
        self.write_lowered_offsets(turn)

    def on_write_failed(self, path: str) -> list[TopicPartition]:
        """Handle a failed write to `path`, and return the partitions whose logs must go offline
        because they depended on it, sorted."""
        if path in ALL:
            self._unsure.add(path)
        return sorted(self.depending.get(path, ()))

    def on_writes_done(self) -> None:
        """Forget which logs depend on this turn's checkpoint writes, because the disk has completed
        them."""
        self.depending.clear()

    def _lower_checkpoints(self, tp: TopicPartition, offset: int) -> None:
        for path in ALL:
            self._lower_checkpoint(path, tp, offset)

    def _lower_checkpoint(self, path: str, tp: TopicPartition, offset: int) -> None:
        current = self._checkpointed_offset(path, tp)
        if current > offset or path in self._unsure:
            self.depending.setdefault(path, set()).add(tp)
            self._written[path][tp] = min(current, offset)
            self._lowered[path] = None

    def _add_shared_write(self, turn: Turn, path: str) -> None:
        operation = Replace(path, b"", durable=True)
        # `_write_offsets` puts another dict in its place, so no offset in this one ever rises.
        offsets = self._written[path]

        def encode() -> None:
            operation.data = files.format_offsets(offsets)
            self._shared_writes.discard(path)
            self._unsure.discard(path)

        self._shared_writes.add(path)
        turn.disk.append(operation)
        turn.before_writes.append(encode)

    def _write_offsets(
        self, turn: Turn, path: str, offsets: dict[TopicPartition, int], *, durable: bool = False
    ) -> None:
        current = self._written.get(path, {})
        if current != offsets or path in self._unsure:
            # Sync the file when an entry is removed. Otherwise a power failure could bring the
            # entry back, and it would be taken for the entry of a new log with the same name.
            durable = durable or path in self._unsure or not current.keys() <= offsets.keys()
            self._written[path] = offsets
            self._shared_writes.discard(path)
            self._unsure.discard(path)
            turn.disk.append(Replace(path, files.format_offsets(offsets), durable))
