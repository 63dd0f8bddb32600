"""The offsets of a group: those that are committed, and those that are still being replicated.

    slot    [entry, entry ...]      the entries of one partition, the oldest first

An entry is added when its record is appended, so that later decisions see it. Clients see it when
the high watermark has passed its record; until then they see the entry before. A deletion is also
an entry. Entries that a committed one has replaced are removed.

The offsets of an open transaction are *pending*. The marker that commits the transaction makes them
entries, except where the last entry has a later record (KAFKA-5247): compaction keeps that record,
too. A deletion removes the pending offsets of its partition as well.

Based on KIP-211 (expiry), KIP-447 (pending offsets) and Kafka's OffsetMetadataManager.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.partitions import ZERO_TOPIC_ID, TopicId
from kcluster.core.coordinators.groups.settings import GroupSettings

DELETED: Final = -(1 << 63) - 1
"""The offset of an entry that is a deletion.

Clients cannot commit this value. They can commit any other negative offset, which is stored
unchanged (KafkaJS uses -1 and -2 for purposes of its own)."""


class OffsetAndMetadata(msgspec.Struct, frozen=True, gc=False):
    """An offset that a client has committed."""

    offset: int
    leader_epoch: int
    """The leader epoch that the client has committed with the offset; -1 for none."""
    metadata: str
    commit_ms: int
    """The wall-clock time of the commit."""
    expire_ms: int = -1
    """The wall-clock time at which the offset expires; -1 when the broker's retention applies."""
    log_offset: int = -1
    """The offset of its record in the log of `__consumer_offsets`."""
    marker_offset: int = -1
    """The offset of the marker that committed its transaction; -1 if the offset had no transaction,
    or if the shard was loaded after the marker."""
    topic_id: TopicId = ZERO_TOPIC_ID
    """The id of the topic for which the offset was committed; zero if its record has none."""

    def is_committed(self, high_watermark: int) -> bool:
        return self.log_offset < high_watermark and self.marker_offset < high_watermark


def deletion_entry(log_offset: int) -> OffsetAndMetadata:
    return OffsetAndMetadata(
        offset=DELETED,
        leader_epoch=-1,
        metadata="",
        commit_ms=-1,
        expire_ms=-1,
        log_offset=log_offset,
    )


TopicAndPartition = tuple[str, int]
"""(topic, partition)."""


class OffsetExpiryRule(NamedTuple):
    """Which offsets of a group may expire."""

    subscribed: set[str]
    """Topics whose offsets do not expire."""
    since_ms: int
    """The retention time counts from this time (wall clock), or from the commit if that is later.
    -1 means always from the commit."""


class GroupOffsetStore:
    __slots__ = ("_pending", "_slots")

    def __init__(self) -> None:
        self._slots: dict[TopicAndPartition, list[OffsetAndMetadata]] = {}
        self._pending: dict[TopicAndPartition, dict[int, OffsetAndMetadata]] = {}
        """The offsets of open transactions, by producer id. No partition has an empty dict."""

    def __bool__(self) -> bool:
        """Whether the group has any offset: committed, pending in a transaction, or still being
        replicated."""
        slots = self._slots.values()
        return bool(self._pending) or any(slot[-1].offset != DELETED for slot in slots)

    def replay(
        self, partition: TopicAndPartition, entry: OffsetAndMetadata, high_watermark: int
    ) -> None:
        self._slots.setdefault(partition, []).append(entry)
        self.committed_offset(partition, high_watermark)

    def delete(self, partition: TopicAndPartition, log_offset: int, high_watermark: int) -> None:
        """Delete a partition's committed and pending offsets. `log_offset` is the offset of the
        tombstone in `__consumer_offsets`."""
        self._pending.pop(partition, None)
        self.replay(partition, deletion_entry(log_offset), high_watermark)

    def load(self, partition: TopicAndPartition, entry: OffsetAndMetadata) -> None:
        """Set a partition's committed offset from the last record for it, while the log of
        `__consumer_offsets` is loaded. That record is committed before requests are served."""
        self._slots[partition] = [entry]

    def committed_offset(
        self, partition: TopicAndPartition, high_watermark: int
    ) -> OffsetAndMetadata | None:
        """Return the committed offset of a partition, or None. Also removes the entries that it has
        replaced."""
        slot = self._slots.get(partition)
        if slot is None:
            return None
        while len(slot) > 1 and slot[1].is_committed(high_watermark):
            del slot[0]
        first = slot[0]
        if not first.is_committed(high_watermark):
            return None
        if first.offset == DELETED:
            if len(slot) == 1:
                del self._slots[partition]
            return None
        return first

    def committed_offsets(
        self, high_watermark: int
    ) -> Iterator[tuple[TopicAndPartition, OffsetAndMetadata]]:
        for partition in list(self._slots):
            entry = self.committed_offset(partition, high_watermark)
            if entry is not None:
                yield partition, entry

    def has_no_entries(self, high_watermark: int) -> bool:
        """Whether there are no entries, not even offsets whose deletion is not committed yet."""
        for partition in list(self._slots):
            self.committed_offset(partition, high_watermark)
        return not self._slots and not self._pending

    def last_commit_record_offset(self, partition: TopicAndPartition) -> int:
        """Return the offset in `__consumer_offsets` of a partition's last commit record, even if
        that is pending or still being replicated."""
        entries = [*self._slots.get(partition, ()), *self._pending.get(partition, {}).values()]
        last: int = max(entry.log_offset for entry in entries)
        return last

    def partitions(self) -> list[TopicAndPartition]:
        """Return the partitions that have an offset: committed, pending in a transaction, or still
        being replicated."""
        stored = {tp for tp, slot in self._slots.items() if slot[-1].offset != DELETED}
        return sorted(stored.union(self._pending))

    def expired_partitions(
        self, expiry: OffsetExpiryRule | None, now_ms: int, settings: GroupSettings
    ) -> list[TopicAndPartition]:
        """Return the partitions whose offsets have expired (KIP-211). `now_ms` is the wall
        clock."""
        if expiry is None:
            return []
        subscribed, since_ms = expiry
        due = []
        for partition, slot in self._slots.items():
            entry = slot[-1]
            if entry.offset == DELETED or partition[0] in subscribed or partition in self._pending:
                continue
            begin_ms = max(entry.commit_ms, settings.restored_ms)
            if entry.expire_ms >= 0:
                is_due = now_ms - begin_ms >= entry.expire_ms - entry.commit_ms
            else:
                is_due = now_ms - max(begin_ms, since_ms) >= settings.retention_ms
            if is_due:
                due.append(partition)
        return due

    # --- transactions ---------------------------------------------------------------------

    def add_pending(
        self, producer_id: int, partition: TopicAndPartition, entry: OffsetAndMetadata
    ) -> None:
        """Add an offset to the open transaction of a producer."""
        self._pending.setdefault(partition, {})[producer_id] = entry

    def end_transaction(
        self,
        producer_id: int,
        partition: TopicAndPartition,
        marker_offset: int,
        high_watermark: int,
        *,
        commits: bool,
    ) -> None:
        """Apply the marker of a transaction to the offset that the transaction has for `partition`.

        There is no such offset if it was deleted meanwhile."""
        pending = self._pending.get(partition, {})
        entry = pending.pop(producer_id, None)
        if entry is None:
            return
        if not pending:
            del self._pending[partition]
        slot = self._slots.get(partition)
        if commits and (slot is None or slot[-1].log_offset < entry.log_offset):
            entry = msgspec.structs.replace(entry, marker_offset=marker_offset)
            self.replay(partition, entry, high_watermark)

    def is_unstable(self, partition: TopicAndPartition, high_watermark: int) -> bool:
        """Whether a transaction may still replace the committed offset of this partition: it is
        open, or the marker that commits it is not committed itself."""
        return partition in self._pending or any(
            entry.marker_offset >= high_watermark for entry in self._slots.get(partition, ())
        )
