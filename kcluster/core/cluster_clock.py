"""The clock of a cluster: real time, and the jumps by which users have moved it forward.

    real time    ... 10:00 10:01 | 10:01 10:02 ...
    the clock    ... 10:00 10:01 | 12:01 12:02 ...        a jump of two hours at 10:01

Clients keep the real time. So the age of a record is not the difference of two timestamps: the
real time in its timestamp is translated first, with the jumps that were made before it. A record
from 10:00 is two hours old after this jump, and one from 10:02 is new.

The controller keeps the jumps in the cluster's metadata. The monotonic clock never jumps, so
sessions and the deadlines of requests do not notice.
"""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate
from typing import Final, NamedTuple

JUMPS_MAX: Final = 1000
"""Beyond this number, the two oldest jumps become one. Records from between them then count as
younger than they are, so none is deleted too early."""


class ClockJump(NamedTuple):
    at_ms: int
    """The real time of the jump."""
    by_ms: int


class ClusterClock:
    """Translates between real time and the cluster's time, which users can move forward. It is
    immutable: `with_jump` returns a new clock."""

    __slots__ = ("_sums", "_times", "ahead_ms", "jumps")

    def __init__(self, jumps: tuple[ClockJump, ...] = ()) -> None:
        self.jumps = jumps
        """The jumps, oldest first."""
        self._times = [jump.at_ms for jump in jumps]
        self._sums = list(accumulate((jump.by_ms for jump in jumps), initial=0))
        self.ahead_ms = self._sums[-1]
        """How far the clock is ahead of the real time now."""

    def with_jump(self, at_ms: int, by_ms: int) -> ClusterClock:
        """Return a copy of this clock with another jump.

        The real time may have been set back since the last jump."""
        jumps = self.jumps
        if jumps:
            at_ms = max(at_ms, jumps[-1].at_ms)
        if len(jumps) >= JUMPS_MAX:
            jumps = (ClockJump(jumps[0].at_ms, jumps[0].by_ms + jumps[1].by_ms), *jumps[2:])
        return ClusterClock((*jumps, ClockJump(at_ms, by_ms)))

    def to_cluster_ms(self, real_ms: int) -> int:
        """Return the cluster's time at the real time `real_ms`. A record from the millisecond of a
        jump was written before it: a program that has waited for the jump writes later."""
        return real_ms + self._sums[bisect_left(self._times, real_ms)]

    def to_real_ms(self, cluster_ms: int) -> int:
        """Return the first real time at which the cluster's clock showed `cluster_ms` or more."""
        for number in range(len(self._times), 0, -1):
            at_ms = self._times[number - 1]
            if cluster_ms - self._sums[number - 1] > at_ms:
                # The time is after this jump, or the jump has skipped it.
                return max(cluster_ms - self._sums[number], at_ms + 1)
        return cluster_ms


REAL_TIME: Final = ClusterClock()
"""The clock of a cluster that nobody has moved."""
