"""Draws the groups that lag most: as a box with a row for each, or as one line."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.wording import deleted_unread_text
from kcluster.tui.groups.lag_reasons import explain_lag
from kcluster.tui.groups.rows import graph_width, lag_graph
from kcluster.tui.groups.watch import GroupWatch, WatchedGroup
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, Span, clean, draw_box, left, right, width_of
from kcluster.tui.widgets.symbols import Symbols
from kcluster.tui.widgets.trends import TREND_LABELS

TITLE = "group lag"

GROUPS_IN_LINE = 4
"""The largest number of groups that the line names."""
NAME_MIN = 18
"""The least width to which the line shortens a name."""
LINE_ENDS = 24
"""The room for the title and for the number of other groups in the line."""
LAG = 5
TREND = 11
"""The widths of the columns for the lag and for its trend."""


def shown_groups(watch: GroupWatch, height: int) -> Sequence[WatchedGroup]:
    """Return the groups for which a panel of this height has room."""
    count = GROUPS_IN_LINE if height == 1 else max(0, height - 2)
    return watch.groups_by_lag()[:count]


def group_panel(watch: GroupWatch, width: int, height: int, symbols: Symbols) -> list[Line]:
    groups = shown_groups(watch, height)
    if height == 1:
        return [_one_line(watch, groups, width)]
    longest = max(width_of(clean(group.name)) for group in groups)
    name_width = min(longest, width // 3)
    columns = graph_width(width // 5)
    lines = []
    for group in groups:
        history = group.history
        name = watch.names.shorten(group.name, name_width)
        trend, trend_style = _trend_label(group)
        row = Row().add(f"  {left(name, name_width)} ")
        row.add(right(figures.short_count(history.lag), LAG), history.lag_style)
        row.add(left(f" {trend}", TREND), trend_style)
        row.extend(lag_graph(history, columns, symbols)[0]).add("  ")
        if missed := history.deleted_unread_count:
            row.add(f"missed: {deleted_unread_text(missed)}  ", "warn")
        lines.append(row.add(explain_lag(group, watch), "dim").line())
    title = f"{TITLE}  {_others_text(watch, len(groups))}".rstrip()
    return draw_box(title, lines, width, height, symbols, hint="G groups")


def _one_line(watch: GroupWatch, groups: Sequence[WatchedGroup], width: int) -> Line:
    """Name as many of the groups as fit, and count the others."""
    if not groups:
        row = Row().add(f" {TITLE} ", "label")
        return row.add(f" not known: {clean(watch.problem)}", "warn").line(width)
    for count in range(len(groups), 0, -1):
        row = Row().add(f" {TITLE} ", "label")
        name_width = max(NAME_MIN, (width - LINE_ENDS) // count - LAG - TREND)
        for group in groups[:count]:
            row.add(f" {watch.names.shorten(group.name, name_width)} ")
            if (lag := group.history.lag) is not None:
                row.add(f"{figures.short_count(lag)} ", group.history.lag_style)
            trend, trend_style = _trend_label(group)
            row.add(trend, trend_style)
            if missed := group.history.deleted_unread_count:
                row.add(" " if trend else "")
                row.add(f"(missed {figures.short_count(missed)} deleted records)", "warn")
            if records := sum(group.history.group_lag.without_commit):
                row.add(f" ({figures.short_count(records)} without a commit)", "dim")
            row.add("  ")
        row.add(_others_text(watch, count), "dim")
        if row.width <= width:
            break
    if row.width <= width - len(" G groups "):
        row.pad_to(width - len("G groups ")).add("G", "key").add(" groups", "dim")
    return row.line(width)


def _trend_label(group: WatchedGroup) -> Span:
    """Return the words after a group's lag. An incomplete lag has no trend. A lag that is small
    or falls is no good news if records were deleted before the group read them."""
    history = group.history
    if history.lag is None:
        return "not known", "warn"
    if not history.group_lag.is_complete:
        return "or more", "warn"
    if history.deleted_unread_count and (history.keeps_up or history.trend == "falling"):
        return "", ""
    if history.keeps_up:
        return ("keeps up" if history.read_per_s else "caught up"), "good"
    return ("", "") if history.trend is None else TREND_LABELS[history.trend]


def _others_text(watch: GroupWatch, shown_count: int) -> str:
    """Count the groups that have no room, and those of them whose lag is not known or that have
    missed records."""
    others = watch.groups_by_lag()[shown_count:]
    counts = {
        "not known": sum(group.history.lag is None for group in others),
        "with missed records": sum(group.history.deleted_unread_count > 0 for group in others),
    }
    notes = ", ".join(f"{count:,} {words}" for words, count in counts.items() if count)
    text = f"+{len(others):,} more" if others else ""
    return f"{text} ({notes})" if notes else text
