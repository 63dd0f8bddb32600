"""Spreads work over several turns, so that the broker serves its clients in between (INV-21).

A *portion* is the work of one kind that one turn does. The owner of a `Portions` keeps the waiting
work in the order that it needs. It does as much as `room` allows, reports that to `count`, and
calls `resume_after` if work is left. `DecisionQueue` is an example to follow.

Choose a size that takes at most about 50 ms. No portion is ever cancelled, so waiting work has to
check whether it is still needed when it runs.

Some jobs have a timer of their own instead:

- Retention, expiry, aborts of overdue transactions and manifests have no queue. Each turn of their
  periodic task searches the state for what is due.
- A shard loads its next part in the next turn. Its position in the log is its only state, and the
  first part must wait for the writes of the current turn.
- Transaction markers continue with the leader's response, or after 500 ms, because only that leader
  knows when a portion is over.
- After a very large request, the pause depends on the measured time of that request.
"""

from __future__ import annotations

from collections.abc import Callable

from kcluster.core.turn import Turn


class Portions:
    def __init__(self, size: Callable[[], int], resume: Callable[[Turn], None]) -> None:
        """`size` returns how much work a portion has, in a unit of the owner. `resume` does the
        next portion."""
        self._size = size
        self._resume = resume
        self._pause_end_ms: int | None = None
        """None while no timer is running."""
        self._work = 0
        self._turn_number = -1
        """The turn that has done `_work`."""

    def room(self, turn: Turn) -> int:
        """Return how much more work this turn may do. None begins within a pause."""
        if turn.number == self._turn_number:
            return max(self._size() - self._work, 0)
        is_pausing = self._pause_end_ms is not None and turn.now_ms < self._pause_end_ms
        return 0 if is_pausing else self._size()

    def count(self, turn: Turn, work: int) -> None:
        """Add to the work of this turn."""
        if work and turn.number != self._turn_number:
            self._turn_number = turn.number
            self._work = 0
        self._work += work

    def resume_after(self, turn: Turn, pause_ms: int = 1) -> None:
        """Begin a pause after this turn, unless one is running. Even a pause of 0 lets the events
        that have arrived into the next turn."""
        if self._pause_end_ms is None:
            self._pause_end_ms = turn.now_ms + pause_ms
            turn.call_later(pause_ms, self._end_pause)

    def _end_pause(self, turn: Turn) -> None:
        self._pause_end_ms = None
        self._resume(turn)
