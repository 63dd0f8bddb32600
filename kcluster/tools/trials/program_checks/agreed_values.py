"""What the references agree on in the fields that vary. That much of these fields is compared.

- A time varies, but the same results have one in each reference. So they have to have one.
- A time that a row had before the run is the same in each run. So a lost update of it shows.
- A field may vary in only one *kind* of result. When `--state` prints two tables, the third column
  may be a time in one, and a balance in the other. The balances are then compared.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from typing import Final

import msgspec

from kcluster.tools.trials.program_checks.results import (
    Fingerprint,
    ResultRecord,
    Runs,
    fingerprint_of,
)

SET: Final = "*"
"""Stands for any value that is not empty."""

KIND_VALUES_MAX: Final = 4
"""A field with at most this many values, such as `type`, may say of which kind a record is."""

RARE_CHARACTERS: Final = 10
"""A value of at least this length, such as a time, does not come again by chance."""

_EMPTY: Final = frozenset({"", "None", "NULL", "\\\\N", "[]", "{}"})
"""The texts of fields without a value, in JSON and as psql, mysql and COPY print them."""
_NUMBER: Final = re.compile(r"[-+]?[0-9.]+")
_DIGIT: Final = re.compile(r"[0-9]")

_Place = tuple[str, str, Fingerprint]
"""A field, the form of its value, and a kind of result."""


def is_set(text: str | None) -> bool:
    return text is not None and text.strip("' ") not in _EMPTY


def has_digit(text: str | None) -> bool:
    """Whether a value may be a time or an id, and is not only a word."""
    return bool(text and _DIGIT.search(text))


def form_of(text: str) -> str:
    if not is_set(text):
        return "empty"
    if _NUMBER.fullmatch(text.strip("' ")):
        return "number"
    return "text with digits" if has_digit(text) else "text"


def shape_of(result: ResultRecord) -> Fingerprint:
    """Return a value that is equal for results with the same fields and forms of values."""
    return fingerprint_of((name, form_of(text)) for name, text in result.fields.items())


class AgreedValues(msgspec.Struct, frozen=True, kw_only=True):
    """By default, the references agree on nothing."""

    set_fields: frozenset[str] = frozenset()
    """The fields that are set in the same results in each reference."""
    old_values: frozenset[tuple[str, str]] = frozenset()
    """The fields of initial rows with their values, which no run would write by chance."""
    places: frozenset[_Place] = frozenset()
    """The places at which the references also have the same values."""
    stable: frozenset[str] = frozenset()
    """The fields that do not vary. The forms of their values make the kind of a result."""
    labels: frozenset[str] = frozenset()
    """Those of them that have few values. These values belong to the kind too."""

    def compared_fields(self, result: ResultRecord) -> Iterator[tuple[str, str]]:
        """Yield the varying fields of a result, each with as much of its value as is compared."""
        kind = self.kind_of(result) if self.places else None
        for name, text in result.fields.items():
            if name not in self.set_fields or not is_set(text):
                continue
            is_agreed = kind is not None and (name, form_of(text), kind) in self.places
            yield name, text if is_agreed or (name, text) in self.old_values else SET

    def kind_of(self, result: ResultRecord) -> Fingerprint:
        return fingerprint_of(
            (name, text if name in self.labels else form_of(text))
            for name, text in result.fields.items()
            if name in self.stable
        )


def learn_agreed_values(
    runs: Runs, *, stable: frozenset[str], varying: Set[str], initial_rows: Sequence[ResultRecord]
) -> AgreedValues:
    """Learn from references whose results are equal in the `stable` fields."""
    old_values = frozenset(
        (name, text)
        for row in initial_rows
        for name, text in row.fields.items()
        if name in varying and len(text) >= RARE_CHARACTERS
    )
    candidates = AgreedValues(set_fields=frozenset(varying), old_values=old_values)
    disagreed: set[str] = set()
    for other in runs[1:]:
        # The hashes of equal values cancel each other, and need less memory than the values.
        balances: Counter[str] = Counter()
        for sign, results in ((1, runs[0]), (-1, other)):
            for result in results:
                fingerprint = result.fingerprint(stable)
                for name, text in candidates.compared_fields(result):
                    balances[name] += sign * hash((fingerprint, text))
        disagreed.update(name for name, balance in balances.items() if balance)
    set_fields = frozenset(varying - disagreed)
    if not set_fields:
        return AgreedValues()
    labels = _labels(runs[0], stable)
    agreed = AgreedValues(
        set_fields=set_fields, old_values=old_values, stable=stable, labels=labels
    )
    return msgspec.structs.replace(agreed, places=_agreed_places(runs, agreed))


def _labels(results: list[ResultRecord], stable: frozenset[str]) -> frozenset[str]:
    values: dict[str, set[str]] = {name: set() for name in stable}
    for result in results:
        for name, text in result.fields.items():
            if name in stable and len(values[name]) <= KIND_VALUES_MAX:
                values[name].add(text)
    # A total has few values if there are few keys, and other ones after less input.
    return frozenset(
        name
        for name, texts in values.items()
        if len(texts) <= KIND_VALUES_MAX and "number" not in map(form_of, texts)
    )


def _agreed_places(runs: Runs, agreed: AgreedValues) -> frozenset[_Place]:
    """Return the places at which each result has the same value in all references.

    The few results of a rare kind may agree by chance, as in a duration of 0 ms or 1 ms. So a place
    needs a value that the field does not have where it varies.
    """
    names = _fields_with_a_common_value(runs, agreed.set_fields)
    if not names:
        return frozenset()
    by_place: dict[_Place, list[Counter[tuple[Fingerprint, str]]]] = {}
    for number, results in enumerate(runs):
        for result in results:
            kind = agreed.kind_of(result)
            for name in names.intersection(result.fields):
                text = result.fields[name]
                place = name, form_of(text), kind
                if place not in by_place:
                    by_place[place] = [Counter() for _ in runs]
                by_place[place][number][result.fingerprint(agreed.stable), text] += 1
    equal = {place for place, counts in by_place.items() if counts.count(counts[0]) == len(runs)}
    varying_values = {
        (place[0], text)
        for place in by_place.keys() - equal
        for count in by_place[place]
        for _, text in count
    }
    return frozenset(
        place
        for place in equal
        if any(
            is_set(text) and (place[0], text) not in varying_values
            for _, text in by_place[place][0]
        )
    )


def _fields_with_a_common_value(runs: Runs, names: Set[str]) -> set[str]:
    """Return the fields that have some value in both of the first two references. Most fields that
    vary have none, and then need no further time and memory."""
    values = {
        hash(item) for result in runs[0] for item in result.fields.items() if item[0] in names
    }
    return {
        item[0]
        for result in runs[1]
        for item in result.fields.items()
        if item[0] in names and hash(item) in values and is_set(item[1])
    }
