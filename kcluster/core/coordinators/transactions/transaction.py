"""The state of a transactional id, and how each event changes it.

    Empty --add--> Ongoing --end--> Prepare* --all markers written--> Complete* --add--> Ongoing ...

`TABLE` has the result of every event in every state. The functions below it make the next state,
which the coordinator stores as a record. They raise ApiError when a request is refused, and return
None when nothing has to be written.

Each InitProducerId raises the producer epoch, so that older producers with the same transactional
id are fenced. In version 2 of the protocol, each EndTxn does so as well: a late request then cannot
touch the next transaction of the same producer (KAFKA-17754). Such a producer may also abort when
it is in no transaction, because it does not know whether a broker has added a partition for it.

A client never gets the epoch 32767. The coordinator needs it to end the transaction with the epoch
32766. After that, the producer gets a new producer id.

Sources: KIP-98, KIP-360, KIP-890, Kafka's `TransactionCoordinator` and `TransactionMetadata`.
"""

from __future__ import annotations

import enum
from collections.abc import Set
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.core.log.producers import EPOCH_FOR_EACH
from kcluster.errors import ApiError, ErrorCode

LAST_EPOCH: Final = 32766
"""The highest producer epoch that a client gets."""

NO_PARTITIONS: Final[frozenset[TopicPartition]] = frozenset()
"""All ids without a transaction share this set, because each empty set takes 216 bytes."""


class State(enum.IntEnum):
    """The state of a transactional id. The values are those of Kafka's `TransactionState`, as they
    are stored."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    """The transaction is committed. Markers are being written to its partitions."""
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    """The id is deleted. This state is not stored: the record is a tombstone."""

    @property
    def kafka_name(self) -> str:
        """The name in Kafka, such as PrepareCommit."""
        return self.name.title().replace("_", "")


class TransactionEvent(enum.Enum):
    INITIALIZE = "InitProducerId"
    ADD = "AddPartitionsToTxn"
    COMMIT = "EndTxn with a commit"
    ABORT = "EndTxn with an abort"
    ABORT_NEXT = "EndTxn with an abort, when the last outcome is known to the producer"
    COMMIT_2 = "EndTxn with a commit, in version 2 of the protocol"
    ABORT_2 = "EndTxn with an abort, in version 2 of the protocol"
    COMMIT_AGAIN = "a repeated COMMIT_2, which has the epoch before the current one"
    ABORT_AGAIN = "a repeated ABORT_2"
    MARKED = "the last marker is written"
    TIME_OUT = "the transaction has lasted for longer than its timeout"
    EXPIRE = "the id was not used for transactional.id.expiration.ms"


_E = State.EMPTY
_O = State.ONGOING
_DEAD = State.DEAD
_PC = State.PREPARE_COMMIT
_PA = State.PREPARE_ABORT
_CC = State.COMPLETE_COMMIT
_CA = State.COMPLETE_ABORT
_BUSY = ErrorCode.CONCURRENT_TRANSACTIONS
_WRONG = ErrorCode.INVALID_TXN_STATE
_FENCED = ErrorCode.PRODUCER_FENCED

# fmt: off
TABLE: Final[dict[TransactionEvent, tuple[State | ErrorCode | None, ...]]] = {
    #                               Empty     Ongoing   Prepare:           Complete:
    #                                                   Commit    Abort    Commit   Abort
    TransactionEvent.INITIALIZE:   (_E,       _PA,      _BUSY,    _BUSY,   _E,      _E),
    TransactionEvent.ADD:          (_O,       _O,       _BUSY,    _BUSY,   _O,      _O),
    TransactionEvent.COMMIT:       (_WRONG,   _PC,      _BUSY,    _WRONG,  None,    _WRONG),
    TransactionEvent.ABORT:        (None,     _PA,      _WRONG,   _BUSY,   _WRONG,  None),
    TransactionEvent.ABORT_NEXT:   (None,     _PA,      _BUSY,    _BUSY,   None,    None),
    TransactionEvent.COMMIT_2:     (_WRONG,   _PC,      _BUSY,    _BUSY,   _WRONG,  _WRONG),
    TransactionEvent.ABORT_2:      (_PA,      _PA,      _BUSY,    _BUSY,   _PA,     _PA),
    TransactionEvent.COMMIT_AGAIN: (_FENCED,  _FENCED,  _BUSY,    _FENCED, None,    _FENCED),
    TransactionEvent.ABORT_AGAIN:  (_FENCED,  _FENCED,  _WRONG,   _BUSY,   _WRONG,  None),
    TransactionEvent.MARKED:       (None,     None,     _CC,      _CA,     None,    None),
    TransactionEvent.TIME_OUT:     (None,     _PA,      None,     None,    None,    None),
    TransactionEvent.EXPIRE:       (_DEAD,    None,     None,     None,    _DEAD,   _DEAD),
}
# fmt: on
"""The next state, or the error for the client. None when the event changes nothing: a repeated
EndTxn gets a response without an error.

So does an abort of a transaction to which no partition was added. librdkafka sends it when it does
not know whether one was added, because a broker has died. Kafka responds with INVALID_TXN_STATE,
which is a fatal error there. After a commit, ABORT gets the same error here, because it could
belong to the committed transaction. ABORT_NEXT cannot: the producer has tried to add partitions
since.

A producer whose transaction was aborted after its timeout gets PRODUCER_FENCED when it commits with
version 2. Kafka 4.3.1 responds with INVALID_TXN_STATE (KAFKA-20785). It also responds with
PRODUCER_FENCED to COMMIT_2 and ABORT_2 while the last transaction ends, although the producer is
the current one."""


class ProducerIdAndEpoch(NamedTuple):
    id: int
    epoch: int


class TransactionMetadata(msgspec.Struct, frozen=True, gc=False):
    """The state of a transactional id, which one record stores."""

    producer: ProducerIdAndEpoch
    timeout_ms: int
    state: State
    updated_ms: int
    """When the record was written (wall clock)."""
    partitions: frozenset[TopicPartition] = NO_PARTITIONS
    """The partitions of the transaction; empty when it is complete."""
    started_ms: int = -1
    """When the first partition was added (wall clock); -1 before the first transaction."""
    previous_producer_id: int = -1
    """The id of `previous_producer`, or -1."""
    next_producer_id: int = -1
    """The producer id after this transaction. -1 if it stays the same."""
    version: int = 0
    """The version of the protocol in which the last request came. 0 stands for 1, as in Kafka."""
    must_abort: bool = False
    """Whether a partition has refused a write of this transaction (TXN-15). Not all clients refuse
    the commit themselves then."""

    @property
    def previous_producer(self) -> ProducerIdAndEpoch | None:
        """The producer id and epoch in the InitProducerId or EndTxn request that got a response
        with `producer`. If a request has them again, it is a retry, because the first response was
        lost (KIP-360). None when the request had no id and epoch, or when `producer` has been used
        since."""
        if self.previous_producer_id < 0:
            return None
        if self.previous_producer_id != self.producer.id:
            return ProducerIdAndEpoch(self.previous_producer_id, LAST_EPOCH)
        return ProducerIdAndEpoch(self.producer.id, self.producer.epoch - 1)

    @property
    def next_producer(self) -> ProducerIdAndEpoch:
        """The producer id and epoch that the client uses for its next transaction."""
        if self.next_producer_id >= 0:
            return ProducerIdAndEpoch(self.next_producer_id, 0)
        return self.producer

    def with_highest_epoch(self) -> TransactionMetadata:
        """Return this state with all producers fenced. The next one gets a new producer id."""
        producer = ProducerIdAndEpoch(self.producer.id, LAST_EPOCH + 1)
        return msgspec.structs.replace(self, producer=producer, previous_producer_id=-1)


def next_state(event: TransactionEvent, transaction: TransactionMetadata) -> State | None:
    """Look up in `TABLE` the state after `event`, or None if nothing changes. Raises ApiError if
    the event is refused."""
    outcome = TABLE[event][transaction.state]
    if isinstance(outcome, ErrorCode):
        raise ApiError(outcome)
    if outcome is State.PREPARE_COMMIT and transaction.must_abort:
        # The producer ends the transaction itself. If it were fenced, its abort would be fatal.
        # After an abort by the coordinator, its next write would begin half a transaction.
        raise ApiError(ErrorCode.TRANSACTION_ABORTABLE)
    return outcome


def assert_may_follow(old: TransactionMetadata, new: TransactionMetadata) -> None:
    """Assert that a transaction keeps its partitions until it is decided, and then its outcome."""
    if old.state is State.ONGOING:
        assert new.partitions >= old.partitions, "TXN-1: a partition would get no marker"
    elif old.state in (State.PREPARE_COMMIT, State.PREPARE_ABORT):
        completed = next_state(TransactionEvent.MARKED, old)
        assert new.state in (old.state, completed), "TXN-1: a decision is final"


def check_producer(
    transaction: TransactionMetadata | None, producer: ProducerIdAndEpoch
) -> TransactionMetadata:
    """Raise ApiError unless this is the current producer of the transactional id."""
    if transaction is not None and producer == transaction.next_producer != transaction.producer:
        # This producer got a new id from EndTxn. Its last transaction does not have all its markers
        # yet.
        raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)
    if transaction is None or transaction.producer.id != producer.id:
        raise ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if transaction.producer.epoch != producer.epoch or producer.epoch > LAST_EPOCH:
        raise ApiError(ErrorCode.PRODUCER_FENCED)
    return transaction


def init_producer(
    old: TransactionMetadata | None,
    expected: ProducerIdAndEpoch | None,
    timeout_ms: int,
    new_id: int | None,
    wall_ms: int,
    version: int = 1,
) -> TransactionMetadata | None:
    """Return the state after InitProducerId, which fences all earlier producers of the id. An
    ongoing transaction is aborted first, and the client has to repeat its request.

    `expected` is the id and epoch that a producer sends when it continues after an error. They must
    be the current id and epoch, so that a fenced producer cannot end the transaction of its
    successor. Returns None when a new producer id is needed, and `new_id` is None."""
    if old is None:
        if new_id is None:
            return None
        return TransactionMetadata(ProducerIdAndEpoch(new_id, 0), timeout_ms, State.EMPTY, wall_ms)
    state = next_state(TransactionEvent.INITIALIZE, old)
    if expected is not None and expected not in (old.producer, old.previous_producer):
        raise ApiError(ErrorCode.PRODUCER_FENCED)
    if state is State.PREPARE_ABORT:
        return _abort_and_fence(old, wall_ms, version, expected)
    producer = old.producer
    previous_id = expected.id if expected else -1
    is_retry = expected is not None and expected == old.previous_producer
    if not is_retry or producer.epoch > LAST_EPOCH:
        if producer.epoch < LAST_EPOCH:
            producer = ProducerIdAndEpoch(producer.id, producer.epoch + 1)
        elif new_id is None:
            return None
        else:
            producer = ProducerIdAndEpoch(new_id, 0)
    return TransactionMetadata(
        producer, timeout_ms, State.EMPTY, wall_ms, previous_producer_id=previous_id
    )


def add_partitions(
    old: TransactionMetadata, partitions: Set[TopicPartition], wall_ms: int, version: int = 0
) -> TransactionMetadata | None:
    next_state(TransactionEvent.ADD, old)
    is_new = old.state is not State.ONGOING
    if not is_new and partitions <= old.partitions:
        return None
    return msgspec.structs.replace(
        old,
        state=State.ONGOING,
        updated_ms=wall_ms,
        partitions=old.partitions | partitions,
        started_ms=wall_ms if is_new else old.started_ms,
        previous_producer_id=-1,
        version=version,
    )


def forbid_commit(old: TransactionMetadata, wall_ms: int) -> TransactionMetadata | None:
    """Return the state of an ongoing transaction that can only be aborted."""
    assert old.state is State.ONGOING
    if old.must_abort:
        return None
    return msgspec.structs.replace(old, must_abort=True, updated_ms=wall_ms)


def end_transaction(
    old: TransactionMetadata | None,
    producer: ProducerIdAndEpoch,
    *,
    commits: bool,
    wall_ms: int,
    has_begun_next: bool = False,
    is_like_kafka: bool = False,
) -> TransactionMetadata | None:
    """Return the state after EndTxn in version 1 of the protocol.

    `has_begun_next` says that the producer has begun another transaction since the last one was
    decided. With `is_like_kafka`, an abort is refused if no partition was added (Kafka's
    TransactionCoordinator.endTransaction).
    """
    old = check_producer(old, producer)
    if is_like_kafka and old.state is State.EMPTY:
        raise ApiError(ErrorCode.INVALID_TXN_STATE)
    aborts_next = has_begun_next and not is_like_kafka
    abort = TransactionEvent.ABORT_NEXT if aborts_next else TransactionEvent.ABORT
    state = next_state(TransactionEvent.COMMIT if commits else abort, old)
    return _with_state(old, state, wall_ms, version=0)


def end_transaction_v2(
    old: TransactionMetadata | None,
    producer: ProducerIdAndEpoch,
    *,
    commits: bool,
    wall_ms: int,
    new_id: int,
) -> TransactionMetadata | None:
    """Return the state after EndTxn in version 2 of the protocol. `new_id` is the next producer id
    if this was the last epoch."""
    if old is not None and old.previous_producer == producer and old.state >= State.PREPARE_COMMIT:
        next_state(TransactionEvent.COMMIT_AGAIN if commits else TransactionEvent.ABORT_AGAIN, old)
        if old.producer.epoch > LAST_EPOCH:
            # The coordinator has aborted this transaction, and there was no new producer id yet.
            # The producer gets a new id with InitProducerId.
            raise ApiError(ErrorCode.PRODUCER_FENCED)
        return None
    old = check_producer(old, producer)
    return _with_state(
        old,
        next_state(TransactionEvent.COMMIT_2 if commits else TransactionEvent.ABORT_2, old),
        wall_ms,
        producer=ProducerIdAndEpoch(producer.id, producer.epoch + 1),
        started_ms=old.started_ms if old.state is State.ONGOING else wall_ms,
        previous_producer_id=producer.id,
        next_producer_id=new_id if producer.epoch == LAST_EPOCH else -1,
        version=EPOCH_FOR_EACH,
    )


def complete_transaction(old: TransactionMetadata, wall_ms: int) -> TransactionMetadata | None:
    """Return the state of a transaction after all its partitions have got their markers."""
    changes: dict[str, object] = {"partitions": frozenset(), "must_abort": False}
    if old.next_producer_id >= 0:
        changes.update(
            producer=old.next_producer, previous_producer_id=old.producer.id, next_producer_id=-1
        )
    return _with_state(old, next_state(TransactionEvent.MARKED, old), wall_ms, **changes)


def abort_on_timeout(
    old: TransactionMetadata, wall_ms: int, version: int = 1
) -> TransactionMetadata | None:
    """Return the state that aborts a timed-out transaction and fences its producer. From version 2
    of the protocol on, the producer may get the next epoch and go on."""
    if next_state(TransactionEvent.TIME_OUT, old) is None:
        return None
    continuing = old.producer if version >= EPOCH_FOR_EACH else None
    return _abort_and_fence(old, wall_ms, version, continuing)


def _with_state(
    old: TransactionMetadata, state: State | None, wall_ms: int, **changes: object
) -> TransactionMetadata | None:
    if state is None:
        return None
    return msgspec.structs.replace(old, state=state, updated_ms=wall_ms, **changes)


def _abort_and_fence(
    old: TransactionMetadata, wall_ms: int, version: int, continuing: ProducerIdAndEpoch | None
) -> TransactionMetadata:
    """Return the state that aborts the transaction with the next producer epoch.

    The markers carry the higher epoch, so that the logs refuse the fenced producer as well.
    `continuing` is the producer that may get this epoch, if there is one.
    """
    assert old.producer.epoch <= LAST_EPOCH, "no client has a higher epoch"
    return msgspec.structs.replace(
        old,
        producer=ProducerIdAndEpoch(old.producer.id, old.producer.epoch + 1),
        state=State.PREPARE_ABORT,
        updated_ms=wall_ms,
        previous_producer_id=continuing.id if continuing is not None else -1,
        version=version,
    )
