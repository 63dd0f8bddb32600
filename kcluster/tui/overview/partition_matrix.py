"""The matrix of partitions and brokers, with the role, segments, size and lag of each replica."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tui.overview.partition_rows import PartitionRows
from kcluster.tui.overview.segment_bar import (
    SegmentAxis,
    axis_of,
    largest_replica_bytes,
    segment_bar,
)
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, clean, draw_box, left, right, shorten_partition
from kcluster.tui.widgets.symbols import Symbols

ROLES = {
    "leader": ("L", "leader"), "in-sync": ("F", ""), "behind": ("f", "warn"),
    "offline": ("!", "bad"), "down": ("x", "bad"),
}  # fmt: skip
"""The letter and the style for each role of a replica."""

FULL, WITHOUT_SIZE, WITHOUT_BAR, LETTER = 22, 13, 8, 3
"""The smallest widths of the four forms of a cell: complete, without size, without the bar of
segments, and with nothing but the letter."""

FULL_REST, SHORT_REST = 15, 9
"""The widths that a cell needs besides its segment bar, with and without the size of the
replica."""

WITH_LEGEND = 11
"""The minimum height at which the last line of the matrix shows a legend of the symbols."""

NAME_MIN, HIGH_WATERMARK = 12, 10
"""Widths of the first two columns."""

RATE, SIZE, LAG = 6, 6, 5
"""Widths of the further columns for an external cluster."""
WITH_SIZE = 70
"""The minimum width at which a row shows the log size of its leader, if there is no room for the
size of each replica."""


def draw_matrix(
    view: View, partitions: PartitionRows, width: int, height: int, *, is_active: bool
) -> list[Line]:
    snapshot = view.snapshot
    assert snapshot is not None
    inner = width - 2
    rows = partitions.sorted_rows()
    first, room, at = _scroll_window(partitions, rows, height)
    with_legend, has_segments = height >= WITH_LEGEND, snapshot.external is None
    cursor = rows[at] if rows and is_active else None
    visible = rows[first : first + room]
    if has_segments:
        brokers, first_broker, name, cell = _column_layout(view, rows, inner)
        lines = [_header_line(view, brokers, name, cell)]
        largest_bytes = max(map(largest_replica_bytes, visible), default=0)
        for partition in visible:
            axis = axis_of(partition, largest_bytes, _bar_width(cell))
            row = _name_and_watermark_cells(
                view.symbols, partition, name, is_cursor=partition is cursor
            )
            replicas = {replica.broker: replica for replica in partition.replicas}
            for id in brokers:
                _add_replica_cell(row, replicas.get(id), axis, cell, view.symbols)
            lines.append(row.line())
        part = f", brokers {first_broker + 1}-{first_broker + len(brokers)}"
        part *= len(brokers) < len(snapshot.brokers)
    else:
        lines = _external_cluster_rows(view, visible, cursor, _longest_name_width(rows), inner)
        part = ""
    if not rows:
        nothing = "no partition matches the filter" if partitions.filter else "no topics yet"
        lines.append(((f"  {nothing}", "dim"),))
    if not snapshot.partitions:
        lines.append((("  bootstrap address for clients: ", "dim"), (snapshot.bootstrap, "")))
    if with_legend:
        lines += [()] * (height - 3 - len(lines))
        lines.append(_legend(view.symbols, inner, has_segments=has_segments))
    last = min(first + room, len(rows))
    shown = f"{first + 1}-{last} of {len(rows)}" if last - first < len(rows) else str(len(rows))
    title = f"partitions {shown}{part}"
    if partitions.filter:
        title += f"  / {clean(partitions.filter)}"
        title += f"  ({len(snapshot.partitions)} in all)"
    order = f"o order: {partitions.order}"
    inside = "why, segments" if has_segments else "logs, changes"
    hint = f"/ filter   {order}   enter: {inside}" if width >= 100 else f"/ filter  {order}"
    return draw_box(title, lines, width, height, view.symbols, hint=hint, is_active=is_active)


def _scroll_window(
    partitions: PartitionRows, rows: Sequence[PartitionStatus], height: int
) -> tuple[int, int, int]:
    """Return the index of the first visible row, the number of rows that fit, and the index of the
    cursor."""
    room = height - 3 - (height >= WITH_LEGEND)
    at = partitions.cursor_index()
    return max(0, min(at - room // 2, len(rows) - room)), room, at


def shown_rows(partitions: PartitionRows, height: int) -> list[PartitionStatus]:
    """The partitions that a matrix of this height shows."""
    rows = partitions.sorted_rows()
    first, room, _ = _scroll_window(partitions, rows, height)
    return rows[first : first + room]


def row_at(partitions: PartitionRows, height: int, y: int) -> PartitionStatus | None:
    """The partition in this line of the matrix; None when there is none."""
    shown = shown_rows(partitions, height)
    return shown[y - 2] if 0 <= y - 2 < len(shown) else None


def _longest_name_width(rows: Sequence[PartitionStatus]) -> int:
    """Return the width of the longest partition name."""
    return max((len(row.topic) + len(str(row.partition)) + 1 for row in rows), default=0)


def _column_layout(
    view: View, rows: list[PartitionStatus], inner: int
) -> tuple[list[int], int, int, int]:
    """Return the ids of the brokers that fit, the index of the first one, the width of the names,
    and the width of a cell."""
    ids = [broker.id for broker in view.brokers]
    longest = _longest_name_width(rows)
    room = inner - 2 - HIGH_WATERMARK
    # The cells get the largest form that fits beside short names. Long names get the rest.
    forms = (FULL, WITHOUT_SIZE + 2, WITHOUT_SIZE, WITHOUT_BAR)
    form = next((size for size in forms if len(ids) * size <= room - NAME_MIN), LETTER)
    name = max(NAME_MIN, min(longest, room - len(ids) * form))
    cell = (room - name) // max(1, len(ids))
    shown = len(ids)
    if cell < LETTER:
        cell, shown = LETTER, (room - name) // LETTER
    at = ids.index(view.selected) if view.selected in ids else 0
    first = max(0, min(at - shown // 2, len(ids) - shown))
    return ids[first : first + shown], first, name, cell


def _header_line(view: View, brokers: list[int], name_width: int, cell_width: int) -> Line:
    names = left("PARTITION", name_width) + right("HIGH-WM ", HIGH_WATERMARK)
    row = Row().add("  ").add(names, "dim")
    for id in brokers:
        style = "title" if id == view.selected else "dim"
        if cell_width >= WITHOUT_SIZE:
            bar = _bar_width(cell_width) - 1
            room = bar - 1 if cell_width >= FULL else bar + 2
            title = left("segments" if bar > 9 else "segs", room)
            row.add(" ").add(left(f"B{id}", 3), style).add(title, "dim")
            row.add("   size  lag " if cell_width >= FULL else "lag ", "dim")
        elif cell_width >= WITHOUT_BAR:
            row.add(" ").add(left(f"B{id}", cell_width - 6), style).add(right("lag", 5), "dim")
        else:
            row.add(left(f" {id}", cell_width), style)
    return row.line()


def _external_cluster_rows(
    view: View, rows: Sequence[PartitionStatus], cursor: PartitionStatus | None, longest: int,
    inner: int,
) -> list[Line]:  # fmt: skip
    """Draw the header and the rows for an external cluster, which may have many more brokers than a
    partition has replicas. So a row lists its replicas in their order, each with its broker.
    Sizes and lags have columns if any is known and there is room. `longest` is the width that
    the names need."""
    known = view.brokers
    digits = max((len(str(broker.id)) for broker in known), default=1)
    count = max((len(status.replicas) for status in rows), default=1)
    room = inner - 2 - HIGH_WATERMARK - RATE
    bare = max(digits + 4, -(-len("  REPLICAS") // max(1, count)))
    spare = (room - max(NAME_MIN, min(longest, inner // 3))) // max(1, count) - bare
    lag = LAG * (spare >= LAG and any(broker.max_lag is not None for broker in known))
    has_sizes = any(broker.size is not None for broker in known)
    size = SIZE * (has_sizes and spare >= lag + SIZE)
    total = SIZE * (has_sizes and not size and inner >= WITH_SIZE)
    cell = bare + lag + size
    name = max(NAME_MIN, min(room - total - count * cell - 1, longest + 2))
    head = Row().add(left("  PARTITION", name + 2)).add(right("HIGH-WM ", HIGH_WATERMARK))
    head.add(right("REC/S", RATE)).add(right("SIZE", total))
    if lag or size:
        head.add((left("  on", bare) + right("size", size) + right("lag", lag)) * count)
    else:
        head.add("  REPLICAS")
    lines = [head.line(base="dim")]
    for partition in rows:
        row = _name_and_watermark_cells(
            view.symbols, partition, name, is_cursor=partition is cursor
        )
        row.add(right(figures.records_rate(view.records_per_s(partition)), RATE))
        row.add(right(figures.size(partition.leader_replica.size), total))
        for replica in partition.replicas:
            letter, style = ROLES[replica.role]
            row.add(left(f"  {letter} {replica.broker}", bare), style)
            row.add(right(figures.size(replica.size), size))
            row.add(right(figures.short_count(replica.lag), lag), _lag_style(replica))
        lines.append(row.line())
    return lines


def _name_and_watermark_cells(
    symbols: Symbols, partition: PartitionStatus, name_width: int, *, is_cursor: bool
) -> Row:
    """Start a row with the name of the partition and its high watermark."""
    row = Row().add(f"{symbols.cursor} " if is_cursor else "  ", "focus")
    text = shorten_partition(partition.topic, partition.partition, name_width, symbols.more)
    style = "bad" if partition.is_offline else "warn" if partition.is_under_replicated else ""
    row.add(left(text, name_width), "cursor" if is_cursor else style)
    return row.add(right(_high_watermark_text(partition), HIGH_WATERMARK - 1) + " ")


def _high_watermark_text(partition: PartitionStatus) -> str:
    leader = partition.leader_replica
    if partition.is_offline:
        return "no leader"
    if leader.high_watermark is None:
        return figures.NONE
    text = f"{leader.high_watermark:,}"
    return text if len(text) < HIGH_WATERMARK else figures.short_count(leader.high_watermark)


def _add_replica_cell(
    row: Row, replica: ReplicaStatus | None, axis: SegmentAxis, cell: int, symbols: Symbols
) -> None:
    if replica is None:
        row.add(" " * cell)
        return
    letter, style = ROLES[replica.role]
    if cell < WITHOUT_BAR:
        row.add(left(f" {letter}", cell), style)
        return
    row.add(" ").add(f"{letter} ", style)
    if cell >= WITHOUT_SIZE:
        row.extend(segment_bar(replica, axis, _bar_width(cell), symbols)).add(" ")
    if cell >= FULL:
        row.add(right(figures.size(replica.size), 5) + " ")
    lag = right(figures.short_count(replica.lag), 4 if cell >= WITHOUT_SIZE else cell - 4)
    row.add(f"{lag} ", _lag_style(replica))


def _bar_width(cell: int) -> int:
    return cell - (FULL_REST if cell >= FULL else SHORT_REST)


def _lag_style(replica: ReplicaStatus) -> str:
    if not replica.lag:
        return "dim" if replica.lag is None else ""
    return "" if replica.role == "in-sync" else "warn"


def _legend(symbols: Symbols, width: int, *, has_segments: bool) -> Line:
    """Draw the legend, with as many symbols as fit."""
    row = Row().add(" ")
    entries = [
        ("L", "leader", "leader"), ("F", "", "in sync"), ("f", "warn", "out of ISR"),
        ("x", "bad", "broker down"), ("!", "bad", "log failed"),
    ]  # fmt: skip
    if has_segments:
        entries += [
            (symbols.segment_end, "bar", "segment"),
            (symbols.active, "active", "active"),
            (symbols.rest, "warn", "lag"),
            (symbols.none, "dim", "deleted by retention"),
        ]
    for symbol, style, text in entries:
        if row.width + 1 + len(text) <= width:
            row.add(symbol, style).add(f" {text}  ", "dim")
    return row.line()
