"""Finds the input records that dead letters name. The results of such a record are not lost.

A dead letter has the value of its record, perhaps inside an envelope or in base64, or at least the
words of that value, as in the text of a Java object. If several records have that value, the key
and the headers decide. Each mention of a value names one record.

Letters usually have a topic or a table of their own. They may also stand among results.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import itertools
import json
import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Final

import msgspec

from kcluster.tools.trials.program_checks.agreed_values import shape_of
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.options import InputText, Line
from kcluster.tools.trials.program_checks.results import ResultRecord, group_by

ENVELOPE_DEPTH_MAX: Final = 8

Features = frozenset[Hashable]


class DeadLetterMatches(msgspec.Struct, frozen=True):
    naming: list[tuple[ResultRecord, Line]]
    """Pairs of a dead letter and the input record that it names."""
    unclear: list[ResultRecord]
    """The dead letters that name no record, or that fit several different ones."""

    @property
    def named(self) -> set[Line]:
        return {line for _, line in self.naming}


def match_dead_letters(
    letters: Sequence[ResultRecord], inputs: Sequence[InputText], *, are_words_enough: bool = True
) -> DeadLetterMatches:
    """Find the records among `inputs` that the letters name.

    If several records are equal in all their parts, a letter names the last of them that no other
    letter has named.
    """
    if not letters:
        return DeadLetterMatches([], [])
    equal_records: dict[InputText, list[Line]] = {}
    for record in inputs:
        content = msgspec.structs.replace(record, line=("", 0))
        equal_records.setdefault(content, []).append(record.line)
    by_fields = _RecordFinder(list(equal_records), _fields_of)
    by_words = _RecordFinder(list(equal_records), _words_of)
    naming = []
    unclear = []
    for letter in letters:
        value = letter.value or ""
        texts = {("text", text.strip("'")) for text in letter.fields.values()}
        marks = frozenset({("key", letter.key), *texts})
        mentions = list(_find_mentions(value, marks, by_fields, ENVELOPE_DEPTH_MAX))
        if not mentions:
            mentions = [by_words.find(value, marks) if are_words_enough else []]
        for fitting in mentions:
            if len(fitting) != 1:
                continue
            if lines := equal_records[fitting[0]]:
                naming.append((letter, lines.pop()))
        if any(len(fitting) != 1 for fitting in mentions):
            unclear.append(letter)
    return DeadLetterMatches(naming, unclear)


def find_letters_among(
    results: list[ResultRecord], output: ExpectedOutput, inputs: Sequence[InputText]
) -> list[ResultRecord]:
    """Return the dead letters among the results of a run. `output` has the results of all input.

    A half-finished result must not pass for a letter. So a letter has a shape that no result of the
    references has, and the whole value of a record that none of these results has. A row in a
    table that the program empties without faults, such as an outbox, is unfinished work.
    """
    if not output.results:
        return []
    unusual = [
        result
        for result in output.subtract(results, output.results)
        if shape_of(result) not in output.shapes
    ]
    naming = match_dead_letters(unusual, inputs, are_words_enough=False).naming
    lines = {line for _, line in naming}
    records = [record for record in inputs if record.line in lines]
    if not records:
        return []
    usual = match_dead_letters(output.results, records, are_words_enough=False).named
    letters = {output.fingerprint(letter) for letter, line in naming if line not in usual}
    return [result for result in unusual if output.fingerprint(result) in letters]


def _header_marks(record: InputText) -> list[Hashable]:
    return [("text", text) for _, text in record.headers]


_MARKS: Final[Sequence[Callable[[InputText], list[Hashable]]]] = (
    lambda record: [("key", record.key), *_header_marks(record)],
    lambda record: [("key", record.key)],
    lambda record: [("text", record.key), *_header_marks(record)],
    lambda record: [("text", record.key)],
    lambda record: [],
)
"""The parts of its record that a letter may have besides the value, from the most parts to the
fewest. The record's key may be the letter's key, or any text in the letter, such as a field of the
envelope."""


class _RecordFinder:
    """Finds the input records that fit a part of a letter best."""

    def __init__(self, records: list[InputText], features_of: Callable[[str], Features]) -> None:
        self._features_of = features_of
        self._records = records
        self._indexes: dict[int, _SubsetIndex] = {}

    @functools.cached_property
    def _values(self) -> dict[InputText, Features]:
        return {
            record: features
            for record in self._records
            if record.value
            if (features := self._features_of(record.value))
        }

    def find(self, text: str, features: Features) -> list[InputText]:
        """Return the records whose value the text contains, and that fit the letter best.

        A record fits better if more of its parts are among the letter's `features`. Two records in
        the result stand for any number of records.
        """
        present = self._features_of(text) | features
        for level, marks_of in enumerate(_MARKS):
            if level not in self._indexes:
                self._indexes[level] = _SubsetIndex(
                    {
                        record: value.union(marks_of(record))
                        for record, value in self._values.items()
                    }
                )
            if fitting := self._indexes[level].find(present):
                return fitting
        return []


class _SubsetIndex:
    """Finds the records whose features are a subset of a given set.

    Each record is indexed by its rarest feature, so that a search looks at few records.
    """

    def __init__(self, features_by_record: dict[InputText, Features]) -> None:
        self._records = group_by(features_by_record, features_by_record.__getitem__)
        counts = Counter(feature for features in self._records for feature in features)
        self._by_rarest: dict[Hashable, list[Features]] = {}
        for features in self._records:
            self._by_rarest.setdefault(min(features, key=counts.__getitem__), []).append(features)

    def find(self, present: Features) -> list[InputText]:
        """Return up to two records whose features are all in `present`.

        A record does not count if another such record has all its features and more.
        """
        contained = [
            features
            for feature in present
            for features in self._by_rarest.get(feature, ())
            if features <= present
        ]
        largest = (
            candidate
            for candidate in contained
            if not any(candidate < other for other in contained)
        )
        records = (record for features in largest for record in self._records[features])
        return list(itertools.islice(records, 2))


def _find_mentions(
    text: str, features: Features, finder: _RecordFinder, depth: int
) -> Iterator[list[InputText]]:
    """Yield the records that fit, for each place at which a letter has the value of a record."""
    if fitting := finder.find(text, features):
        yield fitting
    elif depth:
        for part in _parts_of(text):
            yield from _find_mentions(part, features, finder, depth - 1)


def _parts_of(text: str) -> list[str]:
    """Return the members of a JSON object or array, the text that base64 encodes, the lines, or
    the columns and the JSON object of a line."""
    with contextlib.suppress(ValueError, RecursionError):
        value = json.loads(text)
        members = list(value.values()) if isinstance(value, dict) else value
        if isinstance(members, list):
            # A number in an envelope, such as an offset, says nothing of a value.
            containers = [member for member in members if isinstance(member, dict | list)]
            strings = [member for member in members if isinstance(member, str)]
            return [*map(json.dumps, containers), *strings]
    with contextlib.suppress(ValueError):  # Go and Jackson write bytes in base64.
        return [base64.b64decode(text, validate=True).decode()] if text else []
    lines = text.splitlines()
    if len(lines) > 1:
        return lines
    with contextlib.suppress(ValueError, RecursionError):
        inner, _ = json.JSONDecoder().raw_decode(text, text.index("{"))
        return [json.dumps(inner)]
    columns = re.split(r"[\t|]", text)
    return columns if len(columns) > 1 else []


def _fields_of(text: str) -> Features:
    # The columns of a text have the same names as the members of a JSON array. Without this mark, a
    # list of texts would pass for the first of them.
    is_array = text.lstrip().startswith("[")
    return frozenset({("is array", is_array), *ResultRecord.from_value(text).fields.items()})


def _words_of(text: str) -> Features:
    values = ResultRecord.from_value(text).fields.values()
    return frozenset(re.findall(r"\w+", " ".join(values)))
