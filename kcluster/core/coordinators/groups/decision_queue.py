"""Spreads costly decisions about groups over several turns, so that the broker serves other
requests in between (INV-21).

One assignment of 10,000 partitions takes about a quarter of a second. When a large application
starts or is killed, hundreds of its members join or expire at the same time, and each of them
causes such work. So decisions report their work. Once a turn has done `WORK_PER_TURN`, further
decisions wait for a later turn. Small groups hardly ever do that much.

The decisions about one group keep their order. The groups take turns, so that a large group does
not delay the heartbeats of the others until their sessions expire.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.core.turn import Turn

WORK_PER_TURN: Final = 2_000
"""The work after which a turn begins no further decision. One unit is a partition, a topic, a
member or an offset that a decision goes through, which takes about 20 microseconds."""

WAITING_MAX: Final = 20_000
"""While this many decisions wait, further requests are refused."""

Decision = Callable[[Turn], None]
"""It may run in a later turn, so it has to check whether it is still needed."""


class DecisionQueue:
    def __init__(self, deadlines: Deadlines) -> None:
        """`deadlines` must not be those of sessions, which a stall of the broker postpones."""
        self._deadlines = deadlines
        self._waiting: OrderedDict[str, deque[Decision]] = OrderedDict()
        """The waiting decisions by group id, with the group that comes next first."""
        self._waiting_count = 0
        self._timer = DelayedCall(self._run_waiting)
        self._work = 0
        self._work_at_ms = 0
        """The time of the turn that has done `_work`. Turns with the same time count as one."""

    @property
    def is_full(self) -> bool:
        return self._waiting_count >= WAITING_MAX

    def count_work(self, turn: Turn, work: int) -> None:
        """Add to the work that this turn has done."""
        self._work = self._work_of(turn) + work
        self._work_at_ms = turn.now_ms

    def run(self, turn: Turn, group_id: str, decision: Decision) -> None:
        """Make a decision about a group now, or in a later turn."""
        if not self._waiting and self._work_of(turn) < WORK_PER_TURN:
            decision(turn)
            return
        self._waiting.setdefault(group_id, deque()).append(decision)
        self._waiting_count += 1
        self._start_timer(turn)

    def _run_waiting(self, turn: Turn) -> None:
        while self._waiting and self._work_of(turn) < WORK_PER_TURN:
            group_id, decisions = self._waiting.popitem(last=False)
            decision = decisions.popleft()
            self._waiting_count -= 1
            if decisions:
                self._waiting[group_id] = decisions
            # Even a decision that changes nothing has to send its response.
            self.count_work(turn, 1)
            decision(turn)
        self._start_timer(turn)

    def _start_timer(self, turn: Turn) -> None:
        if self._waiting and not self._timer.due_ms:
            self._deadlines.add(turn, 1, self._timer)

    def _work_of(self, turn: Turn) -> int:
        return self._work if turn.now_ms == self._work_at_ms else 0
