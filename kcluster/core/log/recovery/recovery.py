"""Recovers a log in steps: its files, its segments, its epochs, and the state of its producers.

    below the recovery point    These records are durable, so only sizes and offsets are compared.
                                If anything is wrong, the log is damaged: CorruptLogError
    the segment that contains   After a clean shutdown, they are treated in the same way. Otherwise
    it, and later ones          each batch is checked. The log is cut off before the first invalid
                                batch, and the indexes are rebuilt

The batches of a durable segment are checked too if the manifest does not confirm the files beside
it (see `confirmation`), and so are those of all later segments.

If only the process has crashed, just the last write may be unfinished, and anything else is damage
(see `damage`). After a power failure, everything above the recovery point may be lost or damaged.
The controller then decides whether this replica may still be trusted.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from kcluster.config import LONG_MAX
from kcluster.core import traces
from kcluster.core.log import damage, truncation
from kcluster.core.log.index import OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES
from kcluster.core.log.partition_metadata import FILE_NAME as METADATA
from kcluster.core.log.producer_replay import recover_producers
from kcluster.core.log.recovery.confirmation import FileConfirmation
from kcluster.core.log.recovery.epochs import RecoveredEpochs
from kcluster.core.log.recovery.files import LogFiles
from kcluster.core.log.recovery.segments import find_end_without_scan, scan_segment
from kcluster.core.log.restart_kind import RestartKind
from kcluster.core.log.segment import (
    INDEX,
    LOG,
    SNAPSHOT,
    TIME_INDEX,
    TXN_INDEX,
    Segment,
    file_name,
)
from kcluster.core.log.segments import Segments
from kcluster.core.turn import Delete, Replace, Truncate, Turn
from kcluster.errors import CorruptLogError

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class LogRecovery:
    """Recovers one log. Its disk operations are added to the turn only if it succeeds."""

    def __init__(
        self, log: LogState, turn: Turn, restart: RestartKind, recovery_point: int, repair: bool
    ) -> None:
        self.log = log
        self.turn = turn
        self.restart = restart
        self.recovery_point = recovery_point
        self.repair = repair
        self.files = LogFiles(log.files, log.directory)
        self.epochs = RecoveredEpochs(log, restart)
        self.confirmation = FileConfirmation(log, restart)
        self.cut_bytes = 0
        self.was_cut = False
        self.unindexed: list[Segment] = []
        """The segments whose transaction index is computed with the state of the producers."""

    def run(self, log_start_offset: int, high_watermark: int, first_dirty_offset: int) -> None:
        """Recover the log. The arguments are the offsets in the broker's checkpoints."""
        operations = len(self.turn.disk)
        try:
            self._recover_log(log_start_offset, high_watermark, first_dirty_offset)
        except CorruptLogError:
            # A damaged log must be left unchanged, even if the damage was found last.
            del self.turn.disk[operations:]
            raise

    def _recover_log(
        self, checkpointed_start: int, high_watermark: int, first_dirty_offset: int
    ) -> None:
        log = self.log
        is_new = not self.files.names
        log.history = self.confirmation.manifest.history
        self.files.complete_compactions()
        self.files.delete_leftovers()
        first_base = min(self.files.offsets_in_names(LOG), default=0)
        in_log_files = max(first_base, self.epochs.first_offset)
        confirmed_start = self.confirmation.log_start_offset(checkpointed_start, in_log_files)
        is_start_known = confirmed_start >= 0
        log_start_offset = max(confirmed_start, 0)
        if self.recovery_point <= log_start_offset:
            # No remaining record is durable. A log that was emptied may not have its file yet.
            self.recovery_point = 0
        if self.confirmation.contradicts_epochs(self.epochs.cache, log_start_offset):
            self.epochs.discard_file(log)
        segments = self._list_segments(log_start_offset)
        self.confirmation.check_segment_files(segments, first_dirty_offset)
        log.has_lost_start = is_start_known and segments[0].base_offset > log_start_offset
        if log.has_lost_start and self.restart is not RestartKind.LOSSY:
            self._raise_unless_repairing(
                f"{log.tp} begins with {segments[0].path}, but its log start offset is "
                f"{log_start_offset}"
            )
        kept_segments = self._recover_segments(segments)
        self._check_log_end(kept_segments[-1].end_offset, high_watermark)
        self._install_segments(kept_segments, log_start_offset)
        self.confirmation.restore_compaction_offsets(first_dirty_offset)
        self.files.operations += self.epochs.install_in_log(log)
        self.turn.disk.extend(self.files.operations)
        if self.was_cut or self.restart is RestartKind.CRASH:
            # After a crash, because the previous process may have truncated the log.
            log.syncs.sync_truncation(self.turn)
        if not is_new and (self.restart is not RestartKind.CLEAN or self.cut_bytes):
            self.turn.trace(traces.LogRecovered(*log.tp, log.log_end_offset, self.cut_bytes))
        if log.log_end_offset < log_start_offset:
            # All remaining records are below the log start, so they are removed, as in Kafka.
            truncation.truncate_fully(log, self.turn, log_start_offset)
            self.unindexed.clear()
            # Only the leader knows the producers of the records up to the log start.
            log.needs_copy = True
            log.manifest.write(self.turn)
        # Transactions whose markers are below the high watermark are over.
        known_committed = min(high_watermark, log.flushed_end)
        log.set_high_watermark(max(known_committed, log.log_start_offset))
        self._load_producers()
        if self.restart is RestartKind.LOSSY and not self.repair:
            # Unsynced data that a power failure has destroyed is no damage to report.
            log.repairs.clear()
        # After this, files are read only when the turn has been carried out.
        for segment in log.chain:
            segment.files = log.files

    def _check_log_end(self, end_offset: int, high_watermark: int) -> None:
        """Raise CorruptLogError if another file shows that the log was longer."""
        ends_at = f"{self.log.tp} ends at {end_offset}"
        if end_offset < self.recovery_point:
            self._raise_unless_repairing(
                f"{ends_at}, but was synced to disk up to {self.recovery_point}"
            )
        if end_offset < high_watermark and self.restart is RestartKind.CRASH:
            self._raise_unless_repairing(f"{ends_at}, but was committed to {high_watermark}")
        closed_end = self.confirmation.manifest.log_end_offset
        is_clean = self.restart is RestartKind.CLEAN
        if end_offset < closed_end and is_clean and self.confirmation.has_same_epochs:
            self._raise_unless_repairing(f"{ends_at}, but was closed at {closed_end}")

    def _raise_unless_repairing(self, problem: str) -> None:
        if not self.repair:
            raise CorruptLogError(problem)

    # --- segments -------------------------------------------------------------------------

    def _list_segments(self, log_start_offset: int) -> list[Segment]:
        log = self.log
        files = self.files
        bases = files.offsets_in_names(LOG)
        while len(bases) > 1 and bases[1] <= log_start_offset:
            # A power failure may have brought back a deleted segment.
            files.delete_segment(bases.pop(0))
        for suffix in (INDEX, TIME_INDEX, TXN_INDEX):
            for offset in files.offsets_in_names(suffix):
                if offset not in bases:
                    files.delete(file_name(offset, suffix))
        segments = [self._open_segment(offset) for offset in bases or [log_start_offset]]
        if not bases:
            if METADATA in files.names and self.restart is not RestartKind.LOSSY:
                self._raise_unless_repairing(
                    f"{log.tp} has no segment, although every log begins with one"
                )
            files.operations.append(Replace(segments[0].path, b""))
        return segments

    def _open_segment(self, base_offset: int) -> Segment:
        log = self.log
        contents = self.files.contents
        segment = Segment(contents, log.directory, base_offset, log.config, self.turn.real_ms)
        segment.size = segment.written_size = max(contents.size(segment.path), 0)
        indexes = segment.indexes
        offset_bytes = contents.size(indexes.offset_path)
        time_bytes = contents.size(indexes.time_path)
        is_whole = not (offset_bytes % OFFSET_ENTRY_BYTES or time_bytes % TIME_ENTRY_BYTES)
        indexes.has_files = offset_bytes >= 0 and time_bytes >= 0 and is_whole
        if not indexes.has_files:
            if self.restart is RestartKind.CLEAN and segment.size:
                # After a clean shutdown, each segment with records should have both indexes.
                reason = f"the index files had {offset_bytes} and {time_bytes} bytes (-1: missing)"
                log.repairs.append(f"{indexes.offset_path} was rebuilt: {reason}")
            self.files.delete_indexes(base_offset)
        if file_name(base_offset, TXN_INDEX) in self.files.names:
            path = segment.aborted.path
            # A damaged index stays empty, which the manifest confirms only if that is right.
            with suppress(CorruptLogError):
                segment.aborted.load(contents.read(path, 0, contents.size(path)), base_offset)
        return segment

    def _recover_segments(self, segments: list[Segment]) -> list[Segment]:
        """Find the end of each segment, and cut the log before the first problem. Returns the
        segments that are kept; the last one is active."""
        kept_segments: list[Segment] = []
        expected = segments[0].base_offset
        durable_end = LONG_MAX if self.restart is RestartKind.CLEAN else self.recovery_point
        # In a damaged log, everything is checked.
        is_confirmed = not self.repair
        for number, segment in enumerate(segments):
            if segment.base_offset < expected and self.restart is not RestartKind.CLEAN:
                # A power failure has brought this segment back after a truncation. The previous
                # segment has newer records, which may be acknowledged (C2).
                self._cut_log_end([segment], None)
                continue
            if segment.base_offset != expected:
                if expected < self.recovery_point or self.restart is not RestartKind.LOSSY:
                    self._raise_unless_repairing(
                        f"{segment.path} should begin at offset {expected}"
                    )
                self._cut_log_end(segments[number:], None)
                break
            is_last = number + 1 == len(segments)
            bound = -1 if is_last else segments[number + 1].base_offset
            is_durable = self.restart is RestartKind.CLEAN or 0 <= bound <= self.recovery_point
            if is_durable and not self.confirmation.confirms_segment(segment):
                # The producers are computed from here on, which needs checked batches.
                is_confirmed = False
            trusted = is_durable and is_confirmed
            size = segment.written_size
            if trusted:
                problem = find_end_without_scan(segment, self.epochs, self.log.repairs)
                if self.restart is not RestartKind.CLEAN and segment.end_offset > bound:
                    # The next segment was brought back by a power failure, so this segment has
                    # records above the recovery point.
                    trusted = False
                    segment.written_size = size
            if not trusted:
                problem = scan_segment(segment, self.epochs, durable_end)
            self.cut_bytes += size - segment.size
            kept_segments.append(segment)
            expected = segment.end_offset
            if problem is not None:
                is_synced = trusted or expected < durable_end
                if is_synced or self._is_damage_after_crash(segment, size, is_last):
                    self._raise_unless_repairing(str(problem))
                self._cut_log_end(segments[number + 1 :], segment)
                break
        return kept_segments

    def _is_damage_after_crash(self, segment: Segment, size: int, is_last: bool) -> bool:
        """Whether a segment's scan has stopped at damage after a crash of the process alone.

        The invalid bytes are damage if they are more than an unfinished write."""
        if self.restart is not RestartKind.CRASH:
            return False
        return not is_last or not damage.is_torn_write(
            segment.files, segment.path, segment.size, size, segment.end_offset
        )

    def _cut_log_end(self, dropped: list[Segment], torn: Segment | None) -> None:
        """Cut off the end of the log. Later segments are deleted before `torn` is truncated, so a
        crash in between leaves no gap."""
        self.was_cut = True
        for segment in reversed(dropped):
            self.cut_bytes += segment.size
            self.files.delete_segment(segment.base_offset)
        if torn is not None:
            self.files.delete_indexes(torn.base_offset)
            torn.indexes.has_files = False
            self.files.operations.append(Truncate(torn.path, torn.size))

    # --- the recovered log ----------------------------------------------------------------

    def _install_segments(self, kept_segments: list[Segment], log_start_offset: int) -> None:
        log = self.log
        segments = Segments(kept_segments[0])
        for segment in kept_segments[1:]:
            segments.add(segment)
        for segment in kept_segments:
            was_scanned = segment.unchecked_size == 0 and segment.size > 0
            if segment.unchecked_size == 0:
                self.unindexed.append(segment)
            if segment is not segments.active:
                if was_scanned or not segment.indexes.has_files:
                    self._write_indexes(segment)
            elif was_scanned and segment.indexes.has_files:
                # The active segment has its indexes in memory, and these files are outdated.
                self.files.delete_indexes(segment.base_offset)
                segment.indexes.has_files = False
        # This loads the last index entry and the timestamps, which further appends need.
        segments.active.indexes.largest_timestamp()
        log.chain = segments
        end_offset = segments.active.end_offset
        log.log_end_offset = log.written_end = end_offset
        first_kept_offset = max(segments.bases[0], log_start_offset)
        log.log_start_offset = min(first_kept_offset, end_offset)
        log.high_watermark = log.log_start_offset
        is_clean = self.restart is RestartKind.CLEAN
        flushed_end = end_offset if is_clean else min(self.recovery_point, end_offset)
        log.syncs.on_log_opened(max(flushed_end, segments.bases[0]), self.turn.now_ms)
        if self.cut_bytes:
            log.repairs.append(f"{log.tp}: cut {self.cut_bytes} bytes at offset {end_offset}")

    def _write_indexes(self, segment: Segment) -> None:
        scratch = Turn()
        segment.indexes.write(scratch)
        self.files.operations += scratch.disk

    def _load_producers(self) -> None:
        """Load the state of the producers. Delete the snapshots that are not confirmed, those above
        the log end, and old ones that do not belong to a segment."""
        log = self.log
        turn = self.turn
        sealed = log.chain.items[:-1]
        offsets = self.files.offsets_in_names(SNAPSHOT)
        bases = set(log.chain.bases)
        newest = max((offset for offset in offsets if offset <= log.log_end_offset), default=-1)
        useful = [offset for offset in offsets if offset == newest or offset in bases]
        confirmed = self.confirmation.confirmed_snapshots(useful)
        log.snapshots.checksums = confirmed
        log.snapshots.offsets = sorted(confirmed)
        discarded = [offset for offset in offsets if offset not in confirmed]
        turn.disk.extend(Delete(log.snapshots.path(offset)) for offset in discarded)
        for segment in self.unindexed:
            segment.aborted.delete(turn)
        upto = min((segment.base_offset for segment in self.unindexed), default=LONG_MAX)
        if not any(log.chain.bases[0] < offset <= upto for offset in confirmed):
            self.confirmation.check_first_snapshot()
        recover_producers(log, turn, upto, [offset for offset in discarded if offset in bases])
        for segment in self.unindexed:
            if segment in sealed:
                segment.aborted.write(turn)
