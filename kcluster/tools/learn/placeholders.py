"""Puts the figures of this cluster into the texts and commands of a lesson.

    {Elected.leader}            a field of the last event of this kind that a step waited for
    {Elected.ms}                the time from the first event of the step to this one
    {lost}                      a word that a command has printed, see `says` of conditions
    {leader learn-first-0}      the state now: see `OF_PARTITION`, `OF_GROUP` and `OF_COMMAND`

A line of a text is left out when one of its figures is not known, for example because the learner
has skipped a step.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from kcluster.basics.partitions import NO_LEADER, parse_partition_name
from kcluster.client_core.results import Group
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tools.learn.conditions import (
    EVENT_FIELDS,
    EVENTS,
    ClusterView,
    Figures,
    command_starts_with,
    count_idle_members,
    high_watermark,
    lag_of,
    log_end,
)

Value = str | int | bool | list[int] | None
"""None for a figure that is not known."""

Output = Mapping[str, Counter[str]]
"""By command: how often it has printed each line, oldest first."""

PLACE: Final = re.compile(r"\{(\w+)(?:\.(\w+))?(?: +([^{}]+?))? *\}")


def _record_count(partition: PartitionStatus) -> int | None:
    leader = partition.leader_replica
    if leader.log_end is None or leader.log_start is None:
        return None
    return leader.log_end - leader.log_start


def _in_sync_followers(partition: PartitionStatus) -> list[int]:
    in_sync = [replica.broker for replica in partition.replicas if replica.broker in partition.isr]
    return [id for id in in_sync if id != partition.leader]


OF_PARTITION: Final[Mapping[str, Callable[[PartitionStatus], Value]]] = {
    "leader": lambda part: part.leader if part.leader != NO_LEADER else None,
    "follower": lambda part: next(iter(_in_sync_followers(part)), None),
    "followers": _in_sync_followers,
    "isr": lambda part: part.isr,
    "log_end": lambda part: part.leader_replica.log_end,
    "last_offset": lambda part: log_end(part) - 1,
    "high_watermark": high_watermark,
    "last_stable_offset": lambda part: part.last_stable_offset,
    "records": _record_count,
    "segments": lambda part: None if part.is_offline else len(part.leader_replica.segments),
}
"""The figures of a partition, such as {leader learn-first-0}."""

OF_GROUP: Final[Mapping[str, Callable[[Group], Value]]] = {
    "lag": lag_of,
    "members": lambda group: len(group.members),
    "idle": count_idle_members,
    "committed": lambda group: sum(part.committed or 0 for part in group.partitions),
}
"""The figures of a consumer group, such as {lag learn-slow}."""

OF_COMMAND: Final[Mapping[str, Callable[[Counter[str]], Value]]] = {
    "lines": lambda lines: lines.total(),
    "repeated": lambda lines: lines.total() - len(lines),
    "first_line": lambda lines: next(iter(lines), None),
    "last_line": lambda lines: next(reversed(lines), None),
}
"""The figures of what the commands of the lesson that begin with these words have printed, such as
{repeated consume learn-twice}."""


def fill_placeholders(text: str, view: ClusterView, figures: Figures, output: Output) -> str:
    """Replace the placeholders in a text with values from this cluster.

    A line with an unknown value is left out.
    """
    templates = text.strip().splitlines()
    lines = (_fill_line(line, view, figures, output, format_value) for line in templates)
    return "\n".join(line for line in lines if line is not None)


def fill_in_command(command: str, view: ClusterView, figures: Figures) -> str | None:
    """Replace the placeholders in a command. Return None if one of the values is not known now."""
    return _fill_line(command, view, figures, {}, _as_argument)


def _fill_line(
    line: str, view: ClusterView, figures: Figures, output: Output, show: Callable[[Value], str]
) -> str | None:
    values = [_resolve_placeholder(match, view, figures, output) for match in PLACE.finditer(line)]
    if any(value in (None, []) for value in values):
        return None
    texts = iter([show(value) for value in values])
    return PLACE.sub(lambda _: next(texts), line)


def _resolve_placeholder(
    match: re.Match[str], view: ClusterView, figures: Figures, output: Output
) -> Value:
    word, field, subject = match.groups()
    if subject is None:
        return figures.get(f"{word}.{field}" if field else word)
    if word in OF_PARTITION:
        tp = parse_partition_name(subject)
        partitions = view.partitions(tp.topic, tp.partition) if tp else []
        return OF_PARTITION[word](partitions[0]) if partitions else None
    if word in OF_GROUP:
        group = (view.groups or {}).get(subject)
        return OF_GROUP[word](group) if group is not None else None
    lines: Counter[str] = Counter()
    for command, printed in output.items():
        if command_starts_with(command, subject):
            lines.update(printed)
    return OF_COMMAND[word](lines)


def format_value(value: Value) -> str:
    if isinstance(value, list):
        return ", ".join(map(str, sorted(value)))
    return f"{value:,}" if isinstance(value, int) and not isinstance(value, bool) else str(value)


def _as_argument(value: Value) -> str:
    return " ".join(map(str, value)) if isinstance(value, list) else str(value)


def has_group_placeholder(text: str) -> bool:
    return any(match[1] in OF_GROUP and match[3] for match in PLACE.finditer(text))


def placeholder_errors(text: str, captured_names: set[str]) -> Iterator[str]:
    """Yield what is wrong with the placeholders in a text.

    `captured_names` has the words that conditions find in the output of commands.
    """
    rest = PLACE.sub("", text)
    if "{" in rest or "}" in rest:
        yield "a brace without a name; names are like {Elected.leader} or {leader learn-first-0}"
    for match in PLACE.finditer(text):
        word, field, subject = match.groups()
        if subject is not None:
            known_names = [*OF_PARTITION, *OF_GROUP, *OF_COMMAND]
            if field or word not in known_names:
                yield f"{match[0]} is not known; there are {', '.join(known_names)}"
            elif word in OF_PARTITION and not re.fullmatch(r"\S+-\d+", subject):
                yield f"{match[0]} needs a partition, such as learn-first-0"
        elif field is None:
            if word not in captured_names:
                known_names = sorted(captured_names)
                yield f"{match[0]} is in no `says` of a condition; there are {known_names}"
        elif word not in EVENTS:
            yield f"{match[0]} is not an event; there are {', '.join(sorted(EVENTS))}"
        elif field not in (names := (*EVENT_FIELDS, *EVENTS[word], "ms")):
            yield f"{match[0]} is not known; {word} has {', '.join(dict.fromkeys(names))}"
