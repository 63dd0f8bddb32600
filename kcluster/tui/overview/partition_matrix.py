"""The matrix of partitions, with the ISR of each, and the role, segments, size and lag of each
replica."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.wording import pluralize
from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.tui.overview.matrix_layout import BELOW_MIN, CURSOR, ROLE, MatrixLayout, choose_layout
from kcluster.tui.overview.partition_rows import (
    InternalTopicsRow,
    MatrixRow,
    PartitionRows,
    count_problems,
)
from kcluster.tui.overview.segment_bar import axis_of, log_bytes, segment_bar
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    Span,
    clean,
    draw_box,
    left,
    right,
)

ROLES = {
    "leader": ("L", "reverse", "leader"),
    "in-sync": ("F", "dim", "in sync"),
    "behind": ("f", "warn", "not in ISR"),
    "down": ("x", "bad", "broker down"),
    "paused": ("p", "warn", "broker paused"),
    "offline": ("!", "bad", "log failed"),
}
"""The letter, the style and the words of the legend for each role of a replica."""

FRAME_AND_HEADING = 3


def draw_matrix(
    view: View, partitions: PartitionRows, width: int, height: int, *, is_active: bool
) -> list[Line]:
    assert view.snapshot is not None
    inner = width - 2
    visible = shown_rows(partitions, height)
    cursor = partitions.selected_row() if is_active else None
    shown_partitions = [row for row in visible if isinstance(row, PartitionStatus)]
    is_below_min_isr = any(partition.is_below_min_isr for partition in shown_partitions)
    layout = choose_layout(view, partitions, inner, is_below_min_isr=is_below_min_isr)
    largest_bytes = max(map(log_bytes, shown_partitions), default=0)
    lines = [_heading_line(view, layout)]
    for row in visible:
        line = Row().add(left(view.symbols.cursor if row is cursor else "", CURSOR), "focus")
        if isinstance(row, InternalTopicsRow):
            _add_internal_topics(line, row, inner, is_cursor=row is cursor)
        else:
            _add_partition_columns(line, view, row, layout, is_cursor=row is cursor)
            _add_replica_cells(line, view, row, layout, largest_bytes)
        lines.append(line.line())
    if not visible:
        nothing = "no partition matches the filter" if partitions.filter else "no topics yet"
        lines.append(((f"  {nothing}", "dim"),))
    if not view.partitions:
        lines.append((("  bootstrap address for clients: ", "dim"), (view.snapshot.bootstrap, "")))
    invitation = invitation_lines(view)
    if invitation and len(lines) + len(invitation) > height - 2:
        lines = []  # The heading and the address make room.
    lines += invitation
    hint = f"/ filter  o order: {partitions.order}"
    if width >= 100:
        hint += "  enter: logs, changes" if view.is_external else "  enter: why, segments"
    return draw_box(
        _title(view, partitions, shown_partitions),
        lines,
        width,
        height,
        view.symbols,
        hint=hint,
        is_active=is_active,
        legend=_legend(view, shown_partitions, has_bars=layout.bar > 0),
    )


def invitation_lines(view: View) -> list[Line]:
    """Return the keys with which a new user can begin, as long as the cluster has no topic."""
    if view.partitions or view.is_external or view.companion is not None:
        return []
    if not view.can_change_cluster:
        return []
    texts = {
        "g": "write records, and watch the brokers copy them into segments",
        "k": f"kill {view.selected_process_name}, and watch the others take over; r starts it",
        "L": "start the course, which explains Kafka in short lessons",
    }
    return [(), *((("  ", ""), (key, "key"), (f"  {text}", "")) for key, text in texts.items())]


def shown_rows(partitions: PartitionRows, height: int) -> list[MatrixRow]:
    """Return the rows that a matrix of this height shows. The row of the internal topics stays in
    the last line while the rows before it scroll, so that their problems are always visible."""
    rows = partitions.sorted_rows()
    room = height - FRAME_AND_HEADING
    cursor = partitions.cursor_index()
    centred_start = max(0, cursor - room // 2)
    last_page_start = max(0, len(rows) - room)
    first = min(centred_start, last_page_start)
    visible = rows[first : first + room]
    last = first + room - 1
    if partitions.internal_index is not None and cursor < last < partitions.internal_index:
        visible[-1] = rows[partitions.internal_index]
    return visible


def row_at(partitions: PartitionRows, height: int, y: int) -> MatrixRow | None:
    """Return the row in this line of the matrix, or None if there is none."""
    visible_rows = shown_rows(partitions, height)
    return visible_rows[y - 2] if 0 <= y - 2 < len(visible_rows) else None


def _title(
    view: View, partitions: PartitionRows, shown_partitions: Sequence[PartitionStatus]
) -> str:
    count = len(partitions.sorted_rows()) - (partitions.internal_index is not None)
    title = (
        f"partitions {count}"
        if len(shown_partitions) == count
        else f"partitions {len(shown_partitions)} of {count}"
    )
    if partitions.filter:
        title += f"  / {clean(partitions.filter)}  ({len(view.partitions)} in all)"
    return title


def _heading_line(view: View, layout: MatrixLayout) -> Line:
    row = Row().pad_to(CURSOR).add(left("PARTITION", layout.name))
    row.add(right("LEADER", layout.leader)).add(left("  ISR", layout.isr))
    row.add(right("HIGH-WM", layout.high_watermark)).add(right("REC/S", layout.rate))
    row.add(right("SIZE", layout.leader_size)).add(" ")
    room = layout.role + layout.bar - 1
    end = right("size", layout.size) + right("lag", layout.lag) + " " * layout.margin
    separator = (view.symbols.down, "edge")
    if layout.brokers:
        for id in layout.brokers:
            name = f" broker {id}" if room >= len(f" broker {id}") else f"{id:>2}"
            row.add(*separator).add(left(name, room) + end)
    elif layout.lag or layout.size:
        name = " broker" if room >= len(" broker") else "  on"
        row.extend([separator, (left(name, room) + end, "")] * layout.cells)
    else:
        row.add(*separator).add(" REPLICAS")
    return row.line(base="dim")


def _add_internal_topics(
    line: Row, internal: InternalTopicsRow, width: int, *, is_cursor: bool
) -> None:
    problems = count_problems(internal.partitions)
    sign = "-" if internal.is_open else "+"
    line.add(f"{sign} internal topics", "reverse" if is_cursor else "dim")
    parts = [
        (problems.offline, f"  {problems.offline} without a leader", "bad"),
        (problems.below_min_isr, f"  {problems.below_min_isr} below min ISR", "bad"),
        (problems.under_replicated, f"  {problems.under_replicated} under-replicated", "warn"),
    ]
    line.add(f"  {pluralize(len(internal.partitions), 'partition')}", "dim")
    for count, text, style in parts:
        if count and line.width + len(text) <= width:
            line.add(text, style)
    action = " hides them" if internal.is_open else " shows them"
    if line.width + 3 + len(action) <= width:
        line.add("  I", "key").add(action, "dim")


def _add_partition_columns(
    line: Row, view: View, partition: PartitionStatus, layout: MatrixLayout, *, is_cursor: bool
) -> None:
    style = ""
    if partition.is_offline or partition.is_below_min_isr:
        style = "bad"
    elif partition.is_under_replicated:
        style = "warn"
    name = view.topic_names.shorten_partition(partition.topic, partition.partition, layout.name)
    line.add(left(name, layout.name), "reverse" if is_cursor else "")
    line.add(right("none" if partition.is_offline else str(partition.leader), layout.leader))
    isr = ",".join(map(str, partition.isr)) or "none"
    if partition.is_below_min_isr:
        isr += BELOW_MIN
    line.add(left(f"  {isr}", layout.isr), style)
    if partition.is_offline:
        line.add(right("no leader", layout.high_watermark), "bad")
    else:
        line.add(right(_high_watermark_text(partition, layout), layout.high_watermark))
    if layout.rate:
        rate, rate_style = _rate_text(view, partition)
        line.add(right(rate, layout.rate), rate_style)
    if layout.leader_size:
        line.add(right(figures.size(partition.leader_replica.size), layout.leader_size))
    line.add(" ")


def _rate_text(view: View, partition: PartitionStatus) -> Span:
    """Return the write rate. The average would fall only slowly when a stall has begun."""
    if view.stall is not None and partition.tp in view.stall.partitions:
        return "0", "warn"
    return figures.records_rate(view.records_per_s(partition)), ""


def _high_watermark_text(partition: PartitionStatus, layout: MatrixLayout) -> str:
    high_watermark = partition.leader_replica.high_watermark
    # The files of a leader that is down may have a much older high watermark.
    if high_watermark is None or partition.leader_replica.role == "down":
        return figures.NONE
    text = f"{high_watermark:,}"
    return text if len(text) < layout.high_watermark else figures.short_count(high_watermark)


def _add_replica_cells(
    line: Row, view: View, partition: PartitionStatus, layout: MatrixLayout, largest_bytes: int
) -> None:
    replicas: Sequence[ReplicaStatus | None] = partition.replicas
    if layout.brokers:
        by_broker = {replica.broker: replica for replica in partition.replicas}
        replicas = [by_broker.get(id) for id in layout.brokers]
    axis = axis_of(partition, largest_bytes, layout.bar)
    for replica in replicas:
        end = line.width + layout.role + layout.bar + layout.size + layout.lag + layout.margin
        line.add(view.symbols.down, "edge")
        if replica is None:
            line.pad_to(end)
            continue
        letter, style, _ = ROLES[view.role_of(replica)]
        if replica.broker == partition.leader and replica.role != "leader":
            letter = f"L{letter}"  # No other leader has been elected yet.
        line.add(" " * (2 - len(letter))).add(letter, style)
        if not layout.brokers:
            line.add(left(f" {replica.broker}", layout.role - ROLE))
        if layout.bar:
            line.extend(segment_bar(replica, axis, layout.bar, view.symbols))
        if layout.size:
            line.add(right(figures.size(replica.size), layout.size))
        if layout.lag:
            line.add(right(figures.short_count(replica.lag), layout.lag), _lag_style(replica))
        line.pad_to(end)


def _lag_style(replica: ReplicaStatus) -> str:
    if not replica.lag:
        return "dim"
    return "" if replica.role == "in-sync" else "warn"


def _legend(
    view: View, shown_partitions: Sequence[PartitionStatus], *, has_bars: bool
) -> list[Line]:
    """Return the entries of the legend for what these rows have, the most important first."""
    symbols = view.symbols
    replicas = [replica for partition in shown_partitions for replica in partition.replicas]
    roles = set(map(view.role_of, replicas))
    entries: list[tuple[Span, str]] = [
        ((letter, style), _describe_down(view, replicas) if role == "down" else words)
        for role, (letter, style, words) in ROLES.items()
        if role in roles
    ]
    if has_bars and any(replica.size for replica in replicas):
        entries.append(((symbols.fill + symbols.segment_end, "bar"), "segment"))
        entries.append(((symbols.rest, "warn"), "lag"))
        entries.append(((symbols.active, "active"), "active"))
        if any(replica.log_start for replica in replicas):
            entries.append(((symbols.none, "dim"), "deleted"))
    return [(symbol, (f" {words}", "dim")) for symbol, words in entries]


def _describe_down(view: View, replicas: Sequence[ReplicaStatus]) -> str:
    """Return the words for the role "down", which the replicas of a running broker also have while
    it does not respond."""
    ids = {replica.broker for replica in replicas if view.role_of(replica) == "down"}
    _, _, down = ROLES["down"]
    words = {"no response" if view.state_of(id) == "running" else down for id in ids}
    return " or ".join(sorted(words))
