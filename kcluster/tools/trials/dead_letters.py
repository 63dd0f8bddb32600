"""Finds the input records in dead letters. The results of such a record are not lost.

A dead letter has the fields of its record, perhaps inside an envelope, or at least the words of
their values, as in the text of a Java object.
"""

from __future__ import annotations

import base64
import contextlib
import re
from collections import Counter
from collections.abc import Callable, Hashable, Sequence

import msgspec

from kcluster.tools.trials.plan import InputFile, Line
from kcluster.tools.trials.result_comparison import ResultRecord

Features = Callable[[ResultRecord], set[Hashable]]


class DeadLetterMatches(msgspec.Struct, frozen=True):
    inputs: set[Line]
    """The input records that are in dead letters."""
    others: list[ResultRecord]
    """The dead letters that have no input record."""


def match_dead_letters(
    letters: Sequence[ResultRecord], files: Sequence[InputFile]
) -> DeadLetterMatches:
    values = {
        (file.topic, record.number): ResultRecord.from_value(record.value.decode(errors="replace"))
        for file in (files if letters else ())
        for record in file.records
        if record.value
    }
    inputs: set[Line] = set()
    others = [*letters]
    for features in (_field_value_pairs, _words_in_value):
        find = _make_matcher(values, features)
        matches = [(letter, find(letter)) for letter in others]
        inputs.update(line for _, lines in matches for line in lines)
        others = [letter for letter, lines in matches if not lines]
    return DeadLetterMatches(inputs, others)


def _make_matcher(
    values: dict[Line, ResultRecord], features: Features
) -> Callable[[ResultRecord], list[Line]]:
    """Return a function that finds the input records that a dead letter contains: those whose
    features (fields or words) all occur in it. Each record is indexed by its rarest feature, so
    that a search looks at few records."""
    wanted = {line: traits for line, value in values.items() if (traits := features(value))}
    counts = Counter(feature for own in wanted.values() for feature in own)
    index: dict[Hashable, list[Line]] = {}
    for line, traits in wanted.items():
        index.setdefault(min(traits, key=counts.__getitem__), []).append(line)

    def find_inputs(letter: ResultRecord) -> list[Line]:
        present = features(letter)
        return [line for key in present for line in index.get(key, ()) if wanted[line] <= present]

    return find_inputs


def _field_value_pairs(result: ResultRecord) -> set[Hashable]:
    return {(name.rpartition(".")[2], value) for name, value in result.fields.items()}


def _words_in_value(result: ResultRecord) -> set[Hashable]:
    texts = [value for name, value in result.fields.items() if name.startswith("value")]
    for text in texts[:]:
        with contextlib.suppress(ValueError):  # Go and Jackson write bytes in base64.
            decoded = base64.b64decode(text.strip("'"), validate=True).decode()
            texts += ResultRecord.from_value(decoded).fields.values()
    return {*re.findall(r"\w+", " ".join(texts))}
