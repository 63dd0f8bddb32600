"""The rebalances of a group with their causes, as `kcluster why group:NAME` shows them. No I/O.

The two rounds of a cooperative rebalance are one rebalance here, and so are all epochs through
which a group of the consumer protocol goes until each member has its partitions. Journals of older
releases have no `MemberTrace`, so their rebalances have only a cause and a duration.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final, Literal, NamedTuple

import msgspec

from kcluster.basics.partitions import NO_LEADER, OFFSETS_TOPIC, TopicPartition
from kcluster.basics.wording import duration_text, pluralize, printable
from kcluster.core import traces as t
from kcluster.core.group_event_texts import (
    describe_member_change,
    describe_moved_partitions,
    describe_share_epoch_cause,
    describe_unread_time,
)
from kcluster.observe.event_traces import trace_of
from kcluster.observe.partition_history import PartitionChange, explain_partitions
from kcluster.observe.process_causes import FormatTime
from kcluster.observe.redeliveries import LineKind, ReturnedRecords, returned_records
from kcluster.wire.bus.events import ClusterEvent, first_event_after_gap

TYPES: Final = frozenset({"group", "member", "share"})
"""The types of the events about groups."""

TOO_LATE: Final = frozenset(
    {
        t.MemberChangeKind.POLLED_TOO_LATE,
        t.MemberChangeKind.SESSION_EXPIRED,
        t.MemberChangeKind.ABSENT,
        t.MemberChangeKind.JOINED_TOO_LATE,
        t.MemberChangeKind.SYNCED_TOO_LATE,
        t.MemberChangeKind.GAVE_UP_TOO_LATE,
    }
)


class RebalanceStep(msgspec.Struct, frozen=True):
    at_ms: int
    """The wall-clock time of the step."""
    kind: str
    """One of `MemberChangeKind`; or, without a member: topics, coordinator, converted or other."""
    text: str
    member: str = ""
    member_id: str = ""
    detail: str = ""
    waited_ms: int = -1
    """The last four fields have the values of the trace `MemberChanged`."""


class PartitionMove(msgspec.Struct, frozen=True, kw_only=True):
    """Partitions have gone to another member. The fields are the same as in `PartitionsMoved`."""

    at_ms: int
    text: str
    from_member: str
    to_member: str
    topic: str
    partitions: list[int]
    count: int
    unread_ms: int


class GroupHistoryEntry(msgspec.Struct, kw_only=True):
    """One rebalance, or something that has happened to the group between two rebalances."""

    kind: Literal["rebalance", "epoch", "restart", "coordinator", "deleted"]
    """A static member restarts without a rebalance. A share group has epoch in place of
    rebalance, because no member stops reading."""
    at_ms: int
    ended_ms: int | None = None
    """The wall clock time of the end; None when no end is stored."""
    generation: int | None = None
    """The generation or group epoch that the rebalance has led to."""
    members: int | None = None
    steps: list[RebalanceStep] = []
    moves: list[PartitionMove] = []
    reading: dict[str, int] | None = None
    """The statistics of the `GroupSettled` event on how the rebalance paused consumption; None when
    they are not stored."""
    summary: list[str] = []
    """For how long nobody has read, in words."""

    @property
    def has_member_steps(self) -> bool:
        return any(step.member for step in self.steps)

    @property
    def is_unfinished(self) -> bool:
        return self.ended_ms is None and self.has_member_steps


class GroupHistory(msgspec.Struct, frozen=True):
    group: str
    is_whole: bool
    """Whether the journal still has its oldest events."""
    journal_begins_ms: int
    entries: list[GroupHistoryEntry]
    returned: list[ReturnedRecords] = []
    """The records that members of a share group have not accepted."""


def is_about_group(event: ClusterEvent, group: str) -> bool:
    return event.type in TYPES and event.fields.get("group") in (group, t.shorten_text(group))


def explain_group(
    events: Sequence[ClusterEvent], group: str, format_clock: FormatTime
) -> GroupHistory:
    """Build the history of a group's rebalances, with their causes. `events` are in journal
    order."""
    traced = [(event, trace_of(event)) for event in events if is_about_group(event, group)]
    places = [trace.offsets_partition for _, trace in traced if isinstance(trace, t.GroupSettled)]
    offsets_tp = TopicPartition(OFFSETS_TOPIC, places[-1]) if places else None
    led = explain_partitions(events, [offsets_tp], format_clock)[offsets_tp] if offsets_tp else None
    elections = [item for item in led.changes if item.kind == "leader"] if led else []
    traces = {event.seq: trace for event, trace in traced}
    builder = _GroupHistoryBuilder(
        [event for event in events if event.type == "topic"], format_clock
    )
    merged: Iterable[PartitionChange | ClusterEvent] = heapq.merge(
        elections, (event for event, _ in traced), key=attrgetter("at_ms")
    )
    for item in merged:
        if isinstance(item, PartitionChange):
            builder.on_coordinator_change(item)
        else:
            builder.apply(item, traces[item.seq])
    first = first_event_after_gap(events)
    if first:
        begins_ms = first.at_ms
    elif events:
        begins_ms = events[0].at_ms
    else:
        begins_ms = 0
    returned = returned_records(event for event, _ in traced)
    return GroupHistory(group, first is None, begins_ms, builder.entries, returned)


class _GroupHistoryBuilder:
    def __init__(self, topic_events: Sequence[ClusterEvent], format_clock: FormatTime) -> None:
        self.entries: list[GroupHistoryEntry] = []
        self._events_by_topic: defaultdict[str, list[ClusterEvent]] = defaultdict(list)
        """The events of each topic, sorted by the wall clock."""
        for event in sorted(topic_events, key=attrgetter("at_ms")):
            self._events_by_topic[event.topic].append(event)
        self._format_time = format_clock
        self._open: GroupHistoryEntry | None = None
        """The last rebalance, until its `GroupSettled` event. It may have an end time already,
        which the second round of a cooperative rebalance clears."""
        self._has_members = False
        self._settled_ms: int | None = None
        """When the group last settled with members. Partitions that came later are new to the
        group."""
        self._has_lost_times = False
        """Whether the open rebalance has begun at another group coordinator."""
        self._without_topic: set[RebalanceStep] = set()
        """The steps that say that topics have changed, but not which. A step that names the topic
        replaces them."""

    def apply(self, event: ClusterEvent, trace: object) -> None:
        at_ms = event.at_ms
        match trace:
            case t.MemberChanged(_, member, id, kind, detail, waited_ms):
                entry = self._get_or_start_rebalance(
                    at_ms, continues=kind == t.MemberChangeKind.GAVE_UP
                )
                if (
                    kind in (t.MemberChangeKind.WENT_AWAY, t.MemberChangeKind.CAME_BACK)
                    and not entry.steps
                ):
                    entry.kind = "restart"
                text = printable(describe_member_change(trace))
                entry.steps.append(
                    RebalanceStep(
                        at_ms=at_ms,
                        kind=kind,
                        text=text,
                        member=member,
                        member_id=id,
                        detail=detail,
                        waited_ms=waited_ms,
                    )
                )
            case t.GroupRebalancing(_, _, cause) | t.GroupEpoch(_, _, cause):
                self._on_rebalance_start(at_ms, cause, is_epoch=isinstance(trace, t.GroupEpoch))
            case t.GroupConverted(_, protocol):
                text = f"the group changed to the {protocol} protocol"
                self._get_or_start_rebalance(at_ms).steps.append(
                    RebalanceStep(at_ms, "converted", text)
                )
            case t.GroupAssigned(_, epoch, members):
                entry = self._get_or_start_rebalance(at_ms)
                entry.generation = epoch
                entry.members = members
            case t.GroupStable(_, generation, members):
                self._end_rebalance(at_ms, generation, members)
            case t.GroupGeneration(_, generation, 0):
                self._end_rebalance(at_ms, generation, 0)
            case t.PartitionsMoved():
                self._on_partitions_moved(at_ms, trace)
            case t.GroupSettled():
                self._on_group_settled(at_ms, trace)
            case t.ShareGroupChanged(_, epoch, members, member, kind):
                text = printable(describe_share_epoch_cause(trace))
                steps = [RebalanceStep(at_ms, kind or "topics", text, member)]
                self.entries.append(
                    GroupHistoryEntry(
                        kind="epoch",
                        at_ms=at_ms,
                        ended_ms=at_ms,
                        generation=epoch,
                        members=members,
                        steps=steps,
                    )
                )
            case t.GroupDeleted():
                self.entries.append(GroupHistoryEntry(kind="deleted", at_ms=at_ms, ended_ms=at_ms))
                self._open = None
                self._has_members = False

    def on_coordinator_change(self, change: PartitionChange) -> None:
        """Record that the group's partition of `__consumer_offsets` has a new leader."""
        what = f"broker {change.leader} was elected as the group coordinator"
        if change.leader == NO_LEADER:
            what = "there was no group coordinator"
        step = RebalanceStep(change.at_ms, "coordinator", ": ".join([what, *change.causes]))
        if self._open is not None and self._open.ended_ms is None:
            self._open.steps.append(step)
            self._has_lost_times = True
        elif self._has_members:
            entry = GroupHistoryEntry(
                kind="coordinator", at_ms=step.at_ms, ended_ms=step.at_ms, steps=[step]
            )
            self.entries.append(entry)

    def _get_or_start_rebalance(self, at_ms: int, *, continues: bool = False) -> GroupHistoryEntry:
        """Return the rebalance in progress, or start a rebalance.

        With `continues`, reopen the last rebalance even if it has ended."""
        if self._open is None or (self._open.ended_ms is not None and not continues):
            self._open = GroupHistoryEntry(kind="rebalance", at_ms=at_ms)
            self._has_lost_times = False
            self.entries.append(self._open)
        self._open.ended_ms = None
        return self._open

    def _on_rebalance_start(self, at_ms: int, cause: str, *, is_epoch: bool) -> None:
        if is_epoch and self._open is not None and not self._open.has_member_steps:
            self._open = None  # Older releases have not traced the end.
        entry = self._get_or_start_rebalance(at_ms)
        entry.kind = "rebalance"
        if cause == t.TOPICS_CHANGED:
            entry.steps.append(step := RebalanceStep(at_ms, "topics", cause))
            self._without_topic.add(step)
        elif cause and not entry.has_member_steps:
            entry.steps.append(RebalanceStep(at_ms, "other", printable(cause)))

    def _end_rebalance(self, at_ms: int, generation: int, members: int) -> GroupHistoryEntry:
        entry = self._get_or_start_rebalance(at_ms, continues=True)
        entry.ended_ms = at_ms
        entry.generation = generation
        entry.members = members
        self._has_members = members > 0
        return entry

    def _on_partitions_moved(self, at_ms: int, trace: t.PartitionsMoved) -> None:
        entry = self._open or self._get_or_start_rebalance(at_ms)
        entry.moves.append(
            PartitionMove(
                at_ms=at_ms,
                text=printable(describe_moved_partitions(trace)),
                from_member=trace.from_member,
                to_member=trace.to_member,
                topic=trace.of_topic,
                partitions=trace.partitions,
                count=trace.count,
                unread_ms=trace.unread_ms,
            )
        )
        if trace.from_member or self._settled_ms is None:
            return
        events = self._events_by_topic[trace.of_topic]
        first = bisect_right(events, self._settled_ms, key=attrgetter("at_ms"))
        end = bisect_right(events, at_ms, key=attrgetter("at_ms"))
        steps = dict.fromkeys(
            RebalanceStep(event.at_ms, "topics", f"topic {event.topic}: {event.text}")
            for event in events[first:end]
        )
        known = set(entry.steps)
        if added := [step for step in steps if step not in known]:
            others = [step for step in entry.steps if step not in self._without_topic]
            entry.steps = sorted([*reversed(added), *others], key=attrgetter("at_ms"))

    def _on_group_settled(self, at_ms: int, trace: t.GroupSettled) -> None:
        before = self.entries[-2] if len(self.entries) > 1 else None
        entry = self._end_rebalance(at_ms, trace.generation, trace.members)
        left_out = ("group", "generation", "members", "offsets_partition", "protocol_type")
        entry.reading = {
            name: getattr(trace, name) for name in trace.__struct_fields__ if name not in left_out
        }
        if count := trace.unlisted_changes:
            entry.summary.append(f"and {pluralize(count, 'more change')} of members")
        if count := trace.unlisted_partitions:
            entry.summary.append(f"and {pluralize(count, 'more partition')} moved")
        if before is not None and before.members == 0 and before.ended_ms and trace.partitions:
            empty = duration_text(max(0, entry.at_ms - before.ended_ms))
            entry.summary.append(f"nobody had read for {empty}: the group had no members")
        if trace.paused or trace.undisturbed or not trace.partitions:
            unread_time = describe_unread_time(trace)
            if self._has_lost_times:
                unread_time += ", counted from the change of the group coordinator"
            entry.summary.append(unread_time)
        self._open = None
        self._settled_ms = at_ms if trace.members else None


# --- words --------------------------------------------------------------------------------


class TextLine(NamedTuple):
    """One line of output about an entry of a group's history."""

    at_ms: int | None
    kind: LineKind
    text: str


def entry_lines(entry: GroupHistoryEntry) -> Iterator[TextLine]:
    """Yield the lines of output for an entry: a headline, and then its details in time order."""
    yield TextLine(entry.at_ms, "head", _entry_headline(entry))
    if entry.kind in ("coordinator", "epoch"):
        return  # The first line has their only step.
    steps = [
        TextLine(s.at_ms, "late" if s.kind in TOO_LATE else "step", s.text) for s in entry.steps
    ]
    moves = [TextLine(move.at_ms, "move", move.text) for move in entry.moves]
    yield from heapq.merge(steps, moves, key=attrgetter("at_ms"))
    yield from (TextLine(None, "summary", text) for text in entry.summary)


def _entry_headline(entry: GroupHistoryEntry) -> str:
    if entry.kind == "coordinator":
        return entry.steps[0].text
    if entry.kind == "epoch":
        members = pluralize(entry.members or 0, "member")
        return f"epoch {entry.generation}, {members}: {entry.steps[0].text}"
    if entry.kind == "deleted":
        return "the group was deleted"
    parts = ["restart without a rebalance" if entry.kind == "restart" else "rebalance"]
    if entry.is_unfinished:
        return f"{parts[0]}, not finished"
    if entry.generation is not None and entry.kind == "rebalance":
        parts[0] += f" to generation {entry.generation}"
    if entry.members is not None:
        parts.append(pluralize(entry.members, "member") if entry.members else "no members")
    if entry.ended_ms is not None:
        parts.append(f"took {duration_text(max(0, entry.ended_ms - entry.at_ms))}")
    return ", ".join(parts)
