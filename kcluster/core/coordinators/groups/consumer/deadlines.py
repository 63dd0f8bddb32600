"""Deadlines for the members of a consumer group. A member that misses one is removed.

They correspond to the timers of Kafka's GroupMetadataManager.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.core.coordinators.groups.consumer.group import (
    ANY_EPOCH,
    ConsumerGroup,
    DeadlineKind,
    MemberDeadline,
)

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.consumer.member import ConsumerMember
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.turn import Turn


def start(
    table: GroupTable,
    group: ConsumerGroup,
    member: ConsumerMember,
    kind: DeadlineKind,
    turn: Turn,
    *,
    wait_ms: int | None = None,
) -> None:
    """Start a member's deadline of this kind, or restart it. The member is removed if it expires.
    Without `wait_ms`, it lasts as long as the member's timeout for this kind."""
    if wait_ms is None:
        wait_ms = _timeout_ms(table, group, member, kind)
    # A member that has left its epoch has revoked its partitions.
    epoch = member.epoch if kind is DeadlineKind.REBALANCE else ANY_EPOCH
    stop(table, group, member.id, kind)
    deadline = group.clocks[member.id, kind] = MemberDeadline(table, group, member.id, kind, epoch)
    table.deadlines.add(turn, max(wait_ms, 0), deadline)


def _timeout_ms(
    table: GroupTable, group: ConsumerGroup, member: ConsumerMember, kind: DeadlineKind
) -> int:
    if kind is not DeadlineKind.SESSION:
        return member.rebalance_timeout_ms
    if member.classic is not None:
        return member.classic.session_timeout_ms
    return group.session_timeout_ms(table.settings)


def stop(table: GroupTable, group: ConsumerGroup, member_id: str, kind: DeadlineKind) -> None:
    clock = group.clocks.pop((member_id, kind), None)
    if clock is not None:
        table.deadlines.remove(clock)


def stop_for_member(table: GroupTable, group: ConsumerGroup, member_id: str) -> None:
    for kind in DeadlineKind:
        stop(table, group, member_id, kind)


def unload_consumer_group(table: GroupTable, group: ConsumerGroup) -> None:
    """Mark a group as dead, and stop all its deadlines. It was deleted or converted, or another
    broker coordinates it."""
    group.is_dead = True
    for clock in group.clocks.values():
        table.deadlines.remove(clock)
    group.clocks.clear()
