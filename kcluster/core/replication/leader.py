"""The state of a partition's leader during one leader epoch: positions, high watermark and ISR.

    committed ISR       granted by the controller
    proposed ISR        requested from the controller, and without a response yet
    maximal ISR         the union of both: the high watermark waits for these replicas (KIP-497)

    positions --> high watermark --> waiting requests
              `-> changes of the ISR: a replica joins by its position, and leaves by the clock

How the invariants are kept:

INV-4   A proposed member counts as a member at once. A member that is to be removed counts until
        the controller has agreed. So the maximal ISR contains every possible member.
INV-5   The high watermark never falls in an epoch. A new leader does not know the true one until
        its records from before this epoch are committed (`is_high_watermark_known`).
INV-6   The high watermark does not move while the committed ISR has fewer members than
        `min.insync.replicas`, or than the replication factor if that is lower.
INV-9   Only the controller changes the ISR, and it compares the epochs of the request with its own.
        A refused proposal is dropped. If the outcome is unclear, the proposal stays until the
        metadata shows it (KAFKA-13916, KAFKA-14144).
INV-10  A proposal names the broker epochs of the incarnations whose positions were examined. It
        still names these when it is sent again.

Corresponds to `Partition` and `PartitionState` in Kafka; KIP-497, KIP-841, KIP-903, KIP-966.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from kcluster.config.releases import effective_min_isr
from kcluster.core.purgatory import OffsetWaitQueue
from kcluster.core.replication.follower_progress import NEVER, FollowerProgress
from kcluster.core.turn import Buffer
from kcluster.errors import ErrorCode
from kcluster.wire.bus.monitoring import STALL_MS
from kcluster.wire.bus.servers import IsrChange, IsrOutcome

if TYPE_CHECKING:
    from kcluster.core.log.partition_log import PartitionLog
    from kcluster.core.metadata.records import PartitionChanged

JOINED_BYTES: Final = 512 << 10
"""Payloads up to this size are joined into one buffer, because the copy costs less than a message
with more frames."""

RETRY_MS: Final = 1000
"""How long the leader waits for a response to AlterPartition before it sends the request again."""

UNCLEAR_RETRY_MS: Final = 5000
"""How long the leader waits before it sends AlterPartition again after a response that does not
tell whether the change was made."""

REFUSED_PAUSE_MS: Final = 500
"""How long the leader proposes no other change after a refusal."""


class BrokerMembership(Protocol):
    """What a leader needs to know about other brokers. All values come from one image."""

    def isr_eligible_epoch(self, broker_id: int, incarnation: int) -> int:
        """Return the broker epoch if the broker may join an ISR, otherwise -1. The broker may join
        if its process with the number `incarnation` is registered, unfenced and not shutting down
        (KIP-841, KIP-903)."""
        ...

    def registered_epoch(self, broker_id: int) -> int:
        """Return the epoch with which a broker is currently registered, or -1 if it is not
        registered."""
        ...


class FetchWaiter(Protocol):
    def wake(self) -> None:
        """Wake the fetch, because the readable records of a partition, or its role on this broker,
        have changed."""
        ...


class IsrProposal(msgspec.Struct):
    """A change of the ISR that the leader has requested, or is about to request."""

    isr: tuple[int, ...]
    broker_epochs: tuple[int, ...]
    due_ms: int = NEVER
    """When to send the request, or to send it again."""


class LeaderState:
    def __init__(self, me: int, state: PartitionChanged, log: PartitionLog, now_ms: int) -> None:
        assert me in state.isr, f"INV-9: broker {me} leads outside the ISR: {state}"
        self.me = me
        self.log = log
        """The partition's log. It has the high watermark, which only `advance_high_watermark` moves
        while this broker leads."""
        self.topic_id = state.topic_id
        self.partition = state.partition
        self.leader_epoch = state.leader_epoch
        self.partition_epoch = state.partition_epoch
        self.replicas = tuple(state.replicas)
        self.isr = tuple(state.isr)
        self.proposal: IsrProposal | None = None
        self.since_ms = now_ms
        self.epoch_start_offset = log.log_end_offset
        self.position = log.acknowledgeable_end
        """Exclusive end of the records that this leader counts for itself and pushes.
        `set_own_end_offset` sets it to the log's `acknowledgeable_end` at the end of a turn."""
        self.followers = {
            id: FollowerProgress(id, caught_up_ms=now_ms if id in self.isr else NEVER)
            for id in self.replicas
            if id != me
        }
        self.tail: list[tuple[int, Buffer]] = []
        """The batches of this turn, as (exclusive end offset, bytes). Followers that have all
        earlier records get them from here, without reading the file."""
        self.tail_base = -1
        self._is_tail_joined = False
        self.waiting_for_commit = OffsetWaitQueue()
        """Produce requests with acks=all. They wait for the high watermark."""
        self.waiting_for_write = OffsetWaitQueue()
        """Produce requests with acks=1. They wait for this leader's own position."""
        self.deletions = OffsetWaitQueue()
        """DeleteRecords requests. They wait for the low watermark."""
        self.fetches: dict[FetchWaiter, None] = {}
        self.pause_until_ms = 0
        self.maximal_isr = frozenset(self.isr)
        self._waiting_at: int | None = None
        """The high watermark when `count_wait` last found it below the log end offset."""
        self._waited_ms = 0

    # --- ISR and high watermark, for requests ---------------------------------------------

    @property
    def effective_min_isr(self) -> int:
        """How many members the ISR needs for a write with acks=all."""
        config = self.log.config
        return effective_min_isr(
            config.min_insync_replicas, len(self.replicas), is_capped=config.caps_min_isr
        )

    @property
    def has_enough_replicas(self) -> bool:
        """Whether the *committed* ISR is large enough to commit records (KAFKA-15583)."""
        in_sync = len(self.isr)
        return in_sync >= self.log.config.min_insync_replicas or in_sync >= len(self.replicas)

    @property
    def accepts_acks_all(self) -> bool:
        """Whether a write with acks=all may be appended.

        Kafka 3.6 refuses the write if the partition has fewer replicas than `min.insync.replicas`
        (`Partition.appendRecordsToLeader`), but still commits records with acks=1."""
        if self.log.config.caps_min_isr:
            return self.has_enough_replicas
        return len(self.isr) >= self.effective_min_isr

    @property
    def is_high_watermark_known(self) -> bool:
        """Whether the high watermark is the true one. On a new leader, it may be too low
        (INV-5)."""
        return self.log.high_watermark >= self.epoch_start_offset

    # --- this turn's batches --------------------------------------------------------------

    def cache_batch(self, base_offset: int, end_offset: int, batch: Buffer) -> None:
        """Keep a batch that the log has accepted and will write at the end of the turn, so that it
        can be pushed to followers from memory."""
        if not self.tail:
            self.tail_base = base_offset
        self.tail.append((end_offset, batch))

    def written_cached_batches(self) -> list[tuple[int, Buffer]]:
        """Return the batches that the leader has just appended and still has in memory, with small
        ones joined. The list is empty until all of them are stored (REP-1)."""
        tail = self.tail
        if not tail or tail[-1][0] > self.position:
            return []
        if len(tail) > 1 and not self._is_tail_joined:
            tail = self.tail = _join_small_buffers(tail)
            self._is_tail_joined = True
        return tail

    def clear_cached_batches(self) -> None:
        """Drop the just-appended batches that were kept in memory for the followers, because their
        buffers will be reused."""
        self.tail.clear()
        self.tail_base = -1
        self._is_tail_joined = False

    # --- positions and the high watermark -------------------------------------------------

    def set_own_end_offset(self, position: int, now_ms: int) -> None:
        """Set the leader's own position, the end offset of the records that it has stored, after it
        has risen. Followers at the old position count as caught up until now."""
        before = self.position
        for follower in self.followers.values():
            if follower.log_end == before:
                follower.mark_caught_up(now_ms)
        self.position = position

    def advance_high_watermark(
        self, now_ms: int, lag_max_ms: int, members: BrokerMembership
    ) -> bool:
        """Raise the high watermark as far as possible. Returns whether it has changed."""
        if not self.has_enough_replicas:
            # INV-6.
            return False
        high_watermark = self.position
        maximal = self.maximal_isr
        for id, follower in self.followers.items():
            if follower.log_end < high_watermark and (
                id in maximal
                # Also wait for a follower that has caught up and may join the ISR soon. Otherwise
                # it would never reach the high watermark under constant load.
                or (
                    follower.stream is not None
                    and follower.is_caught_up(self.position, now_ms, lag_max_ms)
                    and members.isr_eligible_epoch(id, follower.incarnation) >= 0
                )
            ):
                high_watermark = follower.log_end
        if high_watermark <= self.log.high_watermark:
            # INV-5: it never falls within an epoch.
            return False
        self.log.set_high_watermark(high_watermark)
        return True

    def waits_for_other_follower(self, acked_by: FollowerProgress) -> bool:
        """Return whether another follower holds the high watermark back, so that the
        acknowledgement of the follower `acked_by` needs no further processing. It is False
        while DeleteRecords requests wait, or a replica is outside the ISR."""
        if self.deletions.entries or len(self.maximal_isr) < len(self.replicas):
            return False
        high_watermark = self.log.high_watermark
        for follower in self.followers.values():
            if follower.log_end <= high_watermark and follower is not acked_by:
                return True
        return False

    def count_wait(self, interval_ms: int) -> None:
        """Count how long the high watermark stands still below the log end offset. A timer calls
        this at each interval, so the time in which the broker does not run is left out."""
        if self.log.high_watermark == self._waiting_at:
            self._waited_ms += interval_ms
        elif self.log.high_watermark < self.log.log_end_offset:
            self._waiting_at = self.log.high_watermark
            self._waited_ms = 0

    def stalled_by(self) -> list[int]:
        """Return the brokers that a stalled high watermark waits for, or else an empty list. These
        are members of the ISR, or else the followers that the ISR lacks, or else this leader."""
        high_watermark = self.log.high_watermark
        if high_watermark != self._waiting_at or self._waited_ms < STALL_MS:
            return []
        members = self.followers.keys() & self.maximal_isr
        behind = [id for id in members if self.followers[id].log_end <= high_watermark]
        return sorted(behind or self.followers.keys() - self.isr or [self.me])

    def low_watermark(self, log_start_offset: int, is_alive: Callable[[int], bool]) -> int:
        """The lowest log start offset of this leader and its unfenced followers (KIP-107). Deleted
        records below it do not reappear when another replica leads. -1 until all are known."""
        lowest = log_start_offset
        for id, follower in self.followers.items():
            if is_alive(id):
                stream = follower.stream
                lowest = min(lowest, stream.follower_log_start if stream is not None else -1)
        return lowest

    # --- the ISR --------------------------------------------------------------------------

    def may_join_isr(self, follower: FollowerProgress) -> bool:
        """Whether the follower may join the ISR: it has opened a stream in this epoch, has all
        committed records and all records from before the epoch, and has no deleted ones."""
        return (
            follower.stream is not None
            and follower.log_end >= self.log.high_watermark
            and follower.log_end >= self.epoch_start_offset
            and follower.stream.has_leaders_log_start
        )

    def lagging_followers(self, now_ms: int, lag_max_ms: int) -> list[int]:
        """Members of the ISR that have not been caught up for more than `lag_max_ms`."""
        return [
            id
            for id in self.isr
            if id != self.me
            and not self.followers[id].is_caught_up(self.position, now_ms, lag_max_ms)
        ]

    def propose_expansion(
        self, follower: FollowerProgress, now_ms: int, members: BrokerMembership
    ) -> bool:
        if self.proposal is not None or now_ms < self.pause_until_ms:
            return False
        epoch = members.isr_eligible_epoch(follower.broker_id, follower.incarnation)
        if epoch < 0:
            # INV-10: the position must come from the incarnation that is registered.
            return False
        isr = (*self.isr, follower.broker_id)
        return self._propose_isr(isr, {follower.broker_id: epoch}, members)

    def propose_shrink(
        self, lagging: Iterable[int], now_ms: int, members: BrokerMembership
    ) -> bool:
        if self.proposal is not None or now_ms < self.pause_until_ms:
            return False
        isr = tuple(id for id in self.isr if id not in lagging)
        return self._propose_isr(isr, {}, members)

    def _propose_isr(
        self, isr: tuple[int, ...], broker_epochs: dict[int, int], members: BrokerMembership
    ) -> bool:
        assert self.proposal is None, "INV-4: the controller may still grant the earlier proposal"
        epochs = tuple(broker_epochs.get(id, members.registered_epoch(id)) for id in isr)
        self.proposal = IsrProposal(isr, epochs)
        self.maximal_isr = frozenset((*self.isr, *isr))
        return True

    def poll_isr_change(self, now_ms: int) -> IsrChange | None:
        """Return the proposed ISR change for an AlterPartition request if it is new or its response
        is overdue, otherwise None."""
        proposal = self.proposal
        if proposal is None or now_ms < proposal.due_ms:
            return None
        proposal.due_ms = now_ms + RETRY_MS
        return IsrChange(
            self.topic_id,
            self.partition,
            self.leader_epoch,
            self.partition_epoch,
            list(proposal.isr),
            list(proposal.broker_epochs),
            self.log.config.min_insync_replicas,
        )

    def on_isr_outcome(self, proposal: IsrProposal, outcome: IsrOutcome, now_ms: int) -> bool:
        """Process the controller's response to `proposal`. Returns whether the committed ISR has
        changed."""
        if outcome.error == ErrorCode.NONE:
            if outcome.leader_epoch != self.leader_epoch:
                return False
            return self.commit_isr(tuple(outcome.isr), outcome.partition_epoch)
        if self.proposal is not proposal:
            # The metadata has already decided about this proposal.
            return False
        match outcome.error:
            case ErrorCode.INELIGIBLE_REPLICA | ErrorCode.OPERATION_NOT_ATTEMPTED:
                # The change was certainly not made.
                self._drop_proposal()
                self.pause_until_ms = now_ms + REFUSED_PAUSE_MS
            case (
                ErrorCode.INVALID_UPDATE_VERSION
                | ErrorCode.FENCED_LEADER_EPOCH
                | ErrorCode.NEW_LEADER_ELECTED
                | ErrorCode.UNKNOWN_TOPIC_ID
                | ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode.INVALID_REQUEST
                | ErrorCode.NOT_CONTROLLER
            ):
                # The controller has a newer state, which may result from an earlier copy of this
                # request. The proposal stays until the metadata shows the outcome (INV-4).
                proposal.due_ms = now_ms + UNCLEAR_RETRY_MS
            case _:
                # The request is sent again when its response is overdue.
                pass
        return False

    def commit_isr(self, isr: tuple[int, ...], partition_epoch: int) -> bool:
        """Apply an ISR change that the controller has made, and return whether it is new. The
        method is called for the controller's response and for the metadata; the later call has no
        effect."""
        if partition_epoch <= self.partition_epoch:
            return False
        assert self.me in isr, f"INV-9: broker {self.me} leads outside the ISR {isr}"
        self.isr = isr
        self.partition_epoch = partition_epoch
        self._drop_proposal()
        self.pause_until_ms = 0
        return True

    def update_replicas(self, replicas: Iterable[int]) -> None:
        """Use the partition's new list of replicas. The list may have additional replicas, but
        lacks none: when a replica is removed, a new leader epoch begins, with a new
        `LeaderState`."""
        self.replicas = tuple(replicas)
        for id in self.replicas:
            if id != self.me and id not in self.followers:
                self.followers[id] = FollowerProgress(id)
        assert len(self.followers) == len(self.replicas) - 1, "removed without a new leader epoch"

    def _drop_proposal(self) -> None:
        self.proposal = None
        self.maximal_isr = frozenset(self.isr)

    def resign(self) -> list[FetchWaiter]:
        """Give up the leadership. Returns the fetches that wait here, which must be woken."""
        waiters = list(self.fetches)
        self.fetches.clear()
        self.clear_cached_batches()
        return waiters


def _join_small_buffers(tail: list[tuple[int, Buffer]]) -> list[tuple[int, Buffer]]:
    """Join small buffers, so that each group becomes one entry of a push."""
    joined: list[tuple[int, Buffer]] = []
    group: list[Buffer] = []
    size = group_end = 0
    for end, buffer in tail:
        if group and size + len(buffer) > JOINED_BYTES:
            joined.append((group_end, b"".join(group) if len(group) > 1 else group[0]))
            group = []
            size = 0
        group.append(buffer)
        size += len(buffer)
        group_end = end
    joined.append((group_end, b"".join(group) if len(group) > 1 else group[0]))
    return joined
