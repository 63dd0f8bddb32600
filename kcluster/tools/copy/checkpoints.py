"""Checkpoints are pairs of a source and a target offset. They say how far a partition has been
copied, and where its records are.

A pair (s, t) says that the copied records below the source's offset s are exactly those below the
target's offset t. It stays true forever, so an old pair is as safe as a new one. The pairs of a
partition are the metadata of an offset that the group GROUP commits in the target.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_right
from typing import Final

import msgspec

from kcluster.client_core.partition_apis import offset_commit_api, offset_fetch_api

GROUP: Final = "kcluster-copy"
_ACTION: Final = f"read the topic as the group {GROUP}, in which the copy saves its progress"
SAVE: Final = offset_commit_api(GROUP, _ACTION)
LOAD: Final = offset_fetch_api(GROUP, _ACTION)

PAIRS_MAX: Final = 32
"""This many pairs need less than 1,500 bytes. Brokers allow 4,096 (`offset.metadata.max.bytes`)."""

FIRST_PRODUCER_ID: Final = 0x6B63 << 48
"""Brokers give out producer ids from 0 upwards, and never come near this id."""


def fingerprint(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=8).hexdigest()


class CopyFingerprint(msgspec.Struct, frozen=True, array_like=True):
    """Hashes of the source topic, the target topic and the options. A copy resumes only if they are
    unchanged."""

    source: str
    target: str
    label: str


class SettingsOfCopy(msgspec.Struct):
    """The metadata before the first checkpoint, which is also a part of `OffsetCheckpoints`."""

    settings: list[str]

    @staticmethod
    def parse(text: str | None) -> list[str] | None:
        """Return the settings in the metadata of an offset, or None if it names none."""
        try:
            return msgspec.json.decode(text or "", type=SettingsOfCopy).settings
        except msgspec.DecodeError:
            return None


class OffsetCheckpoints(msgspec.Struct, omit_defaults=True):
    origin: CopyFingerprint
    sources: list[int]
    targets: list[int]
    """Both lists ascend. The copy began at the first pair, and goes on at the last one."""
    since_ms: int | None = None
    """The time that `RecordSelection.since_ms` had in the first run."""
    overtaken: int = 0
    """How many offsets the source has deleted before they were copied."""
    settings: list[str] | None = None
    """The cleanup settings that a copy has made on the topic; see `taken_settings`."""

    @staticmethod
    def parse(text: str | None) -> OffsetCheckpoints | None:
        """Parse the result of `to_json`. Return None for a string that no copy has written."""
        try:
            checkpoints = msgspec.json.decode(text or "", type=OffsetCheckpoints)
        except msgspec.DecodeError:
            return None
        return checkpoints if 0 < len(checkpoints.sources) == len(checkpoints.targets) else None

    def to_json(self) -> str:
        return msgspec.json.encode(self).decode()

    @property
    def next_source_offset(self) -> int:
        """The next offset to read from the source."""
        return self.sources[-1]

    @property
    def next_target_offset(self) -> int:
        """The offset that the next record gets in the target."""
        return self.targets[-1]

    @property
    def producer_id(self) -> int:
        """The producer id with which the copy writes to this partition. Each process computes the
        same id, and counts `next_sequence` in offsets of the target. So the broker accepts only one
        batch for each offset, whichever process sends it (KIP-98). An id from InitProducerId would
        differ between two processes that begin at the same time."""
        return FIRST_PRODUCER_ID + self.targets[0]

    @property
    def next_sequence(self) -> int:
        return (self.next_target_offset - self.targets[0]) & 0x7FFFFFFF

    def advance(self, source: int, target: int) -> None:
        """Add a checkpoint with these source and target offsets.

        Beyond PAIRS_MAX, remove the checkpoint whose neighbours are closest together.
        """
        sources = self.sources
        targets = self.targets
        assert 0 <= target - self.next_target_offset <= source - self.next_source_offset
        if source == self.next_source_offset:
            return
        if len(sources) > 1 and source - sources[-2] == target - targets[-2]:
            del sources[-1], targets[-1]
        sources.append(source)
        targets.append(target)
        if len(sources) > PAIRS_MAX:
            index = min(range(1, PAIRS_MAX), key=lambda at: sources[at + 1] - sources[at - 1])
            del sources[index], targets[index]

    def enclosing_checkpoints(self, source: int) -> tuple[int, int, int, int]:
        """Return the checkpoint at or before this source offset, and the checkpoint after it.

        The result is (source, target, next source, next target).
        """
        at = bisect_right(self.sources, source)
        return self.sources[at - 1], self.targets[at - 1], self.sources[at], self.targets[at]

    def target_upper_bound(self, source: int) -> int:
        """Return an upper bound in the target for the source offset `source`.

        Every record that was copied from below `source` lies below the returned offset in the
        target.
        """
        if source >= self.next_source_offset:
            return self.next_target_offset
        before, target, _, target_after = self.enclosing_checkpoints(source)
        return min(target + source - before, target_after)
