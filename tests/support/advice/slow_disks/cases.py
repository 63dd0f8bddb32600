"""The cases of the sweep of lasting faults, and the times within which the cluster has to react.

The three brokers have roles. `slow` has the slow disk, and coordinates the group. `other` is the
victim of some second faults. `healthy` has no fault in any case.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from tests.support.advice.run import SESSION_S

LAG_S = 4
"""The sweep's replica.lag.time.max.ms. The longest delay exceeds it."""
SLACK_S = 15
"""Each bound includes this time for a busy machine and for the back-offs of clients."""
DELAYS_PER_RECORD = 10
"""A Produce takes up to three turns of a slow broker: the current one, that of its write, and that
of the followers' acknowledgements. A record waits for the Produce that is under way and for its
own, and then for two Fetch requests of two turns each."""


class Roles(NamedTuple):
    slow: str
    other: str
    healthy: str


SECOND_FAULTS = {
    "restart": "restart-broker {slow}",
    "stop": "stop-broker {slow}",
    "pause": "pause-broker {slow}",
    "kill": "kill-broker {slow}",
    "isolate": "fault link {slow}-all",
    "cut-follower": "fault link {slow}-{other}",
    "kill-other": "kill-broker {other}",
    "restart-coordinator": "restart-broker --coordinator",
    "heal": "",
}
"""Each case ends with `heal`, so the case of that name has no command before it."""

LINK_FAULTS = ("isolate", "cut-follower")
"""These have no case with a frozen disk, because a broker that hangs notices no change of links."""


@dataclass(frozen=True, slots=True)
class Case:
    delay_ms: int | None
    """The delay of each write, or None if the file system is frozen."""
    second: str
    """A key of SECOND_FAULTS."""

    def __str__(self) -> str:
        disk = "frozen" if self.is_frozen else f"{self.delay_ms}ms"
        return f"{disk}+{self.second}"

    @property
    def is_frozen(self) -> bool:
        return self.delay_ms is None

    @property
    def delay_s(self) -> float:
        """The injected delay. A frozen file system has none."""
        return (self.delay_ms or 0) / 1000

    @property
    def has_long_waits(self) -> bool:
        """Whether one write takes longer than a broker's session, and than a follower may lag."""
        return self.is_frozen or self.delay_s > max(SESSION_S, LAG_S)

    @property
    def may_time_out(self) -> bool:
        """Whether the second fault's command may time out. No signal ends a process that waits for
        a frozen file system, and a start needs many writes in a row."""
        if self.second == "stop":
            return self.is_frozen
        return self.second == "restart" and self.has_long_waits

    @property
    def request_timeout_s(self) -> float:
        """After this time, the clients give up a connection, such as one to a paused broker."""
        return SESSION_S + DELAYS_PER_RECORD * self.delay_s

    @property
    def service_s(self) -> float:
        """Within this time, a record is written and read, despite the slow disk."""
        return SLACK_S + DELAYS_PER_RECORD * self.delay_s

    @property
    def recovery_s(self) -> float:
        """Within this time after the end of the faults, a record is written and read."""
        return SLACK_S + self.delay_s


def all_cases() -> list[Case]:
    """Return the longest cases first, so that none of them runs alone at the end."""
    cases = [Case(delay, second) for delay in (5_000, None, 500, 50) for second in SECOND_FAULTS]
    return [case for case in cases if not (case.is_frozen and case.second in LINK_FAULTS)]
