"""Tells `Handovers` when the members of a consumer group stop and resume reading.

A member stops reading a partition when it is told to give it up, and reads all others without a
pause (KIP-848). Call these functions when the records of a decision are appended.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from kcluster.core.coordinators.groups.consumer.group import (
    ClockKind,
    ConsumerGroup,
    ConsumerGroupState,
)
from kcluster.core.coordinators.groups.consumer.member import JOINS, ConsumerMember, Part
from kcluster.core.coordinators.groups.handovers import handovers_of, leaving
from kcluster.core.traces import MemberChange

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable
    from kcluster.core.turn import Turn

MISSED: Final = {
    ClockKind.SESSION.value: MemberChange.SESSION_EXPIRED,
    ClockKind.REBALANCE.value: MemberChange.GAVE_UP_TOO_LATE,
    ClockKind.JOIN.value: MemberChange.JOINED_TOO_LATE,
    ClockKind.SYNC.value: MemberChange.SYNCED_TOO_LATE,
}
"""The change to trace for each cause for which a member is removed. With any other cause the member
has left, and its own reason then follows a colon."""


def subscribed(group: ConsumerGroup, member: ConsumerMember, turn: Turn, *, is_new: bool) -> None:
    if is_new:
        handovers_of(group).change(turn, member, MemberChange.JOINED)
    else:
        topics = ", ".join(filter(None, (*member.topics, member.pattern)))
        handovers_of(group).change(turn, member, MemberChange.SUBSCRIBED, topics)


def moved(
    shard: GroupTable,
    group: ConsumerGroup,
    before: ConsumerMember,
    member: ConsumerMember,
    turn: Turn,
) -> None:
    """Trace the partitions that a member has lost and gained in one step towards its target."""
    had = set() if before.epoch == JOINS else set(before.assigned)
    _stop(shard, group, member, had.difference(member.assigned), turn.now_ms)
    gained = group.partitions_of(member.assigned.keys() - had, shard.image())
    handovers_of(group).resume(turn, member, gained)
    settle_if_over(shard, group, turn)


def went_away(shard: GroupTable, group: ConsumerGroup, member: ConsumerMember, turn: Turn) -> None:
    handovers_of(group).change(turn, member, MemberChange.WENT_AWAY)
    _stop(shard, group, member, member.assigned, turn.now_ms)


def came_back(shard: GroupTable, group: ConsumerGroup, old: ConsumerMember, turn: Turn) -> None:
    """Trace that a static member has rejoined and replaced `old`."""
    heard_ms = group.heard_ms.pop(old.id, turn.now_ms)
    waited_ms = -1 if old.is_away else turn.now_ms - heard_ms
    handovers_of(group).change(turn, old, MemberChange.CAME_BACK, "", waited_ms)
    _stop(shard, group, old, old.assigned, heard_ms)


def removed(
    shard: GroupTable,
    group: ConsumerGroup,
    members: Iterable[ConsumerMember],
    cause: str,
    turn: Turn,
) -> None:
    left, reason = leaving(cause.partition(": ")[2])
    kind = MISSED.get(cause, left)
    for member in members:
        heard_ms = group.heard_ms.pop(member.id, turn.now_ms)
        is_asked_for = kind in (MemberChange.LEFT, MemberChange.EVICTED)
        waited_ms = -1 if is_asked_for else member.rebalance_timeout_ms
        if kind == MemberChange.SESSION_EXPIRED:
            waited_ms = turn.now_ms - heard_ms
        handovers_of(group).change(turn, member, kind, reason, waited_ms)
        _stop(shard, group, member, member.assigned, turn.now_ms - max(waited_ms, 0))


def settle_if_over(shard: GroupTable, group: ConsumerGroup, turn: Turn) -> None:
    if group.state in (ConsumerGroupState.STABLE, ConsumerGroupState.EMPTY):
        members = len(group.members)
        partitions = len(group.partitions_of(group.facts.holders, shard.image()))
        handovers_of(group).settle(turn, group.epoch, members, partitions, shard.log.tp.partition)
        group.handovers = None


def _stop(
    shard: GroupTable,
    group: ConsumerGroup,
    member: ConsumerMember,
    parts: Iterable[Part],
    at_ms: int,
) -> None:
    handovers_of(group).stop(member, group.partitions_of(parts, shard.image()), at_ms)
