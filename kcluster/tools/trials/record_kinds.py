"""Sorts the input records into kinds, because a program may treat each kind in another way.

A kind is a topic, a field that only some records have, or one of the few values of a field.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from kcluster.tools.trials.checker.options import InputText, Line
from kcluster.tools.trials.checker.results import ResultRecord

KIND_VALUES_MAX: Final = 4
"""A field with at most this many values, such as `type`, may choose the path of a record."""


def first_of_other_kinds(inputs: Sequence[InputText], known: range) -> list[int]:
    """Return the indexes of the records after `known` that are the first of a kind."""
    kinds = _kinds_of(inputs)
    seen = {kind for index in known for kind in kinds[index]}
    others = []
    for index in range(known.stop, len(inputs)):
        if new := kinds[index] - seen:
            seen |= new
            others.append(index)
    return others


def portions_by_kind(inputs: Sequence[InputText]) -> list[list[Line]]:
    """Return the records of each kind that not all records have, the rarest kind first. Before them
    come the records with a negative number, which are the most likely to lower a total."""
    by_kind: dict[object, list[Line]] = {}
    for record, kinds in zip(inputs, _kinds_of(inputs), strict=True):
        for kind in sorted(kinds, key=str):
            by_kind.setdefault(kind, []).append(record.line)
    negative = [record.line for record in inputs if _has_negative_number(record)]
    portions = dict.fromkeys(map(tuple, [negative, *sorted(by_kind.values(), key=len)]))
    return [list(lines) for lines in portions if 0 < len(lines) < len(inputs)]


def _has_negative_number(record: InputText) -> bool:
    parsed = ResultRecord.from_value(record.value or "null")
    return any((parsed.number(name) or 0) < 0 for name in parsed.fields)


def _kinds_of(inputs: Sequence[InputText]) -> list[set[object]]:
    fields = [ResultRecord.from_value(record.value or "null").fields for record in inputs]
    items = {item for record_fields in fields for item in record_fields.items()}
    value_counts = Counter(name for name, _ in items)
    all_kinds = []
    for record, record_fields in zip(inputs, fields, strict=True):
        kinds: set[object] = {("topic", record.line[0])}
        for name, value in record_fields.items():
            if "[" not in name.removeprefix("value["):  # The length of a list chooses nothing.
                kinds.add((name, value) if value_counts[name] <= KIND_VALUES_MAX else name)
        all_kinds.append(kinds)
    return all_kinds
