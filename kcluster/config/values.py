"""Parses the values of settings, by Kafka's types.

The rules follow `ConfigDef.parseType` (Apache Kafka 4.3). Spaces around a value are ignored.
Numbers have Java's syntax, so `1_000` is not one. `True` is the same as `true`. The items of a list
are separated by commas, with or without spaces. A value is stored as the text that Kafka shows.
"""

from __future__ import annotations

import enum
import math
import re
from collections.abc import Mapping
from typing import Any, Final

LONG_MAX: Final = 2**63 - 1
INT_MAX: Final = 2**31 - 1


class ConfigType(enum.Enum):
    """The types of settings, by their numbers in DescribeConfigs (KIP-569)."""

    UNKNOWN = 0
    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


BITS: Final = {ConfigType.SHORT: 16, ConfigType.INT: 32, ConfigType.LONG: 64}

BLANKS: Final = "".join(map(chr, range(33)))
"""The characters that Java's `String.trim` removes."""
_SEPARATOR: Final = re.compile(r"(?:(?<!\s)\s+)?,\s*")
_WHOLE_NUMBER: Final = re.compile(r"[+-]?\d+")
_NUMBER: Final = re.compile(
    r"([+-]?(?:NaN|Infinity|(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?))[fFdD]?"
)


def normalize_value(kind: ConfigType, text: str) -> str:
    """Convert a value to the text that Kafka shows for it. Raises ValueError, with Kafka's message,
    if it is not a value of this type."""
    text = text.strip(BLANKS)
    if kind in BITS:
        half = 2 ** (BITS[kind] - 1)
        if not _WHOLE_NUMBER.fullmatch(text) or not -half <= int(text) < half:
            raise ValueError(f"Not a number of type {kind.name}")
        return str(int(text))
    if kind is ConfigType.BOOLEAN:
        if text.lower() not in ("true", "false"):
            raise ValueError("Expected value to be either true or false")
        return text.lower()
    if kind is ConfigType.DOUBLE:
        match = _NUMBER.fullmatch(text)
        if match is None:
            raise ValueError("Not a number of type DOUBLE")
        return _format_java_double(float(match[1]))
    if kind is ConfigType.LIST:
        return ",".join(split_list(text))
    return text


def split_list(text: str) -> list[str]:
    """Split the value of a list setting. As in Kafka, items can be empty, but an empty string has
    no items."""
    text = text.strip(BLANKS)
    return _SEPARATOR.split(text) if text else []


def nonempty_items(text: str) -> list[str]:
    """Split a list at its commas, and leave out the items that are blank."""
    return [item.strip() for item in text.split(",") if item.strip()]


def _format_java_double(number: float) -> str:
    """Format a number like Java's `Double.toString`: 0.5, 1.0, 1.0E-5."""
    if math.isnan(number):
        return "NaN"
    if math.isinf(number):
        return "Infinity" if number > 0 else "-Infinity"
    if number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    exponent = int(f"{number:.16e}".partition("e")[2])
    digits = repr(abs(number)).partition("e")[0].replace(".", "").strip("0")
    return f"{'-' if number < 0 else ''}{digits[0]}.{digits[1:] or '0'}E{exponent}"


def stringify_configs(config: Mapping[str, Any] | None) -> dict[str, str]:
    """Convert a program's config values to strings as Kafka writes them, with true and false in
    lower case."""
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in (config or {}).items()
    }
