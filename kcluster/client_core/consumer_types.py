"""The public types of a consumer: the position at which it begins, its progress and its records."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.wire.records.batches import Header, Record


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


@dataclass(frozen=True, slots=True)
class ReadProgress:
    """How far a consumer has come in a partition."""

    begin_offset: int
    next_offset: int
    end_offset: int
    """The end of the log when reading began, or `next_offset` if that is larger."""


class ConsumerRecord(msgspec.Struct, frozen=True, gc=False):
    """A record, and the partition it was read from."""

    tp: TopicPartition
    record: Record

    @property
    def topic(self) -> str:
        return self.tp.topic

    @property
    def partition(self) -> int:
        return self.tp.partition

    @property
    def offset(self) -> int:
        return self.record.offset

    @property
    def key(self) -> bytes | None:
        return self.record.key

    @property
    def value(self) -> bytes | None:
        return self.record.value

    @property
    def headers(self) -> Sequence[Header]:
        return self.record.headers

    @property
    def timestamp(self) -> int:
        """The timestamp of the record, in milliseconds since 1970."""
        return self.record.timestamp
