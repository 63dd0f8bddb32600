"""The figures and graphs of a broker that both its card and its row in the table show."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Sequence
from typing import NamedTuple

from kcluster.observe.snapshot import BrokerStatus
from kcluster.tui.overview.broker_lag_history import NOISE
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.graphs import graph_rows
from kcluster.tui.widgets.lines import Line, Span
from kcluster.tui.widgets.symbols import Symbols
from kcluster.tui.widgets.trends import TREND_LABELS

FILE_SYSTEM_WARNS = 0.9
"""When this share of a file system is used, it is shown as a warning."""
FILE_SYSTEM_BAD = 0.97
"""When this share of a file system is used, it is shown as an error. A broker fails when its file
system is full."""

ONE_SECOND_FROM = 40
"""A graph with at least this many columns has a column for each second, and a narrower graph has a
column for every two seconds."""

TRENDS = {**TREND_LABELS, "in sync": ("in sync", "good"), "": ("", "")}


class LagGraph(NamedTuple):
    rows: list[str]
    changes: dict[int, str]
    """The word for each change of the broker's state, by its column."""


def lag_graphs(
    view: View, brokers: Sequence[BrokerStatus], columns: int, height: int
) -> dict[int, LagGraph]:
    """Draw the lag of each broker. All graphs have the same scale, so that they can be compared."""
    step_s = _step_s(columns)
    histories = {broker.id: view.broker_lags[broker.id] for broker in brokers}
    values = {id: history.graph_values(columns, step_s) for id, history in histories.items()}
    highest = max([NOISE, *(lag for lags in values.values() for lag in lags if lag)])
    return {
        id: LagGraph(
            rows=graph_rows(values[id], highest, view.symbols, height),
            changes=history.changes_by_column(columns, step_s),
        )
        for id, history in histories.items()
    }


def graph_span_s(columns: int) -> int:
    """Return how many seconds a graph with this many columns shows."""
    return columns * _step_s(columns)


def _step_s(columns: int) -> int:
    return 1 if columns >= ONE_SECOND_FROM else 2


def change_mark(word: str, symbols: Symbols) -> Span:
    """Return the symbol for a change of state. It is the symbol of the state which follows."""
    match word:
        case "started" | "resumed":
            return symbols.up, "good"
        case "paused":
            return symbols.pauses, "warn"
        case "stopped":
            return symbols.starts, "dim"
    return symbols.ended, "bad"


def lag_text(view: View, broker: BrokerStatus) -> Span:
    is_behind = broker.total_lag and view.broker_lags[broker.id].trend != "in sync"
    return figures.short_count(broker.total_lag), "warn" if is_behind else ""


def trend_text(view: View, broker: BrokerStatus) -> Span:
    if broker.replicas_outside_isr and not broker.total_lag:
        return "not in ISR", "warn"
    trend = view.broker_lags[broker.id].trend
    if trend == "in sync" and not view.is_reachable(broker):
        # Only the coordinator can remove the broker from the ISRs, and has not done so.
        return "", ""
    return TRENDS[trend]


def traffic_graph(
    samples: Sequence[float], traffic: TrafficHistory, columns: int, symbols: Symbols
) -> Line:
    """Draw the traffic of the last seconds, with bars relative to the highest one. Steady traffic
    gets bars of half the height, so that the graphs of adjacent rows do not look like one block."""
    values = traffic.graph_values(samples, columns, _step_s(columns))
    return _draw_traffic(tuple(values), columns, symbols)


@functools.lru_cache(maxsize=256)  # The values change once a second, and frames come more often.
def _draw_traffic(values: tuple[float | None, ...], columns: int, symbols: Symbols) -> Line:
    rates = [rate for rate in values if rate] or [0.0]
    [bars] = graph_rows(values, max(*rates, 2 * sum(rates) / len(rates)), symbols)
    return styled_bars(bars.replace(" ", symbols.none).rjust(columns), "bar", symbols)


def styled_bars(bars: str, style: str, symbols: Symbols) -> Line:
    """Give a style to the lowest row of a graph. Where the value is 0, the row stays faint."""
    faint = (" ", symbols.none, symbols.blocks[0])
    runs = itertools.groupby(bars, faint.__contains__)
    return tuple(("".join(run), "edge" if is_faint else style) for is_faint, run in runs)


def disk_problem(broker: BrokerStatus) -> Span | None:
    """Describe a file system that is nearly full."""
    share = broker.disk_share or 0
    if share < FILE_SYSTEM_WARNS:
        return None
    return f"file system {share:.0%} full", "bad" if share >= FILE_SYSTEM_BAD else "warn"
