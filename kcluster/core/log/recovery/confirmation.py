"""Decides which files beside a log's segments recovery may trust (INV-22).

A file is trusted only if the manifest (`manifest.py`) agrees with it. Either of the two may be the
old one, so a disagreement deletes no record:

    leader epochs, transaction indexes,     They are computed from the batches.
    producer snapshots
    log start offset                        Three files have it, and two of them outvote the third.
    end of the compacted part               The lower offset counts, so compaction is repeated.
    replaced segments, and the snapshot     Nothing on this disk can replace them. The log is copied
    of producers whose batches are gone     from the leader again (`LogState.needs_copy`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcluster.core.log import manifest
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.manifest import Manifest
from kcluster.core.log.producer_snapshots import EMPTY_CHECKSUM
from kcluster.core.log.restart_kind import RestartKind
from kcluster.core.log.scan import read_file
from kcluster.core.log.segment import Segment
from kcluster.errors import CorruptLogError

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class FileConfirmation:
    """Compares the files of one log with its manifest, and adds what differs to `log.repairs`."""

    def __init__(self, log: LogState, restart: RestartKind) -> None:
        self._log = log
        self._restart = restart
        self.manifest = self._read_manifest()
        self.has_same_epochs = False
        """Whether the manifest and the file of the leader epochs agree. If they do not, the log may
        have been truncated since the manifest was written, and have other records now."""

    def _read_manifest(self) -> Manifest:
        log = self._log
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
            log.repairs.append(f"{path} was rebuilt: {error}")
            return Manifest()
        return found

    def log_start_offset(self, checkpointed: int, in_log_files: int) -> int:
        """Return the log start offset, or -1 if it is unknown.

        `checkpointed` is -1 if the checkpoint lacks the log. `in_log_files` is the offset at which
        both the segments and the leader epochs have begun."""
        listed = self.manifest.log_start_offset
        if checkpointed < 0 or listed < 0:
            confirmed = max(checkpointed, listed)
        elif self._restart is RestartKind.LOSSY:
            # Only the checkpoint is synced at each change.
            confirmed = checkpointed
        else:
            confirmed = sorted((checkpointed, listed, in_log_files))[1]
        # The checkpoint is written last, so it may lag after a kill.
        may_lag = self._restart is not RestartKind.CLEAN and checkpointed < confirmed
        if max(confirmed, 0) != max(checkpointed, 0) and not may_lag:
            found = f"had {checkpointed}" if checkpointed >= 0 else "lacked it"
            self._log.repairs.append(
                f"the log start offset {confirmed} of {self._log.tp} was taken from the log's own "
                f"files: its checkpoint {found}"
            )
        return confirmed

    def contradicts_epochs(self, epochs: LeaderEpochs, log_start_offset: int) -> bool:
        """Whether the manifest has other leader epochs for its records. Sets `has_same_epochs`."""
        listed = LeaderEpochs()
        for epoch, start in self.manifest.epochs:
            listed.assign(epoch, start)
        self.has_same_epochs = all(
            listed.epoch_of(offset) == epochs.epoch_of(offset)
            for offset in (log_start_offset, *listed.starts, *epochs.starts)
            if log_start_offset <= offset < self.manifest.log_end_offset
        )
        return not self.has_same_epochs

    def confirms_segment(self, segment: Segment) -> bool:
        """Whether the manifest lists the segment with its size and with the transaction index that
        it has loaded. Call this only for a segment whose transaction index has been written."""
        if not segment.size:
            return not len(segment.aborted)
        listed = self.manifest.segments.get(segment.base_offset)
        if listed is None or listed.size != segment.size or not self.has_same_epochs:
            return False
        if listed.aborted_checksum != segment.aborted.checksum:
            found = "was incomplete, old or damaged" if segment.aborted.has_file else "was missing"
            self._log.repairs.append(f"{segment.aborted.path} was rebuilt: it {found}")
            return False
        return True

    def confirmed_snapshots(self, offsets: Sequence[int]) -> dict[int, int]:
        """Return the checksums of the producer snapshots at `offsets` that may be used."""
        log = self._log
        first_base = log.chain.bases[0]
        confirmed: dict[int, int] = {}
        for offset in offsets:
            checksum = log.snapshots.read_checksum(offset)
            listed = self.manifest.snapshots.get(offset) if self.has_same_epochs else None
            # The batches before the first segment are gone, so no better state can be computed.
            # But transactions whose markers compaction has removed would stay open for ever.
            is_only_copy = offset == first_base and offset >= self.manifest.removed_end
            if checksum == listed or is_only_copy:
                confirmed[offset] = checksum
            elif listed is not None:
                log.repairs.append(f"{log.snapshots.path(offset)} was old or damaged")
        return confirmed

    def check_first_snapshot(self) -> None:
        """Require a new copy of the log if it has lost the state of the producers whose batches are
        deleted. Call this when the state of the producers depends on that snapshot."""
        log = self._log
        offset = log.chain.bases[0]
        listed = self.manifest.snapshots.get(offset, EMPTY_CHECKSUM)
        is_intact = (
            log.snapshots.read_checksum(offset) == listed and log.snapshots.read(offset) is not None
        )
        if listed != EMPTY_CHECKSUM and not is_intact:
            self._require_copy(f"{log.snapshots.path(offset)} is missing, old or damaged")

    def check_segment_files(self, segments: Sequence[Segment], checkpointed_end: int) -> None:
        """Require a new copy of the log if one of its segments is another file than the listed one,
        with valid batches. `checkpointed_end` is the end of the compacted part according to the
        broker's checkpoint."""
        found = self.manifest
        self._log.needs_copy = found.needs_copy
        if checkpointed_end > max(found.cleaned_end, segments[0].base_offset):
            # The manifest is older than the last compaction, which has replaced segments.
            return
        for segment in segments:
            listed = found.segments.get(segment.base_offset)
            if listed is None:
                continue
            if segment.base_offset < found.cleaned_end and listed.size != segment.size:
                # An earlier version has records whose tombstones or markers may be gone.
                self._require_copy(f"{segment.path} is not the file that compaction has written")
                return
            checksums = {listed.first_batch_crc, segment.first_batch_crc()} - {None}
            if len(checksums) > 1 and self.has_same_epochs:
                # A deleted topic of the same name has had records with the same offsets and epochs.
                self._require_copy(f"{segment.path} begins with another batch than it did")
                return

    def restore_compaction_offsets(self, checkpointed_end: int) -> None:
        """Give the log, whose end is known now, what is known about its compactions."""
        log = self._log
        found = self.manifest
        if checkpointed_end > log.log_end_offset:
            # The checkpoint belongs to another log of this name, or to a longer version of it.
            checkpointed_end = 0
        log.removed_end = found.removed_end
        log.first_dirty_offset = checkpointed_end
        if checkpointed_end > found.cleaned_end:
            # The manifest is missing or old. The compactions that it lacks may have removed
            # tombstones and markers.
            log.removed_end = max(log.removed_end, checkpointed_end)
            if found.segments:
                log.first_dirty_offset = found.cleaned_end

    def _require_copy(self, cause: str) -> None:
        self._log.needs_copy = True
        self._log.repairs.append(cause)
