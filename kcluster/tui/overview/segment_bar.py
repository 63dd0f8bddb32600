"""Draws the log of a replica as a bar that is divided into its segments.

leader     ·▄▄▄▖▄▄▄▖▆▆▆      Retention has deleted older segments, and the last one is active.
follower   ·▄▄▄▖▆▆▁▁▁▁▁      It lacks the leader's newest records.
dead       ·▄▖▄▆▁▁▁▁▁▁▁      It still has segments that the leader has deleted.
"""

from __future__ import annotations

import itertools
import math
from typing import NamedTuple

from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tui.widgets.lines import Line, Span
from kcluster.tui.widgets.symbols import Symbols

SEGMENT_COLUMNS = 2
"""The number of columns that a bar gets at least for each segment, if there is room."""


class SegmentAxis(NamedTuple):
    """The range of offsets that the bars of one partition share, and its length in columns."""

    start: int
    end: int
    columns: int

    def column(self, offset: int) -> int:
        """Return the column of the bar at which this offset is drawn."""
        if offset >= self.end:
            return self.columns
        return max(0, round((offset - self.start) * self.columns / (self.end - self.start)))


def _newest_replica(partition: PartitionStatus) -> ReplicaStatus:
    """Return the replica whose log sets the scale. A dead follower must not, because it may still
    have many segments that the others have deleted."""
    replicas = partition.current_replicas or [partition.leader_replica]
    return max(replicas, key=lambda replica: replica.log_end or 0)


def log_bytes(partition: PartitionStatus) -> int:
    return _newest_replica(partition).size or 0


def axis_of(partition: PartitionStatus, largest_bytes: int, width: int) -> SegmentAxis:
    """Return the axis for the segment bars of a partition. A partition of `largest_bytes` fills the
    whole width, and a smaller one a part of it."""
    replicas_with_segments = [replica for replica in partition.replicas if replica.segments]
    segments = _newest_replica(partition).segments
    start = segments[0][0] if segments else 0
    end = max((replica.log_end or 0 for replica in replicas_with_segments), default=0)
    columns = math.ceil((width - 1) * log_bytes(partition) / max(largest_bytes, 1))
    if any(replica.size for replica in replicas_with_segments):
        columns = max(columns, min(SEGMENT_COLUMNS * len(segments) - 1, (width - 1) // 2))
    if columns == 1 and any(map(_shows_lag, replicas_with_segments)):
        columns = 2  # There is a column for the segments, and one for the lag.
    return SegmentAxis(min(start, end - 1), end, columns)


def _shows_lag(replica: ReplicaStatus) -> bool:
    """Even a small lag matters outside of the ISR."""
    return bool(replica.lag) and replica.role != "in-sync"


def segment_bar(replica: ReplicaStatus, axis: SegmentAxis, width: int, symbols: Symbols) -> Line:
    """Return the bar of a replica. Its first column is for the symbol of deleted segments."""
    if not replica.segments or replica.log_end is None:
        return ((" " * width, ""),)
    end = axis.column(replica.log_end)
    if _shows_lag(replica):
        last_column = axis.columns - 1
        end = max(0, min(end, last_column))
    own_axis = axis
    first_offset, _ = replica.segments[0]
    least_columns = max(1, min(SEGMENT_COLUMNS * len(replica.segments), axis.columns // 2))
    if replica.size and (first_offset < axis.start or end < least_columns):
        # The shared axis has no room for these segments. They get up to half of the bar.
        end = max(end, least_columns)
        own_axis = SegmentAxis(first_offset, replica.log_end, end)
    starts = [min(own_axis.column(base_offset), end) for base_offset, _ in replica.segments]
    last_filled_column = max(0, end - 1)
    starts[-1] = min(starts[-1], last_filled_column)  # The active segment is always visible.
    starts = [min(start, starts[-1]) for start in starts]
    closed = "".join(
        symbols.fill * (after - start - 1) + symbols.segment_end
        for start, after in itertools.pairwise(starts)
        if after > start
    )
    is_running = replica.role not in ("down", "offline")
    spans: list[Span] = [
        ((symbols.none if replica.log_start else " ") * (starts[0] + 1), "dim"),
        (closed, "bar" if is_running else "dim"),
        (symbols.active * (end - starts[-1]), "active" if is_running else "dim"),
        (symbols.rest * (axis.columns - end), "warn"),
    ]
    return (*spans, (" " * (width - 1 - axis.columns), ""))
