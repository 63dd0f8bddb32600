"""The history of a test: every record that was sent, every poll, and all replicas at the end.

Each sent record has one of three outcomes, with the same values as in Jepsen. OK: it was
acknowledged. FAIL: it was certainly not written. UNKNOWN: it may or may not have been written, as
after a timeout or a lost connection. The checks require only that such a record is not in the log
twice.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.groups import GroupMemberHistory

OK: Final = "ok"
FAIL: Final = "fail"
UNKNOWN: Final = "info"


@dataclass(slots=True, kw_only=True)
class SentRecord:
    """A record that a producer sent."""

    producer: str
    tp: TopicPartition
    value: bytes
    """Unique within a history."""
    acks: int
    is_idempotent: bool = True
    key: bytes | None = None
    is_tombstone: bool = False
    """The record was sent without a value. It is checked by what the log holds of its key, because
    `value` is not in the log."""
    outcome: Literal["ok", "fail", "info"] = UNKNOWN
    offset: int = -1
    """The offset in the acknowledgement; -1 when it has none."""
    error: str = ""
    """The last error that the producer received for it."""


@dataclass(frozen=True, slots=True)
class PolledRecords:
    """The records of one partition that a consumer got from one poll."""

    consumer: str
    tp: TopicPartition
    records: tuple[tuple[int, bytes], ...]
    """(offset, value), in the order in which they arrived."""


@dataclass(slots=True)
class ClientHistory:
    sends: list[SentRecord] = field(default_factory=list)
    polls: list[PolledRecords] = field(default_factory=list)
    logs: dict[TopicPartition, dict[int, list[tuple[int, bytes]]]] = field(default_factory=dict)
    """All records of each replica at the end: (offset, value) by broker."""
    groups: GroupMemberHistory = field(default_factory=GroupMemberHistory)
    compacted: dict[TopicPartition, dict[int, bytes]] = field(default_factory=dict)
    """For each compacted partition, the key of every offset that was ever committed."""
    deleted: dict[TopicPartition, int] = field(default_factory=dict)
    """For each partition, the offset below which retention or a request deleted the records."""
    _last: dict[TopicPartition, dict[bytes, int]] = field(default_factory=dict)
    """The last offset of each key, for compacted partitions."""

    def is_superseded(self, tp: TopicPartition, offset: int) -> bool:
        """Whether compaction may have removed the record at `offset`, because a later record has
        its key."""
        keys = self.compacted.get(tp)
        if keys is None:
            return False
        if offset not in keys:
            # -1: the acknowledgement had no offset, so the record may be anywhere.
            return offset < 0
        if tp not in self._last:
            self._last[tp] = {key: at for at, key in sorted(keys.items())}
        return self._last[tp][keys[offset]] > offset

    def may_be_missing(self, tp: TopicPartition, offset: int) -> bool:
        """Whether the record at `offset` may be missing, because it was deleted or compacted. A
        record that was acknowledged without an offset (-1) may be missing if the partition has
        deletions or is compacted."""
        return offset < self.deleted.get(tp, -1) or self.is_superseded(tp, offset)

    def record_poll(
        self, consumer: str, tp: TopicPartition, records: list[tuple[int, bytes]]
    ) -> None:
        if records:
            self.polls.append(PolledRecords(consumer, tp, tuple(records)))

    def acknowledged_offsets(self, tp: TopicPartition) -> list[int]:
        return [sent.offset for sent in self.sends if sent.tp == tp and sent.outcome == OK]

    def outcome_counts(self) -> dict[str, int]:
        out = {OK: 0, FAIL: 0, UNKNOWN: 0}
        for sent in self.sends:
            out[sent.outcome] += 1
        return out
