"""The first page: brokers, partitions with their replicas, events, and the load."""

from __future__ import annotations

from typing import NamedTuple

from kcluster.basics.model import COORDINATOR
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tools.chaos.load.status_files import PublishedLoad, list_loads
from kcluster.tui import keys
from kcluster.tui.keys import KeyBinding
from kcluster.tui.overview import brokers, status_lines
from kcluster.tui.overview.event_panel import event_panel
from kcluster.tui.overview.partition_matrix import draw_matrix, row_at, shown_rows
from kcluster.tui.overview.partition_rows import PartitionRows
from kcluster.tui.page import Page, PageHost
from kcluster.tui.pages.events import Events
from kcluster.tui.pages.faults import OutageEvents, outage_line
from kcluster.tui.view import View, next_in_cycle
from kcluster.tui.widgets.dialog import filter_prompt
from kcluster.tui.widgets.lines import Line, Row, draw_box

EVENTS_MORE = 6

FRAME = 3
"""The number of lines of the TUI that are not the page's: the bar, the health and the keys."""


WIDE = 100
"""The minimum width at which the line about the newest outage also shows its time, and the key that
lists all outages."""


class PanelHeights(NamedTuple):
    """The number of lines of each part, from top to bottom; 0 for a part that is not shown."""

    has_cards: bool
    has_coordinator_row: bool
    """Whether the table of brokers has a row for the coordinator."""
    coordinator: int
    brokers: int
    partitions: int
    outage: int
    """The height of the line about the newest outage."""
    events: int
    load: int
    unknown: int = 0
    """The height of the lines that say what an external cluster did not provide."""


def panel_heights(view: View, width: int, height: int) -> PanelHeights:
    """Divide the height of the page among the panels of the Overview."""
    screen = height + FRAME
    count, partitions = len(view.brokers), len(view.partitions)
    has_processes = view.snapshot is not None and view.snapshot.external is None
    has_cards = has_processes and screen >= 30 and 0 < count <= width // brokers.CARD_WIDTH_MIN
    coordinator = 1 if screen >= (30 if has_processes else 20) else 0
    has_row = not coordinator and screen >= 20
    if has_cards:
        tall = brokers.CARD_HEIGHT
    else:
        # An external cluster usually has so many partitions that they need the room more.
        most = screen // 4 if has_processes else screen // 4 - 3
        tall = 3 + has_row + min(count, max(3, most))
    # A kill gives seven lines of events: command, signal, end, fencing, ISR, election, groups.
    sizes = ((40, 10), (36, 8), (30, 6), (22, 5))
    events = next((lines for least, lines in sizes if screen >= least), 0)
    load = 3 if screen >= 36 and has_processes else 1 if view.shown_load.phase != "off" else 0
    outage = 1 if view.outages.found and screen >= 20 else 0
    unknown = min(len(status_lines.missing_info_texts(view)), screen // 10)
    body = height - coordinator - tall - outage - events - load - unknown
    if events:
        # Lines that the partitions do not need go to the events.
        spare = max(0, min(EVENTS_MORE, body - partitions - 4))
        events, body = events + spare, body - spare
    return PanelHeights(has_cards, has_row, coordinator, tall, body, outage, events, load, unknown)


def _newest_outage_line(view: View, width: int, *, is_active: bool) -> Line:
    newest = view.outages.found[-1]
    row = Row().add(view.symbols.cursor if is_active else " ", "focus")
    if width < WIDE:
        return row.extend(outage_line(view, newest, width - 2, has_time=False)).line(width)
    row.extend(outage_line(view, newest, width - 11))
    return row.pad_to(width - 10).add("F", "key").add(" faults ", "dim").line(width)


def _load_panel_title(view: View) -> str:
    if view.shown_load is view.load:
        return "load"
    count = view.other_loads.count
    return "load in another terminal" + (f" (+{count - 1} more)" if count > 1 else "")


class Overview(Page):
    name = "Overview"
    keys = (
        keys.FILTER._replace(brief=""),
        KeyBinding("o", "order", "o", "", "order partitions by lag, name or size"),
        KeyBinding("tab,shift+tab", "panel", "tab", "",
            "switch between partitions, the newest outage, and events", only="local"),
        KeyBinding("tab,shift+tab", "panel", "tab", "", "switch between partitions and events",
            only="external"),
    )  # fmt: skip
    has_brokers = True
    every_s = 1.0

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self.partitions = PartitionRows(self.view)
        self.panel = "partitions"
        """The panel in which the arrows and Enter work: partitions, outage (the newest one) or
        events."""
        self._room = PanelHeights(False, False, 0, 0, 0, 0, 0, 0)
        self._width = 0
        if self.view.is_external:
            self.every_s = 0.0  # The page fetches only loads, which need a local cluster.

    def draw(self, width: int, height: int) -> list[Line]:
        view = self.view
        room = self._room = panel_heights(view, width, height)
        self._width = width
        self.room = max(1, room.partitions - 4)
        lines: list[Line] = []
        if room.coordinator:
            lines.append(status_lines.coordinator_line(view, width))
        if room.has_cards:
            lines += brokers.draw_cards(view, width)
        else:
            has_row = room.has_coordinator_row
            lines += brokers.draw_table(view, width, room.brokers, with_coordinator=has_row)
        is_active = self.panel == "partitions"
        lines += draw_matrix(view, self.partitions, width, room.partitions, is_active=is_active)
        if room.outage:
            lines.append(_newest_outage_line(view, width, is_active=self.panel == "outage"))
        if room.events:
            lines += event_panel(view, width, room.events, is_active=self.panel == "events")
        if room.load == 3:
            hint = "g stop" if view.load.is_running else "g start"
            load = [status_lines.load_line(view, view.shown_load, width - 2)]
            lines += draw_box(_load_panel_title(view), load, width, 3, view.symbols, hint=hint)
        elif room.load:
            figures = status_lines.load_line(view, view.shown_load, width - 6)
            lines.append(((" load ", "label"), *figures))
        return lines + status_lines.missing_info_lines(view, width, room.unknown)

    def watched_partitions(self) -> list[tuple[str, int]]:
        return [(p.topic, p.partition) for p in shown_rows(self.partitions, self._room.partitions)]

    # --- loads of other terminals ---------------------------------------------------------

    def fetch(self) -> list[PublishedLoad]:
        return list_loads(self.view.name)

    def apply_fetched(self, fetched: list[PublishedLoad]) -> None:
        self.view.other_loads.update(fetched)

    # --- keys -----------------------------------------------------------------------------

    def move(self, by: int) -> None:
        if self.panel == "partitions":
            self.partitions.move(by)
        else:
            self.host.switch_to(Events)

    def open_selected(self) -> None:
        partition = self.partitions.selected_row()
        if self.panel == "events":
            self.host.switch_to(Events)
        elif self.panel == "outage":
            self.host.open(OutageEvents(self.host, self.view.outages.found[-1]))
        elif partition is not None:
            self.host.open_partition(partition.topic, partition.partition)

    def handle_escape(self) -> bool:
        had, self.partitions.filter = bool(self.partitions.filter), ""
        return had

    def selected_partition(self) -> PartitionStatus | None:
        return self.partitions.selected_row()

    def on_filter(self) -> None:
        def set_filter(text: str) -> None:
            self.partitions.filter = text

        self.host.show_dialog(filter_prompt(self.partitions.filter, set_filter))

    def on_order(self) -> None:
        self.partitions.cycle_sort_order()

    def on_panel(self) -> None:
        outage = ["outage"] if self._room.outage else []
        self.panel = next_in_cycle(["partitions", *outage, "events"], self.panel)

    def click(self, x: int, y: int) -> None:
        """Select a broker or a partition. A click on the chosen partition goes into it."""
        room = self._room
        matrix_top = room.coordinator + room.brokers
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
        elif y < matrix_top + room.partitions + room.outage:
            self.host.open(OutageEvents(self.host, self.view.outages.found[-1]))
        elif y < matrix_top + room.partitions + room.outage + room.events:
            self.panel = "events"

    def _process_id_at(self, x: int, y: int) -> int | None:
        """Return the id of the process at a clicked position. `y` is counted from the first line of
        the brokers."""
        room = self._room
        if y < 0:
            return COORDINATOR
        if room.has_cards:
            return brokers.broker_id_at_card(self.view, self._width, x)
        return brokers.process_id_at_row(
            self.view, room.brokers, y, with_coordinator=room.has_coordinator_row
        )
