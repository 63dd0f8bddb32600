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

from kcluster.core.portions import Portions
from kcluster.core.turn import Turn

WORK_PER_TURN: Final = 2_000
"""The work after which a turn begins no further decision. One unit is a partition, a topic, a
member or an offset that a decision goes through, which takes about 20 microseconds."""

WAITING_MAX: Final = 20_000
"""While this many decisions wait, further requests are refused."""

Decision = Callable[[Turn], None]
"""It may run in a later turn, so it has to check whether it is still needed."""


class DecisionQueue:
    def __init__(self) -> None:
        self._portions = Portions(lambda: WORK_PER_TURN, self._run_waiting)
        self._waiting: OrderedDict[str, deque[Decision]] = OrderedDict()
        """The waiting decisions by group id, with the group that comes next first."""
        self._waiting_count = 0

    @property
    def is_full(self) -> bool:
        return self._waiting_count >= WAITING_MAX

    def count_work(self, turn: Turn, work: int) -> None:
        """Add to the work that this turn has done."""
        self._portions.count(turn, work)
        if not self._portions.room(turn):
            self._portions.resume_after(turn)

    def run(self, turn: Turn, group_id: str, decision: Decision) -> None:
        """Make a decision about a group now, or in a later turn."""
        if not self._waiting and self._portions.room(turn):
            decision(turn)
            return
        self._waiting.setdefault(group_id, deque()).append(decision)
        self._waiting_count += 1
        self._portions.resume_after(turn)

    def _run_waiting(self, turn: Turn) -> None:
        while self._waiting and self._portions.room(turn):
            group_id, decisions = self._waiting.popitem(last=False)
            decision = decisions.popleft()
            self._waiting_count -= 1
            if decisions:
                self._waiting[group_id] = decisions
            # Even a decision that changes nothing has to send its response.
            self.count_work(turn, 1)
            decision(turn)
        if self._waiting:
            self._portions.resume_after(turn)
