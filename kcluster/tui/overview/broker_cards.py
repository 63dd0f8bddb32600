"""Draws a card for each broker, with its traffic, its lag, and the topics on its disk."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kcluster.basics.wording import pluralize
from kcluster.observe.snapshot import BrokerStatus
from kcluster.tui.overview import broker_figures
from kcluster.tui.overview.broker_figures import LagGraph
from kcluster.tui.overview.status_lines import cpu_percent, name_faults, state_label
from kcluster.tui.overview.topic_sizes import TopicSize
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    Span,
    clean,
    draw_box,
    join_columns,
    key_hints,
    left,
    right,
    shorten,
    width_of,
)
from kcluster.tui.widgets.symbols import Symbols

CARD_WIDTH_MIN = 32

LABEL = 6
"""The width of the labels on the left, with the blanks around them."""
FIGURE = 12
"""The width of the figures on the right, with the blanks around them."""
TOPIC_FIGURES = 14
"""The width of the size and the number of segments of a topic."""


class CardLayout(NamedTuple):
    lag_rows: int
    """The height of the graph of lag."""
    topic_rows: int

    @property
    def height(self) -> int:
        """The other rows are the frame, the partitions, the traffic in both directions, the changes
        of state, and the size of all logs."""
        return 7 + self.lag_rows + self.topic_rows


LAYOUTS = (
    (48, CardLayout(lag_rows=4, topic_rows=4)),
    (36, CardLayout(lag_rows=2, topic_rows=3)),
    (0, CardLayout(lag_rows=1, topic_rows=2)),
    (0, CardLayout(lag_rows=1, topic_rows=0)),
)
"""The layouts from the tallest to the lowest, each with the least height of the terminal."""


def draw_cards(view: View, layout: CardLayout, width: int) -> list[Line]:
    brokers = view.brokers
    card_width = width // len(brokers)
    columns = card_width - 2 - LABEL - FIGURE
    lag_graphs = broker_figures.lag_graphs(view, brokers, columns, layout.lag_rows)
    topic_sizes = view.topic_sizes.by_broker(view.partitions)
    largest = max((topic.size for topics in topic_sizes.values() for topic in topics), default=0)
    cards = []
    for broker in brokers:
        is_last = broker is brokers[-1]
        own_width = card_width + (width % len(brokers) if is_last else 0)
        inner = own_width - 2
        topics = _fold_small_topics(topic_sizes.get(broker.id, []), layout.topic_rows)
        rows = [
            _partitions_line(broker, inner),
            *_traffic_lines(view, broker, columns, inner),
            *_lag_lines(view, broker, lag_graphs[broker.id], inner),
            _disk_line(broker, inner),
            *_topic_lines(view, topics, largest, inner),
        ]
        cards.append(_draw_frame(view, broker, rows, own_width, layout.height))
    return join_columns(cards)


def broker_id_at_card(view: View, width: int, x: int) -> int:
    """Return the broker whose card is at this column."""
    brokers = view.brokers
    return brokers[min(x // (width // len(brokers)), len(brokers) - 1)].id


def _draw_frame(
    view: View, broker: BrokerStatus, rows: Sequence[Line], width: int, height: int
) -> list[Line]:
    assert view.snapshot is not None
    symbols = view.symbols
    is_selected = view.selected == broker.id
    symbol, state, style = state_label(broker, view.snapshot.at_ms, symbols)
    cursor = f"{symbols.cursor} " if is_selected else ""
    footer_entries: list[Line]
    if broker.pid:
        cpu = f"cpu {cpu_percent(view.traffic[broker.id])}"
        footer = [f"pid {broker.pid}", cpu, f"rss {figures.size(broker.rss)}"]
        footer_entries = [((text, "dim"),) for text in footer]
    else:
        hints = ["r start", "l log"] if view.can_change_cluster else ["l log"]
        footer_entries = [key_hints(hint) for hint in hints] if is_selected else []
    if faults := name_faults(view.snapshot, width - 8, broker.id):
        footer_entries.insert(0, ((f"{symbols.warns} {faults}", "bad"),))
        style = "warn" if style == "good" else style
    return draw_box(
        f"{cursor}broker {broker.id} {symbol} {state}",
        rows,
        width,
        height,
        symbols,
        hint=f"port {broker.port}",
        is_active=is_selected,
        title_style=style,
        legend=footer_entries,
    )


def _with_figure(row: Row, figure: Span, width: int) -> Line:
    """End a row with a figure at the right edge, if there is room for it."""
    text, style = figure
    if row.width + width_of(text) + 2 <= width:
        row.pad_to(width - 1 - width_of(text)).add(text, style)
    return row.line()


def _partitions_line(broker: BrokerStatus, width: int) -> Line:
    row = Row().add(" ")
    if not broker.pid and broker.last_end:
        return row.add(shorten(clean(broker.last_end), width - 2), "bad").line()
    if broker.replicas:
        partitions = pluralize(broker.replicas, "partition")
        row.add("leads ", "label").add(f"{broker.leads} of {partitions}")
    else:
        row.add("no partitions yet", "dim")
    if broker.counters is None:
        return row.line()
    clients = broker.counters.connections + broker.counters.bus_clients
    return _with_figure(row, (pluralize(clients, "client"), "dim"), width)


def _traffic_lines(view: View, broker: BrokerStatus, columns: int, width: int) -> list[Line]:
    traffic = view.traffic[broker.id]
    lines = []
    for name, samples in (("in", traffic.bytes_in), ("out", traffic.bytes_out)):
        row = Row().add(left(f" {name}", LABEL), "label")
        row.extend(broker_figures.traffic_graph(samples, traffic, columns, view.symbols))
        rate = figures.byte_rate(samples[-1] if samples else None)
        lines.append(_with_figure(row, (rate, ""), width))
    return lines


def _lag_lines(view: View, broker: BrokerStatus, graph: LagGraph, width: int) -> list[Line]:
    """Draw the graph of lag, and below it the changes of the broker's state. The lag and its trend
    stand beside the first two of these rows."""
    columns = len(graph.rows[0])
    rows = [Row().add(left(" lag", LABEL), "label")]
    rows += [Row().pad_to(LABEL) for _ in graph.rows]
    for row, bars in zip(rows, graph.rows[:-1], strict=False):
        row.add(bars, "warn")
    rows[-2].extend(broker_figures.styled_bars(graph.rows[-1], "warn", view.symbols))
    if graph.changes:
        has_figure = len(graph.rows) == 1
        room = columns if has_figure else width - LABEL
        rows[-1].extend(_changes_line(graph.changes, room, view.symbols))
    else:
        rows[-1].add(right(f"last {broker_figures.graph_span_s(columns)} s", columns), "dim")
    lag, style = broker_figures.lag_text(view, broker)
    if broker.total_lag is not None:
        lag += " rec"
    return [
        _with_figure(rows[0], (lag, style), width),
        _with_figure(rows[1], broker_figures.trend_text(view, broker), width),
        *(row.line() for row in rows[2:]),
    ]


def _changes_line(changes: dict[int, str], width: int, symbols: Symbols) -> Line:
    """Draw a mark in the column of each change. Its word follows it, or else precedes it, if there
    is room."""
    row = Row()
    ends = [*list(changes)[1:], width]
    for (column, word), end in zip(changes.items(), ends, strict=True):
        mark = broker_figures.change_mark(word, symbols)
        if column + len(word) + 2 < end:
            row.pad_to(column).add(*mark).add(f" {word}", "dim")
        elif row.width + len(word) + 1 < column:
            row.pad_to(column - len(word) - 1).add(f"{word} ", "dim").add(*mark)
        else:
            row.pad_to(column).add(*mark)
    return row.line()


def _disk_line(broker: BrokerStatus, width: int) -> Line:
    row = Row().add(left(" disk", LABEL), "label").add(figures.size(broker.size))
    if problem := broker_figures.disk_problem(broker):
        text, style = problem
        return row.add("  ").add(shorten(text, width - row.width), style).line()
    if broker.segments is not None:
        row.add(f" in {pluralize(broker.segments, 'segment')}")
    return row.line()


def _fold_small_topics(topics: Sequence[TopicSize], rows: int) -> Sequence[TopicSize]:
    """Return at most `rows` entries, of which the last one sums up the topics that have no room."""
    if len(topics) <= rows or not rows:
        return topics[:rows]
    rest = topics[rows - 1 :]
    others = TopicSize(
        name=f"{len(rest)} others",
        size=sum(topic.size for topic in rest),
        segments=sum(topic.segments for topic in rest),
    )
    return [*topics[: rows - 1], others]


def _topic_lines(view: View, topics: Sequence[TopicSize], largest: int, width: int) -> list[Line]:
    """Draw a bar for each topic. A topic of `largest` bytes gets the longest bar."""
    room = width - 2 - TOPIC_FIGURES
    longest = max((width_of(topic.name) for topic in topics), default=0)
    name_width = min(longest, room * 2 // 3)
    bar_width = room - name_width - 1
    lines = []
    for topic in topics:
        length = min(bar_width, -(-bar_width * topic.size // max(1, largest)))
        row = Row().add(f"  {left(view.topic_names.shorten(topic.name, name_width), name_width)} ")
        row.add(left(view.symbols.fill * length, bar_width), "bar")
        row.add(right(figures.size(topic.size), 5))
        row.add(right(f"{figures.short_count(topic.segments)} seg", 8), "dim")
        lines.append(row.line())
    return lines
