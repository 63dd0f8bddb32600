"""Draws the brokers as a table: for an external cluster, and where their cards have no room."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from kcluster.basics.addresses import format_address
from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.snapshot import BrokerStatus
from kcluster.tui.overview import broker_figures
from kcluster.tui.overview.broker_figures import LagGraph
from kcluster.tui.overview.broker_states import broker_state_label
from kcluster.tui.overview.status_lines import cpu_percent, name_faults, state_label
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
    shorten,
    width_of,
)
from kcluster.tui.widgets.symbols import Symbols

FRAME_AND_HEADING = 3

GRAPH_MIN = 8
"""A graph is drawn only if it has this width."""
LAG_GRAPH_SHARE = 0.2
"""Less important columns are left out until the graph of lag has this share of the width."""
LAG_GRAPH_FIRST = 28
"""The graph of lag gets this width before the traffic gets a graph."""
LAG_GRAPH_MAX = 60
TRAFFIC_GRAPH_MAX = 30

LEFT_OUT_FIRST = ("RSS", "CPU", "REPLICAS", "RACK", "OUT/s", "ADDRESS", "IN/s")
"""The columns that a narrow terminal leaves out, in this order."""


class _Column(NamedTuple):
    heading: str
    cells: list[Span]
    """Each broker that is shown has one cell."""
    width: int
    """The width includes the gap to the column before."""
    is_number: bool

    def align(self, text: str) -> str:
        return right(text, self.width) if self.is_number else left(f"  {text}", self.width)


def visible_brokers(view: View, height: int) -> Sequence[BrokerStatus]:
    """Return the brokers that a table of this height shows.

    If not all brokers have room, the table prefers the selected broker, then brokers with a
    problem, and then the brokers nearest to the selected broker.
    """
    brokers = view.brokers
    room = height - FRAME_AND_HEADING
    if len(brokers) <= room:
        return brokers
    selected = next(
        (index for index, broker in enumerate(brokers) if broker.id == view.selected), 0
    )

    def importance(at: int) -> tuple[bool, bool, int]:
        is_well = view.is_reachable(brokers[at]) and not brokers[at].replicas_outside_isr
        return at != selected, is_well, abs(at - selected)

    return [brokers[at] for at in sorted(sorted(range(len(brokers)), key=importance)[:room])]


def process_id_at_row(view: View, height: int, y: int) -> int | None:
    """Return the id of the process in line `y` of the table, or None if there is none."""
    if y == 0:
        return COORDINATOR
    brokers = visible_brokers(view, height)
    return brokers[y - 2].id if 0 <= y - 2 < len(brokers) else None


def draw_table(view: View, width: int, height: int, *, with_coordinator: bool) -> list[Line]:
    """Draw a row for each broker. `with_coordinator` puts the state of the coordinator into the
    title."""
    assert view.snapshot is not None
    symbols = view.symbols
    brokers = visible_brokers(view, height)
    columns = _columns(view, brokers, width)
    has_lag = any(column.heading == "LAG" for column in columns)
    digits = max([2, *(len(str(broker.id)) for broker in brokers)])
    room = width - digits - 4
    graph_width = round(width * LAG_GRAPH_SHARE) if has_lag else 0
    for heading in LEFT_OUT_FIRST:
        if room - sum(column.width for column in columns) < graph_width:
            columns = [column for column in columns if column.heading != heading]
    spare = room - sum(column.width for column in columns) - 2
    lag_width = 0
    if has_lag:
        wanted_lag_width = max(LAG_GRAPH_FIRST, spare * 2 // 3)
        lag_width = min(spare, LAG_GRAPH_MAX, wanted_lag_width)
    traffic_width = min(TRAFFIC_GRAPH_MAX, spare - lag_width - 2)
    lag_graphs = {}
    if lag_width >= GRAPH_MIN:
        lag_graphs = broker_figures.lag_graphs(view, brokers, lag_width, height=1)

    heading_row = Row().add(f" {'ID':<{digits}}")
    rows = []
    for broker in brokers:
        is_selected = broker.id == view.selected
        row = Row().add(symbols.cursor if is_selected else " ", "focus")
        rows.append(row.add(f"{broker.id:<{digits}}", "reverse" if is_selected else ""))
    for column in columns:
        if column.heading == "LAG" and lag_graphs:
            span = f"  LAG, last {broker_figures.graph_span_s(lag_width)} s"
            heading_row.add(left(span if len(span) <= lag_width + 2 else "", lag_width + 2))
            for broker, row in zip(brokers, rows, strict=True):
                row.add("  ").extend(_graph_with_marks(lag_graphs[broker.id], symbols))
        if column.heading in ("IN/s", "REC/S") and traffic_width >= GRAPH_MIN:
            heading_row.add(" " * (traffic_width + 2))
            for broker, row in zip(brokers, rows, strict=True):
                traffic = view.traffic[broker.id]
                samples = traffic.records_in if view.is_external else traffic.bytes_in
                row.add("  ")
                row.extend(broker_figures.traffic_graph(samples, traffic, traffic_width, symbols))
        heading_row.add(column.align(column.heading))
        for (text, style), row in zip(column.cells, rows, strict=True):
            row.add(column.align(text), style)

    hidden = len(view.brokers) - len(brokers)
    return draw_box(
        "brokers",
        [heading_row.line(base="dim"), *(row.line() for row in rows)],
        width,
        height,
        symbols,
        hint=_title_hint(view, hidden, with_coordinator=with_coordinator),
        legend=_legend(lag_graphs.values(), symbols),
    )


def _legend(graphs: Iterable[LagGraph], symbols: Symbols) -> list[Line]:
    """Explain the marks that these graphs have."""
    words: dict[Span, set[str]] = {}
    for graph in graphs:
        for word in graph.changes.values():
            words.setdefault(broker_figures.change_mark(word, symbols), set()).add(word)
    return [
        (mark, (f" {' or '.join(sorted(meanings))}", "dim")) for mark, meanings in words.items()
    ]


def _title_hint(view: View, hidden: int, *, with_coordinator: bool) -> Line:
    assert view.snapshot is not None
    row = Row()
    if hidden:
        row.add("n N", "key").add(f" {hidden} more", "dim")
    if with_coordinator:
        symbol, state, style = state_label(
            view.snapshot.coordinator, view.snapshot.at_ms, view.symbols
        )
        row.add("   " if hidden else "")
        if view.selected == COORDINATOR:
            row.add(f"{view.symbols.cursor} ", "focus")
        row.add("coordinator ").add(f"{symbol} {state}", style)
    return row.line()


def _graph_with_marks(graph: LagGraph, symbols: Symbols) -> Line:
    """Draw a graph of one row, in which the marks of the changes take the place of bars."""
    [bars] = graph.rows
    row = Row()
    for column, word in graph.changes.items():
        row.extend(broker_figures.styled_bars(bars[row.width : column], "warn", symbols))
        row.add(*broker_figures.change_mark(word, symbols))
    return row.extend(broker_figures.styled_bars(bars[row.width :], "warn", symbols)).line()


def _columns(view: View, brokers: Sequence[BrokerStatus], width: int) -> list[_Column]:
    """Return the columns that have a known value.

    Figures that change get a fixed width, so that the columns do not move.
    """
    snapshot = view.snapshot
    assert snapshot is not None
    columns = []

    def add(
        heading: str,
        cell_of: Callable[[BrokerStatus], Span | str],
        least: int = 0,
        *,
        is_number: bool = True,
    ) -> None:
        cells = [(cell, "") if isinstance(cell, str) else cell for cell in map(cell_of, brokers)]
        if any(text not in ("", figures.NONE) for text, _ in cells) or heading.endswith("/s"):
            widest = max(least, len(heading), *(width_of(text) for text, _ in cells))
            columns.append(_Column(heading, cells, widest + 2, is_number))

    def state(broker: BrokerStatus) -> Span:
        symbol, text, style = broker_state_label(broker, snapshot, view.symbols)
        return f"{symbol} {text.removesuffix(' ago')}", style

    def address(broker: BrokerStatus) -> str:
        text = clean(format_address(broker.host, broker.port)) if broker.host else figures.NONE
        return shorten(text, width // 3)

    def faults(broker: BrokerStatus) -> Span | str:
        injected = name_faults(snapshot, width // 6 - 1, broker.id)
        return (injected, "bad") if injected else broker_figures.disk_problem(broker) or ""

    add("STATE", state, len("x KILLED 59s"), is_number=False)
    add("ADDRESS", address, is_number=False)
    add("RACK", lambda broker: clean(broker.rack or figures.NONE), is_number=False)
    add("CPU", lambda broker: cpu_percent(view.traffic[broker.id]), 4)
    add("RSS", lambda broker: figures.size(broker.rss or None), 4)
    add("LEADS", lambda broker: str(broker.leads))
    add("REPLICAS", lambda broker: str(broker.replicas))
    if view.is_external:
        add("REC/S", lambda broker: figures.records_rate(view.traffic[broker.id].records_per_s))
    else:
        add("IN/s", lambda broker: figures.size(view.traffic[broker.id].rate_in), 4)
        add("OUT/s", lambda broker: figures.size(view.traffic[broker.id].rate_out), 4)
    add("DISK", lambda broker: figures.size(broker.size), 4)
    add("SEGS", lambda broker: figures.short_count(broker.segments), 4)
    add("FAULTS", faults, is_number=False)
    add("LAG", lambda broker: broker_figures.lag_text(view, broker), 4)
    add("", lambda broker: broker_figures.trend_text(view, broker), 10, is_number=False)
    return columns
