"""The transactions of `Producer` and `AsyncProducer`.

    with producer.transaction():
        producer.send("payments", b"...")
        producer.send("receipts", b"...")

The state machine is in `kcluster/client_core/producer_transactions.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final

from kcluster.basics import clock
from kcluster.client.producer_base import ProducerBase
from kcluster.client.runners.interrupts import defers_interrupts
from kcluster.client.runners.runner import CALLBACKS, CallTimeout, Waiting
from kcluster.client_core.producer_transactions import TransactionPhase
from kcluster.errors import ApiError, ErrorCode, InvalidInput, TransactionAborted, UsageError

if TYPE_CHECKING:
    from kcluster.client.consumer_base import ConsumerBase

ABORT_MS: Final = 5_000
"""How long `abort`, or a block that has raised an exception, waits until the transaction is
aborted. The producer completes a slower abort before its next transaction."""


def begin_transaction(producer: ProducerBase) -> Waiting[None]:
    core = producer._core
    transactions = core.transactions
    if transactions is None:
        raise _not_transactional_error()
    if transactions.state is TransactionPhase.OPEN and transactions.problem is None:
        raise InvalidInput(
            "a transaction of this producer is open already",
            "a producer has one at a time",
            "end the `with` block of the first transaction before the next one",
        )
    try:
        yield from init_transactions(producer)
    except ApiError:
        producer._aborted_s = clock.monotonic()
        raise
    producer._sent_offsets.clear()
    transactions.begin(producer._now_ms())


def init_transactions(producer: ProducerBase) -> Waiting[None]:
    """Wait until a transaction can begin. The first time, this aborts the transaction that an
    earlier producer with the same id has left open. Does nothing for a producer without
    transactions."""
    core = producer._core
    transactions = core.transactions
    if transactions is None:
        return
    call_timeout = CallTimeout(core.settings.delivery_timeout_ms)
    core.tick(producer._now_ms())
    while not transactions.can_begin:
        if transactions.problem is not None:
            raise transactions.problem
        if call_timeout.is_over:
            raise TransactionAborted(
                ErrorCode.REQUEST_TIMED_OUT,
                f"no transaction could begin within {core.settings.delivery_timeout_ms} ms: the"
                " transaction coordinator does not respond, or is still ending the previous one",
            )
        yield call_timeout.begin_wait_ms()
        yield CALLBACKS


def send_offsets(producer: ProducerBase, consumer: ConsumerBase) -> Waiting[None]:
    """Commit the offsets of a consumer with the open transaction. The consumer's
    `_ensure_ready_for_txn_commit` must have run before."""
    core = producer._core
    session = consumer._core
    transactions = core.transactions
    if transactions is None:
        raise _not_transactional_error()
    transactions.check_open()
    offsets = session.uncommitted_offsets()
    if not offsets:
        return
    transactions.send_offsets(session.group_metadata, offsets)
    producer._sent_offsets.append((consumer, offsets))
    core.flush(producer._now_ms())
    call_timeout = CallTimeout(core.settings.delivery_timeout_ms)
    while not transactions.is_send_offsets_done:
        if call_timeout.is_over:
            why = "the group coordinator has not responded in time"
            transactions.set_abortable_error(ErrorCode.REQUEST_TIMED_OUT, why)
        else:
            yield call_timeout.begin_wait_ms()
            yield CALLBACKS
    transactions.check_open()


def end_transaction(producer: ProducerBase, *, commits: bool) -> Waiting[None]:
    """Commit or abort the open transaction, if there is one. If a commit turns into an abort, raise
    the error that caused it. An abort is awaited for at most ABORT_MS; after that this returns
    without an error, and the abort continues."""
    core = producer._core
    transactions = core.transactions
    if transactions is None or transactions.state is not TransactionPhase.OPEN:
        return
    if commits:
        transactions.commit(producer._now_ms())
    else:
        transactions.abort()
    core.flush(producer._now_ms())
    call_timeout = CallTimeout(None if commits else ABORT_MS)
    while not (transactions.has_ended or call_timeout.is_over):
        yield call_timeout.begin_wait_ms()
        yield CALLBACKS
    error = transactions.problem or transactions.failure
    if not commits or error is not None:
        producer._aborted_s = clock.monotonic()
    if commits:
        if error is not None:
            raise error
        for consumer, offsets in producer._sent_offsets:
            consumer._on_txn_offsets_committed(offsets)


def _not_transactional_error() -> UsageError:
    return InvalidInput(
        "this producer has no transactions",
        "it was created without a transactional id",
        'Producer(..., transactional_id="...")',
    )


class Transaction:
    """A transaction of a `Producer`. It is committed at the end of its `with` block, and aborted
    when the block raises an exception."""

    def __init__(self, producer: ProducerBase, run: Callable[[Waiting[None]], None]) -> None:
        self._producer = producer
        self._run = run

    def __repr__(self) -> str:
        return f"<Transaction of {self._producer._core.settings.transactional_id}>"

    @defers_interrupts
    def __enter__(self) -> Transaction:
        self._run(begin_transaction(self._producer))
        return self

    def _on_interrupted_enter(self, _: Transaction) -> None:
        """Abort the transaction after an interrupted `__enter__`. The `with` block does not run, so
        nothing else would end it."""
        with self._producer._lock:
            next(end_transaction(self._producer, commits=False), None)
        self._producer._send_soon()

    @defers_interrupts
    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._producer._is_forked_copy:
            return  # The transaction belongs to the parent of this process.
        self._run(end_transaction(self._producer, commits=kind is None))

    @defers_interrupts
    def abort(self) -> None:
        """Abort the transaction now. The rest of the block cannot send records."""
        self._run(end_transaction(self._producer, commits=False))


class AsyncTransaction:
    """A transaction of an `AsyncProducer`, for `async with`. See `Transaction`."""

    def __init__(
        self, producer: ProducerBase, run: Callable[[Waiting[None]], Coroutine[Any, Any, None]]
    ) -> None:
        self._producer = producer
        self._run = run

    def __repr__(self) -> str:
        return f"<AsyncTransaction of {self._producer._core.settings.transactional_id}>"

    async def __aenter__(self) -> AsyncTransaction:
        await self._run(begin_transaction(self._producer))
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._producer._is_forked_copy:
            return  # The transaction belongs to the parent of this process.
        await self._run(end_transaction(self._producer, commits=kind is None))

    async def abort(self) -> None:
        """Abort the transaction now. The rest of the block cannot send records."""
        await self._run(end_transaction(self._producer, commits=False))
