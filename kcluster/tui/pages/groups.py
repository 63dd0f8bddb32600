"""The page that lists the consumer groups with the history of their lag. The group that is worst
off comes first. The readers without a group follow below."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from kcluster.basics.command_hints import runnable
from kcluster.observe.readers import Reader, groupless_readers
from kcluster.tui import keys
from kcluster.tui.groups import actions
from kcluster.tui.groups import rows as group_rows
from kcluster.tui.groups.lag_history import CELL_MS
from kcluster.tui.groups.lag_reasons import explain_lag
from kcluster.tui.groups.members import StartedMembers
from kcluster.tui.groups.readers import readers_box
from kcluster.tui.groups.watch import WatchedGroup
from kcluster.tui.page import PageHost
from kcluster.tui.page_sources import PageConnections
from kcluster.tui.pages.group import GROUP_KEYS, GroupDetailPage, GroupPageBase
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, clean, draw_box, left, right, width_of

STATE = 11
"""The width of the column for the state."""
MEMBERS = 7
"""The width of the column for the number of members."""
LAG = 7
"""The width of the column for the lag."""
SCALE = 6
"""The width of the column for the lag that the highest bar of the graph stands for."""
SCALE_FROM = 90
"""A narrower list has no room for that column."""
RATE = 8
"""The width of the column for the read rate."""
OUTLOOK = 14
"""The width of the column that says when a group catches up."""
FIXED = STATE + MEMBERS + LAG + RATE + OUTLOOK
"""The width of all columns besides the name, the graph and its scale."""
NAME_MIN = 15
"""The least width of the column for the name."""
GRAPH_MIN = 14
"""The least width of the lag graph."""
GRAPH_MAX = 36
"""The greatest width of the lag graph."""
WHY_MIN = 40
"""The minimum width of the column that says why each group is behind. With less room, the column is
left out."""

REASONS = 4
"""The number of lines that explain the selected group's lag below the list, on a page that is lower
than DETAILS_FROM."""
DETAILS_FROM = 30
"""A page of this height shows the members and partitions of the chosen group below the list."""
LIST_MIN = 8
"""The minimum height of the list of groups when the details of a group are shown below it."""
EMPTY_LIST = 4
"""The height of the list when it has no groups."""
TALL_FROM = 24
"""The least height of a group's details for a lag graph of several lines."""
TALL = 5
"""The height of a lag graph of several lines."""


class Groups(GroupPageBase[WatchedGroup]):
    name = "Groups"
    keys = (*GROUP_KEYS, keys.FILTER)
    hint = "/ filter   enter: members and partitions"

    def __init__(self, host: PageHost) -> None:
        super().__init__(host, host.view.group_watch(), StartedMembers())
        self._connections = PageConnections(self.view)
        self._shown_names: frozenset[str] = frozenset()
        host.at_exit(self.members.stop_all)

    @property
    def group(self) -> WatchedGroup | None:
        return self.selected_row()

    def watched_partitions(self) -> list[tuple[str, int]]:
        return [tp for group in self.visible_rows() for tp in group.history.partitions]

    def fetch(self) -> list[Reader]:
        if self.view.is_external:
            return []
        return groupless_readers(*self._connections.control_and_bus_clients())

    def apply_fetched(self, fetched: list[Reader]) -> None:
        if not self.view.is_frozen:
            self.watch.readers = fetched

    def close_connections(self) -> None:
        self._connections.close()

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        return "consumer groups"

    def rows(self) -> Sequence[WatchedGroup]:
        return self.watch.groups_by_urgency()

    def key_of(self, group: WatchedGroup) -> Hashable:
        return group.name

    def filter_text_of(self, group: WatchedGroup) -> str:
        return f"{group.name} {group_rows.state_label(group)[0]} {' '.join(group.topics)}"

    def draw(self, width: int, height: int) -> list[Line]:
        if self._needs_redraw(width, height, self.watch.readers):
            self._lines = self._draw_uncached(width, height)
        self.watch.shown_names = self._shown_names
        return self._lines

    def _draw_uncached(self, width: int, height: int) -> list[Line]:
        if self.watch.problem:
            self.nothing = f"the groups are not known: {clean(self.watch.problem)}"
        elif self.watch.is_known and self.view.is_external:
            self.nothing = "no groups that this user may see"
        elif self.watch.is_known:
            command = runnable("kcluster consume TOPIC -g GROUP")
            self.nothing = f"no groups yet; to create one: {command}"
        else:
            self.nothing = "asking the brokers"
        if self.cursor is None and self.group and self.group.history.lag is not None:
            self.cursor = self.group.name  # The order changes with the lag, but the cursor stays.
        self._longest = max((width_of(clean(name)) for name in self.watch.groups), default=0)
        lines = super().draw(width, height)
        self._shown_names = frozenset(group.name for group in self.visible_rows())
        return lines

    def _column_widths(self, width: int) -> tuple[int, int, int]:
        """The widths of the name, the graph and the reason; the last may be 0."""
        room = width - FIXED - (SCALE if width >= SCALE_FROM else 0)
        fitting_name_width = min(self._longest + 2, room - GRAPH_MIN)
        name = max(NAME_MIN, fitting_name_width)
        graph = min(GRAPH_MAX, group_rows.graph_width(room - name - 2))
        reason = room - name - graph - 4
        if reason < WHY_MIN:
            name = room - graph - 2
            reason = 0
        return name, graph, reason

    def header_line(self, width: int) -> Line:
        name, graph, reason = self._column_widths(width)
        row = (
            Row().add(left("GROUP", name)).add(left("STATE", STATE)).add(right("MEMBERS", MEMBERS))
        )
        span = f"LAST {graph * CELL_MS // 60_000} MIN"
        row.add(right("LAG", LAG)).add("  ").add(right(span, graph))
        if width >= SCALE_FROM:
            row.add(right("SCALE", SCALE))
        row.add(right("READS/s", RATE)).add(left("  CATCHES UP", OUTLOOK))
        return row.add("  WHY" if reason else "").line(base="dim")

    def row_line(self, group: WatchedGroup, width: int) -> Line:
        name, graph, reason = self._column_widths(width)
        history = group.history
        word, style = group_rows.state_label(group)
        text = Row().add(left(self.watch.names.shorten(group.name, name - 1), name))
        text.add(left(word, STATE), style)
        members = figures.NONE if group.described is None else str(len(group.members))
        text.add(right(members, MEMBERS))
        text.add(right(group_rows.format_lag(history.group_lag), LAG), history.lag_style).add("  ")
        text.extend(group_rows.lag_graph(history, graph, self.view.symbols)[0])
        if width >= SCALE_FROM:
            scale = group_rows.graph_scale(history, graph)
            text.add(right(figures.short_count(scale), SCALE), "dim")
        is_empty = group.described is not None and not group.members
        text.add(right(group_rows.format_rate(0.0 if is_empty else history.read_per_s), RATE))
        outlook = group.catch_up_estimate()
        room = OUTLOOK - 2
        brief = outlook.brief if len(outlook.brief) <= room else outlook.brief.removeprefix("in ")
        text.add("  " + left(brief, room), outlook.style)
        if reason:
            text.add("  " + explain_lag(group, self.watch), "dim")
        return text.line()

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        words = self.filter.lower().split()
        readers = [
            reader
            for reader in self.watch.readers
            if all(word in f"{reader.name} {reader.topic}".lower() for word in words)
        ]
        height_max = height // 3 if self.filtered_rows() else height - EMPTY_LIST
        box = readers_box(readers, width, height_max, self.view.symbols)
        return self._group_details(width, height - len(box), is_brief=height < DETAILS_FROM) + box

    def _group_details(self, width: int, height: int, *, is_brief: bool) -> list[Line]:
        """Draw the details of the group under the cursor: why it is behind, and its partitions if
        they fit."""
        group = self.selected_row()
        if group is None:
            return []
        symbols = self.view.symbols
        title = f"group {clean(group.name)}"
        if is_brief:
            lines = group_rows.summary_lines(group, self.watch, width - 2, symbols)[2:]
            return draw_box(title, lines, width, REASONS + 2, symbols)
        room = max(height // 2, height - max(LIST_MIN, len(self.watch.groups) + 3))
        tall = 1 if room < TALL_FROM else TALL
        lines = group_rows.summary_lines(group, self.watch, width - 2, symbols, graph_height=tall)
        longest = group_rows.longest_name_width(group)
        header = group_rows.header_line(width - 4, longest, is_shared=group.is_share_group)
        lines += [(), ((" ", ""), *header)]
        all_rows = group_rows.rows_by_member(group)
        rows, more = group_rows.rows_that_fit(all_rows, room - 2 - len(lines))
        for row in rows:
            line = group_rows.draw_row(
                row=row,
                group=group,
                watch=self.watch,
                width=width - 4,
                longest=longest,
                symbols=symbols,
            )
            lines.append(((" ", ""), *line))
        if more:
            lines.append(((f" and {more} more; enter shows them", "dim"),))
        return draw_box(title, lines, width, room, symbols)

    # --- keys -----------------------------------------------------------------------------

    def open_selected(self) -> None:
        if (group := self.selected_row()) is not None:
            self.host.open(GroupDetailPage(self.host, self.watch, self.members, group.name))

    def on_reset(self) -> None:
        if (group := self.selected_row()) is not None:
            actions.ask_to_reset_offsets(self.host, group)

    def on_end(self) -> None:
        if (group := self.selected_row()) is not None:
            actions.ask_to_stop_member(self.host, self.members, group, None)
