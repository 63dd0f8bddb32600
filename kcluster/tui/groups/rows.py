"""Draws groups: a summary, and the rows of members and partitions."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kcluster.basics.group_members import streams_instance_name
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import duration_text, pluralize
from kcluster.client_core.group_lag import GroupLag
from kcluster.client_core.results import NOT_READY, GroupMember, Tasks
from kcluster.core.group_event_texts import format_range
from kcluster.tui.groups.lag_history import CELL_MS, CELLS_MAX, LagHistory
from kcluster.tui.groups.lag_reasons import (
    explain_deleted_unread,
    explain_idle_members,
    explain_lag,
    is_idle,
    member_label,
)
from kcluster.tui.groups.watch import REBALANCES, GroupWatch, WatchedGroup
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.graphs import graph_rows
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    clean,
    labelled_lines,
    left,
    right,
    shorten,
    width_of,
)
from kcluster.tui.widgets.symbols import Symbols

if TYPE_CHECKING:
    from kcluster.wire.bus.monitoring import ShareRange

LABEL = 12
"""The width of the labels in the summary."""
BAR_MAX = 40
"""The width of the lag bar of a partition that accounts for the whole lag of its group."""
LOW = 10
"""The minimum scale of the lag graph, so that a negligible lag does not fill it."""

ASSIGNOR_FROM = 100
"""The minimum width at which the summary of a group also names its assignor."""

RANGES_MAX = 10
"""How many ranges of records in flight are shown for a partition of a share group."""

NAME_MIN = 18
"""The least width of the column for names."""
NAME_USUAL = 48
"""The width of the column for names if there is room and no name is longer."""
OFFSET = 13
"""The width of a column for an offset."""
LAG = 10
"""The width of the column for the lag, with the blank before it."""
TOTAL_MIN = 7
"""The least width of the lag in the summary, with the blank after it."""
RATE = 9
"""The width of the column for the rate."""


# --- parts --------------------------------------------------------------------------------


def state_label(group: WatchedGroup) -> tuple[str, str]:
    """Return the state of a group as a word, and the style in which to draw it."""
    if group.state in REBALANCES:
        return "rebalances", "warn"
    if group.state == NOT_READY:
        return "not ready", "warn"
    return group.state.lower(), {"Stable": "good", "Empty": "dim"}.get(group.state, "bad")


def lag_graph(lag_history: LagHistory, width: int, symbols: Symbols, height: int = 1) -> list[Line]:
    """Draw the lag of the last minutes as bars of this height, the newest on the right."""
    cells = lag_history.graph_values(width)
    style = "warn" if lag_history.is_growing else "graph"
    *upper, lowest = graph_rows(cells, graph_scale(lag_history, width), symbols, height)
    bars = lowest.lstrip(" ")
    before_first_sample = (symbols.none * (len(lowest) - len(bars)), "edge")
    return [*(((row, style),) for row in upper), (before_first_sample, (bars, style))]


def graph_scale(lag_history: LagHistory, width: int) -> int:
    """Return the lag for which the full height of a graph stands.

    A bar shows the lowest lag of its time, so the lag beside the graph is often above all bars. The
    scale covers all recent samples, so that it does not change with each commit."""
    bars = (lag or 0 for lag in lag_history.graph_values(width))
    return max([LOW, *bars, *(sample.lag for sample in lag_history.samples)])


def graph_width(width: int) -> int:
    """Return the width of a graph that shows whole minutes and fits into `width` cells."""
    minute = 60_000 // CELL_MS
    return max(0, min(CELLS_MAX, width) // minute * minute)


def format_lag(lag: GroupLag, room: int = 0) -> str:
    """Format a lag exactly if that takes at most `room` cells, and otherwise briefly."""
    if lag.total is None:
        return figures.NONE
    bound = "" if lag.is_complete else ">="
    exact = f"{bound}{lag.total:,}"
    return exact if len(exact) <= room else bound + figures.short_count(lag.total)


def format_rate(per_s: float | None) -> str:
    if per_s is None:
        return figures.NONE
    return f"{per_s:.1f}" if 0 < per_s < 0.95 else figures.short_count(round(per_s))


# --- the summary --------------------------------------------------------------------------


def summary_lines(
    group: WatchedGroup, watch: GroupWatch, width: int, symbols: Symbols, *, graph_height: int = 1
) -> list[Line]:
    """Draw the summary of a group: its state and lag, when it will catch up, why it is behind, what
    it has missed, and why members are idle. `graph_height` is the height of the graph."""
    word, style = state_label(group)
    history = group.history
    assignor = clean(group.described.protocol) if group.described is not None else ""
    facts = [
        "members not known" if group.described is None else pluralize(len(group.members), "member"),
        f"group coordinator: broker {group.coordinator}",
        f"protocol: {clean(group.listing.type) or 'classic'}",
    ]
    processes = 0 if group.described is None else group.described.processes
    if processes:
        facts[0] += f" in {pluralize(processes, 'process')}"
    if assignor and width >= ASSIGNOR_FROM:
        facts.append(f"assignor: {assignor}")
    state = Row().add(left(" state", LABEL), "label").add(word, style)
    rows = [state.add("   " + "   ".join(facts)).line()]
    total = format_lag(history.group_lag, width)
    total_width = max(TOTAL_MIN, len(total) + 1)
    minutes = graph_width(width - LABEL - total_width - len("  0 to 999k, last 5 min"))
    for place, bars in enumerate(lag_graph(history, minutes, symbols, graph_height)):
        row = Row().add(left("" if place else " lag", LABEL), "label")
        row.add(left("" if place else total, total_width), history.lag_style).extend(bars)
        if place == graph_height - 1:
            scale = figures.short_count(graph_scale(history, minutes))
            row.add(f"  0 to {scale}, last {minutes * CELL_MS // 60_000} min", "dim")
        rows.append(row.line())
    outlook = group.catch_up_estimate()
    rows += _wrap_with_label("catches up", outlook.text, width, outlook.style)
    if text := explain_lag(group, watch):
        rows += _wrap_with_label("why", text, width)
    if text := explain_deleted_unread(group):
        rows += _wrap_with_label("missed", text, width, "warn")
    if text := explain_idle_members(group):
        rows += _wrap_with_label("idle", text, width)
    return rows


def _wrap_with_label(label: str, text: str, width: int, style: str = "") -> list[Line]:
    """Wrap the text into lines, and put the label in front of the first."""
    parts = textwrap.wrap(clean(text), max(20, width - LABEL - 1)) or [""]
    return labelled_lines((left(f" {label}", LABEL), "label"), parts, style)


# --- members and partitions ---------------------------------------------------------------


class GroupRow(NamedTuple):
    """A row in the table of a group: a member, or one of its partitions."""

    member: GroupMember | None
    """The member, or None for partitions that no member reads."""
    tp: TopicPartition | None = None
    """The partition, or None in the row of the member itself."""
    partitions: Sequence[TopicPartition] = ()
    """All partitions of the member. Only set in the row of the member itself."""
    records: ShareRange | None = None
    """A range of records in flight. It is set only in the rows below a partition of a share
    group."""
    more: int = 0
    """The number of ranges of records in flight that are not shown. It is set only in the last row
    below a partition."""
    tasks: Tasks | None = None
    """The tasks of a member of a streams group. They are set only in the row below that member."""


def rows_by_member(group: WatchedGroup) -> list[GroupRow]:
    """Return a row for each member with its partitions below it, and then the partitions without a
    member."""
    if group.is_share_group:
        return _share_group_rows(group, group.partitions)
    rows = []
    for member in group.members:
        rows.append(GroupRow(member, partitions=member.partitions))
        if member.tasks is not None:
            rows.append(GroupRow(member, tasks=member.tasks))
        rows += [GroupRow(member, tp) for tp in member.partitions]
    owners = group.owners()
    free = [tp for tp in group.partitions if tp not in owners]
    if free:
        rows.append(GroupRow(None, partitions=free))
        rows += [GroupRow(None, tp) for tp in free]
    return rows


def rows_by_lag(group: WatchedGroup) -> list[GroupRow]:
    """Return a row for each partition, those with the largest lag first."""
    owners = group.owners()
    history = group.history
    ordered = sorted(group.partitions, key=lambda tp: (-(history.lag_of(tp) or 0), tp))
    if group.is_share_group:
        return _share_group_rows(group, ordered)
    return [GroupRow(owners.get(tp), tp) for tp in ordered]


def _share_group_rows(group: WatchedGroup, partitions: Sequence[TopicPartition]) -> list[GroupRow]:
    """Return the rows of a share group: each partition with its unfinished records, and then the
    members."""
    from kcluster.observe.in_flight_records import unfinished_ranges  # noqa: PLC0415 - few have share groups

    rows = []
    for tp in partitions:
        ranges = unfinished_ranges(group.in_flight[tp]) if tp in group.in_flight else []
        rows += [GroupRow(None, tp), *(GroupRow(None, tp, (), r) for r in ranges[:RANGES_MAX])]
        if len(ranges) > RANGES_MAX:
            rows.append(GroupRow(None, tp, more=len(ranges) - RANGES_MAX))
    return rows + [GroupRow(member, partitions=member.partitions) for member in group.members]


def longest_name_width(group: WatchedGroup) -> int:
    """The width that the names of the members and the indented partitions need."""
    names = [*map(member_label, group.members), *(f"  {tp} " for tp in group.partitions)]
    return max(map(width_of, names), default=0)


def _name_width(width: int, longest: int) -> int:
    """Return the width of the name column. A long name takes space from the lag bars."""
    rest = width - 2 * OFFSET - LAG - RATE
    usual_width = min(NAME_USUAL, rest - 12)
    width_for_longest = min(longest, rest)
    return max(NAME_MIN, usual_width, width_for_longest)


def header_line(width: int, longest: int, *, is_shared: bool = False) -> Line:
    names, at = ("PARTITION, MEMBER", "START") if is_shared else ("MEMBER, PARTITION", "COMMITTED")
    row = Row().add(left(names, _name_width(width, longest)))
    row.add(right(at, OFFSET)).add(right("LOG END", OFFSET))
    return row.add(right("LAG", LAG)).add(right("READS/s", RATE)).line(base="dim")


def draw_row(
    row: GroupRow,
    group: WatchedGroup,
    watch: GroupWatch,
    width: int,
    longest: int,
    symbols: Symbols,
    *,
    with_member: bool = False,
) -> Line:
    """Draw one row of a group's table. `longest` is the result of `longest_name_width`.
    `with_member` adds the member to the row of a partition."""
    wide = _name_width(width, longest)
    if group.is_share_group and (row.tp is None or row.records is not None or row.more):
        return _share_group_line(row, group, wide)
    if row.member is not None and row.tasks is not None:
        return _tasks_line(row.member, row.tasks)
    if row.tp is None:
        return _member_line(row, group, wide)
    tp = row.tp
    history = group.history
    committed = history.committed.get(tp)
    end = watch.high_watermark(tp) if committed is None else history.end_of(tp)
    lag = history.lag_of(tp)
    indent = "" if with_member or group.is_share_group else "  "
    name = watch.topic_names.shorten_partition(*tp, wide - len(indent) - 1)
    text = Row().add(left(indent + name, wide))
    text.add(right(figures.NONE if committed is None else f"{committed:,}", OFFSET))
    if end is None:
        status = watch.partitions.get(tp)
        if status is None:
            reason = "deleted"
        elif status.is_offline:
            reason = "no leader"
        else:
            reason = "not known"
        text.add(right(reason, OFFSET), "bad")
    else:
        text.add(right(f"{end:,}", OFFSET))
    lag_text = figures.NONE if lag is None else format_lag(GroupLag(lags=(lag,)), LAG - 1)
    text.add(right(lag_text, LAG), "warn" if lag else "")
    text.add(right(format_rate(history.read_rate(tp)), RATE))
    spare = width - text.width - 2
    if with_member and not group.is_share_group:
        member = "no member" if row.member is None else member_label(row.member)
        text.add(f"  {member}", "warn" if row.member is None else "dim")
    elif spare >= 8 and history.lag:
        bar_width = round(min(spare, BAR_MAX) * (lag or 0) / history.lag)
        text.add("  " + symbols.fill * bar_width, "bar")
    return text.line()


def _member_line(row: GroupRow, group: WatchedGroup, name_width: int) -> Line:
    """Draw the row of a member. `name_width` is the width of the name column. The member's
    name, address and work form one phrase, which goes on below the offsets only if it is long."""
    history = group.history
    member = row.member
    partitions = row.partitions
    who, style = ("no member", "warn") if member is None else (member_label(member), "title")
    work = "worker" if group.is_connect_group else pluralize(len(partitions), "partition")
    works = member is None or group.is_connect_group or not is_idle(member)
    facts = f"  {work}" if works else "  idle"
    host = f" at {clean(member.host)}" if member is not None and member.host else ""
    room = name_width + 2 * OFFSET
    text = Row().add(shorten(who, max(name_width // 2, room - len(host) - len(facts))), style)
    text.add(host, "dim").add(facts, "" if works else "warn").pad_to(room)
    lag = history.lag_in(partitions)
    text.add(right(format_lag(lag, LAG - 1), LAG), "warn" if lag.total else "")
    text.add(right(format_rate(history.read_rate(*partitions) if partitions else 0), RATE))
    return text.line()


def _tasks_line(member: GroupMember, tasks: Tasks) -> Line:
    text = Row().add("  process ", "dim").add(clean(streams_instance_name(member.process_id)))
    roles = {"active": tasks.active, "standby": tasks.standby, "warm-up": tasks.warmup}
    for role, names in roles.items():
        if names:
            text.add(f"   {role} ", "dim").add(clean(" ".join(names)))
    return text.line()


def _share_group_line(row: GroupRow, group: WatchedGroup, name_width: int) -> Line:
    """The line of a member of a share group, or of records in flight."""
    from kcluster.observe import in_flight_records  # noqa: PLC0415 - few have share groups

    if (member := row.member) is not None:
        facts = pluralize(len(row.partitions), "partition")
        if group.in_flight:
            ranges = (span for state in group.in_flight.values() for span in state.ranges)
            held_count = in_flight_records.count_offsets(
                span for span in ranges if span.member_id == member.member
            )
            facts += f", holds {pluralize(held_count, 'record')}"
        text = Row().add(left(member_label(member), name_width), "title")
        return text.add(f"  {facts}  {clean(member.host)}").line()
    if row.records is None or row.tp is None:
        return ((f"  and {pluralize(row.more, 'more range')}", "dim"),)
    records = row.records
    limit = group.in_flight[row.tp].delivery_limit
    is_held = records.state == in_flight_records.ACQUIRED
    text = Row().add(f"  {format_range(records.first_offset, records.last_offset):<12} ")
    deliveries = f"delivery {records.delivery_count} of {limit}"
    text.add(deliveries, "warn" if records.delivery_count > is_held else "")
    if not is_held:
        awaited = "a member"
        if records.state == in_flight_records.ARCHIVING:
            awaited = clean(in_flight_records.describe_dead_letter_write(group.in_flight[row.tp]))
        return text.add(f" has ended; waits for {awaited}", "dim").line()
    lock = duration_text(records.lock_left_ms)
    holder = clean(in_flight_records.lock_holder(records))
    return text.add(f"  lock {lock:>6}  held by {holder}").line()


def rows_that_fit(rows: Sequence[GroupRow], room: int) -> tuple[Sequence[GroupRow], int]:
    """Return the rows that fit into `room` lines, and how many are left out."""
    if len(rows) <= room:
        return rows, 0
    return rows[: room - 1], len(rows) - room + 1
