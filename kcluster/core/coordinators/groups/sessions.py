"""The sessions of group members, which must not expire while the broker itself is stalled.

While a laptop is suspended, a virtual machine paused or a process stopped, members cannot renew
their sessions. Afterwards, a running member must not be removed. But a member that has gone must
not delay a rebalance for a whole session: a librdkafka consumer that has missed its own session
timeout joins again with a new member id, and never leaves with the old one.

    the broker was stalled --> it serves requests again --GRACE_MS--> normal operation
    no session expires         No session expires. Requests may have been sent before the broker
                               was stalled, so a request keeps a member for a session from the
                               beginning of the stall, or until its next heartbeat is overdue.

A disk that stays slow stalls the broker again and again. So each deadline gets this grace only
`EXCUSED_WAITS` times, and a member that sends nothing in all that time expires.
"""

from __future__ import annotations

from typing import Final

from kcluster.config import LONG_MAX
from kcluster.core.purgatory import Deadlines, DeadlinesDue, Waiter
from kcluster.core.turn import EXCUSED_WAITS, Turn

GRACE_MS: Final = 5000
"""Long enough for a heartbeat of each running member. Kafka's clients send one every 3 s, or every
5 s in the consumer protocol (`heartbeat.interval.ms`, `group.consumer.heartbeat.interval.ms`)."""

NOT_SERVING_MS: Final = 100
"""How often a broker that was stalled checks whether it may serve requests again."""


class SessionExpiryDue(DeadlinesDue):
    """The timer event that says that sessions of group members may have expired."""


LOOK: Final = SessionExpiryDue(0)
"""The timer event with which a broker that was stalled checks whether it may serve requests again.
It expires no session."""


class SessionDeadlines(Deadlines):
    def __init__(self) -> None:
        super().__init__(SessionExpiryDue)
        self._is_not_serving = False
        """Whether the broker was stalled, and does not serve requests yet."""
        self._sure_from_ms = 0
        """Requests that arrive from this time on were sent after the broker was last stalled."""
        self._stalled_at_ms = 0
        """When the last stall began."""
        self._graces: dict[Waiter, int] = {}
        """How often the present deadline of a waiter was postponed by `GRACE_MS`."""

    def remove(self, waiter: Waiter) -> None:
        super().remove(waiter)
        self._graces.pop(waiter, None)

    def on_stall(self, turn: Turn, gap_ms: int) -> None:
        self._is_not_serving = True
        self._stalled_at_ms = turn.now_ms - gap_ms
        self._sure_from_ms = LONG_MAX
        turn.set_timer(NOT_SERVING_MS, LOOK)

    def expire_sessions(self, event: SessionExpiryDue, turn: Turn, *, may_serve: bool) -> None:
        """Expire the sessions that are due. `may_serve` says that the broker serves requests, so
        that members can renew their sessions."""
        if self._is_not_serving and may_serve:
            self.postpone_near_deadlines(turn, GRACE_MS, self._grant_grace)
            self._is_not_serving = False
            self._sure_from_ms = turn.now_ms + GRACE_MS
        elif self._is_not_serving:
            self.postpone_near_deadlines(turn, NOT_SERVING_MS)
            if event is LOOK:
                turn.set_timer(NOT_SERVING_MS, LOOK)
        self.expire_due(event, turn)

    def _grant_grace(self, waiter: Waiter) -> bool:
        """Count one more grace for the waiter's deadline, and return whether it may have it."""
        self._graces[waiter] = self._graces.get(waiter, 0) + 1
        return self._graces[waiter] <= EXCUSED_WAITS

    def is_past_stall_grace(self, turn: Turn) -> bool:
        """Whether a request that arrives now proves that its member is running.

        Shortly after this broker was stalled, a request proves nothing, because it may have been
        sent before the stall."""
        return turn.now_ms >= self._sure_from_ms

    def effective_timeout_ms(self, turn: Turn, session_ms: int, heartbeat_ms: int) -> int:
        """Return how long a member stays in the group after a request that arrives now.
        `heartbeat_ms` is the time between its heartbeats; 0 when it is not known."""
        if self.is_past_stall_grace(turn):
            return session_ms
        # Kafka recommends three heartbeats in a session (`heartbeat.interval.ms`).
        overdue_ms = 2 * heartbeat_ms or session_ms // 3
        rest_of_session_ms = self._stalled_at_ms + session_ms - turn.now_ms
        kept_ms = max(GRACE_MS, overdue_ms, rest_of_session_ms)
        return min(session_ms, kept_ms)
