"""Says in which direction a lag moves, in the same way for brokers and for groups."""

from __future__ import annotations

from typing import Literal

from kcluster.tui.widgets.figures import short_count
from kcluster.tui.widgets.lines import Span

Trend = Literal["rising", "falling", "steady"]

TREND_LABELS: dict[str, Span] = {
    "rising": ("↑ rising", "bad"),
    "falling": ("↓ falling", "good"),
    "steady": ("→ steady", "warn"),
}

CHANGE_MIN = 100
"""A change by fewer records is a trend only if it shows in the rounded figure. For example, the
commits of an idle group add a record now and then to the lag of a dead broker."""


def trend_between(earlier_lag: int, lag: int) -> Trend:
    if abs(lag - earlier_lag) < CHANGE_MIN and short_count(lag) == short_count(earlier_lag):
        return "steady"
    return "rising" if lag > earlier_lag else "falling"
