"""Checks the states of share-partitions that are committed in `__share_group_state`.

A *lifetime* of a state begins when the state is created or reset, and ends with the next reset or
with its deletion. Within a lifetime, a record that is *final* (acknowledged, archiving or archived)
stays final, and it becomes final only for a reason that the requests of members or the log show.

`share_deliveries` compares the responses of leaders with these lifetimes. `moment` and
`requested_at` are logical times: values of one counter, which orders requests, responses and
commits.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

import msgspec

from kcluster.guarantee_checks.committed_records import TrackedPartition
from kcluster.guarantee_checks.deletions import NEVER, DeletionChecker
from kcluster.guarantee_checks.observations import require
from kcluster.wire.bus.share_commands import DecisionPosition, ShareKey
from kcluster.wire.records.share_state_records import NO_START, DeliveryState, ShareSnapshotValue

RULES: Final = {
    "SHR-1": "a leader locks a record for one member at a time",
    "SHR-2": "a record whose acceptance was confirmed is not delivered again",
    "SHR-3": "no record is skipped",
    "SHR-4": "every lock ends",
    "SHR-5": "an archived record stays archived",
    "SHR-6": "the records in flight stay within the limit",
    "SHR-7": "only the newest leader changes the state or delivers records",
    "SHR-8": "after a reset or a deletion, no older state returns",
    "SHR-9": "the end of a session releases all records of its member, and no others",
    "SHR-10": "a waiting fetch ends when records are free or the leader changes",
    "SHR-12": "the state topic stays bounded",
    "SHR-13": "a dead letter is written while its record is stored as archiving",
}
"""SHR-11 is only about progress, which `SharePartitionChecker.describe_unfinished` reports."""


@dataclass(frozen=True, slots=True)
class ShareGroupSettings:
    """The settings of a share group."""

    lock_ms: int
    delivery_limit: int
    lock_limit: int
    is_earliest: bool
    is_read_committed: bool
    has_dead_letters: bool = False


@dataclass(slots=True, kw_only=True)
class ShareStateLifetime:
    """The state of a share-partition from its creation or reset until the next reset or its
    deletion."""

    snapshot: ShareSnapshotValue
    """The newest committed snapshot."""
    began: int
    first_start: int
    """The start offset with which the state was created or reset."""
    origin: int
    """The first offset that the group has to get; NO_START until a leader has chosen it."""
    ended: int = NEVER
    final: dict[int, int] = field(default_factory=dict)
    """The logical time at which each offset was committed as acknowledged, archiving or
    archived."""
    epochs: dict[int, int] = field(default_factory=dict)
    """The logical time from which each leader epoch is known to have read the state."""
    deliveries: Counter[int] = field(default_factory=Counter)
    """How often each offset has been delivered in a response."""
    accepted: set[int] = field(default_factory=set)
    """The offsets that a member has asked to accept, with any result."""
    rejected: set[int] = field(default_factory=set)

    def rule_broken_by_redelivery(self, offset: int) -> str:
        """Return the id of the rule that is violated if this final record is delivered again."""
        return "SHR-2" if offset in self.accepted else "SHR-5"


class SharePartitionChecker(msgspec.Struct, eq=False, kw_only=True):
    """The committed states of one share-partition, with the checks of each change."""

    key: ShareKey
    group_settings: ShareGroupSettings
    log: TrackedPartition
    _deletions: DeletionChecker
    lives: list[ShareStateLifetime] = []
    decided: int = 0
    """The logical time of the last initialization or deletion of the state, at which leaders lose
    their acquisition locks."""
    _decision: DecisionPosition = (-1, -1)
    resets: set[int] = set()
    """The start offsets that an administrator has asked for."""
    may_be_deleted: bool = False
    topic_size: int = 0
    """How many partitions the topic had when the first state was committed."""
    is_added: bool = False
    """Whether the partition was added to a topic that the group was reading."""

    def require(self, claim: bool, rule: str, detail: str) -> None:
        require(claim, rule, RULES[rule], lambda: f"{self.key.group}, {self.log.tp}: {detail}")

    @property
    def current_lifetime(self) -> ShareStateLifetime | None:
        """The lifetime that began with the last creation or reset of the state; None if there is no
        state."""
        if self.lives and self.lives[-1].ended == NEVER:
            return self.lives[-1]
        return None

    def lifetimes_since(self, moment: int) -> list[ShareStateLifetime]:
        return [lifetime for lifetime in self.lives if lifetime.ended > moment]

    @property
    def log_start(self) -> int:
        return self._deletions.log_start_offset(self.key.topic_id, self.key.partition)

    def may_be_acked_or_archived(self, lifetime: ShareStateLifetime, offset: int) -> bool:
        """Whether a leader may have a reason to treat the record as acknowledged or archived."""
        is_exhausted = lifetime.deliveries[offset] >= self.group_settings.delivery_limit
        return (
            offset in lifetime.rejected
            or is_exhausted
            or self.needs_no_dead_letter(lifetime, offset)
        )

    def needs_no_dead_letter(self, lifetime: ShareStateLifetime, offset: int) -> bool:
        """Whether the record may be final for a reason that causes no dead letter."""
        return offset in lifetime.accepted or offset < self.log_start or self._may_be_gap(offset)

    def _may_be_gap(self, offset: int) -> bool:
        """Whether the offset may hold no record that members can receive, such as a marker or a
        compacted record."""
        batch = self.log.batch_at(offset)
        compacted = self.log.compacted
        if batch is None:
            return False
        if offset in self.log.transactions.hidden:
            return (
                batch.is_control or self.group_settings.is_read_committed or compacted is not None
            )
        if compacted is None:
            return False
        record = compacted.records.get(offset)
        if record is None:
            return False
        return record.is_tombstone or compacted.last.get(record.key, -1) > offset

    # --- committed records ----------------------------------------------------------------

    def check_snapshot(self, snapshot: ShareSnapshotValue | None, moment: int) -> None:
        """Check the next committed snapshot of this share-partition's state against the previous
        snapshot, and keep the new snapshot. None is a tombstone, which deletes the state."""
        lifetime = self.current_lifetime
        if snapshot is None:
            self.require(self.may_be_deleted, "SHR-3", "nobody has asked to delete the state")
            if lifetime is not None:
                lifetime.ended = self.decided = moment
            return
        decision = snapshot.state_epoch, snapshot.decision_offset
        detail = f"a state of the decision {decision} follows one of {self._decision}"
        self.require(decision >= self._decision, "SHR-8", detail)
        if decision != self._decision:
            self._decision = decision
            self.decided = moment
        epoch = max(snapshot.leader_epoch, snapshot.writer_epoch)
        if lifetime is None:
            lifetime = self._begin_lifetime(snapshot, moment)
        elif _snapshots_differ(snapshot, lifetime.snapshot):
            is_new = snapshot.create_timestamp != lifetime.snapshot.create_timestamp
            if snapshot.writer_epoch < 0 and (is_new or self.decided == moment):
                lifetime = self._begin_lifetime(snapshot, moment)
            else:
                self._check_leader_write(lifetime, snapshot, epoch, moment)
        lifetime.snapshot = snapshot
        lifetime.epochs.setdefault(epoch, moment)

    def _begin_lifetime(self, snapshot: ShareSnapshotValue, moment: int) -> ShareStateLifetime:
        start = snapshot.start_offset
        before = self.current_lifetime
        if before is not None:
            self.require(start in self.resets, "SHR-3", f"nobody has asked for a reset to {start}")
            before.ended = self.decided = moment
        elif not (self.resets or self.may_be_deleted):
            allowed = (0,) if self.is_added else (0, NO_START)
            self.require(start in allowed, "SHR-3", f"a new partition begins at {start}")
        begins_at_zero = start == NO_START and self.group_settings.is_earliest
        origin = 0 if begins_at_zero else start
        self.lives.append(
            ShareStateLifetime(snapshot=snapshot, began=moment, first_start=start, origin=origin)
        )
        return self.lives[-1]

    def _check_leader_write(
        self, lifetime: ShareStateLifetime, snapshot: ShareSnapshotValue, epoch: int, moment: int
    ) -> None:
        """Check a snapshot that the leader of `epoch` has written."""
        before = lifetime.snapshot
        start = snapshot.start_offset
        detail = f"a leader has stored a state from before the reset to {lifetime.first_start}"
        self.require(snapshot.create_timestamp == before.create_timestamp, "SHR-8", detail)
        newest = max(lifetime.epochs)
        self.require(epoch >= newest, "SHR-7", f"epoch {epoch} writes after {newest} has read")
        ranges = len(snapshot.state_batches)
        self.require(
            ranges <= self.group_settings.lock_limit + 1, "SHR-12", f"a state has {ranges} ranges"
        )
        if lifetime.origin == NO_START:
            lifetime.origin = start
            self.require(start <= self.log.committed_end, "SHR-3", f"the group begins at {start}")
        self.require(
            start >= lifetime.origin, "SHR-8", f"it starts at {start}, not at {lifetime.origin}"
        )
        ahead = _acked_or_archived_offsets(snapshot)
        for offset in (
            *range(start, before.start_offset),
            *sorted(_acked_or_archived_offsets(before)),
        ):
            detail = f"offset {offset} was final, and is stored as available"
            self.require(
                offset < start or offset in ahead,
                lifetime.rule_broken_by_redelivery(offset),
                detail,
            )
        for offset in (*range(max(before.start_offset, lifetime.origin), start), *sorted(ahead)):
            if offset not in lifetime.final:
                lifetime.final[offset] = moment
                detail = f"offset {offset} is final after {lifetime.deliveries[offset]} deliveries"
                self.require(self.may_be_acked_or_archived(lifetime, offset), "SHR-3", detail)

    # --- confirmations --------------------------------------------------------------------

    def check_ack_is_committed(self, offsets: range, requested_at: int) -> None:
        """Check that records are committed as final when a leader has confirmed that they are
        accepted or rejected."""
        lifetime = self.current_lifetime
        if lifetime is not None and lifetime.began < requested_at:
            for offset in offsets:
                is_final = offset in lifetime.final or offset < lifetime.origin
                detail = f"the acknowledgement of offset {offset} is confirmed, but not committed"
                self.require(is_final, lifetime.rule_broken_by_redelivery(offset), detail)

    def check_reset_is_committed(self, start: int | None, requested_at: int) -> None:
        """Check that a confirmed reset to `start` is committed. If `start` is None, check a
        deletion."""
        lifetimes = self.lifetimes_since(requested_at)
        if start is None:
            is_done = (
                not lifetimes or lifetimes[0].began > requested_at or lifetimes[0].ended != NEVER
            )
        else:
            is_done = start in (
                lifetime.first_start for lifetime in lifetimes if lifetime.began > requested_at
            )
        self.require(is_done, "SHR-8", "a reset or deletion is confirmed, but not committed")

    def describe_unfinished(self) -> str:
        """Describe how far the group is behind if not every committed record is final yet (SHR-4,
        SHR-11). Otherwise return an empty string."""
        lifetime = self.current_lifetime
        end = self.log.committed_end
        start = lifetime.snapshot.start_offset if lifetime is not None else NO_START
        return f"{self.key.group} is at {start} of {end} in {self.log.tp}" if start < end else ""


def _snapshots_differ(snapshot: ShareSnapshotValue, other: ShareSnapshotValue) -> bool:
    """Whether two snapshots differ in more than the epochs that fence leaders."""
    names = "create_timestamp", "snapshot_epoch", "writer_epoch", "start_offset", "state_batches"
    return any(getattr(snapshot, name) != getattr(other, name) for name in names)


def _acked_or_archived_offsets(snapshot: ShareSnapshotValue) -> set[int]:
    """Return the offsets in the snapshot's batches that are acknowledged, archiving or archived."""
    return {
        offset
        for batch in snapshot.state_batches
        if batch.delivery_state != DeliveryState.AVAILABLE
        for offset in range(batch.first_offset, batch.last_offset + 1)
    }
