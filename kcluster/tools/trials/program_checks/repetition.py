"""Learns what a program does when a record takes effect twice, by asking it in two references.

    "repetition"   It gets the whole input, then most of it again, and then each kind of record
                   again. What the second portion changes is what a repetition changes. The further
                   portions show all directions in which those numbers move.
    "later part"   It gets the input without its first fifth. A number that then differs is a total.
                   A request that is sent again changes a total, also if the program skips a record
                   that it has seen.

These references run only when a trial has a result that nothing else explains.
"""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Collection, Sequence

import msgspec

from kcluster.tools.trials.program_checks.agreed_values import has_digit, is_set
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.results import ResultRecord, change_direction

Readings = Sequence[list[ResultRecord]]
"""The results of one output after more and more input."""


class Repetition(msgspec.Struct, frozen=True, kw_only=True):
    """What a repetition changes in one output. By default, it changes nothing."""

    fields: frozenset[str] = frozenset()
    values: frozenset[tuple[str, str | None]] = frozenset()
    """The values that it has given to these fields; None for a field that it has left out."""
    directions: dict[str, set[int]] = {}
    """For each number among these fields: 1 if it can grow, and -1 if it can shrink."""
    guarded_fields: frozenset[str] = frozenset()
    """The totals that a record which comes again does not change, but a repeated request does."""
    renewed_fields: frozenset[str] = frozenset()
    """The fields to which it has given a value that no result had before, such as a time."""
    replaces_results: bool = False
    """Whether it has changed results, and has not only added some."""

    def gives(self, result: ResultRecord, field: str) -> bool:
        return (field, result.fields.get(field)) in self.values

    def fills(self, expected: ResultRecord, result: ResultRecord, field: str) -> bool:
        """Whether a field has gone from empty to set, as `updated_at` does in an upsert."""
        was_empty = not is_set(expected.fields.get(field))
        return field in self.renewed_fields and was_empty and has_digit(result.fields.get(field))

    def extends(self, expected: ResultRecord, result: ResultRecord, field: str) -> bool:
        """Whether a text that a repetition changes has all expected words in their order, and some
        of them again, as a text has to which each record adds something."""
        wanted, words = (
            re.findall(r"\w+", row.fields.get(field, "")) for row in (expected, result)
        )
        rest = iter(words)
        has_all = all(word in rest for word in wanted)
        return field in self.fields and has_all and set(words) == set(wanted) and words != wanted


def learn_repetition(output: ExpectedOutput, repeated: Readings, growing: Readings) -> Repetition:
    """Learn from the readings of the reference "repetition", and from `growing`: the results of the
    reference "later part", and then those of the whole input. Either may be empty."""
    once, twice = repeated[:2] if len(repeated) > 1 else ([], [])
    later_part, whole = growing or ([], [])
    changed = output.without_equal(twice, once)
    repeated_fields = _changed_fields(output, once, changed)
    growing_fields = _changed_fields(output, whole, output.without_equal(later_part, whole))
    totals = {
        field
        for result in whole
        for field in growing_fields.intersection(result.fields)
        if result.number(field) is not None
    }
    renewed_fields = _renewed_fields(once, twice, repeated_fields | output.agreed.set_fields)
    fields = repeated_fields | totals | renewed_fields
    directions: dict[str, set[int]] = {}
    for readings in (repeated, growing):
        for field, direction in _movements(output, readings, fields):
            directions.setdefault(field, set()).add(direction)
    for field, seen in directions.items():
        if (trend := output.trends.get(field)) is not None:
            seen.update([trend] if trend else [1, -1])
    replaced_values = {result.value for result in once} - {result.value for result in twice}
    return Repetition(
        fields=frozenset(fields),
        values=frozenset(_values_of(changed, repeated_fields)),
        directions=directions,
        guarded_fields=frozenset(totals - repeated_fields),
        renewed_fields=frozenset(renewed_fields),
        replaces_results=bool(output.subtract(once, twice) or (renewed_fields and replaced_values)),
    )


def _renewed_fields(
    once: list[ResultRecord], twice: list[ResultRecord], fields: set[str]
) -> set[str]:
    known = {item for result in once for item in result.fields.items() if item[0] in fields}
    return {
        field
        for result in twice
        for field, text in result.fields.items()
        if field in fields and (field, text) not in known and has_digit(text)
    }


def _values_of(results: list[ResultRecord], fields: set[str]) -> set[tuple[str, str | None]]:
    """Return each of these fields with each of its values, and with None if a result lacks it."""
    items = [item for result in results for item in result.fields.items() if item[0] in fields]
    counts = Counter(field for field, _ in items)
    return {*items, *((field, None) for field in fields if counts[field] < len(results))}


def _changed_fields(
    output: ExpectedOutput, originals: list[ResultRecord], changed: list[ResultRecord]
) -> set[str]:
    """Return the fields without which each changed result equals one of the originals.

    The fields are tried in turn, and those that tell most originals apart come first."""
    if not changed:
        return set()
    if not originals:
        return set(output.stable)
    results = [*originals, *changed]
    holders: dict[str, dict[int, str]] = {}
    for index, result in enumerate(results):
        for field, text in output.compared_fields(result):
            holders.setdefault(field, {})[index] = text

    def priority(field: str) -> tuple[bool, bool, int, str]:
        texts = [text for index, text in holders[field].items() if index < len(originals)]
        value_count = len(set(texts)) + (len(texts) < len(originals))
        is_changing = field != "key" and field in output.trends
        return field not in output.key, is_changing, -value_count, field

    # Results of one group are equal in all fields that stay. A field stays if each group with a
    # changed result keeps an original when the results that have the field move to finer groups.
    groups = [0] * len(results)
    sizes = Counter({(0, True): len(originals), (0, False): len(changed)})
    numbers = itertools.count(1)
    fields = set()
    for field in sorted(holders, key=priority):
        finer: dict[tuple[int, str], int] = {}
        moves = {
            index: finer.setdefault((groups[index], text), next(numbers))
            for index, text in holders[field].items()
        }
        changes: Counter[tuple[int, bool]] = Counter()
        for index, group in moves.items():
            changes[groups[index], index < len(originals)] -= 1
            changes[group, index < len(originals)] += 1
        new_sizes = {
            group: [sizes[group, side] + changes[group, side] for side in (True, False)]
            for group, _ in changes
        }
        if any(changed_count and not count for count, changed_count in new_sizes.values()):
            fields.add(field)
            continue
        sizes.update(changes)
        for place in changes:
            if not sizes[place]:
                del sizes[place]
        for index, group in moves.items():
            groups[index] = group
    return fields


def _movements(
    output: ExpectedOutput, readings: Readings, fields: Collection[str]
) -> set[tuple[str, int]]:
    """Return each of these fields with each direction in which it has moved in some row."""

    def by_row(results: list[ResultRecord]) -> dict[object, ResultRecord]:
        return {output.fingerprint_without(row, fields): row for row in results}

    return {
        (field, direction)
        for old_rows, new_rows in itertools.pairwise(map(by_row, readings if fields else ()))
        for row in old_rows.keys() & new_rows.keys()
        for field in output.differing_fields(old_rows[row], new_rows[row])
        if field in fields
        if (direction := change_direction(old_rows[row], new_rows[row], field))
    }
