"""Parses numeric option values, in the formats of `kcluster/basics/quantities.py`.

The metavar of an option selects the format: a size for BYTES or SIZE, a duration for SECONDS, and
otherwise a count.
"""

from __future__ import annotations

from typing import Final

from kcluster.basics.quantities import (
    parse_duration_ms,
    parse_integer,
    parse_number,
)

SIZES: Final = ("BYTES", "SIZE")
"""Metavars of options that take a size."""
SECONDS: Final = "SECONDS"
"""Metavar of options that take a duration."""


def parse_by_metavar(text: str, metavar: str | None, *, is_whole: bool) -> int | float:
    """Parse an option's value as a duration in seconds, a size or a count, depending on its
    metavar. Raises ValueError or UsageError when it is not valid."""
    if metavar == SECONDS:
        return parse_duration_ms(text) / 1000
    is_size = metavar in SIZES
    return parse_integer(text, is_size=is_size) if is_whole else parse_number(text, is_size=is_size)
