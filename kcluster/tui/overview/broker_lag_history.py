"""Remembers how far the replicas of a broker were behind their leaders in the last minutes, and
when the broker was killed, paused or started."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from kcluster.observe.snapshot import BrokerStatus, ServerState
from kcluster.tui.widgets.trends import Trend, trend_between

SECONDS_MAX = 300
CHANGES_MAX = 50

TREND_S = 3
"""The trend compares the lag with the lag of up to this many seconds ago."""

NOISE = 100
"""A replica in the ISR always lacks the records that are on their way to it. Up to this number they
do not count as lag."""

LagTrend = Trend | Literal["in sync", ""]
"""The trend is empty while it is not known."""


class StateChange(NamedTuple):
    second: int
    """The wall clock time in seconds."""
    word: str
    """killed, failed, stopped, paused, resumed or started, or for an external cluster fenced or
    gone."""


@dataclass(slots=True)
class BrokerLagHistory:
    """The lag of a broker is the number of records that all its replicas lack together."""

    changes: deque[StateChange] = field(default_factory=lambda: deque(maxlen=CHANGES_MAX))
    trend: LagTrend = ""
    _lags: dict[int, int] = field(default_factory=dict)
    """The last lag in each second of the wall clock, oldest first."""
    _second: int = 0
    _state: ServerState | Literal[""] = ""
    _incarnation: int = 0

    def update(self, broker: BrokerStatus, at_ms: int) -> None:
        self._second = at_ms // 1000
        self._note_state_change(broker)
        if broker.max_lag is None or broker.total_lag is None:
            self.trend = ""
            return
        is_in_sync = not broker.replicas_outside_isr and broker.max_lag < NOISE
        self._lags[self._second] = 0 if is_in_sync else broker.total_lag
        if len(self._lags) > SECONDS_MAX:
            del self._lags[next(iter(self._lags))]
        self.trend = "in sync" if is_in_sync else self._trend_of(broker.total_lag)

    def _note_state_change(self, broker: BrokerStatus) -> None:
        if broker.state == "starting":
            return
        is_first = not self._state
        has_new_incarnation = broker.incarnation != self._incarnation
        has_restarted = (broker.starts > 1) if is_first else has_new_incarnation
        second = broker.since_ms // 1000 or self._second  # An external cluster has no such time.
        if broker.state != "running":
            if broker.state != self._state or has_restarted:
                self.changes.append(StateChange(second, broker.state))
        elif self._state == "paused" and not has_restarted:
            self.changes.append(StateChange(second, "resumed"))
        elif has_restarted or self._state not in ("", "running"):
            self.changes.append(StateChange(second, "started"))
        self._state = broker.state
        self._incarnation = broker.incarnation

    def _trend_of(self, lag: int) -> LagTrend:
        """Compare the lag with an earlier lag.

        The time before the broker's last change of state does not count, so that a broker which
        catches up is not said to fall behind.
        """
        first = self._second - TREND_S
        if self.changes:
            first = max(first, self.changes[-1].second)
        seconds = (second for second in range(first, self._second) if second in self._lags)
        earlier = next((self._lags[second] for second in seconds), None)
        if earlier is None:
            return ""
        return trend_between(earlier, lag)

    def graph_values(self, columns: int, step_s: int) -> list[int | None]:
        """Return the highest lag in each of the last `columns` steps, oldest first. It is None for
        a step in which the lag was not known."""
        first = (self._second // step_s - columns + 1) * step_s
        values: list[int | None] = [None] * columns
        for second, lag in reversed(self._lags.items()):
            column = (second - first) // step_s
            if column < 0:
                break
            if column < columns:  # The wall clock may have been set back.
                values[column] = max(lag, values[column] or 0)
        return values

    def changes_by_column(self, columns: int, step_s: int) -> dict[int, str]:
        """Return the word of each change of state by its column in `graph_values`, from left to
        right. If several changes fall into one column, the earlier ones move to the left."""
        first = self._second // step_s - columns + 1
        words = {}
        column_count = columns
        for second, word in reversed(self.changes):
            column_count = min(column_count - 1, second // step_s - first)
            if column_count < 0:
                break
            words[column_count] = word
        return dict(reversed(words.items()))
