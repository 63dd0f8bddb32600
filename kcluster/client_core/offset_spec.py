"""The public types for a position in a partition, such as the one at which a consumer begins."""

from __future__ import annotations

import enum
from dataclasses import dataclass


class OffsetSpecType(enum.Enum):
    """A kind of position in a partition. `OffsetSpec` combines it with a value."""

    START = "start"
    """The log start offset: the oldest record that is kept."""
    END = "end"
    """The end of the log: only records that are written later."""
    OFFSET = "offset"
    """This offset. It is an error if the log does not have it."""
    LAST = "last"
    """This number of offsets before the end."""
    TIME = "time"
    """The first record with this timestamp, in ms, or a later one."""
    NEAREST = "nearest"
    """This offset, or the nearest one that the log has."""


@dataclass(frozen=True, slots=True)
class OffsetSpec:
    """Where to begin reading a partition.

    `value` is an offset for OFFSET and NEAREST, a number of offsets for LAST, and a time in ms
    since 1970 for TIME."""

    place: OffsetSpecType = OffsetSpecType.START
    value: int = 0
