"""Mutants of transactions, which a simulation with transactional ids must catch."""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec

from kcluster.core.broker.apis.fetch import DelayedFetch
from kcluster.core.broker.transactional_produce import TransactionalProduceQueue
from kcluster.core.coordinators.groups.offsets import GroupOffsetStore
from kcluster.core.coordinators.groups.shard import GroupShard
from kcluster.core.coordinators.transactions import transaction
from kcluster.core.coordinators.transactions.markers import MarkerSender
from kcluster.core.coordinators.transactions.shard import TransactionShard
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.log.compaction.plan import CompactionPlan
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.unfinished_transactions import UnfinishedTransactions
from kcluster.errors import ApiError, ErrorCode
from kcluster.sim.mutants.mutant import (
    Mutant,
    Patch,
    RequiredClientCounts,
    always_return,
    index_by_name,
    patch,
    wrap,
)

_transaction_mutant = partial(Mutant, client_counts=RequiredClientCounts(groups=0, transactions=2))


def _skips_storing_partitions(
    real: Any, self: Any, turn: Any, id: str, new: Any, done: Any, **options: Any
) -> None:
    entry = self.entries.get(id)
    if new is None or entry is None or not new.state is entry.transaction.state is State.ONGOING:
        real(self, turn, id, new, done, **options)
        return
    entry.transaction = new
    done(turn, ErrorCode.NONE)


def _includes_the_first_unstable_offset(real: Any) -> Any:
    return property(lambda log: min(real.fget(log) + 1, log.high_watermark))


def _forgets_open_transactions(real: Any) -> Any:
    def decode_dropping_open_txns(cls: Any, *rest: Any) -> Any:
        producers = real.__func__(cls, *rest)
        producers.transactions.open.clear()
        return producers

    return classmethod(decode_dropping_open_txns)


def _forgets_producers_without_batches(real: Any) -> Any:
    def decode_dropping_empty_producers(cls: Any, *rest: Any) -> Any:
        producers = real.__func__(cls, *rest)
        for id in [id for id, entry in producers.items() if not entry.batches]:
            del producers._producers[id]
        return producers

    return classmethod(decode_dropping_empty_producers)


def _delayed_fetch_omits_aborts(real: Any, self: Any, turn: Any, reading: Any) -> None:
    if self.roles:
        for topic in reading.response.responses:
            for part in topic.partitions:
                part.aborted_transactions = part.aborted_transactions and []
    real(self, turn, reading)


def _times_out_without_a_new_epoch(real: Any, old: Any, *rest: Any) -> Any:
    new = real(old, *rest)
    return new and msgspec.structs.replace(new, producer=old.producer)


def _ignores_producer_epoch(real: Any, old: Any, producer: ProducerIdAndEpoch) -> Any:
    if old is not None and old.producer.id == producer.id:
        return old
    return real(old, producer)


def _keeps_verification_guards(real: Any, self: Any, *rest: Any) -> Any:
    guards = dict(self.guards)
    try:
        return real(self, *rest)
    finally:
        self.guards.update(guards)


def _stays_busy_after_a_failed_append(
    real: Any, self: Any, turn: Any, id: str, *rest: Any, **options: Any
) -> None:
    try:
        real(self, turn, id, *rest, **options)
    except ApiError:
        if id in self.entries:
            self.entries[id].end_offset = 1 << 62
        raise


def _raises_the_epoch_of_a_failed_fence(
    real: Any, self: Any, turn: Any, id: str, new: Any, *rest: Any, **options: Any
) -> None:
    try:
        real(self, turn, id, new, *rest, **options)
    except ApiError:
        if id in self.entries:
            entry = self.entries[id]
            entry.transaction = msgspec.structs.replace(entry.transaction, producer=new.producer)
        raise


def _fence_bumps_epoch_twice(real: Any, old: Any, *rest: Any, **options: Any) -> Any:
    new = real(old, *rest, **options)
    id, epoch = new.producer
    return msgspec.structs.replace(new, producer=ProducerIdAndEpoch(id, epoch + 1))


def _ignores_marker_errors(
    real: Any, self: Any, turn: Any, decided: Any, partitions: Any, response: Any
) -> None:
    if response is not None:
        for marker in response.markers:
            for topic in marker.topics:
                for part in topic.partitions:
                    part.error_code = ErrorCode.NONE
    real(self, turn, decided, partitions, response)


def _compaction_misses_aborts(real: Any, self: Any, *rest: Any, **keywords: Any) -> Any:
    planned = real(self, *rest, **keywords)
    inside = [
        (id, first, last)
        for id, first, last in planned.aborted
        if any(
            source.base_offset <= first <= last < source.end_offset for source in planned.sources
        )
    ]
    return msgspec.structs.replace(planned, aborted=inside)


def _ends_without_a_new_epoch(
    real: Any, old: Any, producer: ProducerIdAndEpoch, **options: Any
) -> Any:
    new = real(old, producer, **options)
    return new and msgspec.structs.replace(
        new, producer=producer, previous_producer_id=-1, next_producer_id=-1, version=0
    )


def _refuses_a_repeated_marker(
    real: Any, self: Any, id: int, epoch: int, coordinator_epoch: int, version: int
) -> None:
    entry = dict(self.items()).get(id)
    if version >= 2 and entry is not None and epoch <= entry.epoch:
        raise ApiError(ErrorCode.INVALID_PRODUCER_EPOCH)
    real(self, id, epoch, coordinator_epoch, version)


def _hands_out_reserved_epoch(real: Any, *rest: Any, **options: Any) -> Any:
    with Patch(transaction, "LAST_EPOCH", lambda last: last + 1).apply_temporarily():
        return real(*rest, **options)


def _loads_no_pending_offsets(
    real: Any, self: Any, key: bytes, value: bytes, offset: int, producer_id: int
) -> None:
    if producer_id < 0:
        real(self, key, value, offset, producer_id)


TRANSACTION_MUTANTS = index_by_name(
    _transaction_mutant(
        "adds-partitions-in-memory",
        "partitions that are added to an open transaction are not stored, so the next coordinator "
        "does not know them",
        "TXN-1, TXN-6",
        ("Redpanda #6018",),
        wrap(TransactionShard, "_store_state", _skips_storing_partitions),
    ),
    _transaction_mutant(
        "ends-without-a-new-epoch",
        "the producer epoch stays the same after a transaction, so a late EndTxn ends the next one",
        "TXN-1, TXN-5",
        ("KAFKA-17754",),
        wrap(transaction, "end_transaction_v2", _ends_without_a_new_epoch),
    ),
    _transaction_mutant(
        "new-coordinator-sends-no-markers",
        "a new coordinator writes no markers for transactions that the last one has decided",
        "TXN-2, TXN-7",
        ("KAFKA-5131",),
        patch(TransactionShard, "_reappend_prepare_record", always_return(None)),
    ),
    _transaction_mutant(
        "reads-the-first-unstable-offset",
        "consumers with read_committed read the first record of an open transaction",
        "TXN-3",
        ("Redpanda #3036",),
        patch(PartitionLog, "last_stable_offset", _includes_the_first_unstable_offset),
    ),
    _transaction_mutant(
        "restart-forgets-open-transactions",
        "a restarted broker does not know the transactions that were open before its last snapshot",
        "TXN-3, TXN-14",
        ("Redpanda #10671",),
        patch(ProducerStates, "decode", _forgets_open_transactions),
    ),
    _transaction_mutant(
        "names-no-aborts-after-waiting",
        "a fetch that has waited for records gets a response without the aborted transactions",
        "TXN-4",
        ("KAFKA-5376",),
        wrap(DelayedFetch, "respond", _delayed_fetch_omits_aborts),
    ),
    _transaction_mutant(
        "times-out-without-a-new-epoch",
        "a producer is not fenced when its transaction is aborted after the timeout",
        "TXN-5",
        ("KAFKA-6119",),
        wrap(transaction, "abort_on_timeout", _times_out_without_a_new_epoch),
    ),
    _transaction_mutant(
        "any-epoch-ends",
        "a producer of any epoch can end a transaction",
        "TXN-5",
        ("KAFKA-9600",),
        wrap(transaction, "check_producer", _ignores_producer_epoch),
    ),
    _transaction_mutant(
        "verifies-nothing",
        "a leader appends transactional batches without asking the coordinator",
        "TXN-6",
        ("KAFKA-12671",),
        patch(TransactionalProduceQueue, "_unverified_partitions", always_return([])),
    ),
    _transaction_mutant(
        "markers-remove-no-guard",
        "a leader goes on to accept batches of a transaction when its marker is written",
        "TXN-6",
        ("KAFKA-14884",),
        wrap(UnfinishedTransactions, "record_marker", _keeps_verification_guards),
    ),
    _transaction_mutant(
        "stays-busy-after-a-failed-append",
        "a transactional id stays busy when its next state could not be stored",
        "TXN-7",
        ("KAFKA-5351", "KAFKA-7519"),
        wrap(TransactionShard, "_store_state", _stays_busy_after_a_failed_append),
    ),
    _transaction_mutant(
        "takes-errors-for-markers",
        "a coordinator does not try again when a leader could not write a marker",
        "TXN-1, TXN-7",
        ("KAFKA-9749",),
        wrap(MarkerSender, "_handle_response", _ignores_marker_errors),
    ),
    _transaction_mutant(
        "refuses-a-repeated-marker",
        "a leader refuses a marker that it has already written",
        "TXN-7",
        ("KAFKA-19999",),
        wrap(ProducerStates, "check_marker", _refuses_a_repeated_marker),
    ),
    _transaction_mutant(
        "gives-the-highest-epoch",
        "a client gets the epoch that the coordinator needs to end its last transaction",
        "TXN-8",
        ("KAFKA-20090",),
        wrap(transaction, "init_producer", _hands_out_reserved_epoch),
    ),
    _transaction_mutant(
        "failed-fence-raises-the-epoch",
        "the epoch rises although the fence could not be stored",
        "TXN-8",
        ("KAFKA-9666",),
        wrap(TransactionShard, "_store_state", _raises_the_epoch_of_a_failed_fence),
    ),
    _transaction_mutant(
        "fences-with-two-epochs",
        "the epoch rises by two when a producer is fenced",
        "TXN-8",
        ("KAFKA-19367",),
        wrap(transaction, "_abort_and_fence", _fence_bumps_epoch_twice),
    ),
    _transaction_mutant(
        "compacts-segments-one-by-one",
        "compaction does not know that a transaction was aborted in a later segment",
        "TXN-4, TXN-10",
        ("KAFKA-8351",),
        wrap(CompactionPlan, "make_job", _compaction_misses_aborts),
    ),
    _transaction_mutant(
        "new-coordinator-forgets-pending-offsets",
        "a new group coordinator does not know the offsets of open transactions",
        "TXN-11",
        (),
        wrap(GroupShard, "replay", _loads_no_pending_offsets),
    ),
    _transaction_mutant(
        "returns-unstable-offsets",
        "OffsetFetch returns an offset that a committed transaction is about to replace",
        "TXN-12",
        (),
        patch(GroupOffsetStore, "is_unstable", always_return(False)),
    ),
    _transaction_mutant(
        "restart-forgets-marked-producers",
        "a restarted broker does not know producers whose last record is a marker",
        "TXN-14",
        ("KAFKA-9144",),
        patch(ProducerStates, "decode", _forgets_producers_without_batches),
    ),
)
