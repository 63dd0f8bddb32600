"""The transactional ids of one partition of `__transaction_state`.

Each request becomes a record with the next state of its id, see `transaction.py`. Until the record
is committed, all other requests for the id get CONCURRENT_TRANSACTIONS, so that no response depends
on a state that may be lost. When the outcome of a transaction is committed, `MarkerSender` ends it
in the logs of its partitions. A new coordinator does that again for every transaction that is
decided and not complete, because it does not know which markers were written.

The log may lack committed records after the restore of a snapshot, or after an unclean election,
which follows a power loss of all replicas. Clients and partitions may then have epochs and
transactions that the log has lost, so all producers from before are fenced. Their open transactions
are aborted, and the next producer with the same transactional id gets a new producer id.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from contextlib import suppress
from itertools import islice
from typing import Final, NoReturn

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.config.releases import Release
from kcluster.core import traces
from kcluster.core.coordinators.shard import OnAppended, Shard, ShardLog, ShardPhase
from kcluster.core.coordinators.transactions import records, transaction
from kcluster.core.coordinators.transactions.markers import (
    RETRY_MS,
    DecidedTransaction,
    MarkerSender,
    Send,
)
from kcluster.core.coordinators.transactions.transaction import (
    ProducerIdAndEpoch,
    State,
    TransactionEvent,
    TransactionMetadata,
)
from kcluster.core.metadata.features import TRANSACTION_VERSION, feature_levels
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.purgatory import Deadlines, DelayedCall
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records.transaction_records import decode_key

COMMIT_TIMEOUT_MS: Final = 5_000
"""How long a response waits until its record is committed."""

ABORTED_AT_LOAD: Final = 100
"""How many transactions of fenced producers are aborted in the turn in which the shard is loaded.
`abort_overdue` aborts the others later."""

EXPIRED_PER_TURN: Final = 200
"""How many ids are deleted in one turn. Clients are served between turns."""

OnProducer = Callable[[Turn, ErrorCode, ProducerIdAndEpoch | None], None]
"""(turn, error, producer). The producer is only meaningful if there is no error."""

OnEnd = Callable[[Turn, str, int, bool], None]
"""(turn, transactional id, number of partitions, whether it commits). Called when a producer has
ended its transaction, and this decision is committed."""

NewProducerId = Callable[[Turn, Callable[[Turn, ErrorCode, int], None]], None]
"""Calls its argument with a new producer id, now or later."""


class TransactionSettings(msgspec.Struct, frozen=True):
    max_timeout_ms: int = 900_000
    expiration_ms: int = 604_800_000
    """How long an id is kept that no producer uses."""
    like_kafka: Release | None = None


class TransactionEntry(msgspec.Struct, eq=False):
    """The state of one transactional id, with its deadline and the request that waits for it."""

    transaction: TransactionMetadata
    end_offset: int = 0
    """The end (exclusive) of its last record."""
    deadline_ms: int = 0
    """When the ongoing transaction is aborted, by `_deadline_clock_ms`."""
    has_next: bool = False
    """Whether the producer has tried to add partitions to its next transaction.

    The producer then knows the outcome of its last transaction."""
    waiting: Callable[[Turn], None] | None = None
    """The callback that waits until the id is idle: see `TransactionShard.when_idle`."""

    def notify_waiter(self, turn: Turn) -> None:
        waiter = self.waiting
        self.waiting = None
        if waiter is not None:
            waiter(turn)


class TransactionShard(Shard):
    commit_timeout_ms = COMMIT_TIMEOUT_MS

    def __init__(
        self,
        log: ShardLog,
        deadlines: Deadlines,
        settings: TransactionSettings,
        image: Callable[[], ClusterImage],
        new_producer_id: NewProducerId,
        send: Send,
        on_end: OnEnd,
    ) -> None:
        super().__init__(log, deadlines)
        self.settings = settings
        self.entries: dict[str, TransactionEntry] = {}
        """The entry of each transactional id."""
        self.open: dict[str, TransactionEntry] = {}
        """The ids whose transaction is not complete."""
        self.first_valid_producer_id = _first_valid_producer_id(image(), log.tp)
        """All lower producer ids are fenced, so `new_producer_id` must not give them."""
        self._image = image
        self._new_producer_id = new_producer_id
        self._on_end = on_end
        self._markers = MarkerSender(
            log.leader_epoch, image, send, self._complete_transaction, deadlines
        )

    # --- loading and closing --------------------------------------------------------------

    def replay(self, key: bytes, value: bytes, offset: int, producer_id: int) -> None:
        id = decode_key(key)
        if id is not None:
            stored = records.decode_transaction(value)
            if self.settings.like_kafka and stored.state is State.EMPTY:
                # Kafka's TransactionLog does not store the last epoch, so a new coordinator does
                # not recognize a repeated InitProducerId.
                stored = msgspec.structs.replace(stored, previous_producer_id=-1)
            self.entries[id] = TransactionEntry(stored)

    def on_loaded(self, turn: Turn, took_ms: int) -> None:
        has_fenced = False
        for id, entry in self.entries.items():
            stored = entry.transaction
            is_fenced = self._is_outdated(stored.producer)
            has_fenced |= is_fenced
            if stored.partitions:
                self.open[id] = entry
            # The clock of the last coordinator may have differed from this coordinator's clock.
            left_ms = 0 if is_fenced else stored.started_ms + stored.timeout_ms - turn.wall_ms
            left_ms = min(max(left_ms, 0), stored.timeout_ms)
            entry.deadline_ms = _deadline_clock_ms(turn) + left_ms
            if stored.state in (State.PREPARE_COMMIT, State.PREPARE_ABORT):
                self._reappend_prepare_record(turn, id)
        if has_fenced:
            self.abort_overdue(turn, ABORTED_AT_LOAD)

    def _reappend_prepare_record(self, turn: Turn, id: str) -> None:
        """Write the commit or abort decision of a loaded transaction to the log again. Its markers
        are sent when that record is committed (TXN-1).

        The previous coordinator may have an uncommitted record that completes the transaction.
        Until this epoch has a committed record, that broker can lead again and commit it. A late
        marker from here could then end the producer's next transaction.
        """
        if self.phase is not ShardPhase.ACTIVE:
            return
        try:
            self._store_state(turn, id, self.entries[id].transaction, None)
        except ApiError:
            retry = DelayedCall(lambda later_turn: self._reappend_prepare_record(later_turn, id))
            self.deadlines.add(turn, RETRY_MS, retry)

    def discard_state(self, turn: Turn) -> None:
        self._markers.close()
        entries = self.entries
        self.entries = {}
        self.open.clear()
        for entry in entries.values():
            entry.notify_waiter(turn)

    # --- requests -------------------------------------------------------------------------

    def init_producer_id(
        self,
        turn: Turn,
        id: str,
        expected: ProducerIdAndEpoch | None,
        timeout_ms: int,
        respond: OnProducer,
        new_id: int | None = None,
    ) -> None:
        """Give a producer its id and epoch (InitProducerId). Raises ApiError."""
        if not 0 < timeout_ms <= self.settings.max_timeout_ms:
            raise ApiError(ErrorCode.INVALID_TRANSACTION_TIMEOUT)
        old = self._committed_state(id, expected)
        if old is None and len(self.entries) >= LIMITS.transactional_ids_per_shard:
            self._refuse_new_id(turn, id)
        if (
            old is not None
            and expected is None
            and self._is_outdated(old.producer)
            and transaction.next_state(TransactionEvent.INITIALIZE, old) is State.EMPTY
        ):
            old = None  # the producer gets a new id, so that no epoch is given twice (TXN-8)
        version = self._protocol_version()
        new = transaction.init_producer(
            old=old,
            expected=expected,
            timeout_ms=timeout_ms,
            new_id=new_id,
            wall_ms=turn.wall_ms,
            version=version,
        )
        if new is None:

            def init_with_new_id(later_turn: Turn, allocated: int) -> None:
                self.init_producer_id(
                    turn=later_turn,
                    id=id,
                    expected=expected,
                    timeout_ms=timeout_ms,
                    respond=respond,
                    new_id=allocated,
                )

            self._request_producer_id(turn, init_with_new_id, respond)
            return
        # A transaction is aborted first, so the client has to repeat its request.
        result = ErrorCode.NONE if new.state is State.EMPTY else ErrorCode.CONCURRENT_TRANSACTIONS
        self._store_state(
            turn,
            id,
            new,
            lambda later_turn, error: respond(later_turn, error or result, new.producer),
        )
        if new.state is State.PREPARE_ABORT and expected is None:
            turn.trace(traces.ProducerFenced(id))

    def _refuse_new_id(self, turn: Turn, id: str) -> NoReturn:
        """Raise ApiError because the shard is full. The response to InitProducerId has no field for
        a message, so an event says what to do."""
        message = (
            f"the new transactional id {traces.shorten_text(id)} is refused with"
            f" COORDINATOR_NOT_AVAILABLE, because {self.log.tp} has reached its limit of"
            f" {LIMITS.transactional_ids_per_shard:,} ids; let the program reuse its ids (in Flink:"
            " TransactionNamingStrategy.POOLING), and lower transactional.id.expiration.ms so that"
            " unused ones are deleted"
        )
        self.warn(turn, ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
        raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)

    def _request_producer_id(
        self, turn: Turn, retry: Callable[[Turn, int], None], respond: OnProducer
    ) -> None:
        """Request a new producer id, and handle the client's request anew with it by calling
        `retry`, because the transaction's state may have changed meanwhile. Errors go to
        `respond`."""

        def respond_with_error(later_turn: Turn, error: ErrorCode) -> None:
            respond(later_turn, error, None)

        def on_producer_id(later_turn: Turn, error: ErrorCode, new_id: int) -> None:
            if error:
                respond_with_error(later_turn, error)
            else:
                self.serve_when_loaded(
                    later_turn, lambda now, _: retry(now, new_id), respond_with_error
                )

        self._new_producer_id(turn, on_producer_id)

    def add_partitions(
        self,
        turn: Turn,
        id: str,
        producer: ProducerIdAndEpoch,
        partitions: Set[TopicPartition],
        done: OnAppended,
        version: int = 0,
    ) -> None:
        """Add partitions to a producer's transaction, and begin one if none is ongoing. `version`
        is the client's version of the transaction protocol. Raises ApiError."""
        old = transaction.check_producer(self._committed_state(id, producer), producer)
        self.entries[id].has_next = old.state >= State.PREPARE_COMMIT
        new = transaction.add_partitions(old, partitions, turn.wall_ms, version)
        self._store_state(turn, id, new, done)

    def describe(self, id: str) -> TransactionMetadata | None:
        """Return the state of a transactional id, as users see it. While a transaction is being
        ended, it has only those partitions that have no marker yet, as in Kafka."""
        entry = self.entries.get(id)
        if entry is None:
            return None
        missing = self._markers.unmarked_partitions(id)
        if missing is None:
            return entry.transaction
        return msgspec.structs.replace(entry.transaction, partitions=missing)

    def partitions_of(self, id: str, producer: ProducerIdAndEpoch) -> Set[TopicPartition]:
        """Return the partitions in the ongoing transaction of a producer. Raises ApiError, also
        while the transaction ends, or while more partitions are being added."""
        current = transaction.check_producer(self._committed_state(id, producer), producer)
        if current.state in (State.PREPARE_COMMIT, State.PREPARE_ABORT):
            raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)
        return current.partitions

    def forbid_commit(self, turn: Turn, id: str, done: OnAppended) -> None:
        """Store that the ongoing transaction of an id can only be aborted (TXN-15). `done` is
        called when that is committed. Call `partitions_of` first. Raises ApiError."""
        new = transaction.forbid_commit(self.entries[id].transaction, turn.wall_ms)
        self._store_state(turn, id, new, done)

    def end_transaction(
        self, turn: Turn, id: str, producer: ProducerIdAndEpoch, done: OnAppended, *, commits: bool
    ) -> None:
        """Commit or abort the transaction. `done` is called when the decision is committed. The
        markers follow. Raises ApiError."""
        old = self._committed_state(id, producer)
        new = transaction.end_transaction(
            old,
            producer,
            commits=commits,
            wall_ms=turn.wall_ms,
            has_begun_next=old is not None and self.entries[id].has_next,
            is_like_kafka=self.settings.like_kafka is not None,
        )
        # For a repeated request, the old state is stored again. The write fails if another broker
        # is the coordinator by now, where the producer may have begun its next transaction.
        self._store_state(turn, id, new or old, done, is_end=new is not None)

    def end_transaction_v2(
        self,
        turn: Turn,
        id: str,
        producer: ProducerIdAndEpoch,
        respond: OnProducer,
        *,
        commits: bool,
        new_id: int = -1,
    ) -> None:
        """Commit or abort the transaction in version 2 of the protocol, whose response has the
        producer's next epoch. Raises ApiError."""
        if producer.epoch >= transaction.LAST_EPOCH and new_id < 0:

            def end_with_new_id(later_turn: Turn, allocated: int) -> None:
                self.end_transaction_v2(
                    later_turn, id, producer, respond, commits=commits, new_id=allocated
                )

            self._request_producer_id(turn, end_with_new_id, respond)
            return
        old = self._committed_state(id, producer)
        new = transaction.end_transaction_v2(
            old, producer, commits=commits, wall_ms=turn.wall_ms, new_id=new_id
        )
        latest_metadata = new or old
        assert latest_metadata is not None

        def respond_with_next_epoch(later_turn: Turn, error: ErrorCode) -> None:
            respond(later_turn, error, latest_metadata.next_producer)

        self._store_state(turn, id, new, respond_with_next_epoch, is_end=True)

    def when_idle(self, id: str, callback: Callable[[Turn], None]) -> None:
        """Call `callback` when the id is not busy any more: its last record is committed, and its
        last transaction has all markers. It is also called when this shard is closed. Use this only
        when a request for the id has got CONCURRENT_TRANSACTIONS.

        Only one request for each id waits here, so `callback` replaces the callback of an earlier
        request, which has got a response since."""
        self.entries[id].waiting = callback

    # --- time -----------------------------------------------------------------------------

    def abort_overdue(self, turn: Turn, max_count: int) -> int:
        """Abort up to `max_count` transactions that have lasted for longer than their timeout.
        Returns how many."""
        aborted = 0
        if self.phase is not ShardPhase.ACTIVE:
            return aborted
        for id, entry in list(self.open.items()):
            if aborted == max_count:
                break
            if entry.deadline_ms > _deadline_clock_ms(turn) or self._has_uncommitted_record(entry):
                continue
            new = transaction.abort_on_timeout(
                entry.transaction, turn.wall_ms, self._protocol_version()
            )
            if new is None:
                continue
            try:
                self._store_state(turn, id, new, None)
            except ApiError:
                # The abort is tried again in the next round.
                continue
            aborted += 1
            if self._is_outdated(new.producer):
                turn.trace(traces.ProducerFenced(id))
            else:
                turn.trace(traces.TransactionTimedOut(id, new.timeout_ms))
        return aborted

    def has_overdue(self, turn: Turn) -> bool:
        """Whether a transaction has lasted for longer than its timeout and is not complete."""
        return self.phase is ShardPhase.ACTIVE and any(
            entry.deadline_ms <= _deadline_clock_ms(turn) for entry in self.open.values()
        )

    def expire_ids(self, turn: Turn) -> bool:
        """Delete ids that no producer has used for long. Returns whether there may be more; the
        caller should then call this again soon."""
        if self.phase is not ShardPhase.ACTIVE:
            return False
        expired = (
            id
            for id, entry in self.entries.items()
            if turn.wall_ms - entry.transaction.updated_ms >= self.settings.expiration_ms
            and transaction.next_state(TransactionEvent.EXPIRE, entry.transaction) is State.DEAD
            and not self._has_uncommitted_record(entry)
        )
        due = list(islice(expired, EXPIRED_PER_TURN + 1))
        tombstones = [records.tombstone(id, turn.wall_ms) for id in due[:EXPIRED_PER_TURN]]

        def forget_id(index: int, offset: int) -> None:
            del self.entries[due[index]]

        count_before = len(self.entries)
        # An id whose tombstone is refused stays until the next round.
        with suppress(ApiError):
            self.append_in_batches(turn, tombstones, forget_id)
        return len(due) > EXPIRED_PER_TURN and len(self.entries) < count_before

    # --- decisions ------------------------------------------------------------------------

    def _protocol_version(self) -> int:
        """Return the cluster's `transaction.version`. It applies when the coordinator itself aborts
        a transaction, after a timeout or for InitProducerId."""
        levels = feature_levels(self._image().features, self.settings.like_kafka)
        return levels.get(TRANSACTION_VERSION, 1)

    def _has_uncommitted_record(self, entry: TransactionEntry) -> bool:
        """Whether the last record of an id is not committed yet."""
        return entry.end_offset > self.log.high_watermark

    def _is_outdated(self, producer: ProducerIdAndEpoch) -> bool:
        """Whether the producer began before a restore or an unclean election (TXN-5)."""
        return 0 <= producer.id < self.first_valid_producer_id

    def _committed_state(
        self, id: str, producer: ProducerIdAndEpoch | None
    ) -> TransactionMetadata | None:
        """Return the committed state of a transactional id. Raises ApiError while its last record
        is not committed, and when the producer that makes the request is outdated."""
        if producer is not None and self._is_outdated(producer):
            raise ApiError(ErrorCode.PRODUCER_FENCED)
        entry = self.entries.get(id)
        if entry is None:
            return None
        if self._has_uncommitted_record(entry):
            raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)
        return entry.transaction

    def _store_state(
        self,
        turn: Turn,
        id: str,
        new: TransactionMetadata | None,
        done: OnAppended | None,
        *,
        is_end: bool = False,
    ) -> None:
        """Store the next state of an id, if there is one.

        `done` is called when it is committed. `is_end` says that the producer ends its transaction
        with the state `new`. Raises ApiError when nothing was appended. The id then keeps its
        previous state."""
        if new is None:
            if done is not None:
                done(turn, ErrorCode.NONE)
            return
        if id in self.entries:
            transaction.assert_may_follow(self.entries[id].transaction, new)
        base_offset = self.append(turn, [records.state_record(id, new)], done)
        entry = self.entries.get(id)
        if entry is None:
            entry = self.entries[id] = TransactionEntry(new)
        if new.state is State.ONGOING and entry.transaction.state is not State.ONGOING:
            entry.deadline_ms = _deadline_clock_ms(turn) + new.timeout_ms
        entry.transaction = new
        entry.has_next &= new.state in (State.COMPLETE_COMMIT, State.COMPLETE_ABORT)
        if new.partitions:
            self.open[id] = entry
        else:
            self.open.pop(id, None)
        entry.end_offset = base_offset + 1

        def send_markers_or_notify(later_turn: Turn, error: ErrorCode) -> None:
            if error:
                return
            if new.state in (State.PREPARE_COMMIT, State.PREPARE_ABORT):
                self._markers.write(later_turn, id, new)
                if is_end and new.partitions:
                    is_commit = new.state is State.PREPARE_COMMIT
                    self._on_end(later_turn, id, len(new.partitions), is_commit)
            else:
                entry.notify_waiter(later_turn)

        self.log.when_committed(turn, entry.end_offset, send_markers_or_notify)

    def _complete_transaction(self, turn: Turn, decided: DecidedTransaction) -> None:
        """Store that a transaction is complete, now that all its partitions have their marker.
        Raises ApiError."""
        id = decided.id
        prepared = decided.transaction
        assert self.entries[id].transaction is prepared, "only this may follow its decision"
        if decided.ahead:
            prepared = prepared.with_highest_epoch()
        self._store_state(turn, id, transaction.complete_transaction(prepared, turn.wall_ms), None)


def _first_valid_producer_id(image: ClusterImage, tp: TopicPartition) -> int:
    """Return the lowest producer id of which this partition cannot have lost a record."""
    state = image.partition(tp)
    if state is None or state.last_unclean_election is None:
        return image.fenced_producer_ids_end
    return max(image.fenced_producer_ids_end, state.last_unclean_election.next_producer_id)


def _deadline_clock_ms(turn: Turn) -> int:
    """Return the time for transaction timeouts: the monotonic clock plus the jumps of the cluster's
    clock. So setting the real time forward or back ends no transaction."""
    return turn.now_ms + turn.clock.ahead_ms
