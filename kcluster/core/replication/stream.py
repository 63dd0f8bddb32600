"""What a leader knows about its open streams to followers: see `push_sessions.py`."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kcluster.core.replication.leader import LeaderState
    from kcluster.core.replication.progress import FollowerProgress
    from kcluster.core.replication.replica import Replica


class PushStream:
    """An open stream: the leader's pushes of one partition to one follower."""

    __slots__ = (
        "acked_high_watermark",
        "acked_log_start",
        "id",
        "in_flight",
        "is_queued",
        "leader",
        "needs_push",
        "peer",
        "progress",
        "pushed_end",
        "pushed_ms",
        "replica",
        "sent_high_watermark",
        "sent_log_start",
    )

    def __init__(
        self,
        id: int,
        peer: FollowerBroker,
        replica: Replica,
        leader: LeaderState,
        progress: FollowerProgress,
    ) -> None:
        self.id = id
        self.peer = peer
        self.replica = replica
        self.leader = leader
        self.progress = progress
        self.pushed_end = progress.log_end
        """Exclusive end of the pushed records. Invariant: progress.log_end <= pushed_end <= the
        leader's position."""
        self.pushed_ms = 0
        self.in_flight: deque[tuple[int, int]] = deque()
        """(exclusive end, bytes) of the unacknowledged pushes, oldest first."""
        self.sent_high_watermark = -1
        self.sent_log_start = -1
        self.acked_high_watermark = -1
        self.acked_log_start = -1
        self.needs_push = True
        """Whether to send a push even without records: as the response to `Open`, as a probe, or
        for new watermarks."""
        self.is_queued = False
        """Whether the stream is in `peer.queue`."""

    @property
    def has_unsent_watermarks(self) -> bool:
        """Whether the high watermark or log start offset has changed since the last push."""
        log = self.replica.log
        return (
            self.sent_high_watermark != log.high_watermark
            or self.sent_log_start != log.log_start_offset
        )

    @property
    def log_start_offset(self) -> int:
        """A lower bound of the follower's log start offset. The follower adopts the leader's, but
        never goes beyond its own high watermark and log end (`Replica.update_watermarks`)."""
        return min(self.acked_log_start, self.acked_high_watermark, self.progress.log_end)

    @property
    def is_fully_acknowledged(self) -> bool:
        """Whether the follower has acknowledged everything that was pushed."""
        return (
            not self.in_flight
            and self.acked_high_watermark == self.sent_high_watermark
            and self.acked_log_start == self.sent_log_start
        )


class FollowerBroker:
    """The leader's replication streams to one follower broker, and their unacknowledged bytes. It
    is replaced when that broker restarts."""

    __slots__ = ("broker_id", "incarnation", "queue", "streams", "unacknowledged_bytes")

    def __init__(self, broker_id: int, incarnation: int) -> None:
        self.broker_id = broker_id
        self.incarnation = incarnation
        self.streams: dict[int, PushStream] = {}
        self.queue: deque[PushStream] = deque()
        """The streams with something to push, each at most once."""
        self.unacknowledged_bytes = 0
        """Invariant: the sum of `in_flight` over all streams."""
