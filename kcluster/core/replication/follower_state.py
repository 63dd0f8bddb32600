"""The state of one partition's follower."""

from __future__ import annotations

import enum

from kcluster.core.replication.leader import FetchWaiter


class FollowerPhase(enum.Enum):
    IDLE = "idle"
    """The partition has no leader."""
    WAITING = "waiting"
    """The leader has refused the stream. It is opened again at `due_ms`."""
    OPENING = "opening"
    """`Open` was sent. It is sent again at `due_ms`."""
    STREAMING = "streaming"


class FollowerState:
    """The state of one partition's follower during one leader epoch."""

    __slots__ = (
        "due_ms",
        "fetches",
        "last_push_ms",
        "leader",
        "leader_high_watermark",
        "leader_log_start",
        "needs_ack",
        "phase",
        "stream",
    )

    def __init__(self, leader: int) -> None:
        self.leader = leader
        """Broker id, or -1 for none."""
        self.phase = FollowerPhase.IDLE
        self.stream = 0
        """Id of the stream that is open or being opened; 0 for none."""
        self.due_ms = 0
        self.last_push_ms = 0
        self.leader_high_watermark = -1
        """The highest high watermark that the leader has sent on this stream."""
        self.leader_log_start = -1
        self.needs_ack = False
        self.fetches: dict[FetchWaiter, None] = {}
        """Consumers that read from this follower and wait for new records (KIP-392)."""

    def resign(self) -> list[FetchWaiter]:
        """Stop following. Returns the fetches that wait here, which must be woken."""
        waiters = list(self.fetches)
        self.fetches.clear()
        return waiters
