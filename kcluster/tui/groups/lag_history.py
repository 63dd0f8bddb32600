"""Tracks a consumer group over time: its lag, how fast it reads, and when it will have caught up.

Members commit their offsets every few seconds, so the lag of a healthy group rises between two
commits and falls at each. Rates are therefore measured from one commit to another, and the lag is
judged by its lowest values.

Records below the log start are deleted. They do not count as lag, and a group whose committed
offset jumps over them has not read them.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import duration_text
from kcluster.client_core.group_lag import UNREADABLE, GroupLag, group_lag
from kcluster.client_core.results import GroupOffset
from kcluster.tui.widgets.trends import Trend, trend_between

CELL_MS: Final = 5_000
"""The time that one bar of the lag graph covers. The bar shows the lowest lag in that time."""
CELLS_MAX: Final = 60
"""The history has as many bars as the widest graph, which shows 5 minutes."""

WINDOW_MS: Final = 15_000
"""Rates are measured over this time. Java's consumer commits every 5 s."""
SAMPLES_MIN: Final = 4
"""This many samples are kept even if they are older than WINDOW_MS."""
MEASURED_MS: Final = 6_000
"""Rates are not known before samples cover this time."""
STUCK_MS: Final = 10_000
"""A partition is stuck when its committed offset has stayed the same for this time, although there
were records to read."""
STILL_MS: Final = 6_000
"""A lag that has not moved for this time is steady, whatever it did before."""

STEADY: Final = 0.05
"""The lag is steady if it changes by less than this share of what producers write."""
KEEPS_UP_S: Final = 2.0
"""A group keeps up if its lag falls to what producers write in this time."""


class Unread(NamedTuple):
    """The offsets of a partition from a group's committed offset to the high watermark."""

    tp: TopicPartition
    start: int
    end: int


class OffsetSample(NamedTuple):
    at_ms: int
    """Monotonic time."""
    committed: Mapping[TopicPartition, int]
    ends: Mapping[TopicPartition, int]
    """The high watermarks. Those that no leader reports are missing."""
    starts: Mapping[TopicPartition, int]
    """The log start offsets. Offsets that are 0 or not known are missing."""
    lag: int = 0
    read: int = 0
    """How many records the group has read since the first sample."""
    written: int = 0
    """How many records were written to its partitions since the first sample."""
    unfinished: Mapping[TopicPartition, int] = {}
    """The lag of a share group, as the brokers count it."""

    def reached_offset(self, tp: TopicPartition) -> int:
        """Return the offset that the group has reached in a partition. For a consumer group, this
        is the committed offset. A share group finishes records in any order, and Kafka stores its
        start offset late, so its offset is computed as the high watermark minus its lag."""
        if tp in self.unfinished and tp in self.ends:
            return max(self.committed[tp], self.ends[tp] - self.unfinished[tp])
        return self.committed[tp]

    def next_readable_offset(self, tp: TopicPartition) -> int:
        """Return the first offset of a partition that the group can still read."""
        return max(self.reached_offset(tp), self.starts.get(tp, 0))

    def lag_of(self, tp: TopicPartition) -> int | None:
        """Return the lag, or None if it is not known. That is also so for a committed offset beyond
        the end, because the consumer may then read the whole log again."""
        if tp not in self.committed or tp not in self.ends or self.committed[tp] > self.ends[tp]:
            return None
        return max(0, self.ends[tp] - self.next_readable_offset(tp))

    def row_of(self, tp: TopicPartition) -> GroupOffset:
        return GroupOffset(
            topic=tp.topic,
            partition=tp.partition,
            committed=self.committed.get(tp),
            log_start=self.starts.get(tp),
            log_end=self.ends.get(tp),
            lag=self.lag_of(tp),
            member=None,
            host=None,
            client_id=None,
        )

    def read_since(self, before: OffsetSample, partitions: Iterable[TopicPartition]) -> int:
        """Return how many records of these partitions the group has read since the sample `before`.

        Deleted records that the committed offset jumps over do not count. But progress that stays
        below the log start offset counts: the member reads records that it fetched before they were
        deleted."""
        read = 0
        for tp in partitions:
            if tp in self.committed and tp in before.committed:
                previous_offset = before.reached_offset(tp)
                at = self.reached_offset(tp)
                start = self.starts.get(tp, 0)
                read += at - (start if previous_offset < start <= at else previous_offset)
        return read


class CatchUpEstimate(NamedTuple):
    """When the group will have caught up at its present rate."""

    brief: str
    text: str
    style: str = ""


NOBODY_READS: Final = CatchUpEstimate("never", "never: nothing is read", "bad")


class LagHistory:
    def __init__(self) -> None:
        self.samples: deque[OffsetSample] = deque()
        """The samples of the last WINDOW_MS, oldest first."""
        self._cells: deque[tuple[int, int]] = deque(maxlen=CELLS_MAX)
        """The bars of the lag graph, as (time // CELL_MS, lowest lag)."""
        self._newest_cell = 0
        self.is_current = True
        """False while the group coordinator does not respond. No lag or rate is known then."""
        self.partitions: Collection[TopicPartition] = ()
        """All partitions of the group's topics."""
        self.marker_lags: Collection[Unread] = ()
        """The lags that are known to consist only of transaction markers."""
        self.deleted_unread_count = 0
        """The sum of `deleted_unread_counts`. It is kept, because the Overview needs it of all
        groups after each fetch."""
        self._group_lag = GroupLag()

    # --- data -----------------------------------------------------------------------------

    def add(
        self,
        at_ms: int,
        committed: Mapping[TopicPartition, int],
        ends: Mapping[TopicPartition, int],
        starts: Mapping[TopicPartition, int],
        unfinished: Mapping[TopicPartition, int] | None = None,
        partitions: Collection[TopicPartition] = (),
    ) -> None:
        """Add a sample of the group's offsets. `partitions` has all partitions of its topics, and
        the other arguments are the fields of `OffsetSample`."""
        unfinished = unfinished or {}
        self.is_current = True
        if not self.committed:
            self.samples.clear()  # What a group reads before its first commit is not known.
        last = self.samples[-1] if self.samples else None
        offsets = committed, ends, starts, unfinished, partitions
        if last and offsets == (
            last.committed,
            last.ends,
            last.starts,
            last.unfinished,
            self.partitions,
        ):
            self._append(last._replace(at_ms=at_ms))  # The samples share their offsets.
            return
        now = OffsetSample(at_ms, committed, ends, starts, unfinished=unfinished)
        lag = group_lag(map(now.row_of, {*partitions, *committed}))
        if lag.is_complete and not self._group_lag.is_complete:
            self.samples.clear()  # A trend compares only complete totals.
        self.partitions = partitions
        self._group_lag = lag
        read = written_records = 0
        if last and any(at < last.committed.get(tp, 0) for tp, at in committed.items()):
            self.samples.clear()  # The offsets were reset, which is not reading.
        elif last:
            read = last.read + now.read_since(last, committed)
            appended = sum(max(0, at - last.ends.get(tp, at)) for tp, at in ends.items())
            written_records = last.written + appended
        self._append(now._replace(lag=lag.total or 0, read=read, written=written_records))
        self.deleted_unread_count = sum(self.deleted_unread_counts.values())

    def _append(self, sample: OffsetSample) -> None:
        at_ms = sample.at_ms
        lag = sample.lag
        self.samples.append(sample)
        while len(self.samples) > SAMPLES_MIN and self.sampled_ms > WINDOW_MS:
            self.samples.popleft()
        cell = self._newest_cell = at_ms // CELL_MS
        if not self.group_lag.is_complete:
            return
        if self._cells and self._cells[-1][0] == cell:
            lag = min(lag, self._cells.pop()[1])
        self._cells.append((cell, lag))

    def add_gap(self, at_ms: int) -> None:
        """Record that the group's offsets could not be fetched."""
        self.is_current = False
        self._newest_cell = at_ms // CELL_MS

    def reset_rates(self) -> None:
        """Discard all samples but the last, so that the rates are measured again after the members
        have changed."""
        while len(self.samples) > 1:
            self.samples.popleft()

    # --- lag ------------------------------------------------------------------------------

    @property
    def committed(self) -> Mapping[TopicPartition, int]:
        """The committed offsets of the last sample."""
        return self.samples[-1].committed if self.samples else {}

    @property
    def group_lag(self) -> GroupLag:
        return self._group_lag if self.is_current else UNREADABLE

    @property
    def lag(self) -> int | None:
        return self.group_lag.total

    def lag_in(self, partitions: Iterable[TopicPartition]) -> GroupLag:
        if not self.samples or not self.is_current:
            return UNREADABLE
        return group_lag(map(self.samples[-1].row_of, partitions))

    @property
    def trend(self) -> Trend | None:
        """The direction in which the lag moves, or None while that is not known. Unlike
        `growth_per_s`, it follows the lag itself, which retention can hold steady."""
        if not self.has_enough_samples or not self.group_lag.is_complete:
            return None
        last = self.samples[-1]
        recent = [sample for sample in self.samples if last.at_ms - sample.at_ms <= STILL_MS]
        if len(recent) > 1 and all(trend_between(s.lag, last.lag) == "steady" for s in recent):
            return "steady"
        lags = [sample.lag for sample in self.samples]
        half = len(lags) // 2
        earlier_lag = min(lags[:half])
        lag = min(lags[half:])
        if abs(lag - earlier_lag) <= self._growth_tolerance_per_s * self.sampled_ms / 2000:
            return "steady"
        return trend_between(earlier_lag, lag)

    @property
    def lag_style(self) -> str:
        return "warn" if self.lag and not self.keeps_up else ""

    def end_of(self, tp: TopicPartition) -> int | None:
        """The high watermark from which `lag_of` is computed."""
        return self.samples[-1].ends.get(tp) if self.samples else None

    def lag_of(self, tp: TopicPartition) -> int | None:
        return self.samples[-1].lag_of(tp) if self.samples and self.is_current else None

    def has_records_in(self, tp: TopicPartition) -> bool:
        """Whether the group has a lag in this partition that may be more than markers."""
        if not self.lag_of(tp):
            return False
        last = self.samples[-1]
        return Unread(tp, last.committed[tp], last.ends[tp]) not in self.marker_lags

    @property
    def has_only_markers_left(self) -> bool:
        if not self.lag or not self.group_lag.is_complete:
            return False
        return not any(map(self.has_records_in, self.committed))

    @property
    def deleted_unread_counts(self) -> dict[TopicPartition, int]:
        """The number of records that were deleted before the group read them, for each partition
        that has any."""
        if not self.samples:
            return {}
        last = self.samples[-1]
        counts = (
            (tp, last.next_readable_offset(tp) - last.reached_offset(tp)) for tp in last.committed
        )
        return {tp: count for tp, count in counts if count}

    def graph_values(self, count: int) -> list[int | None]:
        """Return the lag for the last `count` bars of the graph, the newest last. A bar without a
        sample is None."""
        values_by_cell = dict(self._cells)
        last = self._newest_cell
        return [values_by_cell.get(cell) for cell in range(last - count + 1, last + 1)]

    # --- rates ----------------------------------------------------------------------------

    @property
    def has_enough_samples(self) -> bool:
        return self.is_current and bool(self.samples) and self.sampled_ms >= MEASURED_MS

    @property
    def sampled_ms(self) -> int:
        """The time from the first sample to the last."""
        return self.samples[-1].at_ms - self.samples[0].at_ms

    @property
    def read_per_s(self) -> float | None:
        if not self.is_current:
            return None
        return _records_per_s([(sample.at_ms, sample.read) for sample in self.samples])

    @property
    def written_per_s(self) -> float | None:
        if not self.has_enough_samples:
            return None
        return 1000 * (self.samples[-1].written - self.samples[0].written) / self.sampled_ms

    def read_rate(self, *partitions: TopicPartition) -> float | None:
        """Return the rate at which the group reads these partitions together, in records a second.
        A member often reads one after the other, so the sum of their rates would be too high."""
        if not self.is_current:
            return None
        samples = [
            sample for sample in self.samples if any(tp in sample.committed for tp in partitions)
        ]
        steps = (now.read_since(before, partitions) for before, now in itertools.pairwise(samples))
        totals = itertools.accumulate(steps, initial=0)
        points = [(sample.at_ms, read) for sample, read in zip(samples, totals, strict=False)]
        return _records_per_s(points)

    def is_stuck(self, tp: TopicPartition) -> bool:
        """Whether nobody reads this partition although it has unread records."""
        first = self.samples[0]
        last = self.samples[-1]
        at = first.committed.get(tp)
        return (
            last.at_ms - first.at_ms >= STUCK_MS
            and at is not None
            and at == last.committed.get(tp)
            and last.next_readable_offset(tp) < first.ends.get(tp, 0)
            and self.has_records_in(tp)
        )

    @property
    def growth_per_s(self) -> float:
        """By how many records the lag grows in a second; negative while it shrinks. It is measured
        from the lowest lag of the first half of the samples to the lowest lag of the second half.
        Records that are deleted in that time do not bring the group nearer to the producers."""
        half = len(self.samples) // 2
        if not half:
            return 0.0
        points = [(sample.written - sample.read, sample.at_ms) for sample in self.samples]
        (first, first_ms) = min(points[:half])
        (last, last_ms) = min(points[half:])
        return 1000 * (last - first) / max(1, last_ms - first_ms)

    @property
    def is_growing(self) -> bool:
        if not self.has_enough_samples or not self.group_lag.is_complete:
            return False
        return self.growth_per_s > self._growth_tolerance_per_s and not self.keeps_up

    @property
    def _growth_tolerance_per_s(self) -> float:
        return max(0.5, STEADY * (self.written_per_s or 0))

    @property
    def keeps_up(self) -> bool:
        """Whether the lag is only what was written since the last commit."""
        if not self.group_lag.is_complete:
            return False
        if self.lag == 0 or self.has_only_markers_left:
            return True
        half = list(self.samples)[len(self.samples) // 2 :]
        lowest = min((sample.lag for sample in half), default=0)
        return lowest <= KEEPS_UP_S * (self.written_per_s or 0) and bool(self.read_per_s)

    def catch_up_estimate(self) -> CatchUpEstimate:
        lag = self.lag
        if not self.group_lag.is_complete:
            why = self.group_lag.problem or "its lag leaves out the partitions without a commit"
            return CatchUpEstimate("not known", f"not known: {why}", "warn")
        if lag is None:
            return CatchUpEstimate("", "it has not committed an offset yet", "dim")
        if lag == 0 and self.deleted_unread_counts:
            return CatchUpEstimate("none left", "no records are left for it to read", "warn")
        if self.keeps_up and self.read_per_s:
            return CatchUpEstimate("keeps up", "it keeps up with the producers", "good")
        if lag == 0 or self.has_only_markers_left:
            return CatchUpEstimate("caught up", "it has read everything", "good")
        if not self.has_enough_samples:
            return CatchUpEstimate("…", "not known yet: its rate is being measured", "dim")
        if not self.read_per_s:
            return NOBODY_READS
        growth = self.growth_per_s
        if growth > self._growth_tolerance_per_s:
            return CatchUpEstimate("never", "never: it reads slower than producers write", "bad")
        if growth >= -self._growth_tolerance_per_s:
            text = "not at this rate: it reads as fast as producers write"
            return CatchUpEstimate("not yet", text, "warn")
        time = duration_text(1000 * max(1, lag / -growth), decimals=0)
        return CatchUpEstimate(f"in {time}", f"in {time}", "warn")


def _records_per_s(points: Sequence[tuple[int, int]]) -> float | None:
    """Return the rate in records per second, or None while it is not known. `points` has (time in
    ms, offset) for each sample.

    The rate is measured from the first change of the offset to the last change. If the next change
    is overdue, the time until now counts, too.
    """
    if not points or points[-1][0] - points[0][0] < MEASURED_MS:
        return None
    changes = [now for before, now in itertools.pairwise(points) if before[1] != now[1]]
    if len(changes) < 2:
        first = points[0]
        last = points[-1]
    else:
        first = changes[0]
        last = changes[-1]
        longest = max(b[0] - a[0] for a, b in itertools.pairwise(changes))
        if points[-1][0] - last[0] > 1.5 * longest:
            last = points[-1]
    # The lag of a share group and the end of a log are read at different times, so what the group
    # has reached can seem to fall.
    return 1000 * max(0, last[1] - first[1]) / (last[0] - first[0])
