"""The log of a shard for tests, in a list."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.coordinators.shard import OnAppended
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.batches import (
    BatchBuilder,
    BatchHeader,
    Record,
    read_header,
    read_records,
)


class FakeShardLog:
    """The test moves its high watermark, and can make appends fail."""

    tp = TopicPartition(OFFSETS_TOPIC, 0)
    leader_epoch = 5
    max_batch_bytes = 1 << 20
    chunk = 3
    """How many records one read returns."""

    def __init__(
        self,
        records: Sequence[Record] = (),
        high_watermark: int = 0,
        transactional: Mapping[int, BatchHeader] = MappingProxyType({}),
    ) -> None:
        self.records = list(records)
        for offset, record in enumerate(self.records):
            record.offset = offset
        self.headers: list[BatchHeader] = []
        """Of the batches that were appended."""
        self.transactional = {
            offset: header for offset, header in transactional.items() if offset < len(records)
        }
        """The header of the batch of each record that belongs to a transaction, by offset."""
        self.refused_producers: dict[int, ErrorCode] = {}
        """By producer id."""
        self.high_watermark = high_watermark
        self.log_start_offset = 0
        self.failures: list[ErrorCode] = []
        """The results of the next appends; NONE for one that succeeds."""
        self.deposed: ErrorCode = ErrorCode.NONE
        self._waiting: list[tuple[int, OnAppended]] = []

    @property
    def log_end_offset(self) -> int:
        return len(self.records)

    def check_producer_epoch(self, producer: ProducerIdAndEpoch) -> None:
        if producer.id in self.refused_producers:
            raise ApiError(self.refused_producers[producer.id])

    def note_committing_groups(self, ids) -> None:
        pass

    def append(self, turn: Turn, batch: bytearray) -> int:
        if self.deposed:
            raise ApiError(self.deposed)
        failure = self.failures.pop(0) if self.failures else ErrorCode.NONE
        if failure:
            raise ApiError(failure)
        if len(batch) > self.max_batch_bytes:
            raise ApiError(ErrorCode.MESSAGE_TOO_LARGE)
        base_offset = len(self.records)
        header = read_header(batch)
        self.headers.append(header)
        for index, record in enumerate(read_records(batch)):
            record.offset = base_offset + index
            self.records.append(record)
            if header.is_transactional:
                self.transactional[record.offset] = header
        return base_offset

    def when_committed(self, turn: Turn, offset: int, done: OnAppended) -> None:
        if offset <= self.high_watermark:
            done(turn, ErrorCode.NONE)
        elif self.deposed:
            done(turn, self.deposed)
        else:
            self._waiting.append((offset, done))

    def read(self, offset: int) -> tuple[bytes, int]:
        header = self.transactional.get(offset)
        builder = BatchBuilder()
        for record in self.records[offset : offset + self.chunk]:
            if self.transactional.get(record.offset) is not header:
                break
            builder.append(record.timestamp, record.key, record.value)
        batch = builder.build(
            base_offset=offset,
            producer_id=header.producer_id if header is not None else -1,
            attributes=header.attributes if header is not None else 0,
        )
        return bytes(batch), offset + builder.count

    def reach(self, turn: Turn, offset: int) -> None:
        assert self.high_watermark <= offset <= len(self.records)
        self.high_watermark = offset
        while self._waiting and self._waiting[0][0] <= offset:
            _, done = self._waiting.pop(0)
            done(turn, ErrorCode.NONE)

    def depose(self, turn: Turn, error: ErrorCode = ErrorCode.NOT_LEADER_OR_FOLLOWER) -> None:
        self.deposed = error
        waiting = self._waiting
        self._waiting = []
        for _, done in waiting:
            done(turn, error)
