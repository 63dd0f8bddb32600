"""Checks replicas of a compacted partition record by record.

Replicas compact at different times, so their bytes differ and cannot be compared."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from kcluster.guarantee_checks.observations import (
    InvariantViolated,
    ObservedBatch,
    ObservedRecord,
    require,
)


@dataclass(slots=True)
class CommittedRecords:
    """All records of a compacted partition that were ever committed."""

    records: dict[int, ObservedRecord] = field(default_factory=dict)
    """The records by offset."""
    epochs: dict[int, int] = field(default_factory=dict)
    """The leader epoch of each offset."""
    last: dict[bytes | None, int] = field(default_factory=dict)
    """The last committed offset of each key."""
    batches: dict[int, ObservedBatch] = field(default_factory=dict)
    """The batches by base offset, as they were committed. A batch that is still the same needs no
    comparison of its records."""
    hidden: set[int] = field(default_factory=set)
    """The offsets that read_committed consumers do not get: transaction markers and records of
    aborted transactions. Compaction may remove them, but may not remove an older record because a
    record at one of these offsets has the same key (TXN-10)."""

    def add_committed(self, batch: ObservedBatch, ended: Iterable[int] = ()) -> None:
        """Add a batch that has just been committed, as its leader appended it. `ended` are the
        offsets of the transaction's records if the batch is a marker that commits them."""
        count = batch.last_offset - batch.base_offset + 1
        require(
            len(batch.records) == count,
            "INV-15",
            "what is committed is not compacted yet",
            lambda: f"{batch} has {len(batch.records)} records",
        )
        self.batches[batch.base_offset] = batch
        for record in batch.records:
            self.records[record.offset] = record
            self.epochs[record.offset] = batch.leader_epoch
            if not batch.is_transactional:
                self.last[record.key] = record.offset
        for offset in ended:
            key = self.records[offset].key
            self.last[key] = max(self.last.get(key, -1), offset)

    def compare_batch(
        self, batch: ObservedBatch, start: int, rule: str, name: str, where: str
    ) -> None:
        """Compare a batch of a replica, or of a fetch reply, with the committed records from offset
        `start` on. `rule` and `name` say which rule a difference violates."""
        require(batch.base_offset <= start, rule, name, lambda: f"{where} has a hole at {start}")
        if self.batches.get(batch.base_offset) == batch:
            return
        records = {record.offset: record for record in batch.records}
        for offset in range(start, batch.last_offset + 1):
            committed = self.records.get(offset)
            if committed is None:
                # This offset was committed before the checks began.
                continue
            epoch = self.epochs[offset]
            record = records.get(offset)
            if epoch != batch.leader_epoch:
                detail = f"{where}: {offset} is of epoch {batch.leader_epoch}, not {epoch}"
                raise InvariantViolated(rule, name, detail)
            if record is None:
                is_superseded = self.last.get(committed.key, -1) > offset
                if not committed.is_tombstone and not is_superseded and offset not in self.hidden:
                    detail = f"{where}: {committed} is gone, and nothing later has its key"
                    raise InvariantViolated(rule, name, detail)
            elif record != committed:
                raise InvariantViolated(rule, name, f"{where}: {record}, committed is {committed}")

    def check_last_values(
        self, remaining: Iterable[ObservedRecord], where: str, *, start: int = 0
    ) -> None:
        """Check that a replica holds the last value of each key.

        `remaining` are all records that the replica has from offset `start` on. Its high watermark
        must be the end of all committed records. A deleted key has its tombstone or no record, also
        on a follower that was down for longer than `delete.retention.ms` (REP-15)."""
        latest = {record.key: record for record in remaining if record.offset not in self.hidden}
        name = "a compacted log is the last value per key"
        for key, offset in self.last.items():
            if offset < start:
                continue
            committed = self.records[offset]
            stored = latest.get(key)
            if not committed.is_tombstone:
                detail = f"{where}: {stored}, committed is {committed}"
                require(stored == committed, "INV-3", name, detail)
            elif stored is not None:
                require(stored == committed, "INV-3", name, f"{where}: {key!r} is back: {stored}")
