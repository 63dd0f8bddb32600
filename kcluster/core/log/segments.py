"""The segments of one log, oldest first. The last one is the active segment."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator

from kcluster.core.log.segment import Segment
from kcluster.core.log.transaction_index import AbortedTransaction


class Segments:
    """The segments of one log. There is at least one, and each begins where the one before it
    ends."""

    __slots__ = ("active", "bases", "items")

    def __init__(self, first: Segment) -> None:
        self.items = [first]
        self.bases = [first.base_offset]
        self.active = first

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[Segment]:
        return iter(self.items)

    def add(self, segment: Segment) -> None:
        assert segment.base_offset > self.bases[-1]
        assert segment.base_offset == self.active.end_offset, "INV-15: offsets have no gap"
        self.items.append(segment)
        self.bases.append(segment.base_offset)
        self.active = segment

    def index_of(self, offset: int) -> int:
        """Return the index of the segment that contains `offset`, or 0 if the offset lies before
        them all."""
        return max(bisect_right(self.bases, offset) - 1, 0)

    def aborted_transactions(self, offset: int, upto: int) -> list[AbortedTransaction]:
        """Return the aborted transactions that began before `upto`, and whose marker is at or above
        `offset`."""
        aborted: list[AbortedTransaction] = []
        for segment in self.items[self.index_of(offset) :]:
            more, is_complete = segment.aborted.find_overlapping(offset, upto)
            aborted += more
            if is_complete:
                break
        return aborted

    def durable_end(self, offset: int) -> int:
        """Return the exclusive end of the durable records, if all records below `offset` are
        durable."""
        for segment in self.items[self.index_of(offset) :]:
            offset = max(offset, segment.synced_end)
            if segment.synced_end < segment.end_offset:
                break
        return offset

    def drop_last(self) -> Segment:
        dropped = self.items.pop()
        self.bases.pop()
        self.active = self.items[-1]
        return dropped

    def drop_first(self) -> Segment:
        assert len(self.items) > 1, "the active segment cannot be removed"
        self.bases.pop(0)
        return self.items.pop(0)

    def replace(self, first: int, count: int, segment: Segment) -> None:
        """Replace `count` segments, beginning with number `first`, by one with the same offsets."""
        assert first + count < len(self.items), "the active segment cannot be replaced"
        assert segment.base_offset == self.bases[first]
        assert segment.end_offset == self.bases[first + count]
        self.items[first : first + count] = [segment]
        self.bases[first : first + count] = [segment.base_offset]

    @property
    def size_bytes(self) -> int:
        return sum(segment.size for segment in self.items)
