"""Checks that a partition belongs to one member at a time, in groups of the consumer protocol
(KIP-848).

    two-holders    a partition was assigned to a member, and the group coordinator then still
                   accepted a heartbeat of another member that claims the partition

A member holds a partition from the reply that assigns it until the member revokes it, leaves or
exits. A fenced member may not know yet that it has lost its partitions, so it may still read them
without an anomaly. The anomaly takes three heartbeats, one after another: the holder's, which is
accepted; another member's, whose reply assigns the partition; and the holder's again, which claims
the partition and is accepted.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from kcluster.basics.partitions import TopicPartition

GroupPartition = tuple[str, TopicPartition]
"""A group's id, and one partition that it reads."""


@dataclass(slots=True)
class OwnershipPeriod:
    """The period in which a member owns a partition. All times are logical times, from
    `GroupMemberHistory.next_logical_time`."""

    member: str
    requested_at: int
    """When the member sent the heartbeat whose reply assigned the partition."""
    since: int
    """When that reply arrived."""
    claims: list[tuple[int, int]] = field(default_factory=list)
    """The heartbeats that claimed the partition and were accepted: (sent, responded)."""


@dataclass(slots=True)
class OwnershipHistory:
    holds: dict[GroupPartition, list[OwnershipPeriod]] = field(default_factory=dict)
    _held: dict[tuple[GroupPartition, str], OwnershipPeriod] = field(default_factory=dict)

    def record_assignment(
        self, group_partition: GroupPartition, member: str, requested_at: int, responded: int
    ) -> None:
        period = self._held[group_partition, member] = OwnershipPeriod(
            member, requested_at, responded
        )
        self.holds.setdefault(group_partition, []).append(period)

    def record_heartbeat_claim(
        self, group_partition: GroupPartition, member: str, requested_at: int, responded: int
    ) -> None:
        """Note that a heartbeat in which `member` claims the partition was accepted."""
        period = self._held.get((group_partition, member))
        if period is not None and period.since <= requested_at:
            period.claims.append((requested_at, responded))

    def record_revocation(self, group_partition: GroupPartition, member: str) -> None:
        self._held.pop((group_partition, member), None)


def find_anomalies(ownership: OwnershipHistory) -> Iterator[tuple[str, str]]:
    """Yield (name, example) for each anomaly."""
    for group_partition, periods in sorted(ownership.holds.items()):
        for period in periods:
            if len(period.claims) < 2:
                continue
            first_responded = period.claims[0][1]
            last_asked = period.claims[-1][0]
            for other in periods:
                is_between = first_responded < other.requested_at and other.since < last_asked
                if other.member != period.member and is_between:
                    yield (
                        "two-holders",
                        f"{group_partition[0]} {group_partition[1]}: {period.member} and "
                        f"{other.member}",
                    )
                    break
