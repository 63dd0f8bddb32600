"""Bus messages that have a broker delete old segments and compact logs at once.

A client repeats `CleanUp` until nothing more is due. Each response says what the broker has deleted
since the previous response, and why it keeps the rest.
"""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from typing import Final

import msgspec


class KeepReason:
    """Why a leader keeps the oldest segment of a log."""

    NO_RECORDS: Final = "no records"
    NO_LIMIT: Final = "no limit"
    """`retention.ms` and `retention.bytes` are -1."""
    ACTIVE: Final = "active"
    """The segment is still being written, and its newest record is not old enough."""
    YOUNG: Final = "young"
    """The segment's newest record is not old enough."""
    SMALL: Final = "small"
    """Without the segment, the log would be smaller than `retention.bytes`."""
    NOT_REPLICATED: Final = "not replicated"
    """The segment is due, but not all in-sync replicas are known to have its records."""
    CLEAN: Final = "clean"
    """The topic is only compacted, and too little of the log is new since the last compaction."""
    NOT_FULL: Final = "not full"
    """The topic is only compacted, and what is not compacted yet is in the active segment."""


class CleanUp(msgspec.Struct, frozen=True, tag=True):
    """Client to broker: delete old segments of these topics, and compact their logs. The response
    is `CleanedUp`."""

    request: int
    topics: list[str] = []
    """The topics to clean up. An empty list means all except the internal ones."""


class CleanedLog(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a cleanup has deleted or compacted in one replica, and why it keeps the rest."""

    topic: str
    partition: int
    log_start_offset: int
    is_done: bool = True
    """Whether nothing more is to be deleted or compacted now."""
    isr: list[int] = []
    """The in-sync replicas. Empty unless this replica is the leader, which decides what is
    deleted."""
    segments: int = 0
    """How many segments this request has deleted."""
    size_bytes: int = 0
    """The total size of the deleted segments."""
    compactions: int = 0
    """How often this incarnation of the broker has compacted the log."""
    compacted: tuple[int, int] = (0, 0)
    """The number of records before and after the last of these compactions."""
    kept: str = ""
    """One of `KeepReason`. Empty unless this replica is the leader and `is_done`."""
    value: int = 0
    """With `kept` ACTIVE or YOUNG, the age of the newest record in the oldest segment in ms; with
    SMALL, the size of the log."""
    limit: int = 0
    """The value of `retention.ms` or `retention.bytes` that `value` has not reached."""


class CleanedUp(msgspec.Struct, frozen=True, tag=True):
    """Broker to client: the response to `CleanUp`."""

    request: int
    logs: list[CleanedLog]
