"""The list of all events, with the newest at the bottom."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.tui.keys import FILTER
from kcluster.tui.list_page import ListPage
from kcluster.tui.overview.event_panel import event_line
from kcluster.tui.widgets.lines import Line
from kcluster.wire.bus.events import ClusterEvent


class Events(ListPage[ClusterEvent]):
    name = "Events"
    keys = (FILTER,)
    hint = "v other events   / filter   enter: partition"
    is_tail = True

    def title(self) -> str:
        return f"events: {self.view.level}"

    def rows(self) -> Sequence[ClusterEvent]:
        return sorted(self.view.filtered_events(), key=lambda event: event.at_ms)

    def key_of(self, row: ClusterEvent) -> int:
        return row.seq

    def filter_text_of(self, row: ClusterEvent) -> str:
        return f"{row.type} {row.subject} {row.text}"

    def row_line(self, row: ClusterEvent, width: int) -> Line:
        return event_line(self.view, row, width)

    def open_selected(self) -> None:
        """Open the partition that the event is about."""
        event = self.selected_row()
        if event is None or event.partition < 0:
            self.view.show_note("this event is not about a partition")
        else:
            self.host.open_partition(event.topic, event.partition)
