"""One consumer group: its members and their partitions, with the lag of each."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui import group_actions, group_rows, keys
from kcluster.tui.group_members import StartedMembers
from kcluster.tui.group_rows import GroupRow
from kcluster.tui.group_watch import Found, GroupFeed, GroupWatch, WatchedGroup
from kcluster.tui.group_why import name
from kcluster.tui.keys import Key
from kcluster.tui.lines import Line, box, clean
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import Host

TALL_FROM, TALL = 30, 5
"""From which height of the page the graph is higher than a line, and how high."""

GROUP_KEYS = (
    Key("m", "reset", "m", "move offsets", "move the committed offsets of the group", True),
    Key("a", "add", "a", "add member", "start a member that reads in the background", True),
    Key("x", "end", "x", "stop member", "stop or kill a member that this screen has started", True),
    Key("d", "delete", "d", "delete", "delete the group", True),
)
"""The keys of both pages about groups."""


class OneGroup(ListPage[GroupRow]):
    name = "Group"
    keys = (*GROUP_KEYS, keys.FILTER, keys.ORDER)
    every_s = 1.0
    hint = "o order   / filter   enter: partition"
    nothing = "no members, and no committed offsets"

    def __init__(self, host: Host, watch: GroupWatch, members: StartedMembers, group: str) -> None:
        super().__init__(host)
        self._watch = watch
        self._members = members
        self._name = group
        self._feed = GroupFeed(self.view.name)
        self._is_by_lag = False
        self._summary = 0
        """The height of the summary above the list."""
        self._longest = 0
        """The width of the longest name in the list."""
        self._lines: list[Line] = []
        self._drawn_for: object = None

    @property
    def group(self) -> WatchedGroup | None:
        """None when the group was deleted."""
        return self._watch.groups.get(self._name)

    # --- data -----------------------------------------------------------------------------

    def fetch(self) -> Found:
        found = self._feed.fetch({self._name})
        self.every_s = self._feed.every_s
        return found

    def fetched(self, found: Found) -> None:
        if not self.view.is_frozen:
            self._watch.take(found, self.view.snapshot)

    def end_fetch(self) -> None:
        self._feed.close()

    # --- rows -----------------------------------------------------------------------------

    def title(self) -> str:
        return "partitions, largest lag first" if self._is_by_lag else "members and partitions"

    def rows(self) -> Sequence[GroupRow]:
        group = self.group
        if group is None:
            return ()
        return group_rows.by_lag(group) if self._is_by_lag else group_rows.by_member(group)

    def key_of(self, row: GroupRow) -> Hashable:
        return row.tp or (row.member.member if row.member is not None else None)

    def text_of(self, row: GroupRow) -> str:
        member = row.member
        whose = f"{name(member)} {member.host}" if member is not None else "no member"
        return f"{row.tp or ''} {whose}"

    def head(self, width: int) -> Line:
        return group_rows.head(width, self._longest)

    def line(self, row: GroupRow, width: int) -> Line:
        assert self.group is not None
        return group_rows.line(
            row, self.group, self._watch, width, self._longest, self.view.symbols,
            with_member=self._is_by_lag,
        )  # fmt: skip

    def draw(self, width: int, height: int) -> list[Line]:
        state = self._watch.looks, width, height, self.cursor, self.filter, self._is_by_lag
        if state != self._drawn_for:
            self._drawn_for, self._lines = state, self._draw(width, height)
        return self._lines

    def _draw(self, width: int, height: int) -> list[Line]:
        group = self.group
        if group is None:
            lines: list[Line] = [((" this group does not exist any more", "warn"),)]
        else:
            self._longest = group_rows.longest_name(group)
            tall = TALL if height >= TALL_FROM else 1
            lines = group_rows.summary(group, self._watch, width - 2, self.view.symbols, tall=tall)
        self._summary = len(lines) + 2
        title = f"group {clean(self._name)}"
        top = box(title, lines, width, self._summary, self.view.symbols, hint="esc back")
        return top + super().draw(width, height - self._summary)

    # --- keys -----------------------------------------------------------------------------

    def click(self, x: int, y: int) -> None:
        super().click(x, y - self._summary)

    def partition(self) -> PartitionStatus | None:
        row = self.chosen()
        return self._watch.partitions.get(row.tp) if row is not None and row.tp else None

    def on_reset(self) -> None:
        row = self.chosen()
        if self.group is not None:
            group_actions.reset(self.host, self.group, row.tp if row is not None else None)

    def on_add(self) -> None:
        group_actions.add_member(self.host, self._members, self.group)

    def on_end(self) -> None:
        row = self.chosen()
        if self.group is not None:
            member = row.member if row is not None else None
            group_actions.end_member(self.host, self._members, self.group, member)

    def on_delete(self) -> None:
        if self.group is not None:
            group_actions.delete(self.host, self.group)

    def on_order(self) -> None:
        self._is_by_lag = not self._is_by_lag

    def enter(self) -> None:
        row = self.chosen()
        if row is not None and row.tp is not None:
            self.host.open_partition(*row.tp)
