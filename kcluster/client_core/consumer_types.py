"""The public types of a consumer: the position at which it begins, its progress and its records."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.wire.records.batches import Header, Record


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
