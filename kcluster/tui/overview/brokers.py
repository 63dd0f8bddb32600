"""Draws the brokers: as cards, as a table on small screens, or in one line on other pages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kcluster.basics.model import COORDINATOR, format_address, pluralize
from kcluster.observe.snapshot import BrokerStatus, ClusterSnapshot, CoordinatorStatus
from kcluster.tui.overview.status_lines import cpu_percent, state_label
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.clickable import ClickableRow
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    Span,
    clean,
    draw_box,
    join_columns,
    left,
    right,
    shorten,
    width_of,
)
from kcluster.tui.widgets.symbols import Symbols, bar_character

CARD_HEIGHT = 8
CARD_WIDTH_MIN = 30

DISK_WARNS, DISK_BAD = 0.9, 0.97
"""When more than this share of a file system is used, it is shown as a warning or as an error."""

STATE = 14
"""The width of a state in the table, such as "✗ KILLED 59s"."""
ONE_LINE_REST = 10
"""The room that a broker needs in `broker_states_line` beside its id, on average."""
GRAPH_MIN, GRAPH_MAX = 8, 40
"""The widths of the graph in the table of an external cluster."""


def broker_states_line(view: View, width: int) -> ClickableRow[int]:
    """Draw one line with the state of all processes, for pages that do not list the processes
    themselves."""
    snapshot = view.snapshot
    assert snapshot is not None
    row: ClickableRow[int] = ClickableRow()
    statuses: list[tuple[int, str, BrokerStatus | CoordinatorStatus]] = [
        (broker.id, f"{broker.id}", broker) for broker in snapshot.brokers
    ]
    if snapshot.external is None:
        statuses.append(
            (COORDINATOR, f"{view.coordinator_hotkey} coordinator", snapshot.coordinator)
        )
    elif sum(len(name) + ONE_LINE_REST for _, name, _ in statuses) > width:
        statuses = [(b.id, f"{b.id}", b) for b in snapshot.brokers if not view.is_reachable(b)]
        row.add(f" {pluralize(len(snapshot.brokers) - len(statuses), 'broker')} ")
        row.add(f"{view.symbols.up} up  ", "good")
    for id, name, status in statuses:
        symbol, state, style = _broker_state_label(id, status, snapshot, view.symbols)
        is_selected = view.selected == id
        cursor = (view.symbols.cursor if is_selected else " ", "focus")
        label = (f"{name} ", "title" if is_selected else "")
        row.add_cell(id, (cursor, label, (f"{symbol} {state}", style)))
        row.add("  ")
    return row


def _broker_state_label(
    id: int, status: BrokerStatus | CoordinatorStatus, snapshot: ClusterSnapshot, symbols: Symbols
) -> tuple[str, str, str]:
    """Return the symbol, the text and the style that show the state of a process. The text is "no
    response" for a broker that an external cluster lists but the TUI cannot reach."""
    if status.state == "running" and snapshot.external and id in snapshot.external.silent:
        return symbols.warns, "no response", "warn"
    return state_label(status, snapshot.at_ms, symbols)


def draw_cards(view: View, width: int) -> list[Line]:
    snapshot = view.snapshot
    assert snapshot is not None
    brokers = snapshot.brokers
    card_width = width // len(brokers)
    widths = [card_width] * (len(brokers) - 1) + [width - card_width * (len(brokers) - 1)]
    cards = zip(brokers, widths, strict=True)
    return join_columns([_draw_card(view, snapshot, broker, wide) for broker, wide in cards])


def _draw_card(
    view: View, snapshot: ClusterSnapshot, broker: BrokerStatus, width: int
) -> list[Line]:
    symbols = view.symbols
    traffic = view.traffic[broker.id]
    inner = width - 4
    is_selected = view.selected == broker.id
    symbol, state, style = state_label(broker, snapshot.at_ms, symbols)
    if broker.pid:
        cpu, rss = cpu_percent(traffic), figures.size(broker.rss)
        first = f"pid {broker.pid}  :{broker.port}  cpu {cpu}  rss {rss}"
        if len(first) > inner:
            first = f":{broker.port} cpu {cpu} rss {rss}"
        words: Line = ((first, ""),)
    else:
        end = clean(broker.last_end) or state
        hints = "  r start  l log"
        words = ((end, style), (hints if len(end + hints) <= inner else "  r start", "dim"))
    graph = max(4, inner - 17)
    leads = f"leads {broker.leads} of {broker.replicas}{' replicas' * (inner >= 36)}"
    rows = [
        words,
        _traffic_line("in ", list(traffic.bytes_in), traffic, graph, symbols),
        _traffic_line("out", list(traffic.bytes_out), traffic, graph, symbols),
        _disk_line(broker, graph, symbols),
        ((leads, ""), ("  max lag ", ""), _max_lag_cell(broker)),
        ((_log_size_and_clients_text(broker, inner), "dim"),),
    ]
    title, indented = f"{broker.id} {symbol} {state}", [((" ", ""), *row) for row in rows]
    lines = draw_box(
        title, indented, width, CARD_HEIGHT, symbols, is_active=is_selected, title_style=style
    )
    if is_selected:
        (corner, edge), *rest = lines[0]
        lines[0] = ((symbols.cursor, "focus"), (corner[1:], edge), *rest)
    return lines


def _max_lag_cell(broker: BrokerStatus) -> Span:
    return figures.short_count(broker.max_lag), "warn" if broker.max_lag else ""


def _log_size_and_clients_text(broker: BrokerStatus, width: int) -> str:
    """The size of the logs and the number of clients, or only the clients when space is short."""
    logs = f"logs {figures.size(broker.size)}"
    counters = broker.counters
    if counters is None or not broker.pid:
        held = pluralize(broker.segments or 0, "segment")
        return "" if broker.size is None else f"{logs} in {held}"
    clients = f"{counters.connections} TCP, {counters.bus_clients} ZeroMQ"
    choices = (f"{logs}   clients {clients}", f"clients {clients}", clients)
    return next((text for text in choices if len(text) <= width), clients)


def _traffic_line(
    name: str, samples: list[float], traffic: TrafficHistory, width: int, symbols: Symbols
) -> Line:
    text = figures.byte_rate(samples[-1] if samples else None)
    graph = sparkline(samples, traffic, width, symbols)
    return ((f"{name} ", "label"), *graph, (f"  {text:>10}", ""))


def sparkline(samples: list[float], traffic: TrafficHistory, width: int, symbols: Symbols) -> Line:
    """Draw a bar for each of the last seconds, with its height relative to the highest sample."""
    samples = samples[-width:]
    running = list(traffic.was_running)[-width:]
    top = max(samples, default=0.0) or 1.0
    text = "".join(
        bar_character(symbols.blocks, value / top) if value or is_running else symbols.none
        for value, is_running in zip(samples, running, strict=True)
    )
    return ((" " * (width - len(text)), ""), (text, "graph"))


def _disk_line(broker: BrokerStatus, width: int, symbols: Symbols) -> Line:
    """Draw how full the file system with the broker's data is. A broker fails when it is full."""
    share = broker.disk_share
    full = round(width * (share or 0))
    return (
        ("disk ", "label"),
        (symbols.fill * full, _disk_style(share) or "bar"), (symbols.rest * (width - full), "dim"),
        (f" {_format_percent(share) + ' full':>10}", _disk_style(share)),
    )  # fmt: skip


def _format_percent(share: float | None) -> str:
    return figures.NONE if share is None else f"{share:.0%}"


def _disk_style(share: float | None) -> str:
    return "bad" if (share or 0) >= DISK_BAD else "warn" if (share or 0) >= DISK_WARNS else ""


def draw_table(view: View, width: int, height: int, *, with_coordinator: bool) -> list[Line]:
    """A table with a row for each broker, for screens that are too small for cards."""
    snapshot = view.snapshot
    assert snapshot is not None
    inner = width - 2
    if snapshot.external is not None:
        return _external_table(view, snapshot, width, height)
    # ID STATE CPU RSS | IN graph rate OUT | DISK LOGS SEG | LEAD LAG
    # One blank at the end. A narrow screen leaves out CPU, RSS and DISK.
    fixed = 4 + STATE + 6 + 6 + 6 + 5 + 6 + 7 + 1
    has_process = inner >= fixed + 17
    fixed += 17 * has_process
    spare = max(0, inner - fixed)
    graph = min(40, spare) if spare >= 4 else 0
    head = Row().add(f" ID {'STATE':<{STATE}}").add(f"{'CPU':>5}{'RSS':>6}" if has_process else "")
    head.add(" " * graph).add(f"{'IN/s':>6}{'OUT/s':>6}").add("  DISK" if has_process else "")
    head.add(f"{'LOGS':>6}{'SEG':>5}{'LEADS':>6}{'LAG':>7}")
    rows = [head.line(base="dim")]
    if with_coordinator:
        rows.append(_coordinator_row(view, snapshot))
    shown = _visible_brokers(view, height - 2 - len(rows))
    rows += [_broker_row(view, broker, graph, has_process=has_process) for broker in shown]
    hidden = len(snapshot.brokers) - len(shown)
    hint = f"{hidden} more" if hidden > 0 else ""
    return draw_box("brokers", rows, width, height, view.symbols, hint=hint)


class _Column(NamedTuple):
    name: str
    cells: list[Span]
    """Each broker has one cell."""
    is_number: bool = True

    @property
    def width(self) -> int:
        """The width includes the gap between two columns."""
        return 2 + max([len(self.name), *(width_of(text) for text, _ in self.cells)])

    def align_text(self, text: str, width: int) -> str:
        return right(text, width) if self.is_number else left(f"  {text}", width)


def _external_table(view: View, snapshot: ClusterSnapshot, width: int, height: int) -> list[Line]:
    """Draw the table of brokers for an external cluster, from what Kafka's requests report. A
    column is left out when nothing in it is known, or when the terminal is too narrow."""
    brokers, symbols = snapshot.brokers, view.symbols

    def plain_column(name: str, texts: Iterable[str], *, is_number: bool = True) -> _Column:
        return _Column(name, [(text, "") for text in texts], is_number)

    states = [_broker_state_label(b.id, b, snapshot, symbols) for b in brokers]
    addresses = (clean(format_address(b.host, b.port)) if b.host else figures.NONE for b in brokers)
    rates = (figures.records_rate(view.traffic[b.id].records_per_s) for b in brokers)
    disks = [(_format_percent(b.disk_share), _disk_style(b.disk_share)) for b in brokers]
    columns = [
        _Column("STATE", [(f"{mark} {text}", style) for mark, text, style in states], False),
        plain_column("ADDRESS", (shorten(text, width // 3) for text in addresses), is_number=False),
        plain_column("RACK", (clean(b.rack or figures.NONE) for b in brokers), is_number=False),
        plain_column("REC/S", rates),
        _Column("DISK", disks),
        plain_column("LOGS", (figures.size(b.size) for b in brokers)),
        plain_column("LEADS", (str(b.leads) for b in brokers)),
        plain_column("REPLICAS", (str(b.replicas) for b in brokers)),
        _Column("LAG", [_max_lag_cell(b) for b in brokers]),
    ]
    columns = [col for col in columns if any(text != figures.NONE for text, _ in col.cells)]
    digits = max([2, *(len(str(b.id)) for b in brokers)])
    room = width - digits - 4
    for name in ("REPLICAS", "DISK", "RACK", "ADDRESS"):
        if sum(col.width for col in columns) > room:
            columns = [col for col in columns if col.name != name]
    widths = [col.width for col in columns]
    graph = min(GRAPH_MAX, room - sum(widths) - 2)
    head = Row().add(f" {'ID':<{digits}}")
    shown = _visible_brokers(view, height - 3)
    rows = {broker.id: Row() for broker in shown}
    for id, row in rows.items():
        row.add(symbols.cursor if id == view.selected else " ", "focus")
        row.add(f"{id:<{digits}}", "title" if id == view.selected else "")
    for col, wide in zip(columns, widths, strict=True):
        has_graph = col.name == "REC/S" and graph >= GRAPH_MIN
        head.add(" " * (graph + 2) * has_graph + col.align_text(col.name, wide))
        for broker, (text, style) in zip(brokers, col.cells, strict=True):
            if (own := rows.get(broker.id)) is None:
                continue
            if has_graph:
                traffic = view.traffic[broker.id]
                own.add("  ").extend(sparkline(list(traffic.records_in), traffic, graph, symbols))
            own.add(col.align_text(text, wide), style)
    hidden = len(brokers) - len(shown)
    lines = [head.line(base="dim"), *(row.line() for row in rows.values())]
    hint = f"n N: {hidden} more" if hidden > 0 else ""
    return draw_box("brokers", lines, width, height, symbols, hint=hint)


def _visible_brokers(view: View, room: int) -> Sequence[BrokerStatus]:
    """Return the brokers that fit into `room` rows, including the selected one."""
    brokers = view.brokers
    at = next((at for at, broker in enumerate(brokers) if broker.id == view.selected), 0)
    first = max(0, min(at - room + 1, len(brokers) - room))
    return brokers[first : first + room]


def process_id_at_row(view: View, height: int, y: int, *, with_coordinator: bool) -> int | None:
    """Return the id of the process in line `y` of the table, or None if there is none."""
    ids = [broker.id for broker in _visible_brokers(view, height - 3 - with_coordinator)]
    ids = [COORDINATOR, *ids] if with_coordinator else ids
    return ids[y - 2] if 0 <= y - 2 < len(ids) else None


def broker_id_at_card(view: View, width: int, x: int) -> int:
    """The broker whose card is at this column."""
    brokers = view.brokers
    return brokers[min(x // (width // len(brokers)), len(brokers) - 1)].id


def _coordinator_row(view: View, snapshot: ClusterSnapshot) -> Line:
    status = snapshot.coordinator
    row = _id_and_state_cells(view, COORDINATOR, view.coordinator_hotkey, status)
    row.add(right(cpu_percent(view.traffic.get(COORDINATOR)), 5))
    row.add(right(figures.size(status.rss) if status.pid else "-", 6)).add("  coordinator", "dim")
    if status.metadata_offset is not None:
        row.add(f", metadata offset {status.metadata_offset}", "dim")
    return row.line()


def _id_and_state_cells(
    view: View, id: int, name: str, status: BrokerStatus | CoordinatorStatus
) -> Row:
    """The first columns of the row of a process: the cursor, its id and its state."""
    assert view.snapshot is not None
    symbol, state, style = state_label(status, view.snapshot.at_ms, view.symbols)
    row = Row().add(view.symbols.cursor if view.selected == id else " ", "focus")
    row.add(f"{name:<3}", "title" if view.selected == id else "")
    return row.add(left(f"{symbol} {state.removesuffix(' ago')}", STATE), style)


def _broker_row(view: View, broker: BrokerStatus, graph: int, *, has_process: bool) -> Line:
    traffic = view.traffic[broker.id]
    row = _id_and_state_cells(view, broker.id, str(broker.id), broker)
    if has_process:
        row.add(right(cpu_percent(traffic) if broker.pid else "-", 5))
        row.add(right(figures.size(broker.rss) if broker.pid else "-", 6))
    if graph:
        row.add(" ").extend(sparkline(list(traffic.bytes_in), traffic, graph - 1, view.symbols))
    row.add(right(figures.short_byte_rate(traffic.rate_in), 6))
    row.add(right(figures.short_byte_rate(traffic.rate_out), 6))
    if has_process:
        row.add(right(_format_percent(broker.disk_share), 6), _disk_style(broker.disk_share))
    row.add(right(figures.size(broker.size), 6)).add(right(figures.short_count(broker.segments), 5))
    row.add(right(str(broker.leads), 6))
    row.add(right(figures.short_count(broker.max_lag), 7), "warn" if broker.max_lag else "")
    return row.line()
