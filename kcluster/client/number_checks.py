"""Checks the ranges of times and counts that public methods get.

`checks_arguments` has already checked their types.
"""

from __future__ import annotations

from typing import Final, overload

from kcluster.errors import ArgumentError

SECONDS_MAX: Final = 10**12
"""The longest time that an argument may have. Its milliseconds fit into the messages of the bus."""


@overload
def seconds_to_ms(name: str, seconds: float) -> int: ...
@overload
def seconds_to_ms(name: str, seconds: float | None) -> int | None: ...
def seconds_to_ms(name: str, seconds: float | None) -> int | None:
    """Convert the argument `name` to milliseconds.

    Raises ArgumentError for a time that is negative or not finite."""
    if seconds is None:
        return None
    if seconds < 0:
        raise ArgumentError(f"{name} must not be negative, but is {seconds}")
    if not seconds <= SECONDS_MAX:
        raise ArgumentError(f"{name} must be at most {SECONDS_MAX:,} seconds, but is {seconds}")
    return round(seconds * 1000)


def require_count(name: str, count: int) -> None:
    """Raise ArgumentError if the argument `name` is negative."""
    if count < 0:
        raise ArgumentError(f"{name} must not be negative, but is {count}")
