"""What a leader knows about its open streams to followers: see `push_sessions.py`."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from kcluster.core.replication.follower_progress import FollowerProgress
    from kcluster.core.replication.leader import LeaderState
    from kcluster.core.replication.replica import Replica


class PushStream(msgspec.Struct, eq=False):
    """An open stream: the leader's pushes of one partition to one follower."""

    id: int
    peer: FollowerBroker
    replica: Replica
    leader: LeaderState
    progress: FollowerProgress
    pushed_end: int
    """Exclusive end of the pushed records. Invariant: progress.log_end <= pushed_end <= the
    leader's position."""
    opened_log_start: int
    """The follower's log start offset when it opened the stream."""
    removed_end: int
    """The `removed_end` of the follower's log when it opened the stream."""
    pushed_ms: int = 0
    in_flight: deque[tuple[int, int]] = msgspec.field(default_factory=deque)
    """(exclusive end, bytes) of the unacknowledged pushes, oldest first."""
    sent_high_watermark: int = -1
    sent_log_start: int = -1
    acked_high_watermark: int = -1
    acked_log_start: int = -1
    needs_push: bool = True
    """Whether to send a push even without records: as the response to `Open`, as a probe, or for
    new watermarks."""
    is_queued: bool = False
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
    def follower_log_start(self) -> int:
        """A lower bound of the follower's log start offset. The follower adopts the leader's log
        start offset, but never goes beyond its own high watermark and log end
        (`Replica.adopt_leader_watermarks`)."""
        return min(self.acked_log_start, self.acked_high_watermark, self.progress.log_end)

    @property
    def has_leaders_log_start(self) -> bool:
        """Whether the follower is known to have deleted the records that the leader has deleted."""
        log_start_offset = max(self.opened_log_start, self.follower_log_start)
        return log_start_offset >= self.replica.log.log_start_offset

    @property
    def is_fully_acknowledged(self) -> bool:
        """Whether the follower has acknowledged everything that was pushed."""
        return (
            not self.in_flight
            and self.acked_high_watermark == self.sent_high_watermark
            and self.acked_log_start == self.sent_log_start
        )


class FollowerBroker(msgspec.Struct, eq=False):
    """The leader's replication streams to one follower broker, and their unacknowledged bytes. It
    is replaced when that broker restarts."""

    broker_id: int
    incarnation: int
    streams: dict[int, PushStream] = {}
    queue: deque[PushStream] = msgspec.field(default_factory=deque)
    """The streams with something to push, each at most once."""
    unacknowledged_bytes: int = 0
    """Invariant: the sum of `in_flight` over all streams."""
