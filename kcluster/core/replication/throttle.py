"""User-defined limits for the replication to replicas that are not in sync (KIP-73).

    leader.replication.throttled.rate     bytes per second that a broker sends as a leader
    follower.replication.throttled.rate   bytes per second that a broker receives as a follower
    *.throttled.replicas                  for a topic: the replicas concerned, as PARTITION:BROKER
                                          or *

In-sync replicas are never throttled, because they could fall out of the ISR. In Kafka, a follower
limits its own fetches. Here, leaders limit what they push to the follower. The follower's rate is
divided equally between the leaders from which the follower still lacks records.

A bucket fills at its rate, up to the bytes of `BURST_MS`. One batch may take more than there is,
and the next one waits for the difference. Over a few seconds the rate is kept, as with Kafka's
windows.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.config import LONG_MAX

if TYPE_CHECKING:
    from kcluster.core.replication.leader import LeaderState

BURST_MS: Final = 200
SHORTEST_WAIT_MS: Final = 20
LONGEST_WAIT_MS: Final = 1000


class TokenBucket(msgspec.Struct, eq=False):
    """A token bucket that limits bytes per second."""

    rate: int
    """Bytes per second."""
    _room: float = 0.0
    """Bytes that may be sent; negative after a batch that took more than there was."""
    _at_ms: int = 0

    def available_bytes(self, now_ms: int) -> int:
        """Bytes that may be sent now. 0 or less means none."""
        earned = self.rate * max(now_ms - self._at_ms, 0) / 1000
        capacity = max(self.rate * BURST_MS / 1000, 1.0)
        self._room = min(self._room + earned, capacity)
        self._at_ms = now_ms
        return int(self._room)

    def take(self, size: int) -> None:
        self._room -= size

    def wait_ms(self) -> int:
        """Time until `available_bytes` is positive again, counted from its last call."""
        lacking = 1 - self._room
        wait_ms = lacking * 1000 / self.rate if self.rate else LONGEST_WAIT_MS
        return int(min(max(wait_ms, SHORTEST_WAIT_MS), LONGEST_WAIT_MS))


class Throttles:
    """The limits for what one broker pushes to its followers."""

    def __init__(self) -> None:
        self.is_on = False
        self._leader: TokenBucket | None = None
        self._followers: dict[int, TokenBucket] = {}

    def configure(self, leader_rate: int, follower_rates: Mapping[int, int]) -> None:
        """Set the limits in bytes per second. `follower_rates` has this broker's share of each
        follower's rate, by broker id. A follower that is missing has no limit."""
        self._leader = _bucket_with_rate(self._leader, leader_rate)
        self._followers = {
            id: bucket
            for id, rate in follower_rates.items()
            if (bucket := _bucket_with_rate(self._followers.get(id), rate)) is not None
        }
        self.is_on = self._leader is not None or bool(self._followers)

    def buckets_for(self, leader: LeaderState, follower: int) -> list[TokenBucket]:
        """The limits that apply to what a leader pushes to this follower."""
        if follower in leader.isr:
            return []
        config = leader.log.config
        partition = leader.partition
        buckets = []
        throttled_leaders = config.leader_throttled_replicas
        if self._leader and is_replica_throttled(throttled_leaders, partition, leader.me):
            buckets.append(self._leader)
        bucket = self._followers.get(follower)
        if bucket and is_replica_throttled(config.follower_throttled_replicas, partition, follower):
            buckets.append(bucket)
        return buckets

    def throttled_followers(self, leader: LeaderState) -> list[int]:
        """Return the followers that are copying from this leader under a limit."""
        return [
            id
            for id, follower in leader.followers.items()
            if self.buckets_for(leader, id)
            and follower.stream is not None
            and follower.log_end < leader.log.high_watermark
        ]


def _bucket_with_rate(bucket: TokenBucket | None, rate: int) -> TokenBucket | None:
    if rate >= LONG_MAX:
        return None
    if bucket is None:
        return TokenBucket(rate)
    bucket.rate = rate
    return bucket


def is_replica_throttled(throttled: Collection[str], partition: int, broker: int) -> bool:
    """Whether the value of a `throttled.replicas` config includes a partition's replica."""
    return bool(throttled) and ("*" in throttled or f"{partition}:{broker}" in throttled)
