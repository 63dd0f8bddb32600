"""The file `partition.manifest`, which says what the other files of a log have to contain.

Kafka's files cannot show that they are missing or old: a segment without aborted transactions has
no transaction index, and an earlier version of a file has a correct checksum. So recovery trusts
them only where the manifest confirms them, and reads the batches otherwise
(`recovery/confirmation.py`). Kafka ignores this file.

    {"topic_id":"6P6CY3pUSu6T6WYE+dc5fQ==","log_start_offset":0,...}     a `Manifest` as JSON
    2869671391                                                           CRC-32C of the first line

The file is written at once when the log loses records, by deletion, truncation or compaction, and
at a clean shutdown. After a new segment or leader epoch it follows with the broker's periodic
tasks. A manifest that lags or is missing only makes the next start read more of the log, so the log
stays online when such a periodic write fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from fastcrc import crc32

from kcluster.basics.partitions import CompactedEnd, LogHistory
from kcluster.core.log.scan import read_file
from kcluster.core.turn import DiskOperation, Files, Replace, Turn
from kcluster.errors import CorruptLogError

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState

FILE_NAME: Final = "partition.manifest"

_UNKNOWN_CHECKSUM: Final = -1
"""No file has this checksum, so the write after a failed one is never skipped."""


class ListedSegment(msgspec.Struct, frozen=True, array_like=True):
    size: int
    """The size of the log file in bytes."""
    aborted_checksum: int
    """The CRC-32C of the transaction index, which is 0 without aborted transactions."""
    first_batch_crc: int | None
    """The CRC in the header of the first batch; None if none was written yet."""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a log at one moment. The defaults confirm nothing."""

    topic_id: bytes = b""
    history: LogHistory | None = None
    """See `LogState.history`."""
    log_start_offset: int = -1
    """It is -1 while the first segments are missing for an unknown reason."""
    log_end_offset: int = 0
    epochs: list[tuple[int, int]] = []
    """The leader epoch cache, as (epoch, start offset)."""
    segments: dict[int, ListedSegment] = {}
    """The segments by their base offsets, without those that a compaction is replacing."""
    snapshots: dict[int, int] = {}
    """The checksums of the producer snapshots by their offsets."""
    cleaned_end: int = 0
    """The exclusive end of the compacted part, including a compaction that is being swapped in."""
    removed_end: int = 0
    """See `LogState.removed_end`."""
    compacted_end: CompactedEnd = CompactedEnd()
    """See `LogState.compacted_end`."""
    needs_copy: bool = False
    """See `LogState.needs_copy`."""

    @property
    def compacted_up_to(self) -> int:
        """The offset below which compaction may have removed records. The batches do not show that,
        so the manifest has to be durable if the log begins below it."""
        return max(self.cleaned_end, self.removed_end, self.compacted_end.offset)


def encode_manifest(manifest: Manifest) -> bytes:
    line = msgspec.json.encode(manifest)
    return b"%b\n%d\n" % (line, crc32.iscsi(line))


def decode_manifest(data: bytes) -> Manifest:
    """Parse the content of a manifest file. Raises CorruptLogError if it is damaged."""
    line, _, checksum = data.partition(b"\n")
    if checksum != b"%d\n" % crc32.iscsi(line):
        raise CorruptLogError("its checksum is wrong")
    try:
        return msgspec.json.decode(line, type=Manifest)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptLogError(str(error)) from None


def read_manifest(files: Files, directory: str) -> Manifest:
    """Read the manifest of the log in `directory`. Raises CorruptLogError if the file is missing or
    damaged."""
    return decode_manifest(read_file(files, f"{directory}/{FILE_NAME}"))


class ManifestWriter:
    """Writes the manifest of one log."""

    __slots__ = ("_checksum", "_log", "_milestones", "_periodic_write")

    def __init__(self, log: LogState) -> None:
        self._log = log
        self._checksum: int | None = None
        """The checksum of the file as this process has written or found it; None without a file."""
        self._milestones: tuple[object, ...] = ()
        """The result of `_current_milestones` when the file was last brought up to date."""
        self._periodic_write: Replace | None = None
        """The last write, if it was a periodic one and nothing relies on it."""

    @property
    def is_due(self) -> bool:
        """Whether more has changed since the last write than the end of the active segment."""
        return self._is_needed and self._milestones != self._current_milestones()

    @property
    def _is_needed(self) -> bool:
        """Whether the log is online, and is no new one."""
        log = self._log
        has_offsets = log.log_end_offset or log.removed_end or log.compacted_end.offset
        is_new = not has_offsets and self._checksum is None
        return not log.failure and not is_new

    def _current_milestones(self) -> tuple[object, ...]:
        log = self._log
        return (
            log.last_epoch,
            log.log_start_offset,
            log.chain.active.base_offset,
            log.first_dirty_offset,
            log.swap is None,
            log.has_lost_start,
            log.needs_copy,
            log.history,
        )

    def on_file_found(self, data: bytes) -> None:
        """Record the file that recovery has found, so that it is not written again in vain."""
        self._checksum = crc32.iscsi(data)

    def write(self, turn: Turn) -> None:
        """Write the manifest if it is needed and has changed. If that fails, the log goes
        offline."""
        self._periodic_write = None
        self._write_if_changed(turn)

    def write_periodically(self, turn: Turn) -> None:
        """Write a manifest that is due. If that fails, the file lags until its next write."""
        self._periodic_write = self._write_if_changed(turn)

    def tolerate_failure(self, operation: DiskOperation) -> bool:
        """Accept the failure of a disk operation if it was the periodic write of this manifest, and
        return whether it was."""
        if operation is not self._periodic_write:
            return False
        self._checksum = _UNKNOWN_CHECKSUM
        return True

    def _write_if_changed(self, turn: Turn) -> Replace | None:
        log = self._log
        if not self._is_needed:
            return None
        self._milestones = self._current_milestones()
        manifest = self._describe_log()
        data = encode_manifest(manifest)
        checksum = crc32.iscsi(data)
        if checksum == self._checksum:
            return None
        self._checksum = checksum
        is_compacted = manifest.compacted_up_to > log.log_start_offset
        operation = Replace(f"{log.directory}/{FILE_NAME}", data, durable=is_compacted)
        turn.disk.append(operation)
        return operation

    def _describe_log(self) -> Manifest:
        log = self._log
        swapped_end = 0
        removed_end = log.removed_end
        if log.swap is not None:
            swapped_end = log.swap.outcome.cleaned_end
            removed_end = max(removed_end, log.swap.outcome.removed_end)
        return Manifest(
            topic_id=log.topic_id,
            history=log.history,
            log_start_offset=-1 if log.has_lost_start else log.log_start_offset,
            log_end_offset=log.log_end_offset,
            epochs=log.epochs.entries(),
            segments={
                segment.base_offset: ListedSegment(
                    size=segment.size,
                    aborted_checksum=segment.aborted.checksum,
                    first_batch_crc=segment.first_batch_crc(),
                )
                for segment in log.chain
                if segment.base_offset >= swapped_end
            },
            snapshots={offset: log.snapshots.checksums[offset] for offset in log.snapshots.offsets},
            cleaned_end=max(log.first_dirty_offset, swapped_end),
            removed_end=removed_end,
            compacted_end=log.compacted_end,
            needs_copy=log.needs_copy,
        )
