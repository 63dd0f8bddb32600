"""The leader epoch cache: the offset at which each leader epoch begins in this log.

    leader-epoch-checkpoint   Kafka's text format:   0            version
                                                     3            entries
                                                     0 0          epoch, start offset
                                                     3 1200
                                                     2147483647 4611686020...   checksum

Only kcluster writes the last entry: 2**62 plus the CRC-32C of the lines before it. Kafka ignores
it, because it begins after the log end. Without this checksum, a damaged entry could make replicas
truncate at a wrong offset.

Truncation follows these entries and nothing else (INV-8). A follower sends the epoch of its last
batch to the leader, and the response shows where the two logs differ. Epochs and start offsets are
strictly ascending. Epochs without records are kept, because a leader must be able to say that
such an epoch ended where it began (KAFKA-7415).

Sources: KIP-101, KIP-279; Kafka's LeaderEpochFileCache.
"""

from __future__ import annotations

from bisect import bisect_right

from fastcrc import crc32

from kcluster.config import INT_MAX, LONG_MAX
from kcluster.errors import CorruptLogError

FILE_NAME = "leader-epoch-checkpoint"
CRC_EPOCH = 2**31 - 1
CRC_BASE = 2**62
UNDEFINED = (-1, -1)


class LeaderEpochs:
    """The start offset of each leader epoch in one log. Epochs and start offsets are strictly
    ascending."""

    __slots__ = ("epochs", "is_dirty", "starts")

    def __init__(self) -> None:
        self.epochs: list[int] = []
        self.starts: list[int] = []
        """First offset of each epoch."""
        self.is_dirty = False
        """Whether the cache has changed since the last sync of its file began."""

    @property
    def latest(self) -> int:
        """The largest epoch, with or without records; -1 for none."""
        return self.epochs[-1] if self.epochs else -1

    def entries(self) -> list[tuple[int, int]]:
        return list(zip(self.epochs, self.starts, strict=True))

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Let `epoch` begin at `start_offset`. Returns whether that has changed anything.

        Entries that contradict the new entry are removed. They have a larger epoch, or begin at or
        after `start_offset`, and belong to a leader whose records this log no longer has.
        """
        assert epoch >= 0
        assert start_offset >= 0
        epochs = self.epochs
        starts = self.starts
        if epochs and epochs[-1] == epoch and start_offset >= starts[-1]:
            return False
        while epochs and (epochs[-1] > epoch or starts[-1] >= start_offset):
            epochs.pop()
            starts.pop()
        if not epochs or epochs[-1] < epoch:
            epochs.append(epoch)
            starts.append(start_offset)
        self.is_dirty = True
        return True

    def epoch_of(self, offset: int) -> int:
        """Return the leader epoch of the record at `offset`, or -1 if `offset` is before the first
        entry."""
        number = bisect_right(self.starts, offset) - 1
        return self.epochs[number] if number >= 0 else -1

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """Return (largest epoch <= `epoch`, its exclusive end), or (-1, -1) if all epochs are
        larger.

        The latest epoch ends at the log end. The latest epoch is also the result for a larger,
        unknown `epoch`: after (-1, -1), a follower would remove its whole log (KIP-279).
        """
        number = bisect_right(self.epochs, epoch) - 1
        if number < 0:
            return UNDEFINED
        following = number + 1
        end = self.starts[following] if following < len(self.starts) else log_end_offset
        return self.epochs[number], end

    def end_offset_for_client(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """Return an epoch and its end offset, as Kafka responds to clients
        (LeaderEpochFileCache.endOffsetFor).

        An epoch before the first entry ended where that entry begins. So a consumer whose last
        record was deleted continues there. An unknown larger epoch gives (-1, -1).
        """
        if epoch < 0 or not self.epochs or epoch > self.epochs[-1]:
            return UNDEFINED
        if epoch < self.epochs[0]:
            return epoch, self.starts[0]
        return self.end_offset_for(epoch, log_end_offset)

    def truncate_from_end(self, end_offset: int, *, keeps_start: bool = False) -> bool:
        """Remove epochs that begin at or after `end_offset`; returns whether there were any.
        `keeps_start` keeps an epoch that begins exactly at `end_offset`. Such an epoch has no
        records."""
        starts = self.starts
        before = len(starts)
        first_removed = end_offset + 1 if keeps_start else end_offset
        while starts and starts[-1] >= first_removed:
            starts.pop()
            self.epochs.pop()
        changed = len(starts) != before
        self.is_dirty |= changed
        return changed

    def truncate_from_start(self, start_offset: int) -> bool:
        """Remove the epochs that end before the new log start, and let the first one begin there.
        Returns whether that has changed anything."""
        if not self.starts or start_offset <= self.starts[0]:
            return False
        number = bisect_right(self.starts, start_offset) - 1
        del self.starts[:number]
        del self.epochs[:number]
        self.starts[0] = start_offset
        self.is_dirty = True
        return True

    def clear(self) -> bool:
        """Remove all epochs, and return whether there were any."""
        return self.truncate_from_end(0)

    def encode(self) -> bytes:
        lines = [f"{epoch} {start}" for epoch, start in self.entries()]
        lines.append(_crc_line(lines))
        return "\n".join(["0", str(len(lines)), *lines, ""]).encode()

    @classmethod
    def decode(cls, data: bytes) -> LeaderEpochs:
        """Parse a `leader-epoch-checkpoint` file. Raises CorruptLogError if `data` is not what
        `encode` has written."""
        cache = cls()
        try:
            *lines, rest = data.decode("ascii").split("\n")
            if rest or lines[0] != "0" or int(lines[1]) != len(lines) - 2:
                raise ValueError("header")
            if lines[-1] != _crc_line(lines[2:-1]):
                raise ValueError("its checksum is wrong")
            for line in lines[2:-1]:
                epoch, start = map(int, line.split(" "))
                if not (cache.latest < epoch <= INT_MAX and 0 <= start <= LONG_MAX):
                    raise ValueError(line)
                if cache.starts and start <= cache.starts[-1]:
                    raise ValueError(line)
                cache.epochs.append(epoch)
                cache.starts.append(start)
        except (ValueError, IndexError) as error:
            raise CorruptLogError(f"{FILE_NAME}: {error}") from None
        return cache


def _crc_line(lines: list[str]) -> str:
    return f"{CRC_EPOCH} {CRC_BASE + crc32.iscsi(chr(10).join(lines).encode())}"
