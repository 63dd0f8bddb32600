"""Draws the logs of a partition to scale: a row for each replica, along one axis of offsets.

    WHOLE LOG        the segments, from the log start offset to the end
    NEWEST RECORDS   the end enlarged: where each replica ends, and what consumers can read

The first picture shows what is large: segments, deleted and compacted records, a replica that lacks
a large part. The second one shows what is too small for it, such as a lag of three records at
offset 2,000,000.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

import msgspec

from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus, ServerState
from kcluster.tui.partitions.log_history import NOTHING, LogHistory, LogTruncation
from kcluster.tui.partitions.offset_axis import OffsetAxis, newest_axis, whole_log_axis
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import EMPTY, Line, Row, fit_line, left, right, shorten, width_of
from kcluster.tui.widgets.symbols import ASCII, Symbols, bar_character

LABEL: Final = 20
"""The width of the first column, which has the names of the rows."""

NUMBER = 12
"""The width of the first column behind the bars."""
SHORT_NUMBER = 7
"""The width of the second column behind the bars."""

LONG_ID: Final = 100
"""From this id on, the word "broker" would leave no room for the role."""

BAR_MIN: Final = 10

DELETED_SHARE: Final = 4
"""Deleted records take at most 1 / DELETED_SHARE of the width of the picture of the whole log."""

VISIBLE_SHARE: Final = 10
"""A lag of more than 1 / VISIBLE_SHARE of the log is visible in the picture of the whole log, so
the picture of the newest records need not include it."""

CUT_CELLS: Final = 4
"""The picture of the newest records extends back to a diverged or truncated range of records only
if that range then takes at least this many columns."""

ROLES: Final = {
    "leader": ("leader", "leader"),
    "in-sync": ("in sync", ""),
    "behind": ("not in ISR", "warn"),
    "offline": ("log failed", "bad"),
    "down": ("down", "bad"),
    "paused": ("paused", "warn"),
}
"""The text and the style for each role of a replica."""


class CellKind(Enum):
    """What a cell of a bar shows."""

    NOTHING = auto()
    RECORDS = auto()
    SEGMENT_END = auto()
    """Records, the last ones of a segment."""
    COMPACTED = auto()
    HELD_BACK = auto()
    """Records between the last stable offset and the high watermark."""
    UNCOMMITTED = auto()
    """Records above the high watermark."""
    DELETED = auto()
    DIFFERENT = auto()
    """Records that the leader does not have."""


STYLES: Final = {
    CellKind.NOTHING: "", CellKind.RECORDS: "bar", CellKind.SEGMENT_END: "bar",
    CellKind.COMPACTED: "bar", CellKind.HELD_BACK: "warn", CellKind.UNCOMMITTED: "graph",
    CellKind.DELETED: "dim", CellKind.DIFFERENT: "bad",
}  # fmt: skip

SEGMENT_ENDS: Final = {CellKind.RECORDS: CellKind.SEGMENT_END, CellKind.COMPACTED: CellKind.NOTHING}
"""What the last cell of a segment shows, by the kind of its other cells."""

LEGEND: Final = {
    CellKind.SEGMENT_END: "segments",
    CellKind.COMPACTED: "compacted",
    CellKind.HELD_BACK: "open transaction",
    CellKind.UNCOMMITTED: "not committed",
    CellKind.DELETED: "deleted",
    CellKind.DIFFERENT: "not in the leader's log",
}


@dataclass(frozen=True, slots=True)
class PictureSymbols:
    """The characters of the picture."""

    cells: Mapping[CellKind, str]
    heights: str
    """The characters for compacted records, by the share that is left."""
    line: str
    """The character of the line that leads to a mark. `line_end` ends it below the last record
    before the mark."""
    line_end: str
    tick: str
    before: str
    """The arrow that is shown when a replica's log ends before the first offset of the picture."""


UNICODE_FILLS: Final = PictureSymbols(
    cells={
        CellKind.NOTHING: " ",
        CellKind.RECORDS: "▆",
        CellKind.SEGMENT_END: "▖",
        CellKind.HELD_BACK: "▒",
        CellKind.UNCOMMITTED: "░",
        CellKind.DELETED: "·",
        CellKind.DIFFERENT: "✗",
    },
    heights="▁▂▃▄▅▆▇",
    line="─",
    line_end="┘",
    tick="╷",
    before="←",
)
ASCII_FILLS: Final = PictureSymbols(
    cells={
        CellKind.NOTHING: " ",
        CellKind.RECORDS: "#",
        CellKind.SEGMENT_END: "|",
        CellKind.HELD_BACK: "t",
        CellKind.UNCOMMITTED: "u",
        CellKind.DELETED: "~",
        CellKind.DIFFERENT: "X",
    },
    heights="_.:-=+*",
    line="-",
    line_end="^",
    tick="'",
    before="<",
)


def draw_log_diagram(
    partition: PartitionStatus,
    width: int,
    height: int,
    symbols: Symbols,
    history: LogHistory = NOTHING,
    *,
    states: Mapping[int, ServerState] | None = None,
    newest: int = 0,
    has_segments: bool = True,
) -> list[Line]:
    """Draw the logs of a partition's replicas in at most `height` lines of up to `width` cells.
    `states` has the states of the brokers. The second picture shows at least `newest` records, so
    that its scale can stay the same while lags change. `has_segments` says whether the source of
    the snapshot knows segments."""
    drawing = _LogDrawing(
        partition=partition,
        width=width,
        symbols=symbols,
        history=history,
        states=states or {},
        newest=newest,
    )
    upper = drawing.draw_whole_log(has_segments=has_segments)
    lower = drawing.draw_newest_records()
    lower += drawing.legend(width)
    if len(upper) + len(lower) > height:
        return lower[:height]
    return [*upper, EMPTY, *lower] if len(upper) + len(lower) < height else [*upper, *lower]


def lagging_tail_size(
    partition: PartitionStatus, width: int, symbols: Symbols, history: LogHistory = NOTHING
) -> int:
    """The number of records at the end of the log that not all replicas have, or not all consumers
    can read yet. Differences that the picture of the whole log shows do not count."""
    return _LogDrawing(
        partition=partition, width=width, symbols=symbols, history=history, states={}, newest=0
    ).lagging_tail_size()


class _LogDrawing:
    """Draws the two pictures of a partition: the whole log, and its newest records."""

    def __init__(
        self,
        partition: PartitionStatus,
        width: int,
        symbols: Symbols,
        history: LogHistory,
        states: Mapping[int, ServerState],
        newest: int,
    ) -> None:
        self._history = history
        self._states = states
        self._fills = ASCII_FILLS if symbols is ASCII else UNICODE_FILLS
        self._replicas = replicas = replicas_clamped_to_leader(partition)
        ends = [r.log_end for r in replicas if r.log_end is not None]
        self._end = max(ends, default=0)
        leader = next((r for r in replicas if r.role == "leader"), None)
        self._leader_end = self._end
        if leader is not None and leader.log_end is not None:
            self._leader_end = leader.log_end
        self._start = max((r.log_start or 0 for r in partition.current_replicas), default=0)
        self._high_watermark = max((r.high_watermark or 0 for r in replicas), default=0)
        if leader is not None and leader.high_watermark is not None:
            self._high_watermark = leader.high_watermark
        self._stable = self._high_watermark
        if partition.last_stable_offset is not None:
            self._stable = min(self._stable, partition.last_stable_offset)
        self._drawn_kinds: set[CellKind] = set()
        """Collects what was drawn, for the legend."""
        self._width = max(BAR_MIN, width - LABEL - NUMBER - SHORT_NUMBER - 3)
        self._whole_axis = whole_log_axis(self._start, self._end, self._width, DELETED_SHARE)
        records = max(newest, self.lagging_tail_size())
        self._newest = newest_axis(self._end, self._width, records)

    def lagging_tail_size(self) -> int:
        visible = max(self._width, (self._end - self._start) // VISIBLE_SHARE)
        offsets = [r.log_end for r in self._replicas if r.log_end is not None]
        gaps = [self._end - offset for offset in (*offsets, self._high_watermark, self._stable)]
        gaps = [gap for gap in gaps if gap <= visible]
        gaps.append(self._end - self._leader_end)
        for first, end in self._diverged_ranges():
            if self._end - first <= (end - first) * self._width // CUT_CELLS:
                gaps.append(self._end - first)
        return max(gaps, default=0)

    def _diverged_ranges(self) -> Iterator[tuple[int, int]]:
        """Yield the offset ranges in which a replica has, or had, other records than the leader."""
        for removed in self._history.cuts.values():
            yield removed.first, removed.end
        for replica in self._replicas:
            first = self._diverging_offset(replica)
            if first is not None and first < (replica.log_end or 0):
                yield first, replica.log_end or 0

    # --- the two pictures -----------------------------------------------------------------

    def draw_whole_log(self, *, has_segments: bool) -> list[Line]:
        axis = self._whole_axis
        has_sizes = has_segments or any(r.size is not None for r in self._replicas)
        head = "SEGMENTS" if has_segments else "RECORDS", "SIZE" if has_sizes else ""
        lines = [self._axis_line("WHOLE LOG", axis, head)]
        for replica in self._replicas:
            if replica.log_end is None:
                count = figures.NONE
            elif has_segments:
                count = f"{len(replica.segments):,}"
            else:
                count = figures.short_count(max(0, replica.log_end - self._start))
            size = figures.size(replica.size) if has_sizes else ""
            lines.append(self._replica_line(replica, axis, (count, size)))
            removed = self._history.cuts.get(replica.broker)
            if removed is not None and removed.first < self._newest.first:
                lines += self._truncation_lines(removed, axis)
        if self._start:
            lines.append(self._mark_line("log start", self._start, axis, ("", f"{self._start:,}")))
        for name, offset in self._consumer_limit_offsets():
            if offset < self._newest.first:
                lines.append(self._mark_line(name, offset, axis, ("", f"{offset:,}")))
        return lines

    def draw_newest_records(self) -> list[Line]:
        axis = self._newest
        lines = [self._axis_line("NEWEST RECORDS", axis, ("LOG END", "LAG"))]
        for replica in self._replicas:
            end = f"{replica.log_end:,}" if replica.log_end is not None else figures.NONE
            lag = figures.short_count(self._lag(replica))
            lines.append(self._replica_line(replica, axis, (end, lag)))
            removed = self._history.cuts.get(replica.broker)
            if removed is not None and removed.first >= axis.first:
                lines += self._truncation_lines(removed, axis)
        for name, offset in self._consumer_limit_offsets():
            if offset >= axis.first:
                lag = figures.short_count(max(0, self._leader_end - offset))
                lines.append(self._mark_line(name, offset, axis, (f"{offset:,}", lag)))
        return lines

    def _lag(self, replica: ReplicaStatus) -> int | None:
        """The number of records of the leader that the replica lacks. Different records at the same
        offsets do not count."""
        different = self._diverging_offset(replica)
        if replica.lag is None or different is None:
            return replica.lag
        return max(replica.lag, self._leader_end - different)

    def _diverging_offset(self, replica: ReplicaStatus) -> int | None:
        """Return the first offset at which the replica's log differs from the leader's, or None."""
        if replica.role in ("leader", "in-sync"):
            return None
        return self._history.different.get(replica.broker)

    def _consumer_limit_offsets(self) -> list[tuple[str, int]]:
        """Return the offsets up to which consumers can read, with their names: the high watermark,
        and the last stable offset if it is lower."""
        limits = [("high watermark", self._high_watermark)]
        if self._stable < self._high_watermark:
            limits.append(("last stable offset", self._stable))
        return limits

    def legend(self, width: int) -> list[Line]:
        """Draw the legend for the characters that were used."""
        cells = self._fills.cells
        items = []
        if self._newest.record_cells > 1 and CellKind.RECORDS in self._drawn_kinds:
            sample = cells[CellKind.RECORDS] * (self._newest.record_cells - 1)
            items.append((sample, CellKind.RECORDS, "record"))
        for kind, text in LEGEND.items():
            if kind is CellKind.COMPACTED and kind in self._drawn_kinds:
                items.append((self._fills.heights[0], kind, f"{text}{self._compaction_note()}"))
            elif kind in self._drawn_kinds:
                beside = cells[CellKind.RECORDS] if kind is CellKind.SEGMENT_END else ""
                items.append((beside + cells[kind] + beside, kind, text))
        lines = []
        row = Row().add(" ")
        for sample, kind, text in items:
            if row.width + width_of(sample) + 1 + len(text) > width:
                lines.append(row.line())
                row = Row().add(" ")
            row.add(sample, STYLES[kind]).add(f" {text}   ", "dim")
        return [fit_line(line, width) for line in (*lines, row.line())] if items else []

    def _compaction_note(self) -> str:
        """How many records compaction has left, in the log of the leader if the leader is known."""
        for replica in sorted(self._replicas, key=lambda r: r.role != "leader"):
            part = self._history.compacted.get(replica.broker)
            span = part.end - (replica.log_start or 0) if part is not None else 0
            if part is not None and span > 0:
                return f": {min(part.records, span):,} of {span:,} records are left"
        return ""

    # --- rows -----------------------------------------------------------------------------

    def _begin_row(self, name: str, style: str) -> Row:
        return Row().add(" ").add(left(name, LABEL), style)

    def _finish_row(self, row: Row, numbers: tuple[str, str], style: str = "") -> Line:
        row.pad_to(1 + LABEL + self._width)
        first = "" if not numbers[0] else right(numbers[0], NUMBER)
        rest = 2 + NUMBER + SHORT_NUMBER - width_of(first)
        return row.add(" " + first, style).add(right(numbers[1], rest - 1), style).line()

    def _axis_line(self, title: str, axis: OffsetAxis, columns: tuple[str, str]) -> Line:
        """Draw the title, and round offsets above the columns where they begin."""
        row = self._begin_row(title, "title")
        for column, text in axis.ticks(self._end, with_first=axis is self._newest):
            row.pad_to(1 + LABEL + column).add(self._fills.tick + text, "dim")
        return self._finish_row(row, columns, "dim")

    def _replica_line(
        self, replica: ReplicaStatus, axis: OffsetAxis, numbers: tuple[str, str]
    ) -> Line:
        role, style = ROLES[replica.role]
        if replica.role == "down" and self._states.get(replica.broker, "running") != "running":
            role = self._states[replica.broker]
            _, style = ROLES.get(role, ROLES["down"])
        is_long = any(r.broker >= LONG_ID for r in self._replicas)
        name = f"{'B' if is_long else 'broker '}{replica.broker} "
        row = Row().add(" ").add(name, "title").add(left(role, LABEL - len(name)), style)
        return self._finish_row(row.extend(self._replica_bar(replica, axis)), numbers)

    def _mark_line(
        self, name: str, offset: int, axis: OffsetAxis, numbers: tuple[str, str]
    ) -> Line:
        """Draw a horizontal line that marks an offset. It ends below the last record before that
        offset."""
        row = self._begin_row(name, "label")
        last = axis.columns_before(offset) - (2 if axis.record_cells > 1 else 1)
        if last >= 0:
            row.add(self._fills.line * last, "dim").add(self._fills.line_end, "label")
        return self._finish_row(row, numbers)

    def _truncation_lines(self, removed: LogTruncation, axis: OffsetAxis) -> list[Line]:
        """Draw the row below a replica that has truncated its log. Return no row if the records are
        too few to see."""
        first = axis.columns_before(removed.first)
        end = axis.columns_before(removed.end)
        if end == first:
            return []
        self._drawn_kinds.add(CellKind.DIFFERENT)
        row = self._begin_row("  truncated", "bad").pad_to(1 + LABEL + first)
        row.add(self._fills.cells[CellKind.DIFFERENT] * (end - first), "bad")
        return [self._finish_row(row, ("", f"removed {removed.end - removed.first:,}"), "bad")]

    # --- bars -----------------------------------------------------------------------------

    def _replica_bar(self, replica: ReplicaStatus, axis: OffsetAxis) -> Line:
        if replica.log_end is None:
            return ((shorten("its position is not known", axis.width), "dim"),)
        if not self._end:
            return ((shorten("no records yet", axis.width), "dim"),)
        if replica.log_end <= axis.first:
            return ((shorten(f"{self._fills.before} ends before this part", axis.width), "dim"),)
        is_down = replica.role in ("down", "offline")
        ends = {axis.columns_before(base) - 1 for base, _ in replica.segments[1:]}
        row = Row()
        column = 0
        for kind, offset in self._log_parts(replica):
            end = axis.columns_before(offset)
            if end <= column:
                continue
            self._drawn_kinds.add(kind)
            cells = [self._cell_symbol(replica, kind)] * (end - column)
            if (step := axis.record_cells) > 1:
                cells[step - 1 :: step] = " " * (len(cells) // step)
            elif kind in SEGMENT_ENDS:
                for last in ends.intersection(range(column, end)):
                    cells[last - column] = self._fills.cells[SEGMENT_ENDS[kind]]
                    self._drawn_kinds.add(SEGMENT_ENDS[kind])
            is_dimmed = is_down and kind is not CellKind.DIFFERENT
            style = "dim" if is_dimmed else STYLES[kind]
            row.add("".join(cells), style)
            column = end
        return row.line()

    def _log_parts(self, replica: ReplicaStatus) -> Iterator[tuple[CellKind, int]]:
        """Yield the parts of a replica's log as (kind, end offset). A part that ends before the
        preceding one is empty."""
        assert replica.log_end is not None
        different = self._diverging_offset(replica)
        same = replica.log_end if different is None else min(different, replica.log_end)
        compacted = self._history.compacted.get(replica.broker)
        yield CellKind.DELETED, self._start if replica.log_start is None else replica.log_start
        if compacted is not None:
            yield CellKind.COMPACTED, min(same, self._stable, compacted.end)
        yield CellKind.RECORDS, min(same, self._stable)
        yield CellKind.HELD_BACK, min(same, self._high_watermark)
        yield CellKind.UNCOMMITTED, same
        yield CellKind.DIFFERENT, replica.log_end

    def _cell_symbol(self, replica: ReplicaStatus, kind: CellKind) -> str:
        if kind is not CellKind.COMPACTED:
            return self._fills.cells[kind]
        compacted = self._history.compacted[replica.broker]
        span = compacted.end - (replica.log_start or 0)
        return bar_character(self._fills.heights, compacted.records / span)


def replicas_clamped_to_leader(partition: PartitionStatus) -> Sequence[ReplicaStatus]:
    """Return the replicas as they were when the leader reported its state.

    Followers report their states at other times, so a busy partition would seem to have lags that
    it does not have. A follower in the ISR has all records below the high watermark, and none that
    the leader does not have.
    """
    leader = next((r for r in partition.replicas if r.role == "leader"), None)
    if leader is None or leader.log_end is None or leader.high_watermark is None:
        return partition.replicas
    aligned = []
    for replica in partition.replicas:
        log_end = replica.log_end
        if log_end is None:
            aligned.append(replica)
            continue
        if replica.role == "in-sync":
            log_end = min(max(log_end, leader.high_watermark), leader.log_end)
        lag = max(0, leader.log_end - log_end)
        aligned.append(msgspec.structs.replace(replica, log_end=log_end, lag=lag))
    return aligned
