"""Loads the state of a shard from its log, in small parts, so that other requests are served.

    read       the whole log is read, and the last record of each key is kept
    replay     these records are applied to the state, and then those of open transactions

In `__consumer_offsets`, most records are offsets that a later commit has replaced. Their number
depends on when the log was last compacted. Skipping them costs much less than applying them
(`tests/programs/measure/group_load.py`).
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.wire.records.latest_records import LatestRecords

REPLAYED_AT_ONCE: Final = 200
"""How many records are applied in one turn. This takes a few milliseconds."""

REPLAYED_BYTES: Final = 256 << 10
"""A turn applies no further record once the values have this size. The record of one member of a
group may name thousands of topics."""


class LoadableLog(Protocol):
    """A log whose records are read from its start to its end."""

    @property
    def log_start_offset(self) -> int: ...

    @property
    def log_end_offset(self) -> int: ...

    def read(self, offset: int) -> tuple[bytes, int]:
        """Return (some whole batches, next offset). The first batch contains `offset`. At the end
        of the log, the next offset equals `offset`. Raises CorruptLogError when the log is
        damaged."""
        ...


class ShardLoader:
    def __init__(self, log: LoadableLog, replay: Callable[[bytes, bytes, int, int], None]) -> None:
        """Prepare to load `log`. `replay` applies one record: see `Shard.replay`."""
        self._log = log
        self._replay = replay
        self._offset = log.log_start_offset
        self.end_offset = log.log_end_offset
        """The offset at which loading ends (exclusive). Later records were written by this
        broker."""
        self._latest = LatestRecords()
        self._replaying: Iterator[tuple[bytes, bytes, int, int]] | None = None
        """The records that are still to be applied; None until the whole log is read."""

    def load_next_part(self) -> bool:
        """Read the next part of the log or, once all of it is read, apply the next records to the
        coordinator's state. Returns whether there is more to do.

        Raises CorruptLogError when the log is damaged, and RemoteProtocolError when it is intact,
        but has a record that cannot be decoded.
        """
        log = self._log
        # The start of the log may have been deleted meanwhile.
        self._offset = max(self._offset, log.log_start_offset)
        if self._offset < self.end_offset:
            data, following = log.read(self._offset)
            if following <= self._offset:
                raise RemoteProtocolError(
                    f"there are no records at offset {self._offset}, but the log ends at "
                    f"{self.end_offset}"
                )
            self._latest.add_batches(data, self._offset)
            self._offset = following
            return True
        if self._replaying is None:
            self._replaying = iter(self._latest)
        count = 0
        size = 0
        for key, value, offset, producer_id in itertools.islice(self._replaying, REPLAYED_AT_ONCE):
            try:
                self._replay(key, value, offset, producer_id)
            except CorruptLogError as error:
                raise RemoteProtocolError(f"the record at offset {offset}: {error}") from None
            count += 1
            size += len(value)
            if size >= REPLAYED_BYTES:
                break
        return count > 0
