"""A step of a lesson waits for these conditions. `docs/internals/lessons.md` lists their fields.

    { event = "IsrShrunk", topic = "learn-isr" }      something that happened
    { topic = "learn-first", new_records = 1 }        a state of a topic
    { group = "learn-slow", lag_at_least = 1000 }     a state of a consumer group
    { brokers_down = 2 }                              a state of the cluster
    { ran = "consume learn-first" }                   a command that the lesson's key x has run
    { did = "page", about = "Groups" }                something that was done in the TUI

A state counts only when it was different at some time since the lesson asked for it. With
`also_before = true`, it counts in the first view of the cluster that arrives after that.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, get_args

import msgspec

from kcluster.basics.partitions import NO_LEADER
from kcluster.client_core.group_lag import group_lag
from kcluster.client_core.results import Group
from kcluster.core import traces
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.wire.bus.events import ClusterEvent

RawCondition = dict[str, str | int | bool]
"""A condition as it is written in the file."""

AT_LEAST: Final = "_at_least"

EVENT_FIELDS: Final = ("topic", "partition", "broker", "type")
"""The fields that every event may have."""

SUPERVISOR_EVENTS: Final = {
    "Started": (), "Ready": (), "Died": (), "Signalled": ("signal",), "Asked": (),
    "Paused": ("for_ms",), "Resumed": (), "PowerLost": (),
}  # fmt: skip
"""The supervisor's events that a lesson may name, with the fields that it may use."""

EVENTS: Final[Mapping[str, tuple[str, ...]]] = {
    **{trace.__name__: trace.__struct_fields__ for trace in get_args(traces.AnyTrace)},
    **SUPERVISOR_EVENTS,
}
"""The events that a condition may name, with their fields."""


# --- what conditions look at ----------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The last known state of the cluster."""

    snapshot: ClusterSnapshot | None = None
    groups: Mapping[str, Group] | None = None
    """The consumer groups by name; None while nobody has asked for them."""

    def partitions(self, topic: str, partition: int = -1) -> list[PartitionStatus]:
        """The partitions of a topic, or one of them."""
        parts = self.snapshot.partitions if self.snapshot is not None else []
        return [part for part in parts if part.topic == topic and partition in (-1, part.partition)]


@dataclass(frozen=True, slots=True)
class CommandOutput:
    """A line that a command of the lesson has printed."""

    command: str
    line: str
    is_note: bool = False
    """Whether the line was printed on standard error."""


@dataclass(frozen=True, slots=True)
class CommandExited:
    """A command of the lesson has exited."""

    command: str
    exit_code: int
    lost: int | None = None
    """The number of lost records, if the command was a load that has reached its verdict."""


@dataclass(frozen=True, slots=True)
class LearnerAction:
    """The learner has pressed a key in the TUI."""

    action: str
    """What the key means, such as kill; `page` for the letter of a page in the bar."""
    page: str
    """The name of the page on which it was pressed."""
    about: str
    """What it was about, such as a broker, or the page that it opened."""


Happening = ClusterEvent | CommandOutput | CommandExited | LearnerAction
Figures = dict[str, str | int | bool | list[int]]


def command_starts_with(command: str, words: str) -> bool:
    """Whether a command begins with these words. A leading pipe such as `seq 3 |` is ignored."""
    return f"{command.rpartition(' | ')[2]} ".startswith(f"{words} ")


# --- the kinds of conditions ----------------------------------------------------------------


class EventCondition(msgspec.Struct, frozen=True):
    event: str
    wanted: dict[str, str | int | bool]

    def match_event(self, event: Happening) -> Figures | None:
        """Return the event's fields as values for the lesson's texts, or None if it does not
        match."""
        if not isinstance(event, ClusterEvent) or event.event != self.event:
            return None
        common = {name: getattr(event, name) for name in EVENT_FIELDS}
        values: Figures = {**event.fields, **common}
        if not all(_field_matches(values, name, value) for name, value in self.wanted.items()):
            return None
        return {f"{self.event}.{name}": value for name, value in values.items()}


def _field_matches(values: Figures, name: str, expected: str | int | bool) -> bool:
    if name.endswith(AT_LEAST):
        value = values.get(name.removesuffix(AT_LEAST))
        return isinstance(value, int) and isinstance(expected, int) and value >= expected
    return values.get(name) == expected


class CommandCondition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    ran: str
    """The first words of the command."""
    says: str = ""
    """What the command has to print, such as "holds offset {held}"; the word in braces stands for
    any word, which texts can then show."""
    lost_as: str = ""
    """If set, the command is a load that has to reach its verdict, and texts can show the number of
    lost records under this name. Without `lost_as` and `says`, the command has to end without an
    error."""

    def validate_output_pattern(self) -> None:
        """Raise ValueError if the placeholders in `says` do not make a valid search pattern."""
        try:
            re.compile(_output_pattern(self.says))
        except re.error:
            why = "a name in braces must begin with a letter, and occur only once"
            raise ValueError(f"{self.says!r}: {why}") from None

    def match_event(self, event: Happening) -> Figures | None:
        if not isinstance(event, CommandOutput | CommandExited):
            return None
        if not command_starts_with(event.command, self.ran):
            return None
        if isinstance(event, CommandOutput):
            match = self.says and re.search(_output_pattern(self.says), event.line)
            return dict(match.groupdict()) if match else None
        if self.lost_as:
            return None if event.lost is None else {self.lost_as: event.lost}
        return None if self.says or event.exit_code else {}


def _output_pattern(template: str) -> str:
    """A regular expression for a text in which names in braces stand for words."""
    parts = re.split(r"\{(\w+)\}", template)
    return "".join(
        f"(?P<{part}>\\S+)" if place % 2 else re.escape(part) for place, part in enumerate(parts)
    )


class KeyPressCondition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    did: str
    page: str = ""
    about: str = ""
    """If `page` is empty, any page counts. If `about` is empty, any subject counts."""

    def match_event(self, event: Happening) -> Figures | None:
        if not isinstance(event, LearnerAction) or event.action != self.did:
            return None
        is_match = self.page in ("", event.page) and self.about in ("", event.about)
        return {} if is_match else None


class TopicCondition(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    topic: str
    partition: int = -1
    """Only this partition counts; by default all of the topic."""
    new_records: int = 0
    """At least so many records were written since the lesson asked."""
    records_at_most: int | None = None
    """The topic has no more records than this."""
    partitions: int = 0
    in_sync: int = 0
    """Each partition has exactly so many in-sync replicas."""
    has_leader: bool | None = None
    unconfirmed: int = 0
    """At least so many records are above the high watermark."""
    open_transaction: bool | None = None
    also_before: bool = False

    def holds(self, now: ClusterView, before: ClusterView) -> bool:
        parts = now.partitions(self.topic, self.partition)
        end = sum(map(log_end, parts))
        written = end - sum(map(log_end, before.partitions(self.topic, self.partition)))
        records = end - sum(part.leader_replica.log_start or 0 for part in parts)
        above_watermark = end - sum(map(high_watermark, parts))
        return (
            bool(parts)
            and (not self.new_records or written >= self.new_records)
            and (self.records_at_most is None or records <= self.records_at_most)
            and self.partitions in (0, len(parts))
            and all(self.in_sync in (0, len(part.isr)) for part in parts)
            and all(self.has_leader in (None, part.leader != NO_LEADER) for part in parts)
            and self.open_transaction in (None, any(map(_has_open_transaction, parts)))
            and (not self.unconfirmed or above_watermark >= self.unconfirmed)
        )

    def new_record_placeholders(self, now: ClusterView, before: ClusterView) -> Figures:
        """Return how many records were written, and to which partitions, if the condition has
        `new_records`."""
        if not self.new_records:
            return {}
        log_ends = {part.partition: log_end(part) for part in before.partitions(self.topic)}
        new = {
            f"{part.topic}-{part.partition}": log_end(part) - log_ends.get(part.partition, 0)
            for part in now.partitions(self.topic)
        }
        written_to = ", ".join(name for name, records in new.items() if records)
        return {"written": sum(new.values()), "written_to": written_to}


def log_end(partition: PartitionStatus) -> int:
    """The log end offset of the leader."""
    return partition.leader_replica.log_end or 0


def _has_open_transaction(partition: PartitionStatus) -> bool:
    stable = partition.last_stable_offset
    return stable is not None and stable < high_watermark(partition)


def high_watermark(partition: PartitionStatus) -> int:
    """The high watermark that the leader knows."""
    return partition.leader_replica.high_watermark or 0


class GroupCondition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    group: str
    members: int | None = None
    idle: int | None = None
    """So many members have no partition."""
    lag_at_least: int | None = None
    lag_at_most: int | None = None
    also_before: bool = False

    def holds(self, now: ClusterView, before: ClusterView) -> bool:
        group = (now.groups or {}).get(self.group)
        if group is None:
            return False
        lag = lag_of(group)
        return (
            self.members in (None, len(group.members))
            and self.idle in (None, count_idle_members(group))
            and (self.lag_at_least is None or (lag is not None and lag >= self.lag_at_least))
            and (self.lag_at_most is None or (lag is not None and lag <= self.lag_at_most))
        )


def lag_of(group: Group) -> int | None:
    """Return the lag of the group, or None unless it is complete."""
    lag = group_lag(group.partitions)
    return lag.total if lag.is_complete else None


def count_idle_members(group: Group) -> int:
    return sum(not member.partitions for member in group.members)


class BrokersDownCondition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    brokers_down: int
    """The number of brokers that must be stopped or paused."""
    also_before: bool = False

    def holds(self, now: ClusterView, before: ClusterView) -> bool:
        if now.snapshot is None:
            return False
        down = [broker for broker in now.snapshot.brokers if broker.state != "running"]
        return len(down) == self.brokers_down


HappeningCondition = EventCondition | CommandCondition | KeyPressCondition
StateCondition = TopicCondition | GroupCondition | BrokersDownCondition
Condition = HappeningCondition | StateCondition

KINDS: Final[Mapping[str, type[Condition]]] = {
    "event": EventCondition,
    "ran": CommandCondition,
    "did": KeyPressCondition,
    "group": GroupCondition,
    "topic": TopicCondition,
    "brokers_down": BrokersDownCondition,
}
"""The class of each kind of condition, by the field that marks the kind. If a condition has several
of these fields, the first field in this table counts."""


def parse_condition(raw: RawCondition) -> Condition:
    """Parse a condition of a lesson's file.

    Raises ValueError or msgspec.ValidationError if it has a mistake.
    """
    kind = next((name for name in KINDS if name in raw), "")
    if not kind:
        raise ValueError(f"a condition has one of the fields {', '.join(KINDS)}")
    if kind != "event":
        condition = msgspec.convert(raw, KINDS[kind])
        if isinstance(condition, CommandCondition):
            condition.validate_output_pattern()
        return condition
    name = raw["event"]
    if not isinstance(name, str) or name not in EVENTS:
        raise ValueError(f"there is no event {name!r}; there are {', '.join(sorted(EVENTS))}")
    expected_fields = {field: value for field, value in raw.items() if field != "event"}
    allowed = list(dict.fromkeys((*EVENT_FIELDS, *EVENTS[name])))
    for key in expected_fields:
        if key.removesuffix(AT_LEAST) not in allowed:
            raise ValueError(f"{name} has no field {key!r}; it has {', '.join(allowed)}")
    return EventCondition(name, expected_fields)


# --- waiting --------------------------------------------------------------------------------


def _part_read_by(condition: StateCondition, view: ClusterView) -> object:
    return view.groups if isinstance(condition, GroupCondition) else view.snapshot


def without_outdated_snapshot(view: ClusterView, figures: Figures) -> ClusterView:
    """Return the view, but without its snapshot if that lacks the last election that a step has
    waited for. Events come from the supervisor and leaders from the coordinator, so even a snapshot
    that arrives after an event can show the state before it."""
    match [figures.get(f"Elected.{name}") for name in ("topic", "partition", "leader_epoch")]:
        case [str(topic), int(index), int(leader_epoch)]:
            if any(part.leader_epoch < leader_epoch for part in view.partitions(topic, index)):
                return replace(view, snapshot=None)
    return view


@dataclass(slots=True)
class ConditionTracker:
    """Waits for the conditions of one step, which have to come true one after the other."""

    conditions: Sequence[Condition]
    before: ClusterView
    """The state when the lesson asked."""
    asked_ns: int
    """When the step began, by CLOCK_MONOTONIC. Older events do not count."""
    reached: int = 0
    """The number of conditions that have come true."""
    figures: Figures = field(default_factory=dict)
    _was_false: set[int] = field(default_factory=set)
    _began_ns: int = 0
    """The time of the first event of this step."""

    def __post_init__(self) -> None:
        self._note_unmet_conditions(self.before)

    @property
    def are_all_met(self) -> bool:
        return self.reached == len(self.conditions)

    def on_cluster_state(self, now: ClusterView) -> None:
        """Check the conditions against the cluster's current state."""
        self._note_unmet_conditions(now)
        self.mark_met_conditions(now)

    def mark_met_conditions(self, now: ClusterView) -> None:
        """Mark the next conditions as met, as long as they are about the cluster's state and hold
        in `now`."""
        while not self.are_all_met:
            condition = self.conditions[self.reached]
            if not isinstance(condition, StateCondition):
                return
            is_newer = _part_read_by(condition, now) is not _part_read_by(condition, self.before)
            counts = (condition.also_before and is_newer) or self.reached in self._was_false
            if not counts or not condition.holds(now, self.before):
                return
            if isinstance(condition, TopicCondition):
                self.figures.update(condition.new_record_placeholders(now, self.before))
            self.reached += 1

    def _note_unmet_conditions(self, now: ClusterView) -> None:
        for place, condition in enumerate(self.conditions):
            if not isinstance(condition, StateCondition):
                continue
            if _part_read_by(condition, now) is not None and not condition.holds(now, self.before):
                self._was_false.add(place)

    def on_event(self, event: Happening) -> None:
        if isinstance(event, ClusterEvent) and event.monotonic_ns < self.asked_ns:
            return
        # When the cause is repeated before its effect was seen, the newest one counts.
        for place in (self.reached, self.reached - 1):
            if not 0 <= place < len(self.conditions):
                continue
            condition = self.conditions[place]
            if isinstance(condition, StateCondition):
                continue
            fields = condition.match_event(event)
            if fields is None:
                continue
            self.figures.update(fields)
            if isinstance(event, ClusterEvent):
                if place == 0:
                    self._began_ns = event.monotonic_ns
                if self._began_ns:
                    passed_ms = (event.monotonic_ns - self._began_ns) / 1e6
                    self.figures[f"{event.event}.ms"] = max(0, round(passed_ms))
            self.reached = max(self.reached, place + 1)
            return
