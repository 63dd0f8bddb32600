"""The page that lists the active faults, and below them the effects of each outage. Enter shows the
events of an outage."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from kcluster.basics.wording import short_duration
from kcluster.observe.diagnosis.problems import steps_for_processes
from kcluster.observe.diagnosis.steps import Action, Step
from kcluster.observe.event_traces import FaultSet
from kcluster.observe.outage_texts import describe_outage, describe_trigger, outage_effects
from kcluster.observe.timeline.outages import Outage
from kcluster.tui.keys import FILTER, KeyBinding
from kcluster.tui.list_page import ListPage
from kcluster.tui.page import PageHost
from kcluster.tui.pages.events import Events
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, clean, draw_box, wrap_lines
from kcluster.wire.bus.events import ClusterEvent
from kcluster.wire.bus.faults import ActiveFault

DETAILS_FROM = 14
"""The minimum page height at which the effects of the selected outage are shown below the list."""
LIST_MIN = 3
"""The smallest height of the list above the facts: one row in its frame."""


class Faults(ListPage[ActiveFault | Outage]):
    name = "Faults"
    keys = (
        KeyBinding(
            "d",
            "end",
            "d",
            "bring back",
            "end the fault, or take the next step that ends the outage",
            breaks=True,
        ),
        FILTER,
    )
    hint = "enter: events"
    hint_to_change = "d bring back   c cause a fault"
    nothing = "the journal has no fault or outage"
    how_to_fill = "c causes a fault, k kills the selected broker"

    def title(self) -> str:
        return "faults and outages"

    def rows(self) -> Sequence[ActiveFault | Outage]:
        active = self.view.snapshot.faults if self.view.snapshot is not None else []
        return [*active, *reversed(self.view.outages.recent)]

    def key_of(self, row: ActiveFault | Outage) -> Hashable:
        return row.number if isinstance(row, ActiveFault) else ("outage", row.begun.seq)

    def filter_text_of(self, row: ActiveFault | Outage) -> str:
        return describe_outage(row) if isinstance(row, Outage) else f"fault {row.number} {row.text}"

    def row_line(self, row: ActiveFault | Outage, width: int) -> Line:
        if isinstance(row, Outage):
            return outage_line(self.view, row, width)
        line = Row().add(f"{figures.clock(row.since_ms, with_ms=False)} ", "dim")
        text = f"fault {row.number} is active: {clean(row.text)}"
        line.add(f"{self.view.symbols.warns} {text}", "warn")
        if row.ends_ms is not None and self.view.snapshot is not None:
            left_ms = max(0, row.ends_ms - self.view.snapshot.at_ms)
            line.add(f", ends in {short_duration(left_ms)}")
        return line.line()

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        row = self.selected_row()
        if not isinstance(row, Outage) or height < DETAILS_FROM:
            return []
        title = clean(describe_trigger(row))
        texts = outage_effects(row, self.view.stall_of(row))
        return _facts_box(self.view, title, texts, width, height)

    # --- keys -----------------------------------------------------------------------------

    def open_selected(self) -> None:
        row = self.selected_row()
        if isinstance(row, Outage):
            self.host.open(OutageEvents(self.host, row))
        elif row is not None and self.host.may_change_cluster():
            self.on_end()

    def on_end(self) -> None:
        row = self.selected_row()
        if isinstance(row, ActiveFault):
            self.host.take_step(Step(Action.HEAL, (row.number,)))
        elif row is not None and row.is_over:
            self.view.show_note("this outage is over already")
        elif row is not None and (steps := self._steps_to_end(row)):
            self.host.take_step(steps[0])
        elif row is not None:
            self.view.show_note("no step ends this outage sooner; ! shows what it waits for")

    def _steps_to_end(self, outage: Outage) -> list[Step]:
        snapshot = self.view.snapshot
        assert snapshot is not None
        if isinstance(outage.trigger, FaultSet):
            number = outage.trigger.fault
            if any(fault.number == number for fault in snapshot.faults):
                return [Step(Action.HEAL, (number,))]
        return steps_for_processes(snapshot, outage.away)


class OutageEvents(Events):
    """The page that lists the events of one outage, and its effects below them."""

    name = "Outage"
    hint = "/ filter   enter: partition   esc back"
    is_tail = False

    def __init__(self, host: PageHost, outage: Outage) -> None:
        super().__init__(host)
        self._outage = outage

    def title(self) -> str:
        return clean(describe_trigger(self._outage))

    def rows(self) -> Sequence[ClusterEvent]:
        return sorted(self._outage.events, key=lambda event: event.monotonic_ns)

    def lines_below_list(self, width: int, height: int) -> list[Line]:
        texts = list(outage_effects(self._outage, self.view.stall_of(self._outage)))
        if self._outage.more:
            texts.append(f"{self._outage.more:,} further events are not listed")
        return _facts_box(self.view, "what followed", texts, width, height)


def _facts_box(view: View, title: str, texts: Sequence[str], width: int, height: int) -> list[Line]:
    """A box with each text in as many lines as it needs, for a page of this size."""
    rows: list[Line] = [
        ((f"{'   ' if place else ' '}{part}", ""),)
        for text in texts
        for place, part in enumerate(wrap_lines(clean(text), width - 5))
    ]
    return draw_box(title, rows, width, min(len(rows) + 2, height - LIST_MIN), view.symbols)


def outage_line(view: View, outage: Outage, width: int, *, has_time: bool = True) -> Line:
    """Draw an outage in one line: when it began, whether it is over, and as many details as fit."""
    row = Row()
    if has_time:
        row.add(f"{figures.clock(outage.begun.at_ms, with_ms=False)} ", "dim")
    stall = view.stall_of(outage)
    if outage.is_over and stall is None:
        row.add("over: ", "good")
    else:
        row.add(f"{view.symbols.warns} ", "bad")
    return row.add(clean(describe_outage(outage, width - row.width, stall))).line()
