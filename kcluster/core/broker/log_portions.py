"""Trims, truncates or flushes many logs in portions, with a pause after each portion.

DeleteRecords may trim all logs of a broker, and after a restart its leaders may make it truncate
them all. Each log then replaces several of its files, so one turn for all of them could outlast the
broker's session (INV-21). But each turn with such changes also writes checkpoint files that list
all logs, so with portions of a fixed size the cost would grow with the square of their number.

So a portion is a fixed share of the broker's logs. The pause grows with their number too, so that
changes that arrive one by one also fill a portion. A change that finds no pause is made at once.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.core.portions import Portions
from kcluster.core.turn import Turn

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.replica import Replica

PORTIONS: Final = 20
"""In how many portions all logs of a broker are changed."""

PORTION_MIN: Final = 5
"""A portion has room for at least this number of logs."""

PAUSE_PER_LOG_MS: Final = 2
"""The time from one portion to the next, for each log of a full portion. It is about what a change
takes, so a broker with many changes to make hardly waits."""

LogChange = Callable[[Turn], None]
"""It may run in a later turn, so it has to check whether it is still needed."""


def portion_size(state: BrokerState) -> int:
    """Return how many logs one turn may change."""
    return max(len(state.replicas) // PORTIONS, PORTION_MIN)


class LogPortions:
    """A queue of changes to a broker's logs."""

    def __init__(self, state: BrokerState) -> None:
        self._state = state
        self._waiting: dict[Replica, LogChange] = {}
        """The changes in the order of their arrival, at most one for each replica."""
        self._portions = Portions(lambda: portion_size(state), self._fill_portion)

    def add(self, replica: Replica, change: LogChange, turn: Turn) -> None:
        """Make a change now, or with a later portion. It replaces a waiting change of the same
        replica."""
        self._waiting[replica] = change
        self._fill_portion(turn)

    def _fill_portion(self, turn: Turn) -> None:
        if not self._waiting:
            return
        while self._waiting and self._portions.room(turn):
            change = self._waiting.pop(next(iter(self._waiting)))
            self._portions.count(turn, 1)
            change(turn)
        pause_ms = len(self._state.replicas) // PORTIONS * PAUSE_PER_LOG_MS
        if pause_ms or self._waiting:
            self._portions.resume_after(turn, pause_ms)
