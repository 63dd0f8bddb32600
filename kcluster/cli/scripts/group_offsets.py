"""`--reset-offsets` and `--delete-offsets` of `kafka-consumer-groups`."""

from __future__ import annotations

import csv
import re
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Final

from kcluster.basics import user_files
from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.wording import join_truncated
from kcluster.cli.framework import output
from kcluster.cli.scripts import group_tables as tables
from kcluster.cli.scripts.script import Arguments, parse_integer
from kcluster.client.admin import Admin
from kcluster.client.offset_reset import compute_reset_offsets
from kcluster.client.trimming import offsets_at
from kcluster.client_core.group_operations import fetch_group_offsets, try_delete_offsets
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.operations import raise_for_error
from kcluster.config import INT_MAX
from kcluster.errors import ApiError, InvalidInput, NotFound, Unhealthy

Offsets = dict[TopicPartition, int]

TARGETS: Final = (
    "--to-earliest",
    "--to-latest",
    "--to-offset",
    "--to-current",
    "--shift-by",
    "--to-datetime",
    "--by-duration",
    "--from-file",
)
"""The options of which a reset needs exactly one."""

NAMES_SHOWN: Final = 8

UNQUOTED_CHARACTERS_MAX: Final = 24
"""Kafka's script writes CSV with Jackson, which quotes each longer text."""

DATETIME: Final = re.compile(
    r"(?P<seconds>\d{4}-\d\d?-\d\d?T\d\d?:\d\d?:\d\d?)\.(?P<ms>\d{1,3})"
    r"(?:Z|(?P<hours>[+-]\d\d)(?::(?P<minutes>\d\d)|00)?)?",
    re.ASCII,
)

END: Final = OffsetSpec(OffsetSpecType.END)


class InvalidOffsets(InvalidInput):
    """The options name no valid partition or offset. Kafka's script exits with 1 for this."""


def _read_topics(arguments: Arguments) -> tuple[list[str], list[TopicPartition]]:
    """Return the whole topics that --topic names, and the single partitions."""
    topics = []
    partitions = []
    for text in arguments.values("--topic"):
        topic, colon, numbers = text.partition(":")
        if not colon:
            topics.append(topic)
            continue
        for number in numbers.rstrip(",").split(","):
            if not re.fullmatch(r"[+-]?[0-9]{1,10}", number) or abs(int(number)) > INT_MAX:
                why = "it takes a name, or a name with partitions, as in orders:0,1"
                raise InvalidOffsets(f"--topic has {text!r}", why)
            partitions.append(TopicPartition(topic, int(number)))
    return sorted(set(topics)), partitions


def _leaders(admin: Admin, topics: Collection[str]) -> dict[TopicPartition, int]:
    """Return the leader of each partition of these topics. Raises ApiError for a missing topic."""
    return {
        TopicPartition(topic.name, partition.index): partition.leader
        for topic in admin.topics(sorted(topics))
        for partition in topic.partitions
    }


def _join(partitions: Collection[TopicPartition]) -> str:
    return join_truncated([str(tp) for tp in sorted(partitions)], NAMES_SHOWN)


# --- deleting -----------------------------------------------------------------------------


def delete_offsets(admin: Admin, arguments: Arguments) -> None:
    [group, *others] = arguments.values("--group")
    if others:
        raise InvalidInput("--delete-offsets takes only one --group")
    topics, partitions = _read_topics(arguments)
    topic_errors = {}
    for topic in topics:
        try:
            partitions += _leaders(admin, [topic])
        except ApiError as error:
            topic_errors[TopicPartition(topic, -1)] = error
    try:
        errors = admin.do(try_delete_offsets(group, set(partitions)))
    except ApiError as error:
        errors = dict.fromkeys(partitions, error)
        tables.print_failure(tables.explain(error))
    else:
        if errors:
            tables.print_failure("some offsets were not deleted; the table has the reasons")
        else:
            # Kafka's script also prints this when a whole topic is missing.
            output.print_line(f"Request succeeded for deleting offsets from group {group}.")
    errors |= topic_errors
    rows = [
        {
            "TOPIC": tp.topic,
            "PARTITION": tp.partition if tp.partition >= 0 else None,
            "STATUS": f"Error: {tables.explain(errors[tp])}" if tp in errors else "Successful",
        }
        # Kafka's script sorts by the text, so partition 10 comes before partition 2.
        for tp in sorted({*partitions, *errors}, key=lambda tp: f"{tp.topic}{tp.partition}")
    ]
    widths = {"TOPIC": tables.fitting_width(rows, "TOPIC"), "PARTITION": 10, "STATUS": 15}
    tables.print_table(rows, widths)


# --- resetting ----------------------------------------------------------------------------


def reset_offsets(
    admin: Admin, arguments: Arguments, groups: Sequence[str], active: Mapping[str, str]
) -> None:
    """Reset these groups, except those in `active`, which has their states.

    All offsets are computed before the first is committed, so a wrong option changes no group."""
    file = arguments.value("--from-file")
    from_file = None if file is None else _read_file(file, _only_group(arguments))
    plans: dict[str, Offsets] = {}
    for group in groups:
        if group in active:
            # Programs look for the beginning of this sentence.
            tables.print_failure(
                f"Assignments can only be reset if the group '{group}' is inactive, but the current"
                f" state is {active[group]}."
            )
            plans[group] = {}
        else:
            plans[group] = _plan_reset(admin, arguments, group, from_file)
    if arguments.has("--execute"):
        _commit(admin, plans)
    if arguments.has("--export"):
        _print_csv(plans, with_group=_only_group(arguments) is None)
    else:
        _print_plans(plans)


def _only_group(arguments: Arguments) -> str | None:
    """Return the group if the options name exactly one. Then CSV has no column for the group."""
    return arguments.value("--group") if len(arguments.values("--group")) == 1 else None


def _plan_reset(
    admin: Admin, arguments: Arguments, group: str, from_file: Mapping[str, Offsets] | None
) -> Offsets:
    partitions = _chosen_partitions(admin, arguments, group)
    _require_leaders(admin, partitions)
    if from_file is not None:
        if group not in from_file:
            tables.print_failure(f"the file has no offsets for group {group}")
            return {}
        _require_leaders(admin, from_file[group])
        return _nearest_in_log(admin, from_file[group])
    if (offset := arguments.integer("--to-offset")) is not None:
        return _nearest_in_log(admin, dict.fromkeys(partitions, offset))
    if (shift := arguments.integer("--shift-by")) is not None:
        committed = _committed(admin, group)
        if lacking := set(partitions) - committed.keys():
            why = f"group {group} has no committed offset in {_join(lacking)}"
            raise InvalidOffsets("--shift-by has nothing to shift", why)
        return _nearest_in_log(admin, {tp: committed[tp] + shift for tp in partitions})
    if arguments.has("--to-earliest"):
        return offsets_at(admin, partitions, OffsetSpec(OffsetSpecType.START))
    ends = offsets_at(admin, partitions, END)
    if arguments.has("--to-latest"):
        return ends
    if arguments.has("--to-current"):
        # As in Kafka, a committed offset stays even if it is outside the log.
        committed = _committed(admin, group)
        return {tp: committed.get(tp, end) for tp, end in ends.items()}
    time_ms = _read_time_ms(arguments)
    if time_ms < 0:
        raise InvalidInput("the time is before 1970", "", "--to-earliest")
    offsets = offsets_at(admin, partitions, OffsetSpec(OffsetSpecType.TIME, time_ms))
    if older := [tp for tp in partitions if offsets[tp] >= ends[tp]]:
        output.warning(f"no record is that new in {_join(older)}, so the end of the log is used")
    return offsets


def _committed(admin: Admin, group: str) -> Offsets:
    """Unlike `Admin.committed`, this never returns the start offsets of a share group."""
    fetched = admin.do(fetch_group_offsets(group))
    for tp, part in fetched.items():
        raise_for_error(part.error_code, None, f"the offset of group {group} in {tp}")
    return {tp: part.committed_offset for tp, part in fetched.items()}


def _chosen_partitions(admin: Admin, arguments: Arguments, group: str) -> list[TopicPartition]:
    if arguments.has("--all-topics"):
        return list(_committed(admin, group))
    topics, partitions = _read_topics(arguments)
    partitions += _leaders(admin, topics)
    if repeated := [tp for tp, count in Counter(partitions).items() if count > 1]:
        raise InvalidInput(f"--topic names {_join(repeated)} more than once")
    return partitions


def _require_leaders(admin: Admin, partitions: Collection[TopicPartition]) -> None:
    leaders = _leaders(admin, {tp.topic for tp in partitions})
    if missing := [tp for tp in partitions if tp not in leaders]:
        raise NotFound(f"these partitions do not exist: {_join(missing)}")
    if offline := [tp for tp in partitions if leaders[tp] == NO_LEADER]:
        raise Unhealthy(f"these partitions have no leader: {_join(offline)}")


def _nearest_in_log(admin: Admin, wanted: Offsets) -> Offsets:
    offsets = compute_reset_offsets(admin, list(wanted), committed=wanted, to=0)
    for tp, offset in offsets.items():
        if offset != wanted[tp]:
            output.warning(f"offset {wanted[tp]} is outside the log of {tp}, so {offset} is used")
    return offsets


def _read_time_ms(arguments: Arguments) -> int:
    """Return the wall time that --to-datetime or --by-duration names."""
    if (text := arguments.value("--to-datetime")) is not None:
        return parse_datetime_ms(text)
    from kcluster.config.groups import offset_reset_duration_ms

    text = arguments.required("--by-duration")
    try:
        duration_ms = offset_reset_duration_ms(f"by_duration:{text}") or 0
    except ValueError:
        why = "it takes a duration of ISO 8601 that is not negative, such as PT30M or P1DT12H"
        raise InvalidInput(f"--by-duration has {text!r}", why) from None
    return time.time_ns() // 1_000_000 - duration_ms


def parse_datetime_ms(text: str) -> int:
    """Parse a time as Kafka's `Utils.getDateTime` does. Without a zone, it is in UTC."""
    if found := DATETIME.fullmatch(text):
        zone = f"{found['hours'] or '+00'}{found['minutes'] or '00'}"
        with suppress(ValueError):
            moment = datetime.strptime(found["seconds"] + zone, "%Y-%m-%dT%H:%M:%S%z")
            # The digits after the dot are a number of milliseconds, so .5 means 5 ms.
            return int(moment.timestamp()) * 1000 + int(found["ms"])
    why = "it takes a time such as 2026-01-31T12:00:00.000, which may end with Z or +01:00"
    raise InvalidInput(f"--to-datetime has {text!r}", why)


def _commit(admin: Admin, plans: Mapping[str, Offsets]) -> None:
    changed = [group for group, offsets in plans.items() if offsets]
    for count, group in enumerate(changed):
        try:
            admin.commit(group, plans[group], share=False)
        except ApiError as error:
            if count:
                output.warning(f"these groups are already reset: {', '.join(changed[:count])}")
            raise ApiError(error.code, f"group {group}: {error}") from None


def _print_plans(plans: Mapping[str, Offsets]) -> None:
    if not plans:
        output.print_line("")
        return
    rows = [
        {"GROUP": group, "TOPIC": tp.topic, "PARTITION": tp.partition, "NEW-OFFSET": offset}
        for group, offsets in plans.items()
        for tp, offset in sorted(offsets.items())
    ]
    widths = {
        "GROUP": max(tables.NAME_WIDTH, *map(len, plans)),
        "TOPIC": tables.fitting_width(rows, "TOPIC"),
        "PARTITION": 10,
        "NEW-OFFSET": 0,
    }
    tables.print_table(rows, widths)


# --- files of offsets ---------------------------------------------------------------------


def _print_csv(plans: Mapping[str, Offsets], *, with_group: bool) -> None:
    lines = []
    for group, offsets in plans.items():
        prefix = f"{_quote(group)}," if with_group else ""
        for tp, offset in sorted(offsets.items()):
            lines.append(f"{prefix}{_quote(tp.topic)},{tp.partition},{offset}\n")
    output.print_document("".join(lines))


def _quote(name: str) -> str:
    if len(name) <= UNQUOTED_CHARACTERS_MAX and all(character > "," for character in name):
        return name
    return '"' + name.replace('"', '""') + '"'


def _read_file(file: str, only_group: str | None) -> dict[str, Offsets]:
    """Return the offsets of each group in a file that --export has written."""
    try:
        text = user_files.read_file_as_text(Path(file), user_files.OFFSETS)
        numbered = enumerate(csv.reader(text.split("\n"), strict=True), 1)
        rows = [(number, row) for number, row in numbered if "".join(row).strip()]
    except (OSError, csv.Error) as error:
        raise InvalidInput(f"cannot read {file}", str(error)) from None
    if not rows:
        raise InvalidInput(f"{file} is empty")
    _, first_row = rows[0]
    columns = ["GROUP", "TOPIC", "PARTITION", "OFFSET"]
    if only_group is not None and len(first_row) < len(columns):
        columns.remove("GROUP")
    plans: dict[str, Offsets] = {}
    for number, row in rows:
        line = f"line {number} of {file}"
        if len(row) != len(columns):
            raise InvalidInput(f"{line} is not {','.join(columns)}")
        cells = dict(zip(columns, row, strict=True))
        tp = TopicPartition(cells["TOPIC"], parse_integer(cells["PARTITION"].strip(), line))
        offset = parse_integer(cells["OFFSET"].strip(), line)
        if offset < 0:
            raise InvalidOffsets(f"{line} has a negative offset")
        plans.setdefault(cells.get("GROUP", only_group or ""), {})[tp] = offset
    return plans
