"""Deletes the beginning of a log: by age, by size, or because of DeleteRecords.

The leader decides where the log starts, and its followers adopt that offset. Every replica then
deletes the segments that lie completely below the log start. An active segment is sealed first, and
deleted with the next regular check (`apply_retention`). The log start never passes the high
watermark, because another replica may not have the uncommitted records.

    log start moves --> segments leave the log --> log start is on disk --> files are renamed
                                                    (`Checkpoints`)       (`delete_dropped_files`)

This order matters if the broker is killed in between. If a log lacks its first segments, and the
checkpointed log start does not explain it, the log counts as damaged.

A file is renamed to `*.deleted`, and deleted after `file.delete.delay.ms`, when no reader should
need it any more. Recovery deletes the `*.deleted` files that a crash has left.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import msgspec

from kcluster.core import traces
from kcluster.core.log import write_times
from kcluster.core.log.producer_replay import producers_at
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.segment import DELETED, Segment
from kcluster.core.turn import Delete, Timer, Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class FileDeletionDue(Timer, msgspec.Struct):
    """Timer event: delete files that were renamed to `*.deleted`. The receiver calls
    `delete_paths`. It does no harm if some of them have already been deleted."""

    paths: tuple[str, ...]

    def delete_paths(self, turn: Turn) -> None:
        turn.disk.extend(Delete(path) for path in self.paths)


def advance_log_start(log: LogState, turn: Turn, offset: int) -> None:
    if offset > log.high_watermark:
        why = f"{log.tp}: {offset} is above the high watermark {log.high_watermark}"
        raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE, why)
    if offset > log.log_start_offset:
        _set_log_start(log, turn, offset)
        _drop_below_start(log, turn)
        _roll_if_below_start(log, turn)
        log.manifest.write(turn)


def accept_missing_first_segments(log: LogState) -> None:
    """Stop treating missing first segments as damage, now and after restarts. Called when the
    leader does not have these records either, or when this replica leads."""
    log.has_lost_start = False
    log.note_log_start(log)


def apply_retention(log: LogState, turn: Turn, *, may_advance_start: bool = True) -> list[int]:
    """Delete the segments below the log start offset, and return their base offsets. With
    `may_advance_start`, first move the log start past the records that are too old or exceed the
    size limit."""
    if log.failure:
        return []
    causes = (
        _deletion_reasons(log, turn) if may_advance_start and log.config.applies_retention else []
    )
    if causes:
        end_offset = log.chain.items[len(causes) - 1].end_offset
        _set_log_start(log, turn, max(log.log_start_offset, end_offset))
    _roll_if_below_start(log, turn)
    bases = _drop_below_start(log, turn, causes)
    if bases:
        log.manifest.write(turn)
    return bases


def _roll_if_below_start(log: LogState, turn: Turn) -> None:
    """Seal the active segment if the log start has passed all its records. Otherwise these records
    would stay on disk as long as the next records of that segment."""
    active = log.chain.active
    if active.size and active.end_offset <= log.log_start_offset:
        log.roll(turn, is_kept=False)


def _drop_below_start(log: LogState, turn: Turn, causes: Sequence[str] = ()) -> list[int]:
    """Remove the segments below the log start from the log. `causes` has the reasons for the oldest
    segments; the others are removed because of the log start."""
    count = log.chain.index_of(log.log_start_offset)
    bases = log.chain.bases[:count]
    if bases:
        log.cancel_compaction(turn)
        _snapshot_producers(log, turn, log.chain.bases[count])
        for number in range(count):
            _drop_oldest_segment(log, turn, causes[number] if number < len(causes) else "log start")
        # Even if the log start has not moved: writing the log start to disk also deletes the files.
        log.note_log_start(log)
    return bases


def delete_dropped_files(log: LogState, turn: Turn) -> None:
    """Delete the files of removed segments. Call this only when the new log start is on disk, or is
    written earlier in this turn."""
    if log.dropped_files:
        paths = log.dropped_files
        log.dropped_files = []
        for path in paths:
            turn.rename_file(path, path + DELETED)
        due = FileDeletionDue(tuple(path + DELETED for path in paths))
        turn.set_timer(log.config.file_delete_delay_ms, due)


def _deletion_reasons(log: LogState, turn: Turn) -> list[str]:
    """Return why each of the oldest segments must be deleted: one reason for each, oldest first."""
    causes: list[str] = []
    excess = log.size_bytes - log.config.retention_bytes
    for segment in log.chain:
        if not segment.size or segment.end_offset > min(log.high_watermark, log.written_end):
            break
        if _is_expired(log, segment, turn):
            causes.append("retention.ms")
        elif log.config.retention_bytes >= 0 and excess >= segment.size:
            causes.append("retention.bytes")
        else:
            break
        excess -= segment.size
    return causes


def _is_expired(log: LogState, segment: Segment, turn: Turn) -> bool:
    retention_ms = log.config.retention_ms
    return 0 <= retention_ms < turn.wall_ms - write_times.last_write_ms(log, turn, segment)


def _set_log_start(log: LogState, turn: Turn, offset: int) -> None:
    if log.ledger_row is not None:
        log.ledger_row.note_deletion(offset)
    log.log_start_offset = offset
    log.wake_watchers()
    if log.epochs.truncate_from_start(offset):
        log.save_epochs(turn)
    log.note_log_start(log)


def _drop_oldest_segment(log: LogState, turn: Turn, cause: str) -> None:
    segment = log.chain.drop_first()
    assert segment.end_offset <= log.log_start_offset, "INV-20: only deleted records go"
    # The snapshots go last: if a crash or a power failure leaves the segment, the segment still
    # needs them.
    log.dropped_files += [*segment.paths(), *log.snapshots.forget_below(segment.end_offset)]
    # Later segments may be synced already, and no further sync would raise `flushed_end`.
    log.syncs.update_flushed_end(max(log.syncs.flushed_end, segment.end_offset))
    turn.trace(traces.SegmentDeleted(*log.tp, segment.base_offset, segment.size, cause))


def _snapshot_producers(log: LogState, turn: Turn, offset: int) -> None:
    """Write a snapshot of the producers whose batches are deleted, as nothing else on disk has
    their state. `roll` has written a snapshot, too, but a power failure may have damaged it, as in
    Kafka.
    """
    producers = _producers_below(log, turn, offset)
    if len(producers):
        log.snapshots.write(turn, offset, producers, durable=True)


def _producers_below(log: LogState, turn: Turn, offset: int) -> ProducerStates:
    """Return the producers' state of the batches below `offset`. It must not depend on uncommitted
    batches, which a truncation may remove again. `log.producers` does depend on them: they end
    transactions, raise epochs and replace earlier batches."""
    # Compaction deletes the snapshots of the segments that it has cleaned, but leaves a later
    # snapshot.
    for candidate in log.snapshots.offsets:
        if offset <= candidate <= max(offset, log.high_watermark):
            snapshot = log.snapshots.read_even_if_pending(turn, candidate)
            if snapshot is not None:
                return snapshot if candidate == offset else snapshot.state_below(offset)
    try:
        return producers_at(log, offset)
    except CorruptLogError:
        # Damage in a segment must not prevent its deletion.
        return log.producers.state_below(offset)
