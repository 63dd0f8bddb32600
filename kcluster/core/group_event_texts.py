"""Puts the traces about groups and their members into words, for events and for `kcluster why`."""

from __future__ import annotations

from kcluster.basics.group_members import CONNECT_GROUP_TEXT, CONNECT_PROTOCOL_TYPE
from kcluster.basics.wording import consecutive_ranges, duration_text, pluralize
from kcluster.core import traces as t

MAYBE_MORE = "there may be more: when many records come back, brokers report only some of them"

MEMBER_CHANGES = {
    t.MemberChangeKind.JOINED: "joined",
    t.MemberChangeKind.JOINED_AGAIN: "asked for a rebalance",
    t.MemberChangeKind.SUBSCRIBED: "changed its subscription",
    t.MemberChangeKind.GAVE_UP: "gave up partitions, which began the second round",
    t.MemberChangeKind.LEFT: "left",
    t.MemberChangeKind.EVICTED: "was evicted by an admin client",
    t.MemberChangeKind.POLLED_TOO_LATE: "left after {} without a poll (max.poll.interval.ms)",
    t.MemberChangeKind.SESSION_EXPIRED: (
        "was removed after {} without a heartbeat (session timeout)"
    ),
    t.MemberChangeKind.JOINED_TOO_LATE: (
        "was removed: it did not join again in {} (rebalance timeout)"
    ),
    t.MemberChangeKind.SYNCED_TOO_LATE: (
        "was removed: it did not ask for its assignment in {} (rebalance timeout)"
    ),
    t.MemberChangeKind.GAVE_UP_TOO_LATE: (
        "was removed: it did not give up partitions in {} (rebalance timeout)"
    ),
    t.MemberChangeKind.NO_ROOM: "was removed: the group has too many members (group.max.size)",
    t.MemberChangeKind.WENT_AWAY: "left, and keeps its partitions as a static member",
    t.MemberChangeKind.ABSENT: (
        "did not join again in {} (rebalance timeout), and gets partitions as a static member"
    ),
    t.MemberChangeKind.CAME_BACK: "came back as a static member",
}
"""The text for each `change` of a trace. The trace's `waited_ms` takes the place of the braces."""

SHARE_CHANGES = MEMBER_CHANGES | {
    t.MemberChangeKind.SESSION_EXPIRED: "was removed: it sent no heartbeat (session timeout)"
}
"""The text for each `change` of a share group's trace, which has no `waited_ms`."""

RETURNS = {
    t.ShareReleaseCause.RELEASED: "released by {}",
    t.ShareReleaseCause.REJECTED: "rejected by {}",
    t.ShareReleaseCause.LOCK_EXPIRED: "the lock of {} expired",
    t.ShareReleaseCause.SESSION_ENDED: "{} closed or lost its connection",
}
"""The text for each `cause` of `RecordsReturned`. The member takes the place of the braces."""

RANGES_SHOWN = 8
"""How many ranges of partitions a text names. The other partitions are counted."""


def describe_group_trace(trace: t.Trace) -> tuple[str, str] | None:
    """The part of `describe_trace` that is about groups."""
    match trace:
        case t.GroupsLoaded(partition=partition, groups=groups, took_ms=took):
            if not groups:
                return None
            loaded = pluralize(groups, "group")
            return "group", f"{loaded} loaded from partition {partition} in {took} ms"
        case t.GroupRebalancing(group=group, generation=generation, cause=cause):
            return "group", f"{group} rebalances after generation {generation}: {cause}"
        case t.GroupGeneration(
            group=group, generation=generation, members=members, protocol=protocol
        ):
            assignor = f", assignor {protocol}" if protocol else ""
            joined = pluralize(members, "member")
            return "group", f"{group} generation {generation}: {joined}{assignor}"
        case t.GroupStable(group=group, generation=generation, members=members):
            joined = pluralize(members, "member")
            return "group", f"{group} stable in generation {generation}, {joined}"
        case t.GroupEpoch(group=group, epoch=epoch, cause=cause):
            return "group", f"{group} starts epoch {epoch}{': ' if cause else ''}{cause}"
        case t.GroupAssigned(group=group, epoch=epoch, members=members, assignor=assignor):
            joined = pluralize(members, "member")
            return "group", f"{group} assigned in epoch {epoch}: {joined}, assignor {assignor}"
        case t.MemberChanged(group=group):
            return "member", f"{group}: {describe_member_change(trace)}"
        case t.PartitionsMoved(group=group):
            return "member", f"{group}: {describe_moved_partitions(trace)}"
        case t.GroupSettled(group=group):
            return "member", f"{group} has rebalanced: {describe_unread_time(trace)}"
        case t.GroupConverted(group=group, protocol=protocol, members=members):
            joined = pluralize(members, "member")
            return "group", f"{group} now uses the {protocol} protocol, {joined}"
        case t.ShareGroupChanged(group=group, epoch=epoch, members=members):
            joined = pluralize(members, "member")
            change = describe_share_epoch_cause(trace)
            return "group", f"{group} starts epoch {epoch}, {joined}: {change}"
        case t.RecordsReturned(group=group, delivery_count=count, delivery_limit=limit):
            outcome = "archived" if trace.is_archived else "came back"
            what = f"{format_offset_range(trace.first_offset, trace.last_offset)} {outcome}"
            why = describe_release_cause(trace.cause, trace.member)
            return "share", f"{group}: {what} after delivery {count} of {limit}: {why}"
        case t.DeadLettersWritten(group=group):
            return "share", f"{group}: archived {describe_dead_letters(trace)}"
        case t.GroupDeleted(group=group):
            return "group", f"{group} deleted"
        case t.OffsetsExpired(group=group, count=count):
            return "group", f"{pluralize(count, 'offset')} of {group} expired"
    return None


def format_range(first: int, last: int) -> str:
    """Format a range of numbers, as in "7" or "7..12". Both ends are inclusive."""
    return f"{first}..{last}" if first < last else str(first)


def format_offset_range(first: int, last: int) -> str:
    return f"{'offsets' if first < last else 'offset'} {format_range(first, last)}"


def describe_share_epoch_cause(trace: t.ShareGroupChanged) -> str:
    """Describe what has caused a new epoch of a share group."""
    if not trace.member:
        return "its partitions have changed"
    return f"{trace.member} {SHARE_CHANGES.get(trace.change, 'changed')}"


def describe_release_cause(cause: str, member: str) -> str:
    """Describe why a member of a share group no longer holds records."""
    return RETURNS.get(cause, "not accepted by {}").format(member)


def describe_dead_letters(trace: t.DeadLettersWritten) -> str:
    """Describe to which dead-letter topic and offsets a share group wrote archived records, or why
    it failed."""
    offsets_text = format_offset_range(trace.first_offset, trace.last_offset)
    if trace.failure:
        return f"{offsets_text} not written to {trace.to_topic or 'a topic'}: {trace.failure}"
    last = trace.to_offset + trace.last_offset - trace.first_offset
    where = f"{trace.to_topic}-{trace.to_partition} {format_offset_range(trace.to_offset, last)}"
    return f"{offsets_text} written to {where}"


def describe_member_change(trace: t.MemberChanged) -> str:
    description = MEMBER_CHANGES.get(trace.change, "changed").format(duration_text(trace.waited_ms))
    if trace.change == t.MemberChangeKind.SUBSCRIBED:
        description += f" to {trace.detail or 'no topics'}"
    elif trace.detail and trace.change != t.MemberChangeKind.POLLED_TOO_LATE:
        description += f', saying "{trace.detail}"'
    elif trace.change == t.MemberChangeKind.LEFT:
        # librdkafka and kafka-python give no reason, and the consumer protocol has no field for it.
        description += " without a reason (closed, unsubscribed, or exceeded max.poll.interval.ms)"
    return f"{trace.member} {description}"


def describe_moved_partitions(trace: t.PartitionsMoved) -> str:
    """Describe how partitions moved between group members, as in "orders-0..2,5 went from a to b,
    unread for 12 ms"."""
    ranges = consecutive_ranges(trace.partitions)[:RANGES_SHOWN]
    numbers = ",".join(format_range(low, high) for low, high in ranges)
    partitions_text = f"{trace.of_topic}-{numbers}"
    if more := trace.count - sum(high - low + 1 for low, high in ranges):
        partitions_text += f" and {more:,} more"
    if not trace.from_member:
        return f"{partitions_text} went to {trace.to_member}"
    if not trace.to_member:
        return f"{partitions_text} went from {trace.from_member} to no member"
    unread = duration_text(trace.unread_ms)
    return (
        f"{partitions_text} went from {trace.from_member} to {trace.to_member}, unread for {unread}"
    )


def describe_unread_time(trace: t.GroupSettled) -> str:
    """Describe how many partitions went unread during a rebalance, and for how long."""
    if trace.protocol_type == CONNECT_PROTOCOL_TYPE:
        return CONNECT_GROUP_TEXT if trace.members else "no worker of Kafka Connect is left"
    if not trace.partitions:
        return "no member has a partition" if trace.members else "nobody reads from then on"
    if not trace.paused:
        return "no member had to stop reading"
    shortest = duration_text(trace.shortest_pause_ms)
    longest = duration_text(trace.longest_pause_ms)
    time = longest if shortest == longest else f"{shortest} to {longest}"
    partitions_text = f"{trace.paused:,} of {pluralize(trace.partitions, 'partition')}"
    if trace.paused == trace.partitions:
        partitions_text = (
            f"all {trace.paused:,} partitions" if trace.paused > 1 else "the only partition"
        )
    rest = f"; {trace.undisturbed:,} had no pause" if trace.undisturbed else ""
    return f"{partitions_text} went unread for {time}{rest}"
