"""The rows of the ledger. Each leadership has one, which only its leader writes.

    when it begins               the partition, the epoch, and the log that the leader has found
    before it deletes records    the new log start offset
    before it responds           the offsets that the response acknowledges

A row is 16 integers of 64 bits, in memory that outlives the broker's process. Each integer is
stored on its own, so a reader or a kill never meets half of one. `struct.pack_into` would not do,
because it clears its target first.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol

import msgspec

from kcluster.basics.partitions import TopicPartition


class RowValues(NamedTuple):
    """The cells of a row, in their order. Offsets named `..._end` are exclusive."""

    incarnation: int
    """The process that leads. It is stored last, so a row is unused while it is 0."""
    topic_id_high: int
    topic_id_low: int
    partition: int
    leader_epoch: int
    parent_epoch: int
    """The leader epoch of the last record that the leader has found; -1 for an empty log."""
    log_start_offset: int
    log_end_offset: int
    """Where the log ended when the leadership began. The leader's own records begin there."""
    is_unsafe: int
    """1 if the controller did not know that the leader's log was complete."""
    has_ended: int
    """1 if the broker has given up this leadership. It may still send responses that were due."""
    deleted_end: int
    """How far the leader has moved the log start offset, by retention or DeleteRecords."""
    compacted_end: int
    # `Acknowledgement.store` changes the following cells from the last to the first. So a reader
    # that sees a change of one of them also sees the changes of the later ones.
    acknowledged_count: int
    """How many offsets were acknowledged. It is less than their span if that has gaps."""
    committed_end: int
    """All in-sync replicas are known to have had the records up to here."""
    acknowledged_end: int
    first_acknowledged: int


CELLS: Final = len(RowValues._fields)
ROW_BYTES: Final = 8 * CELLS

_INCARNATION: Final = RowValues._fields.index("incarnation")
_HAS_ENDED: Final = RowValues._fields.index("has_ended")
_DELETED_END: Final = RowValues._fields.index("deleted_end")
_COMPACTED_END: Final = RowValues._fields.index("compacted_end")
_COUNT: Final = RowValues._fields.index("acknowledged_count")
_COMMITTED_END: Final = RowValues._fields.index("committed_end")
_END: Final = RowValues._fields.index("acknowledged_end")
_FIRST: Final = RowValues._fields.index("first_acknowledged")

NO_OFFSET: Final = 2**63 - 1
"""The first acknowledged offset of a leader that has acknowledged nothing."""

_TOPIC_ID: Final = struct.Struct("=qq")


def topic_id_of(values: RowValues) -> bytes:
    return _TOPIC_ID.pack(values.topic_id_high, values.topic_id_low)


class Row(msgspec.Struct, eq=False, gc=False):
    cells: memoryview
    """CELLS integers, in the format "q"."""

    @classmethod
    def in_memory(cls) -> Row:
        return cls(memoryview(bytearray(ROW_BYTES)).cast("q"))

    @property
    def is_used(self) -> bool:
        return self.cells[_INCARNATION] != 0

    @property
    def revision(self) -> int:
        """A number that rises when the leader has acknowledged further offsets, or has resigned."""
        return self.cells[_COUNT] + self.cells[_HAS_ENDED]

    def read(self) -> RowValues:
        return RowValues._make(self.cells.tolist())

    def begin(
        self,
        *,
        incarnation: int,
        topic_id: bytes,
        partition: int,
        leader_epoch: int,
        parent_epoch: int,
        offsets: range,
        compacted_end: int,
        is_unsafe: bool,
    ) -> None:
        """Fill an unused row. `offsets` are those of the log that the new leader has."""
        topic_id_high, topic_id_low = _TOPIC_ID.unpack(topic_id)
        values = RowValues(
            incarnation=incarnation,
            topic_id_high=topic_id_high,
            topic_id_low=topic_id_low,
            partition=partition,
            leader_epoch=leader_epoch,
            parent_epoch=parent_epoch,
            log_start_offset=offsets.start,
            log_end_offset=offsets.stop,
            is_unsafe=is_unsafe,
            has_ended=False,
            deleted_end=offsets.start,
            compacted_end=compacted_end,
            acknowledged_count=0,
            committed_end=0,
            acknowledged_end=0,
            first_acknowledged=NO_OFFSET,
        )
        for index in reversed(range(CELLS)):
            self.cells[index] = values[index]

    def note_deletion(self, log_start_offset: int) -> None:
        self.cells[_DELETED_END] = log_start_offset

    def note_compaction(self, compacted_end: int) -> None:
        self.cells[_COMPACTED_END] = compacted_end

    def note_end(self) -> None:
        self.cells[_HAS_ENDED] = True


class Acknowledgement(msgspec.Struct, gc=False):
    """A batch for which a leader will send a successful response."""

    row: Row
    tp: TopicPartition
    base_offset: int
    end_offset: int
    is_acks_all: bool
    is_duplicate: bool = False
    high_watermark: int = 0
    """The high watermark when the batch was appended."""

    def store(self) -> None:
        """Add the batch to its row. Call this just before the response is sent."""
        cells = self.row.cells
        end_offset = self.end_offset
        # A duplicate within the span may have been counted already. If it was not, the row seems
        # to have a gap, which only makes the size of a loss an upper bound.
        is_new = not self.is_duplicate
        if self.base_offset < cells[_FIRST]:
            cells[_FIRST] = self.base_offset
            is_new = True
        if end_offset > cells[_END]:
            cells[_END] = end_offset
            is_new = True
        committed_end = end_offset if self.is_acks_all else self.high_watermark
        cells[_COMMITTED_END] = max(cells[_COMMITTED_END], committed_end)
        if is_new:
            cells[_COUNT] += end_offset - self.base_offset


class TopicName(msgspec.Struct, frozen=True, array_like=True, tag="topic"):
    """The name of a topic that has rows. The metadata forgets it when the topic is deleted."""

    topic_id: bytes
    name: str


class GroupName(msgspec.Struct, frozen=True, array_like=True, tag="group"):
    """A group that has committed offsets in this partition of `__consumer_offsets`. A loss in that
    partition may remove every other trace of the group."""

    topic_id: bytes
    partition: int
    name: str


class DeletedTopic(msgspec.Struct, frozen=True, array_like=True, tag="deleted"):
    """A topic whose deletion is committed. The controller's event comes before the commit, so it
    would not prove that."""

    topic_id: bytes


Note = TopicName | GroupName | DeletedTopic


class Ledger(Protocol):
    """Where a broker keeps its rows. No method fails: a ledger that cannot be written tells its
    reader so, and hands out rows that nobody reads."""

    def new_row(self) -> Row:
        """Return an unused row."""
        ...

    def add_notes(self, notes: Iterable[Note]) -> None:
        """Keep these notes, unless the ledger has them already."""
        ...


class UnreadLedger:
    """The ledger of a broker whose losses nobody asks for."""

    def new_row(self) -> Row:
        return Row.in_memory()

    def add_notes(self, notes: Iterable[Note]) -> None:
        pass
