"""Parses positions in topics as users type them, on the command line and in the TUI.

    start   end   1200   -100   @12:00   @2026-01-31T12:00   @-5m

A time without a date refers to today.
"""

from __future__ import annotations

import re
import time
from datetime import datetime
from typing import Final

from kcluster.basics.quantities import parse_duration_ms, parse_integer
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.errors import InvalidInput, UsageError

_CLOCK: Final = re.compile(r"\d\d:\d\d")


def parse_position(text: str, example: str = "kcluster consume TOPIC --from start") -> OffsetSpec:
    """Parse a position in a partition: start, end, an offset, -100 (100 records before the end), or
    @time. Any other text raises UsageError, which suggests `example`."""
    if text.lower() in ("start", "earliest", "beginning"):
        return OffsetSpec(OffsetSpecType.START)
    if text.lower() in ("end", "latest"):
        return OffsetSpec(OffsetSpecType.END)
    if text.startswith("@"):
        return OffsetSpec(OffsetSpecType.TIME, _parse_time_ms(text[1:], example))
    try:
        value = parse_integer(text)
    except ValueError:
        raise _invalid_position_error(text, example) from None
    if text.startswith("-"):
        return OffsetSpec(OffsetSpecType.LAST, -value)
    return OffsetSpec(OffsetSpecType.OFFSET, value)


def _parse_time_ms(text: str, example: str) -> int:
    """Parse a time: ms since 1970, a date, a time of today, or `-5m` for 5 minutes ago. Returns ms
    since 1970."""
    if text.isdecimal():
        return int(text)
    if text.startswith("-"):
        return int(time.time() * 1000) - parse_duration_ms(text[1:])
    if _CLOCK.match(text):
        text = f"{datetime.now().astimezone().date()}T{text}"
    try:
        # A date without a time zone is in the local one.
        return int(datetime.fromisoformat(text).astimezone().timestamp() * 1000)
    except ValueError:
        raise _invalid_position_error(f"@{text}", example) from None


def _invalid_position_error(text: str, example: str) -> UsageError:
    valid = "start, end, an offset, -100 (before the end), @12:00, @2026-01-31T12:00 or @-5m"
    return InvalidInput(f"{text!r} is not a position", f"it must be {valid}", example)
