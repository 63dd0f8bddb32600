"""Recovers a log in steps: its files, its segments, its epochs, and the state of its producers.

Each step hands what it finds to `RecoveryDecisions`, and does what the table in `cases.py` says.
After a power failure, the controller then decides whether this replica may still be trusted.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise
from typing import TYPE_CHECKING

from kcluster.basics.restart_kind import RestartKind
from kcluster.config import LONG_MAX
from kcluster.core import traces
from kcluster.core.log import damage, manifest, truncation
from kcluster.core.log.index import OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES
from kcluster.core.log.manifest import Manifest
from kcluster.core.log.partition_metadata import FILE_NAME as METADATA
from kcluster.core.log.producer_replay import recover_producers
from kcluster.core.log.recovery.cases import Case, Finding, Warn
from kcluster.core.log.recovery.confirmation import (
    Confirmation,
    examine_log_start,
    has_same_epochs,
    vote_on_log_start,
)
from kcluster.core.log.recovery.decisions import RecoveryDecisions
from kcluster.core.log.recovery.epochs import RecoveredEpochs
from kcluster.core.log.recovery.files import LogFiles
from kcluster.core.log.recovery.segments import find_end_without_scan, scan_segment
from kcluster.core.log.scan import read_file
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
        self.decisions = RecoveryDecisions(log, restart, is_repair=repair)
        self.files = LogFiles(log.files, log.directory)
        self.epochs = RecoveredEpochs(log, self.decisions)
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
        decide = self.decisions.decide
        is_new = not self.files.names
        found = self._read_manifest()
        log.history = found.history
        if found.needs_copy:
            decide(Finding(Case.UNFINISHED_COPY))
        self.files.complete_compactions()
        self.files.delete_leftovers()
        known_start = self._find_log_start(checkpointed_start, found)
        log_start_offset = max(known_start, 0)
        if self.recovery_point <= log_start_offset:
            # No remaining record is durable. A log that was emptied may not have its file yet.
            self.recovery_point = 0
        confirmation = self._compare_epochs(found, log_start_offset)
        segments = self._list_segments(log_start_offset)
        decide(confirmation.examine_segment_files(segments, first_dirty_offset))
        log.has_lost_start = 0 <= known_start < segments[0].base_offset
        if log.has_lost_start:
            begins = f"{log.tp} begins with {segments[0].path}"
            description = f"{begins}, but its log start offset is {log_start_offset}"
            decide(Finding(Case.LOST_FIRST_SEGMENT, description))
        kept_segments = self._recover_segments(segments, confirmation)
        self._check_log_end(kept_segments[-1].end_offset, high_watermark, confirmation)
        self._install_segments(kept_segments, log_start_offset)
        self.files.operations += self.epochs.install_in_log(log)
        self._install_compaction_offsets(found, first_dirty_offset)
        self.turn.disk.extend(self.files.operations)
        if self.was_cut or self.restart is RestartKind.CRASH:
            # After a crash, because the previous process may have truncated the log.
            log.syncs.sync_truncation(self.turn)
        if not is_new and (self.restart is not RestartKind.CLEAN or self.cut_bytes):
            self.turn.trace(traces.LogRecovered(*log.tp, log.log_end_offset, self.cut_bytes))
        if log.log_end_offset < log_start_offset:
            truncation.truncate_fully(log, self.turn, log_start_offset)
            self.unindexed.clear()
            decide(Finding(Case.END_BELOW_LOG_START))
            log.manifest.write(self.turn)
        # Transactions whose markers are below the high watermark are over.
        known_committed = min(high_watermark, log.flushed_end)
        log.set_high_watermark(max(known_committed, log.log_start_offset))
        self._load_producers(confirmation)
        # After this, files are read only when the turn has been carried out.
        for segment in log.chain:
            segment.files = log.files
        self._assert_recovered(log_start_offset)

    def _assert_recovered(self, log_start_offset: int) -> None:
        """Assert what holds after each recovery, whatever the files had."""
        log = self.log
        end_offset = log.log_end_offset
        log.assert_ends_in_order()
        for segment, following in pairwise(log.chain):
            assert segment.end_offset == following.base_offset, "INV-15: a log has no gap"
        assert log.log_start_offset >= log_start_offset, "INV-22: deleted records stay deleted"
        assert all(start <= end_offset for start in log.epochs.starts), "INV-8: no later epoch"
        assert all(offset <= end_offset for offset in log.snapshots.offsets), "INV-14"
        if not self.decisions.is_repair:
            assert end_offset >= self.recovery_point, "INV-18: only damage costs synced records"
            is_clean = self.restart is RestartKind.CLEAN
            assert not (is_clean and self.was_cut), "C3: only damage shortens a closed log"

    # --- the files beside the segments ----------------------------------------------------

    def _read_manifest(self) -> Manifest:
        """Return the log's manifest, or one that confirms nothing."""
        log = self.log
        path = f"{log.directory}/{manifest.FILE_NAME}"
        if log.files.size(path) < 0:
            return Manifest()
        data = read_file(log.files, path)
        log.manifest.on_file_found(data)
        try:
            found = manifest.decode_manifest(data)
            if found.topic_id != log.topic_id:
                raise CorruptLogError("it belongs to another topic")
        except CorruptLogError as error:
            self.decisions.decide(Finding(Case.DAMAGED_MANIFEST, f"{path} was rebuilt: {error}"))
            return Manifest()
        return found

    def _find_log_start(self, checkpointed: int, found: Manifest) -> int:
        """Return the log start offset, or -1 if it is unknown."""
        first_base = min(self.files.offsets_in_names(LOG), default=0)
        in_log_files = max(first_base, self.epochs.first_offset)
        voted = vote_on_log_start(checkpointed, found.log_start_offset, in_log_files)
        finding = examine_log_start(self.log.tp, checkpointed, voted)
        if finding is not None and self.decisions.trusts(finding):
            return checkpointed
        return voted

    def _compare_epochs(self, found: Manifest, log_start_offset: int) -> Confirmation:
        if has_same_epochs(found, self.epochs.cache, log_start_offset):
            return Confirmation.of_same_epochs(found)
        self.decisions.decide(self.epochs.explain_other_epochs())
        self.epochs.discard_file()
        return Confirmation.of_other_epochs(found)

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
            if METADATA in files.names:
                description = f"{log.tp} has no segment, although every log begins with one"
                self.decisions.decide(Finding(Case.NO_SEGMENT, description))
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
            if segment.size:
                reason = f"the index files had {offset_bytes} and {time_bytes} bytes (-1: missing)"
                description = f"{indexes.offset_path} was rebuilt: {reason}"
                self.decisions.decide(Finding(Case.MISSING_INDEX, description))
            self.files.delete_indexes(base_offset)
        if file_name(base_offset, TXN_INDEX) in self.files.names:
            path = segment.aborted.path
            # A damaged index stays empty, which the manifest confirms only if that is right.
            with suppress(CorruptLogError):
                segment.aborted.load(contents.read(path, 0, contents.size(path)), base_offset)
        return segment

    def _recover_segments(
        self, segments: list[Segment], confirmation: Confirmation
    ) -> list[Segment]:
        """Find the end of each segment, and cut the log before the first problem. Returns the
        segments that are kept; the last one is active."""
        decisions = self.decisions
        kept_segments: list[Segment] = []
        expected = segments[0].base_offset
        # In a damaged log, everything is checked.
        is_confirmed = not decisions.is_repair
        for number, segment in enumerate(segments):
            if segment.base_offset != expected:
                finding = self._explain_base_offset(segment, expected)
                decisions.decide(finding)
                if finding.case is Case.OVERLAPPING_SEGMENT:
                    self._cut_log_end([segment], None)
                    continue
                self._cut_log_end(segments[number:], None)
                break
            is_last = number + 1 == len(segments)
            next_base = LONG_MAX if is_last else segments[number + 1].base_offset
            is_synced = not is_last and next_base <= self.recovery_point
            case = Case.SYNCED_SEGMENT if is_synced else Case.UNSYNCED_SEGMENT
            is_durable = decisions.trusts(Finding(case))
            if is_durable and not decisions.trusts(confirmation.examine_segment(segment)):
                # The producers are computed from here on, which needs checked batches.
                is_confirmed = False
            is_trusted = is_durable and is_confirmed
            size = segment.written_size
            if is_trusted:
                problem = find_end_without_scan(segment, self.epochs, decisions)
                if segment.end_offset > next_base:
                    # The next segment overlaps, so it does not show that this one is synced.
                    is_trusted = False
                    segment.written_size = size
            if not is_trusted:
                problem = scan_segment(segment, self.epochs, self._synced_end)
            self.cut_bytes += size - segment.size
            kept_segments.append(segment)
            expected = segment.end_offset
            if problem is not None:
                if is_trusted or expected < self.recovery_point:
                    case = Case.INVALID_SYNCED_BATCH
                elif is_last and damage.is_torn_write(
                    segment.files, segment.path, segment.size, size, expected
                ):
                    case = Case.UNFINISHED_WRITE
                else:
                    case = Case.INVALID_UNSYNCED_BATCH
                decisions.decide(Finding(case, str(problem)))
                self._cut_log_end(segments[number + 1 :], segment)
                break
        return kept_segments

    @property
    def _synced_end(self) -> int:
        """The offset below which records are synced. A clean shutdown has synced all of them."""
        return LONG_MAX if self.restart is RestartKind.CLEAN else self.recovery_point

    def _explain_base_offset(self, segment: Segment, expected: int) -> Finding:
        """Say why a segment does not begin at `expected`, where the previous one ends."""
        if segment.base_offset < expected:
            case = Case.OVERLAPPING_SEGMENT
        elif expected < self.recovery_point:
            case = Case.SYNCED_GAP
        else:
            case = Case.UNSYNCED_GAP
        return Finding(case, f"{segment.path} should begin at offset {expected}")

    def _check_log_end(
        self, end_offset: int, high_watermark: int, confirmation: Confirmation
    ) -> None:
        """Decide about each other file which shows that the log was longer."""
        for case, known_end, claim in (
            (Case.END_BELOW_RECOVERY_POINT, self.recovery_point, "was synced to disk up to"),
            (Case.END_BELOW_HIGH_WATERMARK, high_watermark, "was committed to"),
            (Case.END_BELOW_MANIFEST, confirmation.log_end_offset, "was closed at"),
        ):
            if end_offset < known_end:
                description = f"{self.log.tp} ends at {end_offset}, but {claim} {known_end}"
                self.decisions.decide(Finding(case, description))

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
        flushed_end = min(self._synced_end, end_offset)
        log.syncs.on_log_opened(max(flushed_end, segments.bases[0]), self.turn.now_ms)
        if self.cut_bytes:
            text = f"{log.tp}: cut {self.cut_bytes} bytes at offset {end_offset}"
            self.decisions.warn(text, Warn.ALWAYS)

    def _install_compaction_offsets(self, found: Manifest, checkpointed_end: int) -> None:
        """Give the log, whose end is known now, what is known about its compactions."""
        log = self.log
        if checkpointed_end > log.log_end_offset:
            # The checkpoint belongs to another log of this name, or to a longer version of it.
            checkpointed_end = 0
        log.removed_end = found.removed_end
        log.first_dirty_offset = checkpointed_end
        if checkpointed_end > found.cleaned_end:
            # The manifest is missing or old. The compactions that it lacks may have removed
            # tombstones and markers.
            log.removed_end = max(log.removed_end, checkpointed_end)
            if found.segments and not self.decisions.trusts(Finding(Case.UNLISTED_COMPACTION)):
                log.first_dirty_offset = found.cleaned_end
        log.compacted_end = found.compacted_end
        # An old manifest lacks the last compactions, and that of release 0.2.0 lacks the field.
        cleaned_end = max(found.cleaned_end, log.removed_end)
        if cleaned_end > log.log_start_offset:
            log.raise_compacted_end(cleaned_end)

    def _write_indexes(self, segment: Segment) -> None:
        scratch = Turn()
        segment.indexes.write(scratch)
        self.files.operations += scratch.disk

    def _load_producers(self, confirmation: Confirmation) -> None:
        """Load the state of the producers. Delete the snapshots that are not confirmed, those above
        the log end, and old ones that do not belong to a segment."""
        log = self.log
        turn = self.turn
        sealed = log.chain.items[:-1]
        offsets = self.files.offsets_in_names(SNAPSHOT)
        bases = set(log.chain.bases)
        newest = max((offset for offset in offsets if offset <= log.log_end_offset), default=-1)
        useful = [offset for offset in offsets if offset == newest or offset in bases]
        confirmed: dict[int, int] = {}
        for offset in useful:
            checksum = log.snapshots.read_checksum(offset)
            if self.decisions.trusts(confirmation.examine_snapshot(log, offset, checksum)):
                confirmed[offset] = checksum
        log.snapshots.checksums = confirmed
        log.snapshots.offsets = sorted(confirmed)
        discarded = [offset for offset in offsets if offset not in confirmed]
        turn.disk.extend(Delete(log.snapshots.path(offset)) for offset in discarded)
        for segment in self.unindexed:
            segment.aborted.delete(turn)
        upto = min((segment.base_offset for segment in self.unindexed), default=LONG_MAX)
        if not any(log.chain.bases[0] < offset <= upto for offset in confirmed):
            self.decisions.decide(confirmation.examine_first_snapshot(log))
        recover_producers(log, turn, upto, [offset for offset in discarded if offset in bases])
        for segment in self.unindexed:
            if segment in sealed:
                segment.aborted.write(turn)
