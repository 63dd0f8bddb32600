"""The first page: brokers, partitions with their replicas, groups, events, and the load."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import short_duration
from kcluster.observe.snapshot import PartitionStatus
from kcluster.observe.timeline.outages import Outage
from kcluster.tui import keys
from kcluster.tui.keys import KeyBinding
from kcluster.tui.overview import broker_cards, broker_table, partition_matrix, status_lines
from kcluster.tui.overview.broker_cards import CardLayout
from kcluster.tui.overview.event_panel import event_panel
from kcluster.tui.overview.partition_matrix import draw_matrix, row_at, shown_rows
from kcluster.tui.overview.partition_rows import InternalTopicsRow, PartitionRows
from kcluster.tui.page import Page, PageHost
from kcluster.tui.pages import import_page
from kcluster.tui.pages.events import Events
from kcluster.tui.pages.faults import OutageEvents, outage_line
from kcluster.tui.view import View, next_in_cycle
from kcluster.tui.widgets.dialog import filter_prompt
from kcluster.tui.widgets.lines import Line, Row, draw_box

if TYPE_CHECKING:
    from kcluster.tui.groups.watch import WatchedGroup

EVENTS_MORE = 10

FRAME = 2
"""The number of lines for the bar and the keys."""

WIDE = 100
"""The minimum width at which the line about the newest outage also shows its time, and the key that
lists all outages."""


CARDS_FROM = 30
"""The minimum height of the terminal at which brokers have cards, and the coordinator a line."""

GROUP_ROWS = ((44, 5), (36, 3))
"""The number of groups in their box, by the least height of the terminal. A lower terminal has one
line for all groups."""

EVENTS_MIN = 4
"""The height of a box with a routine event and one other."""


class PanelHeights(NamedTuple):
    """The number of lines of each part, from top to bottom; 0 for a part that is not shown."""

    cards: CardLayout | None
    """None if the brokers are shown as a table."""
    coordinator: int
    brokers: int
    partitions: int
    outage: int
    """The height of the line about the newest outage."""
    events: int
    load: int
    unknown: int = 0
    """The height of the lines that say what an external cluster did not provide."""
    groups: int = 0
    """The height of the groups that lag most, which follow the partitions."""


def _groups_height(view: View, screen: int) -> int:
    """Return the height of the groups in a terminal of `screen` lines."""
    if view.groups is None:
        return 0
    count = len(view.groups.groups_by_lag())
    if not count:
        return 1 if view.groups.problem else 0
    return next((2 + min(count, rows) for least, rows in GROUP_ROWS if screen >= least), 1)


def panel_heights(view: View, rows: int, width: int, height: int) -> PanelHeights:
    """Divide the height of the page among the panels of the Overview. `rows` is the number of rows
    that the partitions have. To make room for them, first the events shrink, then the cards, and
    then the events are left out."""
    screen = height + FRAME + view.header_height
    is_local = not view.is_external
    coordinator_from = CARDS_FROM if is_local else 20
    coordinator = 1 if screen >= coordinator_from else 0
    if screen >= 44 and is_local:
        load = 3
    elif view.shown_load.phase != "off":
        load = 1
    else:
        load = 0
    shows_outage = bool(view.outages.recent) and screen >= 20
    outage = 1 if shows_outage else 0
    unknown = min(len(status_lines.missing_info_texts(view)), screen // 10)
    groups = _groups_height(view, screen)
    rest = height - coordinator - groups - outage - load - unknown
    whole_table = max(2, rows) + partition_matrix.FRAME_AND_HEADING
    # This is 12 partitions and the row of internal topics in 40 lines, and 6 and that row in 24.
    least_table = min(whole_table, screen * 3 // 8 + 1)
    count = len(view.brokers)
    cards = None
    if is_local and screen >= CARDS_FROM and 0 < count <= width // broker_cards.CARD_WIDTH_MIN:
        # The line of an outage is kept free, so that a fault does not change the cards.
        room = rest - (1 - outage) - least_table - EVENTS_MIN
        layouts = [layout for least, layout in broker_cards.LAYOUTS if screen >= least]
        cards = next((layout for layout in layouts if layout.height <= room), layouts[-1])
        brokers = cards.height
    else:
        # An external cluster usually has so many partitions that they need the room more.
        has_tall_table = is_local and screen >= 24
        share_of_screen = screen * 3 // 8 if has_tall_table else screen // 4 - 3
        brokers = broker_table.FRAME_AND_HEADING + min(count, max(3, share_of_screen))
    rest -= brokers
    # A kill gives seven lines of events: command, signal, end, fencing, ISR, election, groups.
    sizes = ((44, 9), (36, 7), (30, 5), (22, 4))
    usual = next((lines for least, lines in sizes if screen >= least), 0)
    # Lines that the partitions do not need go to the events.
    events = min(max(usual, rest - whole_table), usual + EVENTS_MORE, rest - least_table)
    if not usual or events < EVENTS_MIN:
        events = 0
    return PanelHeights(
        cards=cards,
        coordinator=coordinator,
        brokers=brokers,
        partitions=rest - events,
        outage=outage,
        events=events,
        load=load,
        unknown=unknown,
        groups=groups,
    )


def _shown_outage(view: View) -> Outage:
    """Return the outage that has a line. There has to be one."""
    outage = view.outages.current
    assert outage is not None
    return outage


def _newest_outage_line(view: View, width: int, *, is_active: bool) -> Line:
    newest = _shown_outage(view)
    row = Row().add(view.symbols.cursor if is_active else " ", "focus")
    if width < WIDE:
        return row.extend(outage_line(view, newest, width - 2, has_time=False)).line(width)
    row.extend(outage_line(view, newest, width - 13))
    return row.pad_to(width - 10).add("F", "key").add(" faults ", "dim").line(width)


def _load_panel_title(view: View) -> str:
    if view.shown_load.phase in ("over", "failed"):
        assert view.snapshot is not None
        return f"last load {short_duration(view.snapshot.at_ms - view.shown_load.ended_ms)} ago"
    if view.shown_load is view.load:
        return "load"
    count = view.other_loads.count
    return "load in another terminal" + (f" (+{count - 1} more)" if count > 1 else "")


def _load_label(view: View, width: int) -> str:
    """Return the text before the figures of a load that has no box. In a narrow terminal, the
    figures and the advice of a verdict need the room."""
    title = _load_panel_title(view)
    if width >= WIDE:
        return f" {title} "
    return " load " if view.shown_load.is_running else f" {title.removeprefix('last ')}"


class Overview(Page):
    name = "Overview"
    keys = (
        keys.FILTER._replace(brief=""),
        KeyBinding("o", "order", "o", "", "order partitions by problem, lag, name or size"),
        KeyBinding("I", "internal", "I", "", "show or hide the partitions of internal topics"),
        KeyBinding("tab,shift+tab", "panel", "tab", "",
            "switch between partitions, the newest outage, and events", only="local"),
        KeyBinding("tab,shift+tab", "panel", "tab", "", "switch between partitions and events",
            only="external"),
    )  # fmt: skip
    has_brokers = True

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self.partitions = PartitionRows(self.view)
        self.panel = "partitions"
        """The panel in which the arrows and Enter work: partitions, outage (the newest one) or
        events."""
        self._heights = PanelHeights(
            cards=None, coordinator=0, brokers=0, partitions=0, outage=0, events=0, load=0
        )
        self._width = 0
        self._shown_groups: Sequence[WatchedGroup] = ()
        self._group_lines: tuple[object, list[Line]] = (None, [])
        """The state for which the groups were drawn last, and their lines."""

    def draw(self, width: int, height: int) -> list[Line]:
        view = self.view
        row_count = len(self.partitions.sorted_rows())
        if invitation := partition_matrix.invitation_lines(view):
            row_count = 2 + len(
                invitation
            )  # Two lines say that there is no topic, and the address.
        room = self._heights = panel_heights(view, row_count, width, height)
        self._width = width
        self.room = max(1, room.partitions - 4)
        lines: list[Line] = []
        if room.coordinator:
            lines.append(status_lines.coordinator_line(view, width))
        if room.cards is not None:
            lines += broker_cards.draw_cards(view, room.cards, width)
        else:
            with_coordinator = not room.coordinator and not view.is_external
            lines += broker_table.draw_table(
                view, width, room.brokers, with_coordinator=with_coordinator
            )
        is_active = self.panel == "partitions"
        lines += draw_matrix(view, self.partitions, width, room.partitions, is_active=is_active)
        if room.groups:
            lines += self._draw_groups(width, room.groups)
        if room.outage:
            lines.append(_newest_outage_line(view, width, is_active=self.panel == "outage"))
        if room.events:
            lines += event_panel(view, width, room.events, is_active=self.panel == "events")
        if room.load == 3:
            hint = "g start" if view.can_change_cluster else ""
            if view.load.is_running:
                hint = "g stop"
            load = [status_lines.load_line(view, view.shown_load, width - 2)]
            lines += draw_box(_load_panel_title(view), load, width, 3, view.symbols, hint=hint)
        elif room.load:
            label = _load_label(view, width)
            figures = status_lines.load_line(view, view.shown_load, width - len(label))
            lines.append(((label, "label"), *figures))
        return lines + status_lines.missing_info_lines(view, width, room.unknown)

    def _draw_groups(self, width: int, height: int) -> list[Line]:
        from kcluster.tui.overview import group_panel  # noqa: PLC0415 - it imports the client

        watch = self.view.groups
        assert watch is not None
        state = (watch.fetch_count, width, height)
        if self._group_lines[0] != state:
            lines = group_panel.group_panel(watch, width, height, self.view.symbols)
            self._group_lines = (state, lines)
        self._shown_groups = group_panel.shown_groups(watch, height)
        watch.shown_names = {group.name for group in self._shown_groups}
        return self._group_lines[1]

    def watched_partitions(self) -> list[tuple[str, int]]:
        rows = shown_rows(self.partitions, self._heights.partitions)
        of_groups = [tp for group in self._shown_groups for tp in group.history.partitions]
        return [*(row.tp for row in rows if isinstance(row, PartitionStatus)), *of_groups]

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        if self.panel == "partitions":
            self.partitions.move(by)
            self.view.aims_at_leader = True
        else:
            self.host.switch_to(Events)

    def open_selected(self) -> None:
        row = self.partitions.selected_row()
        if self.panel == "events":
            self.host.switch_to(Events)
        elif self.panel == "outage":
            self.host.open(OutageEvents(self.host, _shown_outage(self.view)))
        elif isinstance(row, InternalTopicsRow):
            self.partitions.toggle_internal()
        elif row is not None:
            self.host.open_partition(row.topic, row.partition)

    def handle_escape(self) -> bool:
        had_filter = bool(self.partitions.filter)
        self.partitions.filter = ""
        return had_filter

    def selected_partition(self) -> PartitionStatus | None:
        row = self.partitions.selected_row()
        return row if isinstance(row, PartitionStatus) else None

    def on_filter(self) -> None:
        def set_filter(text: str) -> None:
            self.partitions.filter = text

        self.host.show_dialog(filter_prompt(self.partitions.filter, set_filter))

    def on_order(self) -> None:
        self.partitions.cycle_sort_order()

    def on_internal(self) -> None:
        self.partitions.toggle_internal()

    def on_panel(self) -> None:
        outage = ["outage"] if self._heights.outage else []
        self.panel = next_in_cycle(["partitions", *outage, "events"], self.panel)

    def click(self, x: int, y: int) -> None:
        """Select a broker or a partition. A click on the chosen partition goes into it."""
        room = self._heights
        matrix_top = room.coordinator + room.brokers
        outage_top = matrix_top + room.partitions + room.groups
        if y < matrix_top:
            id = self._process_id_at(x, y - room.coordinator)
            if id is not None:
                self.view.select_process(id)
        elif y < matrix_top + room.partitions:
            self.panel = "partitions"
            row = row_at(self.partitions, room.partitions, y - matrix_top)
            if row is not None:
                if self.partitions.cursor == row.tp:
                    self.open_selected()
                self.partitions.cursor = row.tp
                self.view.aims_at_leader = True
        elif y < outage_top:
            self.host.switch_to(import_page("Groups"))
        elif y < outage_top + room.outage:
            self.host.open(OutageEvents(self.host, _shown_outage(self.view)))
        elif y < outage_top + room.outage + room.events:
            self.panel = "events"

    def _process_id_at(self, x: int, y: int) -> int | None:
        """Return the id of the process at a clicked position. `y` is counted from the first line of
        the brokers."""
        room = self._heights
        if y < 0:
            return COORDINATOR
        if room.cards is not None:
            return broker_cards.broker_id_at_card(self.view, self._width, x)
        return broker_table.process_id_at_row(self.view, room.brokers, y)
