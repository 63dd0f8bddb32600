"""Parses numbers, sizes and durations as users type them, on the command line and in the TUI.

counts      1000   1_000   1k   1.5M                k, M, G, T are thousands
sizes       65536  64k     64KB  64KiB  1.5G        k, M, G, T are 1024 each
durations   5s     500ms   1.5h  1m30s  2d  1w      without a unit: seconds
"""

from __future__ import annotations

import re
from typing import Final

from kcluster.errors import InvalidInput

UNITS: Final = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4}
"""Exponent of 1000, or of 1024 for sizes."""

_SIZE_EXAMPLES: Final = "65536, 64k or 1.5M"
_DIGITS: Final = r"(?:[0-9]+(?:_[0-9]+)*(?:\.[0-9]*)?|\.[0-9]+)(?:e\+?[0-9]{1,3})?"
_NUMBER: Final = re.compile(rf"([+-]?)({_DIGITS}) ?([kmgt]?)(i?b?)", re.IGNORECASE)
_PART: Final = re.compile(rf"({_DIGITS}) ?([a-z]*) *", re.IGNORECASE)
_MS: Final = {
    name: factor
    for factor, names in (
        (1, "ms"), (1000, "s sec second seconds"), (60_000, "m min minute minutes"),
        (3_600_000, "h hour hours"), (86_400_000, "d day days"), (604_800_000, "w week weeks"),
    )
    for name in names.split()
} | {"": 1000}  # fmt: skip


def parse_number(text: str, *, is_size: bool = False) -> int | float:
    """Parse a count, or a size in bytes.

    The result is an int if it is whole. Raises ValueError, with a message for the user, for any
    other text."""
    match = _NUMBER.fullmatch(text.strip())
    if match is None or (match[4] and not is_size):
        example = _SIZE_EXAMPLES if is_size else "1000, 1k or 1.5M"
        raise ValueError(f"{text!r} is not a number; numbers look like {example}")
    sign, digits, unit, _ = match.groups()
    factor: int = (1024 if is_size else 1000) ** UNITS[unit.lower()]
    if digits.replace("_", "").isdigit():
        value: int | float = int(digits) * factor
    else:
        value = float(digits) * factor
        value = int(value) if value.is_integer() else value
    if value >= 2**63:  # No field of Kafka's protocol or of our own messages holds more.
        raise ValueError(f"{text!r} is too large")
    return -value if sign == "-" else value


def parse_integer(text: str, *, is_size: bool = False) -> int:
    """Parse a whole number as `parse_number` does.

    Raises ValueError for a number with a fraction."""
    value = parse_number(text, is_size=is_size)
    if isinstance(value, float):
        raise ValueError(f"{text!r} is not a whole number")
    return value


def parse_size(text: str, what: str, example: str) -> int:
    """Parse a size of at least 1 byte, such as 65536, 64k or 1.5M, or raise UsageError.

    The error shows `what`, the name of the option, and `example`, a correct command."""
    try:
        value = int(parse_number(text, is_size=True))
        if not 1 <= value < (1 << 62):
            raise ValueError("it must be at least 1 and less than 2^62")
    except ValueError as problem:
        is_number = _NUMBER.fullmatch(text.strip())
        why = str(problem) if is_number else f"numbers look like {_SIZE_EXAMPLES}"
        raise InvalidInput(f"{what} {text!r} is not a size", why, example).about(text) from None
    return value


def parse_percentage(text: str, what: str, example: str) -> float:
    """Parse a percentage above 0 and up to 100, with or without `%`, into a fraction of 1, or raise
    UsageError. `what` and `example` are as for `parse_size`."""
    try:
        fraction = parse_number(text.strip().removesuffix("%")) / 100
    except ValueError:
        fraction = 0
    if not 0 < fraction <= 1:
        why = "it must be a number above 0 and up to 100, such as 10% or 0.5%"
        raise InvalidInput(f"{what} {text!r} is not a percentage", why, example).about(text)
    return fraction


def parse_duration_ms(text: str) -> int:
    """Parse a duration, such as 500ms, 5s, 1m30s, 7d, 1w or a number of seconds, or raise
    UsageError."""
    stripped = text.strip()
    position = 0
    total_ms = 0.0
    while position < len(stripped) or not stripped:
        part = _PART.match(stripped, position)
        factor = _MS.get(part[2].lower()) if part is not None else None
        # A number without a unit is valid only if it is the whole text: "90", but not "1m30".
        is_bare = part is not None and not part[2] and part.end() - position < len(stripped)
        if part is None or factor is None or is_bare:
            why = "valid times are 500ms, 5s, 1m30s, 2h, 7d or 1w"
            raise InvalidInput(f"{text!r} is not a time", why, "5s").about(text)
        total_ms += float(part[1].replace("_", "")) * factor
        position = part.end()
    if total_ms >= 9e12:  # Python waits for at most `threading.TIMEOUT_MAX`, or 2^63 ns.
        why = "that is more than 285 years"
        raise InvalidInput(f"{text!r} is too long", why, "5s").about(text)
    return int(total_ms)


def format_size(count: float | None) -> str:
    """Return a number of bytes as text, in powers of 1024: 12B, 3.4K, 56M; "-" for None."""
    if count is None:
        return "-"
    for unit in ("B", "K", "M", "G"):
        if count < 1023.5:
            if unit == "B" or count >= 9.95:
                return f"{count:.0f}{unit}"
            return f"{count:.1f}{unit}"
        count /= 1024
    return f"{count:.1f}T"
