"""One partition of a coordinator's topic, for as long as this broker leads it.

A coordinator keeps the state of many ids, such as groups, in a compacted topic. The leader of an
id's partition decides about it. `Shard` does what all coordinators need: it loads the state from
the log, lets requests wait meanwhile, appends decisions, and responds when they are committed. A
subclass for each coordinator has the state itself: see `groups/shard.py`.

    loading --(log read to its end, all of it committed)--> active --(leadership ends)--> closed
       |   requests wait, COORDINATOR_LOAD_IN_PROGRESS           NOT_COORDINATOR     ^
       |   after `LOAD_WAIT_MS`                                                      |
       `--(a record cannot be decoded)--> failed ------------------------------------'
                                          COORDINATOR_NOT_AVAILABLE

A decision becomes records, which are applied when they are appended, so that the next decision sees
them. Its response is sent when they are committed (REP-7). If an append fails, the log goes
offline, and the shard is closed. So no later decision can depend on records that were not written.

The records of one decision are one batch, so that a new leader has all of them or none. Only
records that do not depend on each other, such as tombstones, are split to fit the size limit of the
log. The shard warns when the log refuses a batch, so a caller that tries again later need not.

After the log is read (`loading.py`), the shard waits until the high watermark has reached the log
end that it began with, because records above it may still be lost.

A record that cannot be decoded is the same on every replica, so another leader would not help. It
could concern any id, so the shard then serves none.
"""

from __future__ import annotations

import enum
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, Protocol, Self

from kcluster.basics.limits import LIMITS
from kcluster.basics.partitions import TopicPartition
from kcluster.core import traces
from kcluster.core.coordinators.loading import LoadableLog, ShardLoader
from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.wire.records.batches import TRANSACTIONAL, BatchBuilder, Record, build_batch

if TYPE_CHECKING:
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch

LOAD_WAIT_MS: Final = 2000
"""How long a request waits while its shard is loaded. This is longer than loading usually takes,
and shorter than clients wait for a response."""

WARNING_INTERVAL_MS: Final = 600_000
"""How often a shard repeats a warning. Clients and timers retry many times a second."""

OnAppended = Callable[[Turn, ErrorCode], None]
"""Called once with the result of an append: NONE when it is committed."""

_ERRORS: Final = {
    ErrorCode.NOT_LEADER_OR_FOLLOWER: ErrorCode.NOT_COORDINATOR,
    ErrorCode.KAFKA_STORAGE_ERROR: ErrorCode.NOT_COORDINATOR,
    ErrorCode.NOT_ENOUGH_REPLICAS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.MESSAGE_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
}
"""The errors that clients get when an append fails (Kafka's mapping)."""

_REMEDIES: Final = {
    ErrorCode.NOT_ENOUGH_REPLICAS: "writes go on when enough replicas are in sync",
    ErrorCode.MESSAGE_TOO_LARGE: "raise max.message.bytes of that topic",
}
"""What ends each failure about which a shard warns. An append fails otherwise only when the shard
is about to close, and the next leader then does its work."""


class ShardLog(LoadableLog, Protocol):
    """The log of the shard's partition, led by this broker in one leader epoch."""

    @property
    def tp(self) -> TopicPartition: ...

    @property
    def leader_epoch(self) -> int: ...

    @property
    def high_watermark(self) -> int: ...

    @property
    def max_batch_bytes(self) -> int:
        """The size of the largest batch that `append` takes."""
        ...

    def check_producer_epoch(self, producer: ProducerIdAndEpoch) -> None:
        """Raise ApiError unless this producer may append to its transaction."""
        ...

    def append(self, turn: Turn, batch: bytearray) -> int:
        """Append one record batch, whose header is changed in place. Returns its base offset.
        Raises ApiError when nothing was appended."""
        ...

    def note_committing_groups(self, ids: Iterable[str]) -> None:
        """Tell the ledger that these groups have offsets in this log, so that the report of a loss
        can name them."""
        ...

    def when_committed(self, turn: Turn, offset: int, done: OnAppended) -> None:
        """Call `done` when the high watermark has reached `offset`, which may be now. `done` gets
        an error if this broker stops leading the partition before that."""
        ...


class ShardPhase(enum.Enum):
    LOADING = "loading"
    ACTIVE = "active"
    FAILED = "failed"
    CLOSED = "closed"


class RequestAwaitingLoad(Waiter):
    """A request that waits for the shard to be loaded."""

    shard: Shard
    serve: Callable[[Turn], None]

    def expire(self, turn: Turn) -> None:
        self.shard.waiting.pop(self, None)
        self.serve(turn)


class PendingCommit(Waiter):
    """Limits how long a response waits until its records are committed."""

    done: OnAppended | None

    def expire(self, turn: Turn) -> None:
        self.complete(turn, ErrorCode.COORDINATOR_NOT_AVAILABLE)

    def complete(self, turn: Turn, error: ErrorCode) -> None:
        """Call `done` with `error`, unless it has been called already."""
        done = self.done
        self.done = None
        if done is not None:
            done(turn, error)


class Shard(ABC):
    def __init__(self, log: ShardLog, deadlines: Deadlines) -> None:
        self.log = log
        self.deadlines = deadlines
        self.phase = ShardPhase.LOADING
        self.waiting: dict[RequestAwaitingLoad, None] = {}
        self.deletions_end = 0
        """A group coordinator keeps here the end offset (exclusive) of the last records that have
        deleted a group of any type."""
        self._loading: ShardLoader | None = ShardLoader(log, self.replay)
        """Reads the log in parts; None when the log has been read."""
        self._started_ms = -1
        self._next_warning_ms: dict[ErrorCode, int] = {}

    # --- the coordinator's part -----------------------------------------------------------

    @property
    @abstractmethod
    def commit_timeout_ms(self) -> int:
        """How long a response waits until its records are committed."""

    @abstractmethod
    def replay(self, key: bytes, value: bytes, offset: int, producer_id: int) -> None:
        """Apply a record of the log to the state.

        This is called while the shard is loaded, with the last record of each key, unless that
        record deletes the key. Then it is called with the records of open transactions.
        `producer_id` is -1 for all other records. Raises CorruptLogError when the record cannot be
        decoded."""

    @abstractmethod
    def on_loaded(self, turn: Turn, took_ms: int) -> None:
        """Finish loading, now that the state is complete and committed. The waiting requests are
        served after this."""

    @abstractmethod
    def discard_state(self, turn: Turn) -> None:
        """Discard the state, because it could not be loaded, or because this broker no longer leads
        the partition. Requests that wait for a decision get NOT_COORDINATOR."""

    # --- loading and closing --------------------------------------------------------------

    def load_next_part(self, turn: Turn) -> bool:
        """Load the next part of the coordinator's state from its log. Returns whether there is
        more. Raises CorruptLogError when the log is damaged."""
        if self.phase is not ShardPhase.LOADING or self._loading is None:
            return False
        if self._started_ms < 0:
            self._started_ms = turn.now_ms
        try:
            if self._loading.load_next_part():
                return True
        except RemoteProtocolError as error:
            self._fail_loading(turn, str(error))
            return False
        # This leader epoch begins at the end that was found. All records below it are committed
        # when the high watermark has reached it.
        end_offset = self._loading.end_offset
        self._loading = None
        self.log.when_committed(turn, end_offset, self._activate)
        return False

    def _activate(self, turn: Turn, error: ErrorCode) -> None:
        if error or self.phase is not ShardPhase.LOADING:
            return
        self.phase = ShardPhase.ACTIVE
        self.on_loaded(turn, turn.now_ms - self._started_ms)
        self._serve_waiting(turn)

    def _fail_loading(self, turn: Turn, problem: str) -> None:
        self.phase = ShardPhase.FAILED
        self._loading = None
        self.discard_state(turn)
        summary = f"the state in {self.log.tp} cannot be loaded"
        text = f"{summary}, so its requests are refused: {problem}"
        turn.trace(traces.Warned.about(self.log.tp, text))
        self._serve_waiting(turn)

    def close(self, turn: Turn) -> None:
        """Close the shard, because this broker no longer leads the partition. Waiting requests get
        NOT_COORDINATOR."""
        self.phase = ShardPhase.CLOSED
        self.discard_state(turn)
        self._serve_waiting(turn)

    # --- requests -------------------------------------------------------------------------

    def serve_when_loaded(
        self,
        turn: Turn,
        handle: Callable[[Turn, Self], None],
        refuse: Callable[[Turn, ErrorCode], None],
    ) -> None:
        """Run the request handler `handle` once the coordinator's state is loaded, which may be
        now. `refuse` is called with the error instead if the state is not available in time, or if
        `handle` raises ApiError."""

        def handle_or_refuse(later_turn: Turn) -> None:
            try:
                self.check_active()
                handle(later_turn, self)
            except ApiError as error:
                refuse(later_turn, error.code)

        is_loading = self.phase is ShardPhase.LOADING
        if is_loading and len(self.waiting) < LIMITS.requests_per_loading_shard:
            waiting = RequestAwaitingLoad(self, handle_or_refuse)
            self.waiting[waiting] = None
            self.deadlines.add(turn, LOAD_WAIT_MS, waiting)
        else:
            handle_or_refuse(turn)

    def _serve_waiting(self, turn: Turn) -> None:
        waiting = self.waiting
        self.waiting = {}
        for request in waiting:
            self.deadlines.remove(request)
            request.serve(turn)

    def check_active(self) -> None:
        """Raise ApiError unless the shard is loaded and open."""
        if self.phase is ShardPhase.LOADING:
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        if self.phase is ShardPhase.FAILED:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        if self.phase is ShardPhase.CLOSED:
            raise ApiError(ErrorCode.NOT_COORDINATOR)

    # --- decisions ------------------------------------------------------------------------

    def append(
        self,
        turn: Turn,
        records: Sequence[Record],
        done: OnAppended | None,
        producer: ProducerIdAndEpoch | None = None,
    ) -> int:
        """Append records as one batch. Returns its base offset. `done` is called when the batch is
        committed, or with an error after the commit timeout; the result is then unknown. Raises
        ApiError, with an error code for clients, when nothing was appended.

        With a producer, the batch belongs to this producer's transaction."""
        if producer is None:
            batch = build_batch(records)
        else:
            # Coordinators never repeat a batch, so all batches of a transaction have sequence 0, as
            # in Kafka.
            batch = build_batch(
                records,
                producer_id=producer.id,
                producer_epoch=producer.epoch,
                base_sequence=0,
                attributes=TRANSACTIONAL,
            )
        try:
            if producer is not None:
                self.log.check_producer_epoch(producer)
            base_offset = self.log.append(turn, batch)
        except ApiError as error:
            self._warn_of_failed_append(turn, error)
            raise ApiError(_ERRORS.get(error.code, error.code), error.message) from error
        if done is not None:
            self.when_committed(turn, base_offset + len(records), done)
        return base_offset

    def append_in_batches(
        self, turn: Turn, records: Sequence[Record], on_record: Callable[[int, int], None]
    ) -> None:
        """Append records that do not depend on each other, in batches that fit the size limit.

        `on_record` is called with the index and the offset of each record that was appended, and
        applies it to the state. If a batch fails, ApiError is raised after the others were tried,
        so that one record that is too large does not hold up those behind it."""
        failure: ApiError | None = None
        for part in _split_by_size(records, self.log.max_batch_bytes):
            try:
                base_offset = self.append(turn, records[part.start : part.stop], None)
            except ApiError as error:
                failure = error
                continue
            for offset, index in enumerate(part, start=base_offset):
                on_record(index, offset)
        if failure is not None:
            raise failure

    def fits_one_batch(self, records: Sequence[Record]) -> bool:
        return len(build_batch(records)) <= self.log.max_batch_bytes

    def when_committed(self, turn: Turn, end_offset: int, done: OnAppended) -> None:
        """Call `done` when all records below `end_offset` are committed, which may be now, or with
        an error after the commit timeout."""
        if end_offset <= self.log.high_watermark:
            done(turn, ErrorCode.NONE)
            return
        waiter = PendingCommit(done)
        self.deadlines.add(turn, self.commit_timeout_ms, waiter)

        def on_committed(later_turn: Turn, error: ErrorCode) -> None:
            self.deadlines.remove(waiter)
            waiter.complete(later_turn, _ERRORS.get(error, error))

        self.log.when_committed(turn, end_offset, on_committed)

    # --- warnings -------------------------------------------------------------------------

    def warn(self, turn: Turn, error: ErrorCode, text: str) -> None:
        """Warn of a failure, unless this shard has warned of the same error within the last
        `WARNING_INTERVAL_MS`."""
        if turn.now_ms >= self._next_warning_ms.get(error, 0):
            self._next_warning_ms[error] = turn.now_ms + WARNING_INTERVAL_MS
            turn.trace(traces.Warned(text))

    def _warn_of_failed_append(self, turn: Turn, error: ApiError) -> None:
        remedy = _REMEDIES.get(error.code)
        if remedy is not None:
            text = f"the broker cannot write to {self.log.tp} ({error.with_code}); {remedy}"
            self.warn(turn, error.code, text)


def _split_by_size(records: Sequence[Record], max_bytes: int) -> Iterator[range]:
    """Yield the indexes of the records of each batch, which has at most `max_bytes`. A record that
    exceeds this size by itself is alone in its batch."""
    first = 0
    builder = BatchBuilder()
    for index, record in enumerate(records):
        builder.append(record.timestamp, record.key, record.value, record.headers)
        if builder.size > max_bytes and index > first:
            yield range(first, index)
            first = index
            builder = BatchBuilder()
            builder.append(record.timestamp, record.key, record.value, record.headers)
    if records:
        yield range(first, len(records))
