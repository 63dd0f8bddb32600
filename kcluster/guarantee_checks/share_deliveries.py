"""Checks which records the leader of a share-partition delivers, from requests and responses alone.

A request takes effect at some time before its response, so each lock has an earliest and a latest
end. Before the earliest end, nobody else may get the record (SHR-1). A leader delivers the oldest
free records first. So after the latest end, the leader must not skip the record when it delivers a
later record (SHR-4, SHR-9).

Locks exist only in the memory of one leader, so each leader epoch has its own locks.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from kcluster.guarantee_checks.deletions import NEVER
from kcluster.guarantee_checks.observations import require
from kcluster.guarantee_checks.share_states import SharePartitionChecker, ShareStateLifetime
from kcluster.wire.messages.share_acknowledge import AcknowledgeType
from kcluster.wire.records.share_state_records import NO_START

TIMER_MS: Final = 5
"""How late a timer of a running broker may be."""


@dataclass(slots=True, eq=False)
class AcquisitionLock:
    """The lock of one record."""

    session: MemberShareSessions
    requested_at: int
    """The logical time at which the fetch that acquired the record was sent."""
    earliest_ms: int
    latest_ms: int
    rule: str = "SHR-4"
    """The rule that is broken when the lock lasts beyond `latest_ms`."""


@dataclass(slots=True, eq=False)
class MemberShareSessions:
    """The share sessions of one member with one incarnation of a broker."""

    member: str
    locks: list[AcquisitionLock] = field(default_factory=list)
    connections: dict[int, int] = field(default_factory=dict)
    """The connections to which the session may belong, each with the logical time at which the
    request that opened the session got a response, or NEVER."""
    disturbed: int = 0
    """The last logical time at which the session may have ended."""
    opened: int = 0
    """The logical time at which the last successful request to open a session was sent."""

    def record_opened(self, connection: int, requested_at: int, moment: int) -> None:
        """Record the response to a request that opens a session.

        The new session replaces the sessions whose response came before this request was sent."""
        self.connections = {id: at for id, at in self.connections.items() if at > requested_at}
        self.connections[connection] = moment
        self.opened = requested_at

    def on_disconnect(self, connection: int, moment: int, now_ms: int) -> None:
        responded = self.connections.pop(connection, None)
        if responded is not None:
            self.record_ended(
                moment, now_ms, is_certain=responded != NEVER and not self.connections
            )

    def record_ended(self, moment: int, now_ms: int, *, is_certain: bool) -> None:
        self.disturbed = moment
        for lock in self.locks:
            lock.earliest_ms = 0
            if is_certain and now_ms < lock.latest_ms:
                lock.latest_ms = now_ms
                lock.rule = "SHR-9"
        if is_certain:
            self.locks.clear()

    def check_loss_is_justified(self) -> None:
        """Check a broker's response that it does not have this member's session: something must
        have happened that can end a session (SHR-9)."""
        require(
            self.opened <= self.disturbed,
            "SHR-9",
            "a session ends only with its own connection",
            f"the session of {self.member} is gone",
        )


class DeliveryChecker:
    """Tracks the acquisition locks of one share-partition, and checks each delivery against
    them."""

    def __init__(self, state: SharePartitionChecker) -> None:
        self.state = state
        self._locks: dict[int, dict[int, AcquisitionLock]] = {}
        """The last lock of each record, by leader epoch and offset."""

    def _held_locks(self, session: MemberShareSessions, offsets: range) -> list[AcquisitionLock]:
        candidates = (locks.get(offset) for locks in self._locks.values() for offset in offsets)
        return [lock for lock in candidates if lock is not None and lock.session is session]

    def on_acknowledge_request(
        self, session: MemberShareSessions, offsets: range, kind: int
    ) -> None:
        """Record that a member sends an acknowledgement for `offsets`."""
        lifetime = self.state.current_lifetime
        if lifetime is not None and kind == AcknowledgeType.ACCEPT:
            lifetime.accepted.update(offsets)
        elif lifetime is not None and kind == AcknowledgeType.REJECT:
            lifetime.rejected.update(offsets)
        for lock in self._held_locks(session, offsets):
            if kind == AcknowledgeType.RELEASE:
                lock.earliest_ms = 0
            elif kind == AcknowledgeType.RENEW:
                lock.latest_ms = NEVER

    def on_acknowledge_response(
        self,
        session: MemberShareSessions,
        offsets: range,
        kind: int,
        requested_at: int,
        times_ms: tuple[int, int],
    ) -> None:
        """Record that the leader has confirmed an acknowledgement. `times_ms` says when the request
        was sent, and when its response came."""
        if kind in (AcknowledgeType.ACCEPT, AcknowledgeType.REJECT):
            self.state.check_ack_is_committed(offsets, requested_at)
        elif kind == AcknowledgeType.RENEW:
            earliest_ms, latest_ms = (
                time_ms + self.state.group_settings.lock_ms for time_ms in times_ms
            )
            for lock in self._held_locks(session, offsets):
                lock.latest_ms = latest_ms + TIMER_MS
                if lock.earliest_ms:
                    lock.earliest_ms = earliest_ms

    def check_delivery(
        self,
        session: MemberShareSessions,
        counts: Mapping[int, int],
        epoch: int,
        requested_at: int,
        moment: int,
        now_ms: int,
    ) -> None:
        """Check the records that the leader of `epoch` delivers in response to a fetch that was
        sent at the logical time `requested_at`. `counts` has the delivery count of each acquired
        offset."""
        state = self.state
        locks = self._locks.setdefault(epoch, {})
        lifetimes = state.lifetimes_since(requested_at)
        state.require(bool(lifetimes), "SHR-8", "records are delivered, but the state is deleted")
        if state.decided < requested_at:
            # Otherwise the leader may have had the state from before or after the change.
            [lifetime] = lifetimes
            earlier = (
                known_epoch for known_epoch, at in lifetime.epochs.items() if at < requested_at
            )
            newest = max(earlier, default=epoch)
            state.require(epoch >= newest, "SHR-7", f"epoch {epoch} delivers after {newest}")
            lifetime.epochs.setdefault(epoch, moment)
            for offset, count in counts.items():
                self._check_record_deliverable(lifetime, offset, count, requested_at)
                lock = locks.get(offset)
                if lock is not None and lock.requested_at > state.decided:
                    state.require(
                        now_ms >= lock.earliest_ms,
                        "SHR-1",
                        f"{session.member} gets offset {offset}, which {lock.session.member} "
                        f"holds until {lock.earliest_ms} ms",
                    )
            self._check_no_record_skipped(lifetime, counts, locks, now_ms)
        for lifetime in lifetimes:
            lifetime.deliveries.update(counts.keys())
        until_ms = now_ms + state.group_settings.lock_ms
        for offset in counts:
            locks[offset] = AcquisitionLock(session, requested_at, until_ms, until_ms + TIMER_MS)
            session.locks.append(locks[offset])

    def _check_record_deliverable(
        self, lifetime: ShareStateLifetime, offset: int, count: int, requested_at: int
    ) -> None:
        state = self.state
        log = self.state.log
        state.require(lifetime.origin != NO_START, "SHR-3", "the start offset is not committed")
        state.require(
            offset >= lifetime.origin, "SHR-8", f"offset {offset} is before {lifetime.origin}"
        )
        detail = f"offset {offset} is delivered, but was final before the fetch was sent"
        state.require(
            lifetime.final.get(offset, NEVER) > requested_at,
            lifetime.rule_broken_by_redelivery(offset),
            detail,
        )
        limit = state.group_settings.delivery_limit
        state.require(count <= limit, "SHR-5", f"delivery {count} of offset {offset}")
        if state.group_settings.is_read_committed:
            first_offsets = log.transactions.open_transactions_from(state.log_start)
            stable = min(first_offsets.values(), default=NEVER)
            require(
                offset < stable and offset not in log.transactions.hidden,
                "TXN-3",
                "a share group with read_committed gets only records of committed transactions",
                f"{state.key.group}, {log.tp}: offset {offset}",
            )

    def _check_no_record_skipped(
        self,
        lifetime: ShareStateLifetime,
        counts: Mapping[int, int],
        locks: Mapping[int, AcquisitionLock],
        now_ms: int,
    ) -> None:
        """Check the unfinished records below the highest delivered offset: each must be within the
        limit of records in flight (SHR-6), and must be delivered now or still be locked."""
        state = self.state
        last = max(counts)
        for offset in range(max(lifetime.snapshot.start_offset, lifetime.origin), last):
            if state.may_be_acked_or_archived(lifetime, offset):
                continue
            detail = f"offsets {offset} to {last} are in flight"
            state.require(last - offset < state.group_settings.lock_limit, "SHR-6", detail)
            if offset not in counts:
                lock = locks.get(offset)
                is_locked = lock is not None and now_ms < lock.latest_ms
                detail = f"offset {last} is delivered, and the free offset {offset} is not"
                state.require(is_locked, lock.rule if lock else "SHR-3", detail)
