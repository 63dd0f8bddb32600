"""The page of one group: its members and their partitions, the lag of each, and its rebalances.

A share group also has its records in flight, and those that have come back.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from pathlib import Path

from kcluster.observe.rebalances import GroupHistory, is_about_group
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui import keys
from kcluster.tui.groups import actions
from kcluster.tui.groups import rows as group_rows
from kcluster.tui.groups.lag_reasons import member_label
from kcluster.tui.groups.members import StartedMembers
from kcluster.tui.groups.rebalances import cached_group_history, event_rows, history_rows
from kcluster.tui.groups.rows import GroupRow
from kcluster.tui.groups.watch import GroupWatch, WatchedGroup
from kcluster.tui.keys import KeyBinding
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import PageHost
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import Line, clean, draw_box

TALL_FROM = 30
"""The least page height for a lag graph of several lines."""
TALL = 5
"""The height of a lag graph of several lines."""

GROUP_KEYS = (
    KeyBinding(
        keys="m",
        action="reset",
        shown="m",
        brief="move offsets",
        text="move the committed offsets of the group",
        breaks=True,
    ),
    KeyBinding(
        keys="a",
        action="add",
        shown="a",
        brief="add member",
        text="start a member that reads in the background",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="x",
        action="end",
        shown="x",
        brief="stop member",
        text="stop or kill a member that this TUI has started",
        breaks=True,
        only="local",
    ),
    KeyBinding(
        keys="d", action="delete", shown="d", brief="delete", text="delete the group", breaks=True
    ),
)
"""The keys of both pages about groups."""

WHY = KeyBinding("w", "why", "w", "rebalances", "show why the group has rebalanced, each time")

SHARE_HISTORY = "records that came back, and changes of members"

LIST_MIN = 6
"""The least height of the box of members."""
REBALANCES_MIN = 4
"""The least height of the box of rebalances. Without room, this box is left out."""


class RebalanceRows:
    """Reads and draws the rebalance history of a group. `GroupDetailPage` and `RebalancesPage`
    share one instance."""

    def __init__(self, view: View, group: str) -> None:
        self.group = group
        self._view = view
        self._journal = cached_group_history(group)
        self._history: GroupHistory | None = None
        self._cached_lines: tuple[object, int, list[Line]] | None = None
        """The cached result of `lines`, as (history, width, lines)."""

    def fetch(self) -> None:
        """Read the history of the group. The thread of a page calls this."""
        view = self._view
        if view.snapshot is None or view.is_external or (view.is_frozen and self._history):
            return
        directory = Path(view.snapshot.directory) / "logs"
        self._history = self._journal.get(directory, list(view.recent_events))

    def lines(self, width: int) -> list[Line]:
        history = self._history
        if history is None:
            events = self._view.recent_events if self._view.is_external else ()
            of_group = [event for event in events if is_about_group(event, self.group)]
            return event_rows(of_group, width)
        if (
            self._cached_lines is None
            or self._cached_lines[0] is not history
            or self._cached_lines[1] != width
        ):
            self._cached_lines = history, width, history_rows(history, width)
        return self._cached_lines[2]


class RebalancesPage(ScrollPage):
    name = "Rebalances"
    every_s = 1.0

    def __init__(self, host: PageHost, rows: RebalanceRows, *, is_shared: bool = False) -> None:
        super().__init__(host)
        self._rows = rows
        self._is_shared = is_shared

    def title(self) -> str:
        if self._is_shared:
            return f"{clean(self._rows.group)}: {SHARE_HISTORY}"
        return f"rebalances of {clean(self._rows.group)}, newest first"

    def fetch(self) -> None:
        self._rows.fetch()

    def content_lines(self, width: int) -> list[Line]:
        return self._rows.lines(width - 1) or [((" no rebalances are known", "dim"),)]


class GroupPageBase[R](ListPage[R]):
    """The base class of the list of groups and of the page of one group."""

    every_s = 1.0

    def __init__(self, host: PageHost, watch: GroupWatch, members: StartedMembers) -> None:
        super().__init__(host)
        self.watch = watch
        self.members = members
        self._longest = 0
        """The width of the longest name in the list."""
        self._lines: list[Line] = []
        self._drawn_for: object = None

    @property
    def group(self) -> WatchedGroup | None:
        """The group to which the keys apply."""
        raise NotImplementedError

    def _needs_redraw(self, *more: object) -> bool:
        """Whether `_lines` have to be drawn again, because the groups, the cursor, the filter or
        these further values have changed since the last call."""
        state = self.watch.fetch_count, self.cursor, self.filter, more
        before = self._drawn_for
        self._drawn_for = state
        return before != state

    def on_add(self) -> None:
        actions.ask_to_add_member(self.host, self.members, self.group)

    def on_delete(self) -> None:
        if (group := self.group) is not None:
            actions.ask_to_delete(self.host, group)


class GroupDetailPage(GroupPageBase[GroupRow]):
    name = "Group"
    keys = (*GROUP_KEYS, WHY, keys.FILTER, keys.ORDER)
    hint = "o order   / filter   enter: partition"
    nothing = "no members, and no committed offsets"

    def __init__(
        self, host: PageHost, watch: GroupWatch, members: StartedMembers, group: str
    ) -> None:
        super().__init__(host, watch, members)
        self._name = group
        self._rebalances = RebalanceRows(self.view, group)
        self._is_by_lag = False
        self._summary = 0
        """The height of the summary above the list."""

    @property
    def group(self) -> WatchedGroup | None:
        """The group of this page, or None if it was deleted."""
        return self.watch.groups.get(self._name)

    @property
    def _is_share_group(self) -> bool:
        return self.group is not None and self.group.is_share_group

    # --- data -----------------------------------------------------------------------------

    def fetch(self) -> None:
        self._rebalances.fetch()

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        if self._is_by_lag:
            return "partitions, largest lag first"
        return (
            "records in flight, and members" if self._is_share_group else "members and partitions"
        )

    def rows(self) -> Sequence[GroupRow]:
        make_rows = group_rows.rows_by_lag if self._is_by_lag else group_rows.rows_by_member
        return () if self.group is None else make_rows(self.group)

    def key_of(self, row: GroupRow) -> Hashable:
        if row.records is not None or row.more:
            return row.tp, row.records and row.records.first_offset
        if row.member is not None and row.tasks is not None:
            return row.member.member, "tasks"
        return row.tp or (row.member.member if row.member is not None else None)

    def filter_text_of(self, row: GroupRow) -> str:
        member = row.member
        owner = f"{member_label(member)} {member.host}" if member is not None else "no member"
        if self._is_share_group and member is None:
            owner = row.records.client_id if row.records is not None else ""
        return f"{row.tp or ''} {owner}"

    def header_line(self, width: int) -> Line:
        return group_rows.header_line(width, self._longest, is_shared=self._is_share_group)

    def row_line(self, row: GroupRow, width: int) -> Line:
        assert self.group is not None
        return group_rows.draw_row(
            row=row,
            group=self.group,
            watch=self.watch,
            width=width,
            longest=self._longest,
            symbols=self.view.symbols,
            with_member=self._is_by_lag,
        )

    def draw(self, width: int, height: int) -> list[Line]:
        self.watch.shown_names = {self._name}
        past = self._rebalances.lines(width - 3)
        if self._needs_redraw(width, height, self._is_by_lag, past):
            self._lines = self._draw_uncached(width, height)
        return self._lines

    def _draw_uncached(self, width: int, height: int) -> list[Line]:
        group = self.group
        symbols = self.view.symbols
        if group is None:
            lines: list[Line] = [((" this group does not exist any more", "warn"),)]
        else:
            self._longest = group_rows.longest_name_width(group)
            tall = TALL if height >= TALL_FROM else 1
            lines = group_rows.summary_lines(
                group, self.watch, width - 2, symbols, graph_height=tall
            )
        self._summary = len(lines) + 2
        title = f"group {clean(self._name)}"
        top = draw_box(title, lines, width, self._summary, symbols, hint="esc back")
        return top + super().draw(width, height - self._summary)

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        """Draw the latest rebalances. They get the space that the list does not need, or a third of
        the page."""
        lines = self._rebalances.lines(width - 3)
        spare = height - max(LIST_MIN, len(self.filtered_rows()) + 3)
        allowed_height = max(spare, height // 3, REBALANCES_MIN)
        box_height = min(len(lines) + 2, allowed_height)
        if not lines or height - box_height < LIST_MIN:
            return []
        title = SHARE_HISTORY if self._is_share_group else "rebalances, newest first"
        shown_lines = lines[: box_height - 2]
        return draw_box(title, shown_lines, width, box_height, self.view.symbols, hint="w all")

    # --- keys -----------------------------------------------------------------------------

    def click(self, x: int, y: int) -> None:
        super().click(x, y - self._summary)

    def selected_partition(self) -> PartitionStatus | None:
        row = self.selected_row()
        if row is None or not row.tp:
            return None
        return self.watch.partitions.get(row.tp)

    def on_reset(self) -> None:
        row = self.selected_row()
        if self.group is not None:
            actions.ask_to_reset_offsets(self.host, self.group, row.tp if row is not None else None)

    def on_end(self) -> None:
        row = self.selected_row()
        if self.group is not None:
            member = row.member if row is not None else None
            actions.ask_to_stop_member(self.host, self.members, self.group, member)

    def on_why(self) -> None:
        self.host.open(RebalancesPage(self.host, self._rebalances, is_shared=self._is_share_group))

    def on_order(self) -> None:
        self._is_by_lag = not self._is_by_lag

    def open_selected(self) -> None:
        row = self.selected_row()
        if row is not None and row.tp is not None:
            self.host.open_partition(*row.tp)
