"""Finds the field or topic that a masking rule was probably meant for, when its name matches
nothing in the source."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import SequenceMatcher
from fnmatch import fnmatchcase
from typing import Final

from kcluster.tools.copy.masks.field_search import ENVELOPES
from kcluster.tools.copy.masks.rules import FieldPath, MaskRule, normalize_name

LIKENESS_MIN: Final = 0.8
"""`mail` and `email` have a likeness of 0.89, and `phone` and `zone` have a likeness of 0.67."""
PART_LENGTH_MIN: Final = 4
"""A name of this length is similar to a name that contains it, as `phone` is to `phone_number`."""


def nearest_field(
    rule: MaskRule, fields: Iterable[FieldPath], *, has_parent: bool
) -> FieldPath | None:
    """Return the field or enclosing object that a rule without a match was probably meant for,
    judging by its name, or None.

    `has_parent` says that the source has the object in which the rule looks. A field of another
    object, such as `shop.phone` for the rule `customer.phone`, is then no sign of a mistake."""
    part, *names = (name for name in rule.path if name != "*")
    if not names:
        return None
    *parents, last_name = names
    ratings = {}
    for field in dict.fromkeys(path[:end] for path in fields for end in range(2, len(path) + 1)):
        *around, name = map(normalize_name, field[1:])
        if name != last_name and [*around, name] == parents[: len(around) + 1]:
            continue  # The rule leads through this object, as `customer.address.customer_id` does.
        is_beside = parents in (around, [outer for outer in around if outer not in ENVELOPES])
        likeness = field[0] == part and _name_similarity(last_name, name, counts_parts=is_beside)
        if likeness:
            is_related = _has_subsequence(around, parents) or _has_subsequence(parents, around)
            if is_related or not has_parent:
                ratings[field] = (is_beside, likeness, is_related)
    return max(ratings, key=ratings.__getitem__, default=None)


def nearest_topic(table: str, topics: Iterable[str]) -> str | None:
    """Return the topic whose name is most like the name or the pattern of a table."""
    pattern = table.lower().strip()
    name = normalize_name(pattern).replace("*", "").replace(".", "")

    def topic_similarity(topic: str) -> float:
        if fnmatchcase(topic.lower(), pattern):
            return 1
        other = normalize_name(topic).replace(".", "")
        start = other[: len(name)] if pattern.endswith("*") else other
        return max(_name_similarity(name, variant, counts_parts=True) for variant in (other, start))

    return max(filter(topic_similarity, topics), key=topic_similarity, default=None)


def _name_similarity(name: str, other: str, *, counts_parts: bool) -> float:
    """Return a score up to 1 for similar names, and 0 for all others."""
    short, long = sorted((name, other), key=len)
    is_part = counts_parts and len(short) >= PART_LENGTH_MIN and short in long
    # Most pairs differ in so many letters that the slow comparison is not needed.
    if sum(letter in long for letter in short) < LIKENESS_MIN * (len(short) + len(long)) / 2:
        return LIKENESS_MIN if is_part else 0.0
    if (ratio := SequenceMatcher(None, name, other).ratio()) >= LIKENESS_MIN:
        return ratio
    is_swap = sorted(name) == sorted(other) and sum(map(str.__ne__, name, other, strict=True)) == 2
    return LIKENESS_MIN if is_part or is_swap else 0.0


def _has_subsequence(names: list[str], some_names: list[str]) -> bool:
    left = iter(names)
    return all(name in left for name in some_names)
