"""Decides which log is compacted next, and which of its segments.

    [ clean ][ dirty: compacted next ][ too new | not synced | above the stable end ][ active ]
             ^ first dirty offset

As in Kafka, the *dirty* part has not been compacted yet. A log is due when the dirty part is more
than `min.cleanable.dirty.ratio` of clean and dirty parts together, or when its oldest dirty record
is older than `max.compaction.lag.ms` (KIP-354). The log with the largest ratio is compacted first.

Records are not compacted while they are newer than `min.compaction.lag.ms`, not synced, or above
the last stable offset, because compaction must know which transactions were aborted. The compacted
segment is synced, so later records must not be less durable than that segment.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from kcluster.config import LONG_MAX
from kcluster.core.log import write_times
from kcluster.core.log.compaction.job_files import CompactionJob, SourceSegment
from kcluster.core.log.segment import Segment
from kcluster.core.turn import Turn

if TYPE_CHECKING:
    from kcluster.core.log.partition_log import PartitionLog


class CompactionPlan(NamedTuple):
    log: PartitionLog
    segments: list[Segment]
    """Consecutive segments from the start of the log. The last one is dirty."""
    first_dirty_offset: int
    dirty_ratio: float
    is_overdue: bool

    @property
    def is_due(self) -> bool:
        config = self.log.config
        return self.is_overdue or self.dirty_ratio > config.min_cleanable_dirty_ratio

    def make_job(
        self, number: int, wall_ms: int, map_bytes: int, *, keeps_expired: bool = False
    ) -> CompactionJob:
        log = self.log
        config = self.log.config
        segments = self.segments
        aborted = log.aborted_transactions(segments[0].base_offset, segments[-1].end_offset)
        return CompactionJob(
            number=number,
            directory=log.directory,
            sources=[SourceSegment(s.base_offset, s.end_offset, s.size) for s in segments],
            first_dirty_offset=self.first_dirty_offset,
            wall_ms=wall_ms,
            delete_retention_ms=config.delete_retention_ms,
            segment_bytes=config.segment_bytes,
            segment_index_bytes=config.segment_index_bytes,
            index_interval_bytes=config.index_interval_bytes,
            map_bytes=map_bytes,
            producers=log.producers.ids(),
            epochs=log.epochs.entries(),
            aborted=[
                (entry.producer_id, entry.first_offset, entry.last_offset) for entry in aborted
            ],
            keeps_expired=keeps_expired,
        )


def plan_compaction(log: PartitionLog, turn: Turn) -> CompactionPlan | None:
    """Choose the segments of one log to compact. Returns None when there is nothing to compact now.
    Starts a sync if a segment waits for one. Raises CorruptLogError."""
    if not log.config.is_compacted or log.failure or log.swap is not None:
        return None
    first_dirty = max(log.first_dirty_offset, log.chain.bases[0])
    segments: list[Segment] = []
    clean_bytes = dirty_bytes = 0
    for segment in log.chain.items[:-1]:
        if segment.end_offset > min(log.last_stable_offset, log.written_end):
            break
        if segment.end_offset > first_dirty and _is_within_min_lag(log, segment, turn):
            break
        if segment.synced_end < segment.end_offset:
            log.syncs.sync_segment(turn, segment)
            break
        segments.append(segment)
        if segment.end_offset > first_dirty:
            dirty_bytes += segment.size
        else:
            clean_bytes += segment.size
    if not dirty_bytes:
        return None
    ratio = dirty_bytes / (clean_bytes + dirty_bytes)
    oldest_dirty = next(segment for segment in segments if segment.end_offset > first_dirty)
    return CompactionPlan(
        log, segments, first_dirty, ratio, _exceeds_max_lag(log, oldest_dirty, turn)
    )


def waits_for_sync(log: PartitionLog) -> bool:
    """Whether the log's last closed segment is still being synced. The log may become due for
    compaction when the sync has ended."""
    items = log.chain.items
    is_unsynced = len(items) > 1 and items[-2].synced_end < items[-2].end_offset
    return is_unsynced and bool(log.syncs.under_way)


def _is_within_min_lag(log: PartitionLog, segment: Segment, turn: Turn) -> bool:
    lag_ms = log.config.min_compaction_lag_ms
    return bool(lag_ms) and turn.wall_ms - write_times.last_write_ms(log, turn, segment) < lag_ms


def _exceeds_max_lag(log: PartitionLog, segment: Segment, turn: Turn) -> bool:
    lag_ms = log.config.max_compaction_lag_ms
    return (
        lag_ms != LONG_MAX
        and turn.wall_ms - write_times.first_write_ms(log, turn, segment) > lag_ms
    )
