"""Tells `RebalanceTracker` when the members of a classic group stop and resume reading.

    eager protocol         A member gives up all its partitions before it joins again.
    cooperative protocol   It goes on reading those that its subscription names as owned. It gives
                           up those that its next assignment lacks, and joins once more (KIP-429).

The assignments are decoded only for these traces. Assignments that cannot be decoded count as
empty.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.groups.group import ClassicGroup, ClassicMember, Protocols
from kcluster.core.coordinators.groups.rebalance_tracking import classify_leave, rebalance_tracker
from kcluster.core.traces import MemberChangeKind
from kcluster.core.turn import Turn
from kcluster.errors import RemoteProtocolError
from kcluster.wire import consumer_protocol

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.table import GroupTable


EAGER: Final = frozenset({"range", "roundrobin", "sticky"})
"""With these assignors, members give up all partitions, whichever they name as owned."""


def trace_join(member: ClassicMember, turn: Turn) -> None:
    rebalance_tracker(member.group).trace_change(turn, member, MemberChangeKind.JOINED)
    member.reads = set()
    member.heard_ms = turn.now_ms


def trace_rejoin(member: ClassicMember, protocols: Protocols, reason: str, turn: Turn) -> None:
    """Trace why a member joins again, and which partitions it stops reading.

    Call this before the member gets its new `protocols`. `reason` is the reason in the member's
    request (KIP-800)."""
    group = member.group
    tracker = rebalance_tracker(group)
    old_metadata = member.metadata(group.protocol)
    new_metadata = next((data for name, data in protocols if name == group.protocol), old_metadata)
    topics_in = partial(_decode_or_empty, group, consumer_protocol.subscribed_topics)
    if new_metadata != old_metadata and topics_in(new_metadata) != topics_in(old_metadata):
        topics = ", ".join(sorted(topics_in(new_metadata)))
        tracker.trace_change(turn, member, MemberChangeKind.SUBSCRIBED, topics)
    elif group.is_stable and tracker.has_revoked_partitions(member):
        tracker.trace_change(turn, member, MemberChangeKind.GAVE_UP)
    elif group.may_rebalance:
        tracker.trace_change(turn, member, MemberChangeKind.JOINED_AGAIN, reason)
    is_eager = group.protocol in EAGER
    owned = set() if is_eager else _decode_or_empty(group, _owned_partitions, new_metadata)
    _record_reading_stopped(member, turn.now_ms, owned)


def trace_static_rejoin(member: ClassicMember, turn: Turn) -> None:
    """Trace that a static member has restarted. Call this before its session is renewed."""
    waited_ms = turn.now_ms - member.heard_ms
    tracker = rebalance_tracker(member.group)
    tracker.trace_change(turn, member, MemberChangeKind.CAME_BACK, "", waited_ms)
    _record_reading_stopped(member, member.heard_ms)
    member.is_absent = False


def trace_absent_static_member(member: ClassicMember, waited_ms: int, turn: Turn) -> None:
    """Trace that a static member stays in the group, although it has not joined again."""
    rebalance_tracker(member.group).trace_change(
        turn, member, MemberChangeKind.ABSENT, "", waited_ms
    )
    _record_reading_stopped(member, min(member.heard_ms, turn.now_ms - waited_ms))


def trace_removal(
    member: ClassicMember, kind: str, turn: Turn, reason: str = "", waited_ms: int = -1
) -> None:
    """Trace that a member has left or was removed. `waited_ms` is the timeout that it has missed,
    unless that is its session timeout."""
    if kind == MemberChangeKind.SESSION_EXPIRED:
        waited_ms = turn.now_ms - member.heard_ms
    elif kind == MemberChangeKind.LEFT:
        kind, reason = classify_leave(reason)
        if kind == MemberChangeKind.POLLED_TOO_LATE:
            waited_ms = member.rebalance_timeout_ms
    rebalance_tracker(member.group).trace_change(turn, member, kind, reason, waited_ms)
    until_ms = turn.now_ms if waited_ms < 0 else min(member.heard_ms, turn.now_ms - waited_ms)
    _record_reading_stopped(member, until_ms)


def trace_assignment(table: GroupTable, group: ClassicGroup, turn: Turn) -> None:
    """Trace the new assignment of a group that has become stable or empty. Its rebalance ends,
    unless partitions still wait for a second round of the cooperative protocol, or for an absent
    member."""
    tracker = rebalance_tracker(group)
    count = 0
    is_over = True
    gains = []
    for member in group.members.values():
        assigned = _assigned_partitions(member)
        count += len(assigned)
        if member.is_absent:
            is_over = False
            continue
        if member.reads is not None:
            if lost := member.reads - assigned:
                tracker.record_revoked(member, lost, turn.now_ms)
                is_over = False
            gains.append((member, assigned - member.reads))
            member.reads = None
    for member, gained in gains:
        tracker.record_assigned(turn, member, gained)
    if is_over:
        tracker.trace_end(
            turn,
            group.generation,
            members=len(group.members),
            partitions=count,
            offsets_partition=table.log.tp.partition,
            protocol_type=group.protocol_type,
        )
        group.rebalance_tracker = None


def _record_reading_stopped(
    member: ClassicMember, at_ms: int, kept_partitions: Iterable[TopicPartition] = ()
) -> None:
    """Record that the member stopped reading its partitions at `at_ms`, except those in
    `kept_partitions`."""
    reads = _assigned_partitions(member) if member.reads is None else member.reads
    member.reads = reads.intersection(kept_partitions)
    rebalance_tracker(member.group).record_revoked(member, reads - member.reads, at_ms)


def _assigned_partitions(member: ClassicMember) -> set[TopicPartition]:
    return _decode_or_empty(member.group, consumer_protocol.decode_assignment, member.assignment)


def _owned_partitions(subscription: bytes) -> list[TopicPartition]:
    return consumer_protocol.decode_subscription(subscription).owned


def _decode_or_empty[T](
    group: ClassicGroup, decode: Callable[[bytes], list[T]], data: bytes
) -> set[T]:
    if group.protocol_type != consumer_protocol.PROTOCOL_TYPE:
        return set()
    try:
        return set(decode(data))
    except RemoteProtocolError:
        return set()
