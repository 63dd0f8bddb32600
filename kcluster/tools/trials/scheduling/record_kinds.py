"""Sorts the input records into kinds, because a program may treat each kind in another way.

A kind is a topic, a field that only some records have, or one of the few values of a field.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Final

from kcluster.tools.trials.program_checks.agreed_values import KIND_VALUES_MAX
from kcluster.tools.trials.program_checks.options import InputText, Line
from kcluster.tools.trials.program_checks.results import ResultRecord

NAMES_MAX: Final = 1000
"""Further names of fields are data, as in an object with ids as keys."""


def first_of_other_kinds(inputs: Sequence[InputText], known: range) -> list[int]:
    """Return the indexes of the records after `known` that are the first of a kind."""
    others = set()
    for indexes in _indexes_by_kind(inputs):
        later = [index for index in indexes if index >= known.start]
        if later and later[0] not in known:
            others.add(later[0])
    return sorted(others)


def portions_by_kind(inputs: Sequence[InputText]) -> list[list[Line]]:
    """Return the records of each kind that not all records have, the rarest kind first. Before them
    come the records with a negative number, which are the most likely to lower a total."""
    kinds = [[inputs[index].line for index in indexes] for indexes in _indexes_by_kind(inputs)]
    negative = [record.line for record in inputs if _has_negative_number(record)]
    portions = dict.fromkeys(map(tuple, [negative, *sorted(kinds, key=len)]))
    return [list(lines) for lines in portions if 0 < len(lines) < len(inputs)]


def _has_negative_number(record: InputText) -> bool:
    parsed = ResultRecord.from_value(record.value or "null")
    return any((parsed.number(name) or 0) < 0 for name in parsed.fields)


def _indexes_by_kind(inputs: Sequence[InputText]) -> list[list[int]]:
    """Return the indexes of the records of each kind."""
    by_topic: dict[str, list[int]] = {}
    by_field: dict[str, dict[str | None, list[int]]] = {}
    for index, record in enumerate(inputs):
        by_topic.setdefault(record.line[0], []).append(index)
        for name, value in ResultRecord.from_value(record.value or "null").fields.items():
            is_in_list = "[" in name.removeprefix("value[")  # The length of a list chooses nothing.
            if is_in_list or (name not in by_field and len(by_field) >= NAMES_MAX):
                continue
            by_value = by_field.setdefault(name, {})
            by_value.setdefault(None if None in by_value else value, []).append(index)
            if len(by_value) > KIND_VALUES_MAX:  # From now on, only the name counts.
                by_field[name] = {None: sorted(itertools.chain(*by_value.values()))}
    of_fields = (indexes for by_value in by_field.values() for indexes in by_value.values())
    return [*by_topic.values(), *of_fields]
