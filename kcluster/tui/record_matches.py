"""The matches of a search through a whole topic, the newest first.

    log start <--Read-- [ first .. end ) --Read--> new records

In each partition, the search has looked at all offsets between `first` and `end`. Kafka reads only
forwards, so the search goes back range by range. It always continues with the partitions that have
come least far back in time.

At most ROWS_MAX matches are kept. The search rests when no partition can have a newer one than the
last of them, and goes on when `pass_over` has made room.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.errors import ErrorCode
from kcluster.tui.record_reading import OPEN, Part, Range, Seen
from kcluster.tui.record_window import LATEST_MS, READ_ROWS, ROWS_MAX, Extent, Read

TOGETHER: Final = 8
"""How many partitions are read at once."""

RANGE_BYTES: Final = 4 << 20
"""The ranges of a partition begin with READ_ROWS offsets, and grow until they have this size."""


@dataclass(slots=True)
class Searched:
    """What the search has seen of one partition."""

    log: Extent
    first: int
    end: int
    span: int
    """The number of offsets in the next range."""
    oldest_ms: int = LATEST_MS
    newest_ms: int = -1
    """Matches before `first` count as no newer than `oldest_ms`, and those from `end` on as no
    older than `newest_ms`. So the matches of a partition stay in the order of their offsets."""
    error: ErrorCode = ErrorCode.NONE
    """Why the last range could not be read."""
    is_waiting: bool = False
    """Whether the partition has to wait for the next snapshot before it is read again."""


class RecordMatches:
    def __init__(self) -> None:
        self.rows: list[Seen] = []
        self.passed = 0
        """How many matches before the first row were dropped to make room."""
        self.partitions: dict[int, Searched] = {}
        self._number = 0
        self._was_older = False

    def update(self, logs: Mapping[int, Extent]) -> None:
        """Take over the logs of a new snapshot. The search waits for those that are missing."""
        for index, log in logs.items():
            each = self.partitions.setdefault(index, Searched(log, log.end, log.end, READ_ROWS))
            # Records are read again when their transaction has ended, to learn how. An unclean
            # election may have removed the newest records.
            ended = [
                row.offset
                for row in (self.rows if log.stable > each.log.stable else ())
                if row.state == OPEN and row.partition == index and row.offset < log.stable
            ]
            if (end := min([log.log_end, *ended])) < each.end and not self.passed:
                self.rows = [row for row in self.rows if row.partition != index or row.offset < end]
                each.first, each.end = min(each.first, end), end
                self._number += 1
            each.log, each.end = log, max(each.end, log.start)
            each.first = min(max(each.first, log.start), log.log_end)
        for index, each in self.partitions.items():
            each.is_waiting = index not in logs

    def offsets(self) -> tuple[int, int]:
        """How many offsets were searched, and how many the logs have."""
        found = self.partitions.values()
        return (
            sum(each.end - each.first for each in found),
            sum(max(each.end, each.log.end) - each.log.start for each in found),
        )

    def unfinished(self) -> dict[int, Searched]:
        """The partitions that may have further matches for the list, before their `first`."""
        last_ms = self.rows[-1].order_ms if len(self.rows) >= ROWS_MAX else None
        return {
            index: each
            for index, each in self.partitions.items()
            if each.first > each.log.start and (last_ms is None or each.oldest_ms > last_ms)
        }

    def back_to_ms(self) -> int | None:
        """The time back to which all partitions were searched. LATEST_MS while that is not known,
        and None when they were searched to their start."""
        found = self.partitions.values()
        return max((each.oldest_ms for each in found if each.first > each.log.start), default=None)

    def pass_over(self) -> None:
        """Drop the newest matches, if older ones need their room."""
        if len(self.rows) >= ROWS_MAX and self.back_to_ms() is not None:
            del self.rows[:READ_ROWS]
            self.passed += READ_ROWS

    def slow_down(self) -> None:
        """Begin anew with short ranges, because a read has taken too long."""
        for each in self.partitions.values():
            each.span = READ_ROWS

    def next_read(self, *, follows: bool) -> Read | None:
        """What to read now, if anything. With `follows`, new records take turns with old ones."""
        older = [(index, each) for index, each in self.unfinished().items() if not each.is_waiting]
        newer = [
            (index, each)
            for index, each in self.partitions.items()
            if follows and not self.passed and each.end < each.log.end and not each.is_waiting
        ]
        is_older = bool(older) and not (newer and self._was_older)
        older.sort(key=lambda pair: -pair[1].oldest_ms)
        newer.sort(key=lambda pair: pair[1].end - pair[1].log.end)
        ranges = []
        for index, each in (older if is_older else newer)[:TOGETHER]:
            log = each.log
            offset, until = each.end, min(log.end, each.end + each.span)
            if is_older:
                offset, until = max(log.start, each.first - each.span), each.first
            ranges.append(
                Range(index, log.leader, offset, until, log.stable, READ_ROWS, keeps_last=is_older)
            )
        return Read(ranges, is_older, self._number) if ranges else None

    def took(self, read: Read, parts: Sequence[Part]) -> None:
        """Take over what was read."""
        if read.number != self._number:
            return
        self._number += 1
        self._was_older = read.is_older
        for part in parts:
            each, asked = self.partitions[part.range.partition], part.range
            each.error = part.error
            # Without its end, a range of older records would leave a gap.
            if part.next < (asked.until if read.is_older else asked.offset + 1):
                each.is_waiting = True
                continue
            (_take_older if read.is_older else _take_newer)(each, part)
            self.rows += part.rows
            if len(part.rows) >= asked.limit:
                each.span = max(READ_ROWS, part.next - part.first)
            elif asked.until - asked.offset >= each.span and part.size_bytes < RANGE_BYTES:
                each.span *= 4 if part.size_bytes < RANGE_BYTES // 2 else 2
        self.rows.sort(key=lambda row: (row.order_ms, row.partition, row.offset), reverse=True)
        for row in reversed(self.rows[ROWS_MAX:]):
            each = self.partitions[row.partition]
            each.first, each.oldest_ms = row.offset + 1, row.order_ms
        del self.rows[ROWS_MAX:]


def _take_older(each: Searched, part: Part) -> None:
    for row in reversed(part.rows):
        row.order_ms = each.oldest_ms = min(each.oldest_ms, row.record.timestamp)
        each.newest_ms = max(each.newest_ms, row.order_ms)
    if part.first == part.range.offset and part.first_ms is not None:
        each.oldest_ms = min(each.oldest_ms, part.first_ms)
    each.first = max(part.first, each.log.start)


def _take_newer(each: Searched, part: Part) -> None:
    for row in part.rows:
        row.order_ms = each.newest_ms = max(each.newest_ms, row.record.timestamp)
        each.oldest_ms = min(each.oldest_ms, row.order_ms)
    each.end = part.next
