"""The leader epochs of a log at a restart: from their file, and from the batches that are checked.

Epoch 0 is computed like all others (KAFKA-20961). The last epoch in the file is kept even if it has
no records.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.restart_kind import RestartKind
from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.recovery.cases import Action, Case, Finding
from kcluster.core.log.recovery.decisions import RecoveryDecisions
from kcluster.core.log.segment import Segment
from kcluster.core.turn import DiskOperation, Replace
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batch_header import Field, Header

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class RecoveredEpochs:
    def __init__(self, log: LogState, decisions: RecoveryDecisions) -> None:
        """Read the file. If it is damaged, all epochs are computed from the batches."""
        self._path = f"{log.directory}/{FILE_NAME}"
        self._restart = decisions.restart
        size = log.files.size(self._path)
        self._content = log.files.read(self._path, 0, size) if size >= 0 else None
        self.cache = LeaderEpochs()
        self._saved = LeaderEpochs()
        """The epochs from the file, to compare batches with."""
        if self._content is not None:
            try:
                self.cache = LeaderEpochs.decode(self._content)
                self._saved = LeaderEpochs.decode(self._content)
            except CorruptLogError as error:
                decisions.decide(Finding(Case.DAMAGED_EPOCHS, f"{self._path} was rebuilt: {error}"))
        self._last_entry = self.cache.entries()[-1] if self.cache.epochs else (-1, -1)

    @property
    def first_offset(self) -> int:
        """Where the first epoch in the file begins, which is the log start offset; 0 for none."""
        return self.cache.starts[0] if self.cache.starts else 0

    def explain_other_epochs(self) -> Finding | None:
        """Say why the manifest has other epochs. A damaged file was found when it was read."""
        description = f"{self._path} was rebuilt: the log's manifest has other epochs"
        if self._content is None:
            return Finding(Case.DAMAGED_EPOCHS, description)
        return Finding(Case.OTHER_EPOCHS, description) if self.cache.epochs else None

    def discard_file(self) -> None:
        """Compute all epochs from the batches, because the file may be an old one."""
        self.cache = LeaderEpochs()
        self._saved = LeaderEpochs()
        self._last_entry = (-1, -1)

    def check_batch(self, segment: Segment, position: int, header: Header, last_epoch: int) -> None:
        """Raise CorruptLogError if the leader epoch of a batch is lower than `last_epoch`, or
        contradicts the file. No CRC covers the epoch, so only this comparison finds its damage."""
        epoch = header[Field.LEADER_EPOCH]
        if epoch < last_epoch:
            raise CorruptLogError(
                f"{segment.path}: the batch at byte {position} has leader epoch {epoch}, "
                f"but follows epoch {last_epoch}"
            )
        saved_epoch = self._saved.epoch_of(header[Field.BASE_OFFSET])
        if saved_epoch in (-1, epoch):
            return
        if Case.BATCH_OF_OTHER_EPOCH.action_after(self._restart) is Action.DAMAGE:
            raise CorruptLogError(
                f"{segment.path}: the batch at byte {position} has leader epoch {epoch}, "
                f"but {FILE_NAME} has {saved_epoch} for its offset"
            )

    def rebuild_from_batches(self, segment: Segment) -> None:
        """Compute the epochs of `segment` from its batches, because the cache does not match its
        last batch. Raises CorruptLogError."""
        self.cache.truncate_from_end(segment.base_offset)
        last_epoch = 0
        for position, header in segment.headers(0, segment.written_size):
            self.check_batch(segment, position, header, last_epoch)
            last_epoch = header[Field.LEADER_EPOCH]
            if last_epoch != self.cache.latest:
                self.cache.assign(last_epoch, header[Field.BASE_OFFSET])

    def install_in_log(self, log: LogState) -> list[DiskOperation]:
        """Give the epochs to the log, whose end is known now. Returns the disk operations that
        correct the file."""
        cache = self.cache
        end_offset = log.log_end_offset
        cache.truncate_from_end(end_offset, keeps_start=True)
        epoch, start = self._last_entry
        if start == end_offset and epoch > cache.latest:
            cache.assign(epoch, start)
        cache.truncate_from_start(log.log_start_offset)
        log.epochs = cache
        has_records = end_offset > log.log_start_offset
        log.last_epoch = cache.epoch_of(end_offset - 1) if has_records else -1
        if self._content is None and not cache.epochs:
            cache.is_dirty = False
            return []
        content = cache.encode()
        if content == self._content:
            cache.is_dirty = self._restart is not RestartKind.CLEAN
            return []
        cache.is_dirty = True
        return [Replace(self._path, content)]
