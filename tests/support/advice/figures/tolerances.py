"""Decides whether a printed figure agrees with the values that were measured around it."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

UNITS = {"k": 1_000, "K": 1024, "M": 1024**2, "ms": 0.001, "m": 60, "min": 60}
AMOUNT = r"\d+(?:,\d{3})*(?:\.\d)?(?:[kKMBsm]| s| min)?(?: \d+ s)?"
NOT_KNOWN = ("-", "?", "not known", "no leader")
"""These texts stand in the place of a figure that is not known."""


class Near(NamedTuple):
    """A number may differ from the measured ones by its rounding, and by the sum of these."""

    amount: float = 0
    share: float = 0

    def allows(self, text: str, values: Sequence[float]) -> bool:
        number, rounding = _parse_amount(text)
        margin = rounding + self.amount + self.share * max(values)
        return min(values) - margin <= number <= max(values) + margin


class Age:
    """The test knows only that something has happened during one of its commands. A witness thus
    gives the least and the greatest age, and the figure may be 1 s outside them."""

    def allows(self, text: str, values: Sequence[Sequence[float]]) -> bool:
        return Near(amount=1).allows(text, [age for ages in values for age in ages])


class Same:
    """A word equals a measured one. A witness gives several words if each of them is true."""

    def allows(self, text: str, values: Sequence[str | Collection[str]]) -> bool:
        return any(text in ([value] if isinstance(value, str) else value) for value in values)


class Names(NamedTuple):
    """A list such as "one-0, one-1 and 2 more" has the measured partitions. It may have others
    only if it `may_have_more`."""

    may_have_more: bool = False

    def allows(self, text: str, values: Sequence[Collection[str]]) -> bool:
        named = set(re.findall(r"\w+-\d+", text))
        unnamed = sum(map(int, re.findall(r"(\d+) more", text)))
        if self.may_have_more:
            return any(value and len(set(value) - named) <= unnamed for value in values)
        return any(named <= set(value) and len(named) + unnamed == len(value) for value in values)


def _parse_amount(text: str) -> tuple[float, float]:
    """Return the value of "1,200", "9.1k", "2 min 5 s" or "00:01:10", and its largest rounding."""
    if ":" in text:
        hours, minutes, seconds = map(int, text.split(":"))
        return 3600 * hours + 60 * minutes + seconds, 1
    if text.endswith("m"):  # The TUI rounds such an age down to whole minutes.
        return 60 * int(text[:-1]) + 30, 30
    parts = re.findall(r"([\d.]+) ?([a-zA-Z]*)", text.replace(",", ""))
    digits, unit = parts[-1]
    rounding = UNITS.get(unit, 1) * (0.05 if "." in digits else 0.5)
    return sum(float(digits) * UNITS.get(unit, 1) for digits, unit in parts), rounding
