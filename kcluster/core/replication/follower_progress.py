"""What a leader knows about the position of one follower.

All positions come from the follower: from an `Open` that agreed with the leader's log, or from an
`Ack`. Like a fetch offset in Kafka, a position means that the follower has everything below it.

A member of the ISR must have been *caught up* recently (KIP-16). In Kafka, a follower was caught up
at the time of its previous fetch if its new fetch offset reaches the leader's log end of that time.
Here several pushes are in flight at once, so the previous acknowledgement is too recent for that.
The leader therefore notes its log end at some moment (`target_end` and `target_ms`). When the
follower reaches that target, the follower was caught up at that moment, and the leader notes a new
target.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from kcluster.core.replication.push_stream import PushStream

NEVER: Final = -(1 << 62)
"""A time in ms that is earlier than all others."""

UNKNOWN: Final = -1
"""Stands for an offset that is not known yet in this leader epoch."""


class FollowerProgress(msgspec.Struct, eq=False):
    """The position of one follower of one partition, during one leader epoch."""

    broker_id: int
    incarnation: int = 0
    """Incarnation of the broker that sent `log_end`; 0 as long as none has."""
    log_end: int = UNKNOWN
    """The follower's log end offset. It only falls when the follower opens a new stream."""
    caught_up_ms: int = NEVER
    """When the follower last had all records of the leader. For members of the ISR, a new leader
    begins with the current time, as in Kafka."""
    heard_ms: int = NEVER
    """When the follower last opened a stream or acknowledged. Only `kcluster why` reads this."""
    target_end: int = UNKNOWN
    target_ms: int = NEVER
    newest_stream: tuple[int, int] = (0, 0)
    """(incarnation, stream id) of the last `Open` message that was processed."""
    stream: PushStream | None = None
    """The open stream, if any. It shows that the follower has connected in this epoch."""

    def is_caught_up(self, leader_end: int, now_ms: int, lag_max_ms: int) -> bool:
        return self.log_end == leader_end or now_ms - self.caught_up_ms <= lag_max_ms

    def on_stream_open(self, incarnation: int, log_end: int, leader_end: int, now_ms: int) -> None:
        """Record that the follower has opened a stream at `log_end`. Up to there, both logs are
        equal."""
        self.incarnation = incarnation
        self.target_end = UNKNOWN
        self.on_ack(log_end, leader_end, now_ms)

    def on_ack(self, log_end: int, leader_end: int, now_ms: int) -> None:
        """Record that the follower has acknowledged `log_end`. The leader's own position is
        `leader_end`."""
        self.log_end = log_end
        self.heard_ms = now_ms
        if log_end >= leader_end:
            self.caught_up_ms = now_ms
            self.target_end = UNKNOWN
        elif self.target_end == UNKNOWN:
            self.target_end = leader_end
            self.target_ms = now_ms
        elif log_end >= self.target_end:
            self.caught_up_ms = max(self.caught_up_ms, self.target_ms)
            self.target_end = leader_end
            self.target_ms = now_ms

    def mark_caught_up(self, now_ms: int) -> None:
        """Record that the follower had all records until now, when the leader appends more.

        An idle follower sends nothing. Without this call, `caught_up_ms` would be old after an idle
        minute, and the next write would remove the follower from the ISR."""
        self.caught_up_ms = now_ms
        self.target_end = UNKNOWN
