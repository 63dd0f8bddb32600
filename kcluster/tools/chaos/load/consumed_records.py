"""The records that the readers received: one number of eight bytes for each offset.

Each reader has its own next offset in each partition that it reads. A lower offset was received
again; a higher one leaves a gap. The checkers later find out whether the log has records in the
gap. All reader threads share a `ConsumedRecords`, which has a lock.
"""

from __future__ import annotations

import threading
from array import array
from dataclasses import dataclass
from typing import Final

from kcluster.tools.chaos.load.record_generator import EMPTY

NOTES_MAX: Final = 1_000
"""Maximum number of gaps, backward jumps or changed records that are kept for a partition, of each
kind."""


@dataclass(frozen=True, slots=True)
class OffsetJump:
    """A reader received `offset` although its next offset was `expected`."""

    reader: str
    expected: int
    offset: int


class ConsumedRecords:
    """Records of one partition that any reader received, from `begin_offset` on."""

    def __init__(self, begin_offset: int, offsets_max: int = 1_000_000) -> None:
        """Track the first `offsets_max` offsets, counted from `begin_offset`."""
        self._offsets_max = offsets_max
        self.begin_offset = begin_offset
        """The log end offset before the load. It falls if the log is truncated below that offset,
        because the load then writes at lower ones."""
        self.tokens = array("q")
        """The record id (see `record_generator.py`) at each offset; EMPTY if none was received."""
        self.next_offset = begin_offset
        """All records below this offset that the readers are allowed to see have been received."""
        self.repeated = 0
        """Records received again. At-least-once delivery allows that after a rebalance."""
        self.backwards: list[OffsetJump] = []
        self.gaps: list[OffsetJump] = []
        self.changed: list[tuple[int, int, int]] = []
        """(offset, token, token) for offsets that were read twice, with different records."""
        self.is_cut = False
        """Whether records above `offsets_max` were received, which are not kept."""
        self._positions: dict[str, int] = {}
        self._lock = threading.Lock()

    def reset_position(self, reader: str) -> None:
        """Forget the reader's position, because it may begin at any offset after an assignment."""
        with self._lock:
            self._positions.pop(reader, None)

    def position(self, reader: str) -> int:
        """The next offset of a reader."""
        return self._positions.get(reader, self.begin_offset)

    def mark_consumed_up_to(self, offset: int) -> None:
        """Record that a reader has reached this offset. With read_committed, the last offsets
        before the high watermark may have no record that it receives."""
        with self._lock:
            self.next_offset = max(self.next_offset, offset)

    def record_received(self, reader: str, offset: int, token: int) -> None:
        """Store a record that a reader received, and note it if the reader skipped offsets or went
        back."""
        with self._lock:
            expected = self._positions.get(reader, offset)
            if offset < expected:
                _append_bounded(self.backwards, OffsetJump(reader, expected, offset))
            elif offset > expected:
                _append_bounded(self.gaps, OffsetJump(reader, expected, offset))
            self._positions[reader] = max(expected, offset + 1)
            self._store_record_id(offset, token)
            # A reader goes back after a truncation, and then has to reach the new end.
            has_gone_back = offset < expected
            self.next_offset = offset + 1 if has_gone_back else max(self.next_offset, offset + 1)

    def record_share_delivery(self, offset: int, token: int) -> None:
        """Store a record that a member of a share group received. The order is not checked, because
        a share group delivers records in any order."""
        with self._lock:
            self._store_record_id(offset, token)

    def lower_begin_offset(self, offset: int) -> None:
        """Track the offsets from `offset` on, if it is below `begin_offset`."""
        with self._lock:
            self._lower_begin_offset(offset)

    def record_ids_below(self, end_offset: int) -> array[int]:
        """Return the id (token) of the record that was received last at each offset from
        `begin_offset` to `end_offset` (exclusive)."""
        tokens = self.tokens[: max(end_offset - self.begin_offset, 0)]
        for offset, _, token in self.changed:
            if offset < end_offset:
                tokens[offset - self.begin_offset] = token
        return tokens

    def _lower_begin_offset(self, offset: int) -> None:
        if offset >= self.begin_offset:
            return
        added = min(self.begin_offset - offset, self._offsets_max)
        tokens = array("q", [EMPTY]) * added + self.tokens
        self.is_cut = self.is_cut or len(tokens) > self._offsets_max
        self.tokens = tokens[: self._offsets_max]
        self.changed = [change for change in self.changed if change[0] < offset + len(self.tokens)]
        self.begin_offset = offset
        self.next_offset = offset

    def _store_record_id(self, offset: int, token: int) -> None:
        if token >= 0:
            self._lower_begin_offset(offset)
        index = offset - self.begin_offset
        tokens = self.tokens
        if index < 0:
            return
        if index >= self._offsets_max:
            self.is_cut = True
            return
        if index >= len(tokens):
            tokens.extend([EMPTY] * (index - len(tokens)))
            tokens.append(token)
            return
        before = tokens[index]
        if before == EMPTY:
            tokens[index] = token
            return
        self.repeated += 1
        if before != token and len(self.changed) < NOTES_MAX:
            self.changed.append((offset, before, token))


def _append_bounded(jumps: list[OffsetJump], jump: OffsetJump) -> None:
    if len(jumps) < NOTES_MAX:
        jumps.append(jump)
