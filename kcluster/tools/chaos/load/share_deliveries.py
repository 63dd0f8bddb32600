"""Stores what the members of a share group have seen, in 11 bytes for each offset.

Fetches and confirmations get rising numbers, their *moments*. A fetch gets its number before it is
sent, and a confirmation after it has arrived. So a fetch with a higher number was certainly sent
after the confirmation. All members share one `DeliveryTracker`, which has a lock.
"""

from __future__ import annotations

import threading
from array import array
from collections.abc import Iterable, Sequence
from typing import Final

BYTE_MAX: Final = 255


class PartitionDeliveries:
    """What the members of a share group saw of one partition. The arrays have one entry for each
    offset from `begin_offset` on, and grow on demand."""

    def __init__(self, begin_offset: int, offsets_max: int) -> None:
        self.begin_offset = begin_offset
        self.offsets_max = offsets_max
        self.counts = bytearray()
        """The highest delivery count that a member has seen."""
        self.acceptances = bytearray()
        """How many acceptances were sent and not refused."""
        self.confirmed = array("Q")
        """The sequence number that `DeliveryTracker` gave to the first confirmation of an
        acceptance; 0 if there was none."""
        self.came_again = bytearray()
        """1 if a fetch delivered the record again, although that fetch carried the record's
        acceptance or was sent after the acceptance was confirmed."""
        self.without_response = 0
        """The number of fetches without a response. Each may have used up one delivery of any
        record."""

    def lower_begin_offset(self, offset: int) -> None:
        """Track the offsets from `offset` on, if it is below `begin_offset`."""
        if offset >= self.begin_offset:
            return
        added = min(self.begin_offset - offset, self.offsets_max)
        self.begin_offset = offset
        for column in (self.counts, self.acceptances, self.came_again):
            column[:] = (bytes(added) + column)[: self.offsets_max]
        self.confirmed = (array("Q", [0]) * added + self.confirmed)[: self.offsets_max]

    def allocate_indexes(self, first_offset: int, last_offset: int) -> range:
        """Return the array indexes of these offsets, and grow the arrays if they are too short."""
        end = min(last_offset + 1 - self.begin_offset, self.offsets_max)
        if (missing := end - len(self.counts)) > 0:
            for column in (self.counts, self.acceptances, self.confirmed, self.came_again):
                column.extend(bytes(missing))
        return range(max(first_offset - self.begin_offset, 0), end)


class DeliveryTracker:
    def __init__(self, begin_offsets: Sequence[int], offsets_max: int) -> None:
        """Track the first `offsets_max` offsets of each partition, counted from `begin_offsets`."""
        self.partitions = [PartitionDeliveries(begin, offsets_max) for begin in begin_offsets]
        self._moment = 0
        self._lock = threading.Lock()

    def on_fetch_start(self, partitions: Iterable[int]) -> int:
        """Record that a member is about to fetch these partitions, and return the fetch's sequence
        number (its moment)."""
        with self._lock:
            for partition in partitions:
                self.partitions[partition].without_response += 1
            self._moment += 1
            return self._moment

    def on_fetch_response(self, partitions: Iterable[int]) -> None:
        with self._lock:
            for partition in partitions:
                self.partitions[partition].without_response -= 1

    def on_delivery(
        self, partition: int, offsets: range, count: int, fetch: int, accepted: Sequence[range] = ()
    ) -> None:
        """Record that the fetch with the number `fetch` acquired `offsets` with the delivery count
        `count`.

        `accepted` has the offsets that the same request accepted before it fetched. The response
        confirms these acceptances.
        """
        state = self.partitions[partition]
        count = min(count, BYTE_MAX)
        with self._lock:
            state.lower_begin_offset(offsets.start)  # The log may have been truncated.
            for index in state.allocate_indexes(offsets.start, offsets.stop - 1):
                state.counts[index] = max(state.counts[index], count)
                if 0 < state.confirmed[index] < fetch:
                    state.came_again[index] = 1
            for span in accepted:
                first = max(span.start, offsets.start)
                end = min(span.stop, offsets.stop)
                for index in state.allocate_indexes(first, end - 1):
                    state.came_again[index] = 1

    def on_accept_start(self, partition: int, offset: int) -> None:
        """Record that a member is about to accept this record."""
        state = self.partitions[partition]
        with self._lock:
            for index in state.allocate_indexes(offset, offset):
                state.acceptances[index] = min(state.acceptances[index] + 1, BYTE_MAX)

    def on_accept_refused(self, partition: int, first: int, last: int) -> None:
        """Record that an acceptance of these offsets has certainly had no effect."""
        state = self.partitions[partition]
        with self._lock:
            for index in state.allocate_indexes(first, last):
                state.acceptances[index] = max(state.acceptances[index] - 1, 0)

    def on_accept_confirmed(self, partition: int, first: int, last: int) -> None:
        state = self.partitions[partition]
        with self._lock:
            self._moment += 1
            for index in state.allocate_indexes(first, last):
                state.confirmed[index] = state.confirmed[index] or self._moment
