"""Says in one sentence why a group is behind, and why members are idle."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kcluster.basics.group_members import CONNECT_GROUP_TEXT, member_name
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import deleted_unread_text, pluralize
from kcluster.client_core.group_descriptions import KNOWN_TYPES
from kcluster.client_core.group_lag import unknown_end_text
from kcluster.client_core.results import NOT_READY, GroupMember, Tasks
from kcluster.tui.groups.watch import GroupWatch, WatchedGroup
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import clean

LONG_REBALANCE_MS: Final = 10_000
"""A rebalance that lasts longer is reported as a rebalance that does not end. Kafka waits 3 s for
further members when a group is new (`group.initial.rebalance.delay.ms`)."""


def explain_lag(group: WatchedGroup, watch: GroupWatch) -> str:
    """Return why the group is behind: the first known cause that applies, with the most certain
    causes checked first. The records that its lag leaves out come before the cause. There is no
    cause while the rates are being measured."""
    if not group.history.is_current:
        return clean(watch.problem) or "its group coordinator does not respond"
    if group.is_connect_group and group.members:
        return CONNECT_GROUP_TEXT
    explain_stuck = _explain_stuck_records if group.is_share_group else _explain_stuck_members
    lag = group.history.group_lag
    cause = clean(
        _explain_no_leader(group, watch)
        or _explain_below_min_isr(group, watch)
        or lag.problem
        or _explain_streams_not_ready(group)
        or _explain_rebalance(group, watch)
        or _explain_markers(group)
        or _explain_no_members(group)
        or _explain_open_transaction(group, watch)
        or explain_stuck(group)
        or _explain_unassigned(group)
        or _explain_rates(group)
    )
    return "; ".join(filter(None, [lag.without_commit_text, cause]))


def _explain_no_leader(group: WatchedGroup, watch: GroupWatch) -> str | None:
    statuses = watch.partitions
    offline = [tp for tp in group.history.partitions if tp in statuses and statuses[tp].is_offline]
    if not offline:
        return None
    verb = "has" if len(offline) == 1 else "have"
    return f"{format_partitions(offline)} {verb} no leader, so nobody can read there"


def _explain_below_min_isr(group: WatchedGroup, watch: GroupWatch) -> str | None:
    """Name the partitions whose leader reports no end offset while the ISR is too small."""
    unreported = [tp for tp in group.history.partitions if tp in watch.unreported_ends]
    below = [
        tp for tp in unreported if tp in watch.partitions and watch.partitions[tp].is_below_min_isr
    ]
    if not below:
        return None
    return f"{unknown_end_text(below)}, where the ISR is below min.insync.replicas"


def _explain_streams_not_ready(group: WatchedGroup) -> str | None:
    """Explain that the topology of a streams group cannot be set up (KIP-1071), or return None."""
    if group.described is None or not group.described.why_not_ready:
        return "it is not ready" if group.state == NOT_READY else None
    return f"it is not ready: {group.described.why_not_ready}"


def _explain_rebalance(group: WatchedGroup, watch: GroupWatch) -> str | None:
    since_ms = group.rebalances_since_ms
    if since_ms is None:
        return None
    lasts_ms = watch.now_ms - since_ms
    if lasts_ms < LONG_REBALANCE_MS:
        return "it rebalances: its partitions are being assigned anew"
    cause = "a member has not joined again yet"
    for member in group.members:
        if member.epoch is not None and not member.is_reconciled:
            cause = f"{member_label(member)} has not given up or taken over its partitions yet"
            break
    return f"it has been rebalancing for {lasts_ms // 1000} s: {cause}"


def _explain_markers(group: WatchedGroup) -> str | None:
    if not group.history.has_only_markers_left:
        return None
    return "its lag is only transaction markers, which no consumer gets"


def _explain_no_members(group: WatchedGroup) -> str | None:
    if group.described is None or group.members:
        return None
    return "it has no members, so nobody reads" if group.history.lag else "it has no members now"


def _explain_open_transaction(group: WatchedGroup, watch: GroupWatch) -> str | None:
    """Name a partition in which the group has read up to the first open transaction, or return
    None."""
    for tp, at in group.history.committed.items():
        status = watch.partitions.get(tp)
        if status is None or status.held_back is None or at != status.last_stable_offset:
            continue
        id = status.held_back.transactional_id
        blocker = "an open transaction" if id is None else f"the open transaction of {id}"
        return f"in {tp} it has read up to {blocker}; with read_committed, it waits for its end"
    return None


def _explain_stuck_members(group: WatchedGroup) -> str | None:
    """Name the members that commit nothing although there are records to read, or return None."""
    history = group.history
    stopped = []
    moving = False
    for member in group.members:
        stuck = [tp for tp in member.partitions if history.samples and history.is_stuck(tp)]
        if stuck and not any(map(history.has_records_in, set(member.partitions).difference(stuck))):
            stopped.append((member, stuck))
        elif not moving and any(history.read_rate(tp) for tp in member.partitions):
            moving = True
    if not stopped:
        return None
    seconds = history.sampled_ms // 1000
    if not moving:
        return f"its members have committed nothing for {seconds} s"
    member, stuck = stopped[0]
    more = f" and {len(stopped) - 1} more" if len(stopped) > 1 else ""
    verb = "have" if more else "has"
    evidence = f"{format_partitions(stuck)} did not move for {seconds} s, while others did"
    return f"{member_label(member)}{more} {verb} stopped reading: {evidence}"


def _explain_stuck_records(group: WatchedGroup) -> str | None:
    """Describe the records that keep the start offsets of a share group from moving, or return
    None."""
    from kcluster.observe.in_flight_records import (  # noqa: PLC0415 - few have any
        describe_lock_limit_reached,
        describe_most_redelivered,
    )

    states = group.in_flight.values()
    history = group.history
    reasons = describe_most_redelivered(states), describe_lock_limit_reached(states)
    if any(reasons):
        return "; ".join(filter(None, reasons))
    stuck = [tp for tp in sorted(group.owners()) if history.samples and history.is_stuck(tp)]
    if not stuck:
        return None
    partitions = format_partitions(stuck)
    seconds = history.sampled_ms // 1000
    return f"the first unfinished record of {partitions} was not accepted for {seconds} s"


def _explain_unassigned(group: WatchedGroup) -> str | None:
    """Name the partitions with lag that no member reads, for example after a change of the
    subscription, or return None."""
    if group.listing.type not in KNOWN_TYPES:
        return None
    owners = group.owners()
    free = [tp for tp in group.partitions if tp not in owners and group.history.lag_of(tp)]
    if not free:
        return None
    lag = figures.short_count(sum(group.history.lag_of(tp) or 0 for tp in free))
    verb = "has" if len(free) == 1 else "have"
    return f"{format_partitions(free)} {verb} no member, which is {lag} of its lag"


def _explain_rates(group: WatchedGroup) -> str:
    history = group.history
    if not history.has_enough_samples:
        return ""
    read = history.read_per_s or 0.0
    written_per_s = history.written_per_s or 0.0
    if not read and not written_per_s:
        return "producers write nothing"
    read_text = format_record_rate(read)
    written_text = format_record_rate(written_per_s)
    rates = f"it reads {read_text}, and producers write {written_text}"
    if not history.is_growing:
        return rates
    working = sum(1 for member in group.members if member.partitions)
    partitions = sum(len(member.partitions) for member in group.members)
    tasks = sum(len(member.tasks.active) for member in group.members if member.tasks)
    # A task reads a partition of several topics, and cannot be split.
    count, unit = (tasks, "task") if tasks else (partitions, "partition")
    if group.is_share_group:
        advice = "more members can help, also more than there are partitions"
    elif working < count:
        advice = f"more members can help: {pluralize(working, 'member')} for {count} {unit}s"
    else:
        advice = f"more members cannot help: each {unit} has one"
    return f"{rates}; {advice}"


def explain_deleted_unread(group: WatchedGroup) -> str:
    """Say how many records retention or `topic trim` deleted before the group read them. Return ""
    if there are none."""
    if not (counts := group.history.deleted_unread_counts):
        return ""
    return f"{deleted_unread_text(sum(counts.values()))}: {format_partitions(sorted(counts))}"


def is_idle(member: GroupMember) -> bool:
    """Return whether a member has neither partitions nor tasks. A member of a streams group that
    has only standby tasks is not idle."""
    return not member.partitions and member.tasks in (None, Tasks())


def explain_idle_members(group: WatchedGroup) -> str:
    """Say why some members have no partitions. Return "" if all have some."""
    if group.is_connect_group:
        return ""
    members = group.members
    without = sum(1 for member in members if is_idle(member))
    if not without or group.rebalances_since_ms is not None or group.state == NOT_READY:
        return ""
    assigned = sum(len(member.partitions) for member in members)
    members_have = f"{without} of {len(members)} members {'has' if without == 1 else 'have'}"
    if members[0].tasks is not None:
        return f"{members_have} no task"
    if assigned == len(members) - without:
        return f"{pluralize(assigned, 'partition')}, so {members_have} none"
    return f"{members_have} no partition"


# --- words --------------------------------------------------------------------------------


def member_label(member: GroupMember) -> str:
    return clean(member_name(member.member, member.client_id, member.instance_id))


def format_partitions(partitions: Iterable[TopicPartition]) -> str:
    """Format partitions as "orders-0", "orders-0 and orders-1" or "orders-0 and 3 more"."""
    partition_list = list(partitions)
    if len(partition_list) <= 2:
        return " and ".join(map(str, partition_list))
    return f"{partition_list[0]} and {len(partition_list) - 1} more"


def format_record_rate(rate: float) -> str:
    """Format a rate, such as "12 records/s", "9.1k records/s" or "0.4 records/s"."""
    text = f"{rate:.1f}" if 0 < rate < 9.95 else figures.short_count(round(rate))
    return f"{text.removesuffix('.0')} records/s"
